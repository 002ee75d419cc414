//! Serves one connection, from its first byte to its last.

use std::{convert::Infallible, net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use http::{Request, StatusCode};
use hyper::{
    body::Incoming,
    server::conn::{http1, http2},
    service::{Service, service_fn},
};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::graceful::GracefulConnection,
};
use rustls::{ProtocolVersion, ServerConnection};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};
use tokio_util::sync::CancellationToken;
use zot_auth::{ClientPeer, PeerTls};
use zot_runtime::{fairness::FlowKey, progress::ProgressIo, tls::TlsSource};

use super::{
    ServerOptions,
    activity::{ConnectionActivity, TimeoutDecision},
    exchange::{InFlightRequest, MonitoredBody, serve_request},
    plain_io::PlainIo,
    slots::{ConnectionSlot, ServerSlots},
    watched_io::WatchedIo,
};
use crate::{
    http::{Gateway, Health},
    zero_copy_queue::ZeroCopyQueue,
};

/// The maximum number of bytes of a request's head. The longest path and a large token fit.
const HEAD_BYTES_MAX: usize = 32 * 1024;
/// The maximum number of bytes that are read ahead or buffered for writing on an HTTP/1 connection.
/// Uploads arrive in pieces of at most this size.
const BUFFER_BYTES_MAX: usize = 256 * 1024;
/// The maximum number of bytes that a client may send ahead on one HTTP/2 stream, and on all
/// streams of a connection together. Bodies that wait must not block those that are read, so
/// `upload_windows` bounds their memory instead.
const STREAM_WINDOW_BYTES: u32 = 1024 * 1024;
const CONNECTION_WINDOW_BYTES: u32 = STREAMS_MAX * STREAM_WINDOW_BYTES;
/// The largest HTTP/2 frame. Larger frames have less overhead; smaller ones let streams take turns.
const FRAME_BYTES_MAX: u32 = 256 * 1024;
/// The maximum number of concurrent requests on one HTTP/2 connection.
const STREAMS_MAX: u32 = 128;
/// The interval of pings on a silent HTTP/2 connection, which find out whether the client is still
/// there.
const PING_INTERVAL: Duration = Duration::from_secs(30);

/// The settings and signals that all connections of a server share.
pub(super) struct ConnectionHandler {
    gateway: Arc<Gateway>,
    tls: Option<Arc<TlsSource>>,
    options: ServerOptions,
    slots: ServerSlots,
    http1: http1::Builder,
    http2: http2::Builder<TokioExecutor>,
    drain: CancellationToken,
    cut: CancellationToken,
}

impl ConnectionHandler {
    pub(super) fn new(
        gateway: Arc<Gateway>,
        tls: Option<Arc<TlsSource>>,
        options: &ServerOptions,
    ) -> Self {
        Self {
            gateway,
            tls,
            options: options.clone(),
            slots: ServerSlots::new(options),
            http1: http1(),
            http2: http2(options.write_progress),
            drain: CancellationToken::new(),
            cut: CancellationToken::new(),
        }
    }

    pub(super) fn health(&self) -> &Health {
        self.gateway.health()
    }

    /// Lets every connection finish its requests, and start no more.
    pub(super) fn drain(&self) {
        self.drain.cancel();
    }

    /// Ends every connection at once.
    pub(super) fn cut(&self) {
        self.cut.cancel();
    }

    /// Starts to record the activity of a connection.
    pub(super) fn begin(&self, peer: SocketAddr) -> Arc<ConnectionActivity> {
        let slot = ConnectionSlot::new(self.slots.clone());
        let activity = ConnectionActivity::until(self.drain.child_token(), slot);
        activity.assign(FlowKey::of_address(peer.ip()));
        Arc::new(activity)
    }

