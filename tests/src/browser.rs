//! A browser without a screen. It keeps cookies by host, follows a limited number of redirects, and
//! submits the provider's forms.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use zot_services::oidc::{CLIENT_ID, CLIENT_SECRET};

use crate::{Client, Reply};

/// The registry's URL at the provider. Each test chooses the gateway behind it.
pub const REGISTRY: &str = "http://registry.test";

/// The path that starts a login and returns to `/home`.
pub const LOGIN: &str = "/zot/auth/login?provider=oidc&callback_ui=%2Fhome";

/// The path that ends a session.
pub const LOGOUT: &str = "/zot/auth/logout";

/// Returns the URL to which the provider sends browsers back.
#[must_use]
pub fn callback() -> String {
    format!("{REGISTRY}/zot/auth/callback/oidc")
}

/// Returns the part of `http.auth` that makes browsers log in at `issuer`.
#[must_use]
pub fn auth(issuer: &str) -> Value {
    json!({"openid": {"providers": {"oidc": {
        "clientid": CLIENT_ID, "clientsecret": CLIENT_SECRET, "issuer": issuer, "scopes": ["openid", "profile", "email", "groups"],
    }}}})
}

/// The most steps of a login at the provider.
const STEPS_MAX: usize = 15;

/// A browser and its cookies.
#[derive(Default, Clone)]
pub struct Browser {
    cookies: BTreeMap<(String, String), String>,
}

impl Browser {
    /// Sends a request to a gateway under the registry's name. `pages` marks it as a request of the
    /// registry's own pages.
    pub async fn send_request(
        &mut self,
        gateway: &Client,
        method: &str,
        path: &str,
        pages: bool,
    ) -> Reply {
        let mut call = gateway
            .request(method.parse().expect("a method"), path)
            .header("cookie", &self.sent(REGISTRY));
        if pages {
            call = call.header("x-zot-api-client", "zot-ui");
        }
        let reply = call.await;
        self.keep(REGISTRY, &reply);
        reply
    }

    /// Starts a login at a gateway. Returns the provider's URL.
    pub async fn begin(&mut self, gateway: &Client) -> String {
        let reply = self.send_request(gateway, "GET", LOGIN, false).await.expect(302);
        assert_eq!(
            (reply.header("cache-control"), reply.header("referrer-policy")),
            ("private, no-store", "no-referrer")
        );
        reply.location()
    }

    /// Logs in with a name: starts at one gateway and returns from the provider to the other.
    pub async fn log_in(&mut self, [one, other]: [&Client; 2], name: &str) {
        let location = self.begin(one).await;
        let callback = self.log_in_at_provider(&location, name).await;
        let reply = self.send_request(other, "GET", &callback, false).await.expect(302);
        assert_eq!(reply.location(), "/home");
    }

    /// Ends the session. Returns whether there was one: the answer then has the provider's logout
    /// URL.
    pub async fn log_out(&mut self, gateway: &Client) -> bool {
        let reply = self.send_request(gateway, "POST", LOGOUT, true).await.expect(200).json();
        reply["endSessionUrl"]
            .as_str()
            .inspect(|url| assert!(url.contains("post_logout_redirect_uri"), "{url}"))
            .is_some()
    }

    /// Logs in at the provider as `name`, starting at the URL from the registry. Returns the path
    /// and query of the callback.
    pub async fn log_in_at_provider(&mut self, url: &str, name: &str) -> String {
        let issuer = host(url);
        let provider = Client::new(&issuer);
        let mut reply = self.visit(&provider, url).await;
        for _ in 0..STEPS_MAX {
            if reply.status.is_redirection() {
                let location = resolved(&issuer, &reply.location());
                if let Some(callback) = location.strip_prefix(REGISTRY) {
                    return callback.to_owned();
                }
                reply = self.visit(&provider, &location).await;
            } else {
                reply = self.submit(&provider, &reply.expect(200).text(), name).await;
            }
        }
        panic!("the login at the provider does not end: {reply:?}");
    }

    /// Forgets the provider's cookies, so that the provider asks for the name again.
    pub fn forget_provider(&mut self) {
        self.cookies.retain(|(site, _), _| site == REGISTRY);
    }

    /// Returns a cookie of the registry.
    pub fn cookie(&self, name: &str) -> Option<&str> {
        self.cookies.get(&(REGISTRY.to_owned(), name.to_owned())).map(String::as_str)
    }

    async fn visit(&mut self, provider: &Client, url: &str) -> Reply {
        let reply = provider.get(url).header("cookie", &self.sent(provider.base())).await;
        self.keep(provider.base(), &reply);
        reply
    }

    /// Submits the form of a page: hidden fields unchanged, the name, and any password.
    async fn submit(&mut self, provider: &Client, page: &str, name: &str) -> Reply {
        let action =
            between(page, "action=\"", "\"").unwrap_or_else(|| panic!("no form in {page}"));
        let prompt = between(page, "name=\"prompt\" value=\"", "\"")
            .unwrap_or_else(|| panic!("no prompt in {page}"));
        let body = format!(
            "prompt={prompt}&login={}&password=x",
            name.replace(':', "%3A").replace(',', "%2C")
        );
        let call = provider
            .post(&resolved(provider.base(), action))
            .header("cookie", &self.sent(provider.base()));
        let reply =
            call.header("content-type", "application/x-www-form-urlencoded").body(body).await;
        self.keep(provider.base(), &reply);
        reply
    }

    fn sent(&self, site: &str) -> String {
        let pairs = self
            .cookies
            .iter()
            .filter(|((of, _), _)| of == site)
            .map(|((_, name), value)| format!("{name}={value}"));
        pairs.collect::<Vec<_>>().join("; ")
    }

    fn keep(&mut self, site: &str, reply: &Reply) {
        for cookie in reply.all("set-cookie") {
            let (pair, attributes) = cookie.split_once(';').unwrap_or((cookie, ""));
            let (name, value) = pair.split_once('=').expect("a cookie");
            let key = (site.to_owned(), name.to_owned());
            if value.is_empty()
                || attributes.to_ascii_lowercase().contains("expires=thu, 01 jan 1970")
            {
                self.cookies.remove(&key);
            } else {
                self.cookies.insert(key, value.to_owned());
            }
        }
    }
}

/// Returns the `http://host:port` of a URL.
fn host(url: &str) -> String {
    let end = url
        .find("://")
        .map(|at| at + 3)
        .and_then(|at| url[at..].find('/').map(|slash| at + slash))
        .unwrap_or(url.len());
    url[..end].to_owned()
}

fn resolved(base: &str, location: &str) -> String {
    if location.starts_with('/') { format!("{base}{location}") } else { location.to_owned() }
}

fn between<'a>(text: &'a str, before: &str, after: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(before)?;
    rest.split_once(after).map(|(found, _)| found)
}
