//! A proxy between the store and the server. It forwards bytes, cuts off responses, loses
//! completions, or adds TLS.

use std::{
    collections::VecDeque,
    net::Ipv4Addr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
};

use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, copy_bidirectional},
    net::{TcpListener, TcpStream},
    sync::Barrier,
    task::JoinHandle,
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{ServerConfig, crypto::aws_lc_rs},
};

/// A proxy in front of a server. It ends when it is dropped.
pub(crate) struct Proxy {
    pub(crate) address: String,
    pub(crate) cuts: Arc<Cuts>,
    accepting: JoinHandle<()>,
}

/// The faults of the proxy.
#[derive(Default)]
pub(crate) struct Cuts {
    /// The number of connections that will be refused.
    refusals: AtomicUsize,
    /// The number of responses that will be cut off.
    left: AtomicUsize,
    /// The number of bytes before the cut.
    after: AtomicU64,
    /// The results of the next requests to complete a multipart upload.
    completions: Mutex<VecDeque<Completion>>,
}

/// The result of a request to complete a multipart upload.
pub(crate) enum Completion {
    /// The server completes the upload, but the response is lost.
    Lost,
    /// The server does not get the request, and there is no response.
    Dropped,
    /// Like [`Self::Dropped`], but the test can act before: it meets the proxy twice at the
    /// barrier.
    Held(Arc<Barrier>),
    /// The server does not get the request, and the response says that the upload does not exist.
    /// Some servers forget completed uploads, others remember them for a while.
    Unknown,
}

impl Cuts {
    /// Cuts off the next responses that are longer than `after` bytes.
    pub(crate) fn cut(&self, times: usize, after: u64) {
        self.after.store(after, Ordering::SeqCst);
        self.left.store(times, Ordering::SeqCst);
    }

    /// Sets the results of the next requests to complete a multipart upload.
    pub(crate) fn completions(&self, completions: impl IntoIterator<Item = Completion>) {
        self.completions.lock().unwrap().extend(completions);
    }

    /// Responds to the first request of the next new connections with `503 SlowDown`, and closes
    /// them.
    pub(crate) fn refuse(&self, times: usize) {
        self.refusals.store(times, Ordering::SeqCst);
    }
}

fn one_less(count: &AtomicUsize) -> bool {
    count.fetch_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1)).is_ok()
}

impl Proxy {
    /// Starts a proxy in front of the server at `endpoint`.
    pub(crate) async fn plain(endpoint: &str) -> Self {
        Self::start("http", endpoint, None).await
    }

    /// Starts a proxy with TLS in front of the server at `endpoint`. Its certificate is
    /// self-signed.
    pub(crate) async fn tls(endpoint: &str) -> Self {
        let certified = rcgen::generate_simple_self_signed(vec!["localhost".into()]).unwrap();
        let key = rustls_pki_types::PrivateKeyDer::try_from(certified.signing_key.serialize_der())
            .unwrap();
        let builder = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()));
        let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let config = builder.with_single_cert(vec![certified.cert.der().clone()], key).unwrap();
        Self::start("https", endpoint, Some(TlsAcceptor::from(Arc::new(config)))).await
    }

    async fn start(scheme: &str, endpoint: &str, tls: Option<TlsAcceptor>) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = format!("{scheme}://127.0.0.1:{}", listener.local_addr().unwrap().port());
        let (server, cuts) =
            (endpoint.strip_prefix("http://").unwrap().to_owned(), Arc::<Cuts>::default());
        let shared = cuts.clone();
        let accepting = tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(serve(client, tls.clone(), server.clone(), shared.clone()));
            }
        });
        Self { address, cuts, accepting }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

async fn serve(mut client: TcpStream, tls: Option<TlsAcceptor>, server: String, cuts: Arc<Cuts>) {
    if one_less(&cuts.refusals) {
        return refuse(client).await;
    }
    let Ok(mut server) = TcpStream::connect(server).await else { return };
    match tls {
        // A client that rejects the certificate closes the connection.
        Some(tls) => drop(
            async { copy_bidirectional(&mut tls.accept(client).await?, &mut server).await }.await,
        ),
        None => {
            let ((from, to), (answers, questions)) = (client.split(), server.split());
            let lost = AtomicBool::new(false);
            let unknown = tokio::select! {
                asked = forward_request(from, questions, &cuts, &lost) => asked.unwrap_or_default(),
                _ = pass(answers, to, &cuts, &lost) => false,
            };
            if unknown {
                answer(client, "404 Not Found", NO_SUCH_UPLOAD).await;
            }
        }
    }
}

const SLOW_DOWN: &str =
    "<Error><Code>SlowDown</Code><Message>Please reduce your request rate.</Message></Error>";
const NO_SUCH_UPLOAD: &str = "<Error><Code>NoSuchUpload</Code><Message>The specified upload does not exist.</Message></Error>";

async fn refuse(mut client: TcpStream) {
    // Reads the whole request first. Otherwise, closing would reset the connection before the
    // client reads the response.
    let mut request = Vec::new();
    while !request.windows(4).any(|end| end == b"\r\n\r\n") {
        if !matches!(client.read_buf(&mut request).await, Ok(read) if read > 0) {
            return;
        }
    }
    answer(client, "503 Slow Down", SLOW_DOWN).await;
}

async fn answer(mut client: TcpStream, status: &str, body: &str) {
    let answer = format!(
        "HTTP/1.1 {status}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    );
    client.write_all(answer.as_bytes()).await.ok();
    let mut rest = Vec::new();
    while matches!(client.read_buf(&mut rest).await, Ok(read) if read > 0) {}
}

/// Forwards requests until one end closes or a request must not reach the server. Returns whether
/// the response is that the upload does not exist.
async fn forward_request(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    cuts: &Cuts,
    lost: &AtomicBool,
) -> std::io::Result<bool> {
    let mut buffer = vec![0; 16 << 10];
    loop {
        let read = from.read(&mut buffer).await?;
        // Each read starts with a request, because clients wait for a response before they send the
        // next one.
        let completes = buffer[..read].starts_with(b"POST ")
            && buffer[..read].windows(9).any(|word| word == b"uploadId=");
        let completion = completes.then(|| cuts.completions.lock().unwrap().pop_front()).flatten();
        match completion {
            Some(Completion::Lost) => lost.store(true, Ordering::SeqCst),
            Some(Completion::Dropped) => return Ok(false),
            Some(Completion::Held(meeting)) => {
                meeting.wait().await;
                meeting.wait().await;
                return Ok(false);
            }
            Some(Completion::Unknown) => return Ok(true),
            None => {}
        }
        if read == 0 {
            return to.shutdown().await.map(|()| false);
        }
        to.write_all(&buffer[..read]).await?;
    }
}

/// Forwards responses until one end closes or a response is cut off.
async fn pass(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    cuts: &Cuts,
    lost: &AtomicBool,
) -> std::io::Result<()> {
    let (mut buffer, mut passed) = (vec![0; 16 << 10], 0);
    loop {
        let read = from.read(&mut buffer).await?;
        if read == 0 {
            return to.shutdown().await;
        }
        if lost.load(Ordering::SeqCst) {
            return Ok(());
        }
        to.write_all(&buffer[..read]).await?;
        passed += read as u64;
        if passed > cuts.after.load(Ordering::SeqCst) && one_less(&cuts.left) {
            return Ok(());
        }
    }
}
