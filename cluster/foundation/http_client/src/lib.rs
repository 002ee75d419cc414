//! Shared by all outbound HTTP requests: the client builder, the hosts that bypass proxies, and the
//! request signing clock.

mod clock;
mod proxy;

use reqwest::{ClientBuilder, redirect::Policy};
use rustls::ClientConfig;

pub use clock::SigningClock;
pub use proxy::{ProxyUse, is_near, is_this_host};

/// Some services refuse requests without a user agent.
const USER_AGENT: &str = concat!("zot/", env!("CARGO_PKG_VERSION"));

/// Starts a client that trusts only the certificates of `tls`. The caller adds its timeouts.
///
/// The client follows no redirects, because credentials are for one address alone.
pub fn client_builder(tls: ClientConfig, proxy: ProxyUse) -> ClientBuilder {
    let builder = reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .redirect(Policy::none())
        .referer(false)
        .user_agent(USER_AGENT);
    match proxy {
        ProxyUse::Environment => builder,
        ProxyUse::Direct => builder.no_proxy(),
    }
}
