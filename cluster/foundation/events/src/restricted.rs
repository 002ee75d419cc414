//! The webhooks of projects, which reach only the hosts that the configuration file allows.
//!
//! The client connects to exactly the addresses that were checked, so a DNS record that changes
//! between the check and the connection gains nothing. It follows no redirects.

use std::{
    io,
    net::{SocketAddr, ToSocketAddrs as _},
    sync::{Arc, LazyLock},
    thread,
    time::Duration,
};

use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use rustls::ClientConfig;
use tokio::sync::{Semaphore, oneshot};
use zot_config::{
    Secret,
    extensions::{EventSink, HostMatch, SinkKind, WebhookHosts},
    projects::ProjectWebhook,
};
use zot_http_client::ProxyUse;
use zot_macros::boxed;

use crate::{
    BoxError, CloudEvent, CloudEventSink, SendError,
    failure::PublicFailure,
    http::{HttpSink, http_client},
    tls,
};

/// The longest wait for a project's webhook.
const TIMEOUT: Duration = Duration::from_secs(10);

/// How long an unused connection stays open. There may be thousands of webhooks.
const IDLE_FOR: Duration = Duration::from_secs(5);

const HOST_DENIED: &str = "the host is not in `projects.limits.webhookHosts`";
const ADDRESS_DENIED: &str =
    "the host has an internal address that is not in `projects.limits.webhookHosts`";

/// All webhooks share one copy of the system's CA certificates.
static TLS: LazyLock<Option<ClientConfig>> = LazyLock::new(|| tls::client(None).ok());

/// Returns a project's webhook as the settings of a sink, without its filters.
pub fn webhook_settings(webhook: &ProjectWebhook) -> EventSink {
    let header = webhook.authorization.clone().map(|value| ("authorization".to_owned(), value));
    EventSink {
        kind: Some(SinkKind::Http),
        address: Secret::new(webhook.url.as_str()),
        timeout: TIMEOUT,
        headers: header.into_iter().collect(),
        format: webhook.format,
        secret: webhook.secret.clone(),
        ..EventSink::default()
    }
}

/// Prepares a sink that reaches only `hosts`. If its URL is not allowed, each delivery fails.
pub fn open_restricted(settings: &EventSink, hosts: &WebhookHosts) -> Arc<dyn CloudEventSink> {
    match restricted(settings, hosts) {
        Ok(sink) => Arc::new(sink),
        Err(reason) => Arc::new(UnusableSink(reason)),
    }
}

fn restricted(settings: &EventSink, hosts: &WebhookHosts) -> Result<HttpSink, &'static str> {
    let url = settings.urls().pop().ok_or("the URL is invalid")?;
    let found = hosts.find(&url).ok_or(HOST_DENIED)?;
    // A proxy resolves the name itself, so it serves only hosts that an administrator has listed.
    let proxy = if found == HostMatch::Listed { ProxyUse::towards(&url) } else { ProxyUse::Direct };
    let resolver = RestrictedResolver(Arc::new(RestrictedHost {
        hosts: hosts.clone(),
        found,
        name: url.host_str().unwrap_or_default().to_owned(),
        port: url.port_or_known_default().unwrap_or_default(),
        proxy,
        lookups: Arc::new(Semaphore::new(1)),
    }));
    let tls = TLS.clone().ok_or("the registry cannot use TLS")?;
    let builder = http_client(tls, proxy, TIMEOUT).pool_idle_timeout(IDLE_FOR);
    HttpSink::with_client(settings, builder.dns_resolver(Arc::new(resolver)))
        .map_err(|_| "the URL or the `Authorization` header is invalid")
}

/// A webhook to which nothing may be sent.
#[derive(Debug)]
struct UnusableSink(&'static str);

#[boxed]
impl CloudEventSink for UnusableSink {
    async fn send(&self, _: &CloudEvent) -> Result<String, SendError> {
        Err(SendError::failed(PublicFailure(self.0.to_owned())))
    }
}

/// Resolves the name of one webhook to its allowed addresses.
struct RestrictedResolver(Arc<RestrictedHost>);

struct RestrictedHost {
    hosts: WebhookHosts,
    found: HostMatch,
    name: String,
    port: u16,
    proxy: ProxyUse,
    /// One lookup at a time: a timeout does not end it.
    lookups: Arc<Semaphore>,
}

impl Resolve for RestrictedResolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(Arc::clone(&self.0).resolve(name.as_str().to_owned()))
    }
}

impl RestrictedHost {
    async fn resolve(self: Arc<Self>, name: String) -> Result<Addrs, BoxError> {
        let is_proxy = self.proxy == ProxyUse::Environment && name != self.name;
        let turn = Arc::clone(&self.lookups).acquire_owned().await?;
        let (sender, receiver) = oneshot::channel::<io::Result<Vec<SocketAddr>>>();
        // Slow name servers must not occupy the runtime's blocking threads, which storage needs.
        thread::Builder::new().name("webhook-lookup".to_owned()).spawn(move || {
            let addresses = (name.as_str(), 0_u16).to_socket_addrs().map(Iterator::collect);
            drop((turn, sender.send(addresses)));
        })?;
        let mut addresses = receiver.await??;
        addresses
            .retain(|it| is_proxy || self.hosts.allows_address(self.found, it.ip(), self.port));
        if addresses.is_empty() {
            return Err(PublicFailure(ADDRESS_DENIED.to_owned()).into());
        }
        Ok(Box::new(addresses.into_iter()))
    }
}
