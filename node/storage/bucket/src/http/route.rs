//! Connects to a service directly, or through the proxy that `HTTPS_PROXY`, `HTTP_PROXY` and
//! `NO_PROXY` name.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use http::{HeaderValue, Uri, uri::Scheme};
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::{
    client::{
        legacy::connect::{Connected, Connection, HttpConnector, proxy::Tunnel},
        proxy::matcher::{Intercept, Matcher},
    },
    rt::TokioIo,
};
use tokio::net::TcpStream;
use tower::{ServiceExt, util::BoxCloneSyncService};

use crate::BoxError;

/// Opens connections.
pub(super) type Connector = BoxCloneSyncService<Uri, ServiceConnection, BoxError>;

/// The proxies of the environment.
#[derive(Debug, Clone)]
pub(super) struct EnvironmentProxies(Arc<Matcher>);

impl EnvironmentProxies {
    pub(super) fn of_environment() -> Self {
        Self(Arc::new(Matcher::from_env()))
    }

    fn between(&self, to: &Uri) -> Option<Intercept> {
        if zot_http_client::is_near(to.host()?) { None } else { self.0.intercept(to) }
    }

    /// Returns the credentials for a proxy that forwards plain requests. In a tunnel, the proxy
    /// sees no request.
    pub(super) fn login(&self, to: &Uri) -> Option<HeaderValue> {
        if to.scheme() != Some(&Scheme::HTTP) {
            return None;
        }
        self.between(to)?.basic_auth().cloned()
    }

    /// Opens connections through these proxies.
    pub(super) fn connector(self, tcp: HttpConnector) -> Connector {
        BoxCloneSyncService::new(tower::service_fn(move |to: Uri| {
            let (tcp, proxy) = (tcp.clone(), self.between(&to));
            async move {
                match proxy {
                    None => Ok(ServiceConnection { tcp: tcp.oneshot(to).await?, forwarded: false }),
                    Some(proxy) => connect_by(&proxy, tcp, to).await,
                }
            }
        }))
    }
}

async fn connect_by(
    proxy: &Intercept,
    tcp: HttpConnector,
    to: Uri,
) -> Result<ServiceConnection, BoxError> {
    let there = proxy.uri().clone();
    if there.scheme() != Some(&Scheme::HTTP) {
        return Err(format!(
            "the proxy {there} cannot be used: only proxies with an http:// URL are supported"
        )
        .into());
    }
    if to.scheme() == Some(&Scheme::HTTP) {
        return Ok(ServiceConnection { tcp: tcp.oneshot(there).await?, forwarded: true });
    }
    let tunnel = Tunnel::new(there, tcp);
    let tunnel =
        if let Some(login) = proxy.basic_auth() { tunnel.with_auth(login.clone()) } else { tunnel };
    Ok(ServiceConnection { tcp: tunnel.oneshot(to).await?, forwarded: false })
}

/// A connection to a service: direct, through a tunnel, or to a proxy that forwards requests.
pub(super) struct ServiceConnection {
    tcp: TokioIo<TcpStream>,
    /// Whether a proxy forwards the requests. They then name the target server.
    forwarded: bool,
}

impl Connection for ServiceConnection {
    fn connected(&self) -> Connected {
        self.tcp.connected().proxy(self.forwarded)
    }
}

impl Read for ServiceConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_read(cx, buffer)
    }
}

impl Write for ServiceConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_shutdown(cx)
    }

    fn is_write_vectored(&self) -> bool {
        self.tcp.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write_vectored(cx, pieces)
    }
}
