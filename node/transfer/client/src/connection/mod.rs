//! HTTP clients for one registry and for the hosts that it names: token services, blob stores, and
//! registries that it redirects to.

mod certificates;
mod resolver;

use std::{io, path::PathBuf, time::Duration};

use bytes::{Bytes, BytesMut};
use http::Uri;
use hyper_util::client::proxy::matcher::Matcher;
use reqwest::{ClientBuilder, Response};
use rustls::ClientConfig;
use url::Url;
use zot_config::{
    Secret,
    extensions::{DOCKER_HUB, SyncRegistry},
};
use zot_http_client::{ProxyUse, client_builder, is_this_host};
use zot_runtime::tls::{TlsError, TrustedCertificates};

use self::{
    certificates::RegistryTlsConfigs,
    resolver::{AnyHostResolver, PublicHostResolver},
};
use crate::error::PeerError;

/// The timeout for connecting, with the lookup of the host. Resolvers ask their second name server
/// only after 5 s.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);
/// The most bytes of one download that arrive ahead of its reader, and of all downloads over one
/// connection. With less than the sum, a slow reader would hold up the others.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;

/// The host that serves Docker Hub.
const DOCKER_HOST: &str = "registry-1.docker.io";

/// Why the client for a registry cannot be made from its configuration.
#[derive(Debug, thiserror::Error)]
pub enum InvalidRegistry {
    /// One of its URLs is malformed. It may hold a login, so the error does not quote it.
    #[error("read `urls[{index}]`")]
    Url {
        /// The index of the URL in the configuration.
        index: usize,
        /// The error of the parser.
        #[source]
        source: url::ParseError,
    },
    /// The client cannot be made from its certificates or other settings.
    #[error("create a client for it")]
    Client(#[from] ClientError),
}

/// The clients for one registry.
#[derive(Debug)]
pub(crate) struct HttpClients {
    registry: Url,
    /// For the registry itself. Sends our certificate and uses the proxy of the environment.
    own: reqwest::Client,
    /// For other hosts without a proxy. Does not connect to addresses inside this network.
    direct: reqwest::Client,
    /// For other hosts behind the proxy of the environment, which may be in this network.
    proxied: reqwest::Client,
    /// Finds out which hosts are behind a proxy.
    proxies: Matcher,
    outwards: PublicHostResolver,
}

/// Why the clients for a registry cannot be made.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The directory of certificates cannot be read.
    #[error("read `{}`", path.display())]
    Read {
        /// The directory.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A certificate or key cannot be used.
    #[error("use the certificates of `certDir`")]
    Certificate(#[from] TlsError),
    /// The URL of the token service is malformed. It may hold a login, so the error does not quote
    /// it.
    #[error("read `tokenURL`")]
    TokenUrl(#[source] url::ParseError),
    /// The URL of another service is malformed.
    #[error("read the URL `{url}`")]
    Url {
        /// The URL.
        url: String,
        /// The error of the parser.
        #[source]
        source: url::ParseError,
    },
    /// The HTTP library refuses the settings.
    #[error("create a client")]
    Client(#[source] reqwest::Error),
}

impl HttpClients {
    pub(crate) fn new(config: &SyncRegistry, url: &Url) -> Result<Self, ClientError> {
        let outwards = PublicHostResolver::new(url);
        let certificates = RegistryTlsConfigs::new(config, url)?;
        let build = |builder: ClientBuilder| builder.build().map_err(ClientError::Client);
        let own = builder(config, certificates.for_registry, ProxyUse::towards(url));
        let others = |proxy| builder(config, certificates.for_others.clone(), proxy);
        Ok(Self {
            own: build(own.dns_resolver(AnyHostResolver))?,
            direct: build(others(ProxyUse::Direct).dns_resolver(outwards.clone()))?,
            proxied: build(others(ProxyUse::Environment).dns_resolver(AnyHostResolver))?,
            proxies: Matcher::from_system(),
            outwards,
            registry: url.clone(),
        })
    }

    /// Returns the client for a URL that the registry named.
    pub(crate) async fn towards(&self, url: &Url) -> Result<&reqwest::Client, PeerError> {
        if url.origin() == self.registry.origin() {
            return Ok(&self.own);
        }
        self.outwards.permits(url).await.map_err(PeerError::failed)?;
        Ok(if self.is_proxied(url) { &self.proxied } else { &self.direct })
    }

    fn is_proxied(&self, url: &Url) -> bool {
        let uri = url.as_str().parse::<Uri>();
        !is_this_host(url) && uri.is_ok_and(|uri| self.proxies.intercept(&uri).is_some())
    }
}

/// Creates the client for a service that issues credentials. Only the system's certificates count.
pub(crate) fn service_client(url: &Url) -> Result<reqwest::Client, ClientError> {
    let tls = TrustedCertificates::of_system().client()?.with_no_client_auth();
    let builder = client_builder(tls, ProxyUse::towards(url)).connect_timeout(CONNECT_TIMEOUT);
    builder.build().map_err(ClientError::Client)
}

/// Returns the host of a URL, with its port if that is not the default.
pub(crate) fn host_and_port(url: &Url) -> String {
    let host = url.host_str().unwrap_or_default();
    url.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"))
}

fn builder(config: &SyncRegistry, tls: ClientConfig, proxy: ProxyUse) -> ClientBuilder {
    let builder = client_builder(tls, proxy).connect_timeout(CONNECT_TIMEOUT);
    let builder = builder.read_timeout(config.response_header_timeout);
    let builder = if config.disable_http2 {
        builder.http1_only()
    } else {
        builder
            .http2_initial_stream_window_size(STREAM_WINDOW_BYTES)
            .http2_initial_connection_window_size(CONNECTION_WINDOW_BYTES)
    };
    match config.max_idle_connections_per_host {
        Some(most) => builder.pool_max_idle_per_host(usize::try_from(most).unwrap_or(usize::MAX)),
        None => builder,
    }
}

/// Reads a whole response. Fails if it has more than `most` bytes.
pub(crate) async fn read_body(mut response: Response, most: usize) -> Result<Bytes, PeerError> {
    let mut whole = BytesMut::new();
    while let Some(piece) =
        response.chunk().await.map_err(|error| PeerError::failed(error.without_url()))?
    {
        if whole.len() + piece.len() > most {
            return Err(PeerError::failed(format!("a response exceeds {most} bytes")));
        }
        whole.extend_from_slice(&piece);
    }
    Ok(whole.freeze())
}

/// Parses a URL, or a host alone, which means https. Ignores the path.
pub(crate) fn parse_url((index, url): (usize, &Secret)) -> Result<Url, InvalidRegistry> {
    let text = url.reveal();
    let url = if text.contains("://") { text.parse() } else { format!("https://{text}").parse() };
    url.map_err(|source| InvalidRegistry::Url { index, source })
}

pub(crate) fn is_docker(url: &Url) -> bool {
    url.host_str().is_some_and(|host| DOCKER_HUB.contains(&host))
}

/// Returns the URL that connections to a registry use.
pub(crate) fn api_url(url: &Url) -> Url {
    let mut connected = url.clone();
    // An error leaves the URL as it was.
    let _ = if is_docker(url) { connected.set_host(Some(DOCKER_HOST)) } else { Ok(()) };
    connected
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    };

    use reqwest::dns::{Addrs, Name, Resolve, Resolving};

    use super::*;

    /// Finds nothing, takes as long as a resolver whose first name server is down, and notes that
    /// it came to the end.
    struct SecondNameServer(Arc<AtomicBool>);

    impl Resolve for SecondNameServer {
        fn resolve(&self, _: Name) -> Resolving {
            let has_ended = Arc::clone(&self.0);
            Box::pin(async move {
                tokio::time::sleep(Duration::from_millis(5100)).await;
                has_ended.store(true, Ordering::Relaxed);
                Ok(Box::new(std::iter::empty()) as Addrs)
            })
        }
    }

    #[tokio::test(start_paused = true)]
    async fn registries_are_found_also_if_the_first_name_server_is_down() {
        let (config, has_ended) = (SyncRegistry::default(), Arc::new(AtomicBool::new(false)));
        let tls = TrustedCertificates::of_system().client().unwrap().with_no_client_auth();
        let client = builder(&config, tls, ProxyUse::Direct)
            .dns_resolver(SecondNameServer(Arc::clone(&has_ended)))
            .build()
            .unwrap();
        client.get("http://registry.test").send().await.unwrap_err();
        assert!(has_ended.load(Ordering::Relaxed));
    }
}
