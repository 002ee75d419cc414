//! Outbound requests to configured services: bounded in time and size, and without following
//! redirects.
//!
//! They go through the proxy of the environment (`HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY`), except
//! to hosts in `NO_PROXY` and to this machine.

use std::time::Duration;

use bytes::BytesMut;
use reqwest::{Client, Request};
use zot_http_client::{ProxyUse, client_builder, is_this_host};
use zot_runtime::tls::{TlsError, TrustedCertificates};

/// The timeout of connecting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of a whole request. A client waits for its outcome.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum size of a response, in bytes: keys, tokens and user information are small.
const RESPONSE_BYTES_MAX: usize = 1024 * 1024;

/// A request failed that the registry itself sent.
#[derive(Debug, thiserror::Error)]
pub enum EgressError {
    /// TLS cannot be configured.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The client cannot be made.
    #[error("create an HTTP client")]
    Client(#[source] reqwest::Error),
    /// The request is malformed.
    #[error("build a request")]
    Request(#[source] reqwest::Error),
    /// There was no response, or it was interrupted.
    #[error("contact {host}")]
    Unreachable {
        /// The host of the service.
        host: String,
        /// The error of the network.
        #[source]
        source: reqwest::Error,
    },
    /// The response was too large.
    #[error("contact {host}: the response is larger than {RESPONSE_BYTES_MAX} bytes")]
    TooLarge {
        /// The host of the service.
        host: String,
    },
}

/// Sends requests over HTTP; clones share connections.
#[derive(Debug, Clone)]
pub struct Egress {
    client: Client,
    /// Connects without the environment's proxy, which cannot reach this machine's loopback
    /// addresses.
    local: Client,
}

impl Egress {
    /// Trusts the certificates of the system.
    ///
    /// # Errors
    /// The client cannot be made.
    pub fn new() -> Result<Self, EgressError> {
        Self::trusting(TrustedCertificates::of_system())
    }

    /// Trusts these certificates and no others.
    ///
    /// # Errors
    /// The client cannot be made.
    pub fn trusting(certificates: TrustedCertificates) -> Result<Self, EgressError> {
        let tls = certificates.client()?.with_no_client_auth();
        let made = |proxy| {
            let client = client_builder(tls.clone(), proxy).connect_timeout(CONNECT_TIMEOUT);
            client.timeout(REQUEST_TIMEOUT).build().map_err(EgressError::Client)
        };
        Ok(Self { client: made(ProxyUse::Environment)?, local: made(ProxyUse::Direct)? })
    }

    /// Sends a request and reads the whole response, whatever its status is.
    ///
    /// # Errors
    /// There is no response in time, or it is too large.
    pub async fn send(
        &self,
        request: http::Request<Vec<u8>>,
    ) -> Result<http::Response<Vec<u8>>, EgressError> {
        let host = request.uri().authority().map(ToString::to_string).unwrap_or_default();
        // The URL may hold secrets.
        let unreachable = |source: reqwest::Error| EgressError::Unreachable {
            host: host.clone(),
            source: source.without_url(),
        };
        let request = Request::try_from(request)
            .map_err(|error| EgressError::Request(error.without_url()))?;
        let client = if is_this_host(request.url()) { &self.local } else { &self.client };
        let mut answer = client.execute(request).await.map_err(unreachable)?;
        let mut body = BytesMut::new();
        while let Some(piece) = answer.chunk().await.map_err(unreachable)? {
            if body.len() + piece.len() > RESPONSE_BYTES_MAX {
                return Err(EgressError::TooLarge { host });
            }
            body.extend_from_slice(&piece);
        }
        let mut response = http::Response::new(body.to_vec());
        *response.status_mut() = answer.status();
        *response.headers_mut() = std::mem::take(answer.headers_mut());
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::{Read as _, Write as _},
        net::TcpListener,
        sync::Arc,
    };

    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
    use rustls::{ServerConfig, ServerConnection, StreamOwned, pki_types::PrivatePkcs8KeyDer};

    use super::*;

    /// A server with a certificate that signs itself, made as by `openssl req -x509`. Returns its
    /// URL and the certificate.
    fn server() -> (String, String) {
        zot_runtime::tls::install_provider();
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let certificate = params.self_signed(&key).unwrap();
        let (chain, key) =
            (vec![certificate.der().clone()], PrivatePkcs8KeyDer::from(key.serialize_der()));
        let config = Arc::new(
            ServerConfig::builder()
                .with_no_client_auth()
                .with_single_cert(chain, key.into())
                .unwrap(),
        );
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("https://{}/", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let mut stream =
                    StreamOwned::new(ServerConnection::new(Arc::clone(&config)).unwrap(), stream);
                // A client that does not trust the certificate closes the connection.
                if stream.read(&mut [0; 4096]).is_ok() {
                    stream.write_all(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n").ok();
                }
            }
        });
        (url, certificate.pem())
    }

    #[tokio::test]
    async fn a_certificate_that_signs_itself_is_accepted_if_it_is_named() {
        let (url, pem) = server();
        let request = || http::Request::get(&url).body(Vec::new()).unwrap();
        let named = TrustedCertificates::from_pem(pem.as_bytes(), "the test".as_ref()).unwrap();
        assert_eq!(Egress::trusting(named).unwrap().send(request()).await.unwrap().status(), 204);
        assert!(matches!(
            Egress::new().unwrap().send(request()).await,
            Err(EgressError::Unreachable { .. })
        ));
    }
}
