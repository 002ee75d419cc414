//! An HTTP client that shows exactly what the registry answers. It follows no redirects, adds no
//! headers and retries nothing, unless it is made patient.

mod call;
mod connect;
mod registry;
mod reply;
mod retry;

use std::sync::Arc;

use bytes::Bytes;
use http::Method;
use http_body_util::combinators::UnsyncBoxBody;
use hyper_util::{client::legacy, rt::TokioExecutor};

use self::connect::Connector;

pub use self::{call::Call, connect::Trust, reply::Reply};

/// The body of a request.
type Body = UnsyncBoxBody<Bytes, std::io::Error>;

/// A client of one registry. Clones share their connections.
#[derive(Clone)]
pub struct Client {
    base: Arc<str>,
    http: legacy::Client<Connector, Body>,
    patient: bool,
}

impl Client {
    /// Creates a client for the registry at `base`, like `http://127.0.0.1:8080`, with HTTP/1.1.
    pub fn new(base: &str) -> Self {
        Self::build(base, Connector::plain(), false)
    }

    /// Creates a client that uses HTTP/2 without TLS.
    pub fn http2(base: &str) -> Self {
        Self::build(base, Connector::plain(), true)
    }

    /// Creates a client for the registry at `base`, an `https://` address, with the settings in
    /// `trust`.
    pub fn https(base: &str, trust: &Trust) -> Self {
        Self::build(base, Connector::tls(trust), trust.http2)
    }

    fn build(base: &str, connector: Connector, http2: bool) -> Self {
        // The pool may hand out a connection that the registry has just closed. A request of which
        // nothing was sent then takes another one.
        let http = legacy::Client::builder(TokioExecutor::new())
            .retry_canceled_requests(true)
            .http2_only(http2)
            .build(connector);
        Self { base: base.into(), http, patient: false }
    }

    /// Returns the registry's URL.
    pub fn base(&self) -> &str {
        &self.base
    }

    /// Creates a request. `path` begins with a slash, or is a whole URL.
    pub fn request(&self, method: Method, path: &str) -> Call<'_> {
        Call::new(self, method, path)
    }

    /// Creates a GET request.
    pub fn get(&self, path: &str) -> Call<'_> {
        self.request(Method::GET, path)
    }

    /// Creates a HEAD request.
    pub fn head(&self, path: &str) -> Call<'_> {
        self.request(Method::HEAD, path)
    }

    /// Creates a POST request.
    pub fn post(&self, path: &str) -> Call<'_> {
        self.request(Method::POST, path)
    }

    /// Creates a PUT request.
    pub fn put(&self, path: &str) -> Call<'_> {
        self.request(Method::PUT, path)
    }

    /// Creates a PATCH request.
    pub fn patch(&self, path: &str) -> Call<'_> {
        self.request(Method::PATCH, path)
    }

    /// Creates a DELETE request.
    pub fn delete(&self, path: &str) -> Call<'_> {
        self.request(Method::DELETE, path)
    }
}