    /// Serves one connection until it ends.
    pub(super) async fn serve(
        &self,
        stream: TcpStream,
        peer: SocketAddr,
        activity: Arc<ConnectionActivity>,
    ) {
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%peer, %error, "could not disable Nagle's algorithm");
        }
        let Some(tls) = &self.tls else {
            let outlet = ZeroCopyQueue::default();
            let stream =
                ProgressIo::new(PlainIo::new(stream, outlet.clone()), self.options.write_progress);
            return self
                .serve_stream(stream, ClientPeer::plain(peer), Some(outlet), activity)
                .await;
        };
        let stream = ProgressIo::new(stream, self.options.write_progress);
        let handshake =
            tokio::time::timeout(self.options.header_read_timeout, tls.acceptor().accept(stream));
        match self.drain.run_until_cancelled(handshake).await {
            Some(Ok(Ok(stream))) => {
                let peer = encrypted(peer, stream.get_ref().1);
                self.serve_stream(stream, peer, None, activity).await;
            }
            Some(Ok(Err(error))) => tracing::debug!(%peer, %error, "tls handshake failed"),
            Some(Err(_)) => tracing::debug!(%peer, "tls handshake timed out"),
            None => {}
        }
    }

    /// Serves HTTP on a connection whose encryption, if any, is set up.
    pub(super) async fn serve_stream<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
        &self,
        stream: S,
        peer: ClientPeer,
        outlet: Option<ZeroCopyQueue>,
        activity: Arc<ConnectionActivity>,
    ) {
        let address = peer.address;
        let first = tokio::time::timeout(
            self.options.header_read_timeout,
            WatchedIo::begin(stream, Arc::clone(&activity)),
        );
        let Some(Ok(Ok(io))) = self.drain.run_until_cancelled(first).await else {
            return;
        };
        let outlet = outlet.filter(|_| !io.speaks_http2());
        let service = self.service(Arc::new(peer), outlet, &activity);
        if io.speaks_http2() {
            activity.share();
            let connection = self.http2.serve_connection(TokioIo::new(io), service);
            self.supervise(connection, &activity, address).await;
        } else {
            let connection = self.http1.serve_connection(TokioIo::new(io), service);
            self.supervise(connection, &activity, address).await;
        }
    }

    fn service(
        &self,
        peer: Arc<ClientPeer>,
        outlet: Option<ZeroCopyQueue>,
        activity: &Arc<ConnectionActivity>,
    ) -> impl Service<
        Request<Incoming>,
        Response = http::Response<MonitoredBody>,
        Error = Infallible,
        Future: Send,
    > + use<> {
        let (gateway, activity) = (Arc::clone(&self.gateway), Arc::clone(activity));
        service_fn(move |request| {
            let response = serve_request(
                Arc::clone(&gateway),
                Arc::clone(&peer),
                outlet.clone(),
                InFlightRequest::begin(&activity),
                request,
            );
            async move { Ok(response.await) }
        })
    }

    async fn supervise<C: GracefulConnection<Error = hyper::Error>>(
        &self,
        connection: C,
        activity: &ConnectionActivity,
        peer: SocketAddr,
    ) {
        let mut connection = pin!(connection);
        let mut timer = pin!(tokio::time::sleep(self.options.header_read_timeout));
        let mut draining = false;
        loop {
            tokio::select! {
                ended = connection.as_mut() => {
                    if let Err(error) = ended {
                        if let Some(status) = refused_with(&error) {
                            self.gateway.unreadable(peer, status);
                        }
                        tracing::debug!(%peer, %error, "connection failed");
                    }
                    return;
                }
                () = activity.ending(), if !draining => {
                    draining = true;
                    connection.as_mut().graceful_shutdown();
                }
                () = self.cut.cancelled(), if draining => return,
                () = timer.as_mut() => match activity.verdict(&self.options) {
                    TimeoutDecision::Wait(time) => timer.as_mut().reset(tokio::time::Instant::now() + time),
                    TimeoutDecision::Cut(reason) => return tracing::debug!(%peer, reason, "closed a connection"),
                    TimeoutDecision::Close => {
                        connection.as_mut().graceful_shutdown();
                        timer.as_mut().reset(tokio::time::Instant::now() + self.options.header_read_timeout);
                    }
                }
            }
        }
    }
}

/// The status that hyper sent by itself, if that ended the connection. For HTTP/2, hyper does not
/// report it.
fn refused_with(error: &hyper::Error) -> Option<StatusCode> {
    if error.is_parse_too_large() {
        Some(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE)
    } else {
        error.is_parse().then_some(StatusCode::BAD_REQUEST)
    }
}

/// The client of an encrypted connection, with its certificate if it sent one.
fn encrypted(address: SocketAddr, connection: &ServerConnection) -> ClientPeer {
    let version = match connection.protocol_version() {
        Some(ProtocolVersion::TLSv1_3) => "1.3",
        _ => "1.2",
    };
    let certificate = connection
        .peer_certificates()
        .and_then(|chain| chain.first())
        .map(|certificate| Arc::from(certificate.as_ref()));
    ClientPeer { address, tls: Some(PeerTls { version, certificate }) }
}

fn http1() -> http1::Builder {
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        // `ConnectionActivity` limits both waits for requests; hyper would reset its timer for
        // every request.
        .header_read_timeout(None)
        // Sends `Docker-Content-Digest` in this case, as zot does, because scripts search for it.
        .title_case_headers(true)
        // Outlets recognise stand-ins by their address, so hyper must not copy them.
        .writev(true)
        .max_header_size(HEAD_BYTES_MAX)
        .max_buf_size(BUFFER_BYTES_MAX);
    builder
}

/// The client acknowledges a ping only after it has taken all bytes before it, so it may take as
/// long for that as for the next bytes of a response.
fn http2(pong_within: Duration) -> http2::Builder<TokioExecutor> {
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES_MAX)
        .max_send_buf_size(BUFFER_BYTES_MAX)
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(HEAD_BYTES_MAX as u32)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(pong_within);
    builder
}
