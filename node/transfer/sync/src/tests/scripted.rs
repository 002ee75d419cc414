//! A mock registry that responds as its test specifies, and records the requests.

use std::{convert::Infallible, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::StreamExt as _;
use http::{HeaderMap, Method, Request, Response};
use http_body_util::{BodyExt, StreamBody, combinators::BoxBody};
use hyper::{
    body::{Frame, Incoming},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::{net::TcpListener, sync::watch};
use zot_config::{
    Secret,
    extensions::{SyncConfig as Section, SyncRegistry},
};

/// A request that the registry received.
#[derive(Debug, Clone)]
pub(super) struct Asked {
    pub(super) method: Method,
    /// Its path, with the query.
    pub(super) path: String,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
}

impl Asked {
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }

    /// Returns a field of a form.
    pub(super) fn field(&self, name: &str) -> Option<String> {
        url::form_urlencoded::parse(&self.body)
            .find(|(key, _)| key == name)
            .map(|(_, value)| value.into_owned())
    }
}

/// A response: a status, headers, and a body that may break off.
pub(super) struct Answer {
    status: u16,
    headers: Vec<(&'static str, String)>,
    body: Bytes,
    /// After how many bytes the connection breaks.
    breaks_after: Option<usize>,
    /// The response is sent when the other end of this is dropped.
    held_by: Option<watch::Receiver<()>>,
}

impl Answer {
    pub(super) fn new(status: u16) -> Self {
        Self { status, headers: Vec::new(), body: Bytes::new(), breaks_after: None, held_by: None }
    }

    pub(super) fn header(mut self, name: &'static str, value: impl ToString) -> Self {
        self.headers.push((name, value.to_string()));
        self
    }

    pub(super) fn body(self, body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), ..self }
    }

    pub(super) fn breaking_after(self, bytes: usize) -> Self {
        Self { breaks_after: Some(bytes), ..self }
    }

    /// Holds the response back until the sender of `held_by` is dropped.
    pub(super) fn held_by(self, held_by: watch::Receiver<()>) -> Self {
        Self { held_by: Some(held_by), ..self }
    }

    fn response(self, method: &Method) -> Response<BoxBody<Bytes, std::io::Error>> {
        let mut response =
            Response::builder().status(self.status).header("content-length", self.body.len());
        for (name, value) in self.headers {
            response = response.header(name, value);
        }
        let sent =
            if method == Method::HEAD { 0 } else { self.breaks_after.unwrap_or(self.body.len()) };
        let sent = Arc::<[u8]>::from(&self.body[..sent]);
        let unsent = Arc::downgrade(&sent);
        let mut frames = vec![Ok(Frame::data(Bytes::from_owner(sent)))];
        frames.extend(self.breaks_after.map(|_| Err(std::io::ErrorKind::ConnectionReset.into())));
        let frames = futures::stream::iter(frames).then(move |frame| {
            let unsent = unsent.clone();
            async move {
                if frame.is_err() {
                    // The bytes before a break must arrive before it. The connection sends the head
                    // when the first wait begins, and drops the bytes when the system has taken all
                    // of them.
                    loop {
                        tokio::time::sleep(Duration::from_millis(1)).await;
                        if unsent.strong_count() == 0 {
                            break;
                        }
                    }
                }
                frame
            }
        });
        response.body(BodyExt::boxed(StreamBody::new(frames))).unwrap()
    }
}

/// A running mock registry. It stops at the end of its test.
pub(super) struct Scripted {
    pub(super) port: u16,
    asked: Arc<Mutex<Vec<Asked>>>,
}

impl Scripted {
    pub(super) async fn start(answer: impl Fn(&Asked) -> Answer + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let (asked, answer) = (Arc::new(Mutex::new(Vec::new())), Arc::new(answer));
        let log = Arc::clone(&asked);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (log, answer) = (Arc::clone(&log), Arc::clone(&answer));
                let service = service_fn(move |request: Request<Incoming>| {
                    let (log, answer) = (Arc::clone(&log), Arc::clone(&answer));
                    async move {
                        let (head, body) = request.into_parts();
                        let path = head.uri.path_and_query().unwrap().to_string();
                        let body = body.collect().await.unwrap().to_bytes();
                        let asked =
                            Asked { method: head.method, path, headers: head.headers, body };
                        let mut answer = answer(&asked);
                        let method = asked.method.clone();
                        log.lock().push(asked);
                        if let Some(mut held_by) = answer.held_by.take() {
                            held_by.changed().await.ok();
                        }
                        Ok::<_, Infallible>(answer.response(&method))
                    }
                });
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
            }
        });
        Self { port, asked }
    }

    pub(super) fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Returns the requests so far.
    pub(super) fn received_requests(&self) -> Vec<Asked> {
        self.asked.lock().clone()
    }

    /// Returns the methods and paths of the requests so far.
    pub(super) fn requests(&self) -> Vec<String> {
        self.received_requests()
            .iter()
            .map(|asked| format!("{} {}", asked.method, asked.path))
            .collect()
    }

    /// Returns a `sync` section in which this registry is the upstream of all repositories.
    pub(super) fn section(&self) -> Section {
        let registry = SyncRegistry {
            urls: vec![Secret::new(self.url())],
            on_demand: true,
            retry_delay: Some(Duration::from_secs(60)),
            ..SyncRegistry::default()
        };
        Section { registries: vec![registry], ..Section::default() }
    }
}
