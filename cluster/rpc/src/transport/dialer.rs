//! Makes connections to nodes.

use std::{error::Error as StdError, fmt::Debug, io, str::FromStr as _, sync::Arc, time::Duration};

use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls_pki_types::{InvalidDnsNameError, ServerName};
use tokio::{
    net::TcpStream,
    time::{Instant, timeout},
};
use tonic::transport::{Channel, Endpoint, Uri};
use tower::service_fn;
use zot_cluster::ClaimKeys;
use zot_macros::boxed;
use zot_runtime::{lookup, tls::TlsSource};

use super::{
    CONNECTION_WINDOW_BYTES, FRAME_BYTES_MAX, HEADER_LIST_BYTES_MAX, PING_EVERY, PONG_WITHIN,
    STREAM_WINDOW_BYTES, connection::PlaneConnection, rewound,
};
use crate::proof::RequestProver;

/// How long connecting may take, with the TLS handshake. The nodes of a cluster are close to each
/// other.
const CONNECT_WITHIN: Duration = Duration::from_secs(2);

/// How long a channel waits after a failed attempt. Its waiting calls connect one after another:
/// without this pause each would wait for an attempt of its own.
const REST: Duration = Duration::from_millis(100);

/// Makes connections to nodes, with or without TLS, and proves the calls over them.
///
/// With TLS, the node's certificate must come from the configured CA and name the host that was
/// dialed. The node checks this process's certificate too. Each new connection reads the files
/// again.
#[derive(Clone, Debug)]
pub struct NodeDialer {
    way: DialMethod,
    prover: RequestProver,
}

/// How to connect.
#[derive(Clone, Debug)]
enum DialMethod {
    Plain,
    Secured(Arc<TlsSource>),
    Given(Arc<dyn PlaneNetwork>),
}

/// A way to connect that is not this machine's network, such as a simulated one.
#[boxed]
pub trait PlaneNetwork: Send + Sync + Debug {
    /// Connects to `address`, as `host:port`.
    async fn connect(&self, address: &str) -> io::Result<PlaneConnection>;
}

/// The address cannot belong to a node.
#[derive(Debug, thiserror::Error)]
#[error("use `{address}` as the address of a node")]
pub struct InvalidAddress {
    address: String,
    #[source]
    source: Box<dyn StdError + Send + Sync>,
}

impl NodeDialer {
    /// Connects without TLS.
    pub fn plain() -> Self {
        Self { way: DialMethod::Plain, prover: RequestProver(None) }
    }

    /// Connects with TLS. The files must name a CA.
    pub fn secured(tls: Arc<TlsSource>) -> Self {
        Self { way: DialMethod::Secured(tls), prover: RequestProver(None) }
    }

    /// Connects over a network that the caller provides.
    pub fn over(network: Arc<dyn PlaneNetwork>) -> Self {
        Self { way: DialMethod::Given(network), prover: RequestProver(None) }
    }

    /// Proves every call with the cluster secrets. Members refuse calls without a proof.
    #[must_use]
    pub fn proving(self, keys: impl Into<ClaimKeys>) -> Self {
        Self { prover: RequestProver(Some(keys.into())), ..self }
    }

    /// Makes the requests that need a proof.
    pub(crate) fn prover(&self) -> RequestProver {
        self.prover.clone()
    }

    /// Returns a channel to the node at `address`, such as `node-1:9090`. It connects with the
    /// first call, and again after the connection was lost.
    pub(crate) fn channel(&self, address: &str) -> Result<Channel, InvalidAddress> {
        let destination = self.destination(address)?;
        let endpoint = endpoint(destination.uri.clone());
        let failed = Arc::<Mutex<Option<FailedDial>>>::default();
        let connect = service_fn(move |_: Uri| {
            let (destination, failed) = (destination.clone(), Arc::clone(&failed));
            async move {
                if let Some(failed) =
                    failed.lock().as_ref().filter(|failed| failed.at.elapsed() < REST)
                {
                    return Err(io::Error::new(failed.kind, failed.message.clone()));
                }
                let connected = destination.connect_for_calls().await;
                *failed.lock() = connected.as_ref().err().map(FailedDial::now);
                connected.map(TokioIo::new)
            }
        });
        Ok(endpoint.connect_with_connector_lazy(connect))
    }

    /// Returns the node at `address` as a destination.
    pub(crate) fn destination(&self, address: &str) -> Result<NodeDestination, InvalidAddress> {
        let invalid = |source: Box<dyn StdError + Send + Sync>| InvalidAddress {
            address: address.to_owned(),
            source,
        };
        let uri =
            Uri::from_str(&format!("http://{address}")).map_err(|error| invalid(error.into()))?;
        let (Some(host), Some(_)) = (uri.host(), uri.port_u16()) else {
            return Err(invalid("it is not of the form host:port".into()));
        };
        let name = server_name(host).map_err(|error| invalid(error.into()))?;
        Ok(NodeDestination { address: address.into(), uri, name, way: self.way.clone() })
    }
}

/// The last failed attempt.
struct FailedDial {
    at: Instant,
    kind: io::ErrorKind,
    message: String,
}

impl FailedDial {
    fn now(error: &io::Error) -> Self {
        Self { at: Instant::now(), kind: error.kind(), message: error.to_string() }
    }
}

/// A node to connect to.
#[derive(Clone)]
pub(crate) struct NodeDestination {
    address: Arc<str>,
    uri: Uri,
    name: ServerName<'static>,
    way: DialMethod,
}

impl NodeDestination {
    /// Makes a new connection.
    pub(crate) async fn connect(&self) -> io::Result<PlaneConnection> {
        timeout(CONNECT_WITHIN, self.dial()).await.map_err(|_| io::ErrorKind::TimedOut)?
    }

    /// Makes a new connection on which the node has begun to speak HTTP/2.
    async fn connect_for_calls(&self) -> io::Result<PlaneConnection> {
        loop {
            let begun = Instant::now();
            let taken_up = async { rewound::taken_up(self.dial().await?).await };
            let connected = timeout(CONNECT_WITHIN, taken_up)
                .await
                .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
            // An attempt stands still when its caller goes away. When the next caller continues it
            // much later, its result is out of date.
            let limit = if connected.is_ok() { CONNECT_WITHIN } else { 2 * CONNECT_WITHIN };
            if begun.elapsed() <= limit {
                return connected;
            }
        }
    }

    async fn dial(&self) -> io::Result<PlaneConnection> {
        if let DialMethod::Given(network) = &self.way {
            return network.connect(&self.address).await;
        }
        let socket =
            TcpStream::connect(&*lookup::addresses_of_member(&self.address).await?).await?;
        socket.set_nodelay(true)?;
        let DialMethod::Secured(tls) = &self.way else {
            return Ok(PlaneConnection::plain(socket));
        };
        let connector = tls.connector().ok_or_else(|| {
            io::Error::other("tls has no CA to verify the node's certificate against")
        })?;
        Ok(PlaneConnection::new(connector.connect(self.name.clone(), socket).await?))
    }
}

fn endpoint(uri: Uri) -> Endpoint {
    Endpoint::from(uri)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES_MAX)
        .http2_max_header_list_size(HEADER_LIST_BYTES_MAX)
        .http2_keep_alive_interval(PING_EVERY)
        .keep_alive_timeout(PONG_WITHIN)
        .keep_alive_while_idle(true)
}

/// Returns the name that the certificate must have: an IPv6 address without its brackets.
fn server_name(host: &str) -> Result<ServerName<'static>, InvalidDnsNameError> {
    ServerName::try_from(host.trim_start_matches('[').trim_end_matches(']').to_owned())
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::net::TcpListener;
    use tower::ServiceExt as _;

    use super::*;

    #[tokio::test]
    async fn only_a_host_with_a_port_can_be_dialed() {
        for address in ["127.0.0.1:1", "localhost:1", "[::1]:1", "node-0.nodes.default.svc:9090"] {
            assert!(NodeDialer::plain().channel(address).is_ok(), "{address}");
        }
        for address in
            ["", "localhost", "http://localhost:1", "localhost:70000", "local host:1", "a_b..:1"]
        {
            assert!(NodeDialer::plain().channel(address).is_err(), "{address}");
        }
    }

    #[tokio::test]
    async fn calls_that_wait_for_a_node_that_says_nothing_fail_together() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let channel =
            NodeDialer::plain().channel(&silent.local_addr().unwrap().to_string()).unwrap();
        let call = |_| {
            channel.clone().oneshot(tonic::codegen::http::Request::new(tonic::body::Body::empty()))
        };
        let responses = futures::future::join_all((0..40).map(call)).await;
        assert!(responses.iter().all(Result::is_err));
        let mut dialed = 0;
        while silent.accept().now_or_never().is_some() {
            dialed += 1;
        }
        assert!((1..10).contains(&dialed), "it was dialed {dialed} times");
    }

    #[test]
    fn an_address_of_numbers_is_its_own_name() {
        assert!(matches!(server_name("[::1]"), Ok(ServerName::IpAddress(_))));
        assert!(matches!(server_name("127.0.0.1"), Ok(ServerName::IpAddress(_))));
        assert!(matches!(server_name("node-1"), Ok(ServerName::DnsName(_))));
    }
}
