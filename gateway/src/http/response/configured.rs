//! Applies the settings that concern the headers of every response: `http.headers`, the mode
//! `distribution` of `http.compat`, and a token realm on the client's own origin.

use axum::http::{HeaderMap, HeaderName, HeaderValue, header, request::Parts};
use zot_config::http::HttpConfig;

use crate::http::{
    header::{API_VERSION, DOCKER_API_VERSION},
    uri::host::named_host,
};

/// The start of the names of CORS headers.
const CORS: &str = "access-control-";

/// The start of a challenge whose realm is on the origin of the request.
const REALM_ON_ORIGIN: &str = "Bearer realm=\"{origin}";

/// The changes to the headers of every response.
#[derive(Debug, Clone, Default)]
pub struct ConfiguredHeaders {
    added: HeaderMap,
    /// Whether the registry's own CORS headers are removed.
    drops_cors: bool,
    has_realm_on_origin: bool,
}

impl ConfiguredHeaders {
    /// Reads the settings. `zot-config` has refused invalid names and values.
    pub fn new(http: &HttpConfig) -> Self {
        let mut added = HeaderMap::new();
        for (name, values) in &http.headers {
            let Ok(name) = HeaderName::try_from(name) else { continue };
            for value in values.iter().filter_map(|value| HeaderValue::try_from(value).ok()) {
                added.append(&name, value);
            }
        }
        if http.imitates_distribution() {
            added.insert(DOCKER_API_VERSION, API_VERSION);
        }
        let realm = http.auth.bearer.as_ref().and_then(|bearer| bearer.realm.as_deref());
        Self {
            added,
            // Distribution lets no other origin in unless its headers say so.
            drops_cors: http.imitates_distribution() && http.allow_origin.is_empty(),
            has_realm_on_origin: realm.is_some_and(|realm| realm.starts_with("{origin}")),
        }
    }

    /// Changes the headers of the response to a request. A header that the response already has
    /// stays, because clients depend on it, unless it is a policy for other origins or for TLS.
    pub(crate) fn apply(&self, headers: &mut HeaderMap, asked: &Parts) {
        if self.drops_cors {
            while let Some(name) = headers.keys().find(|name| is_cors(name)).cloned() {
                headers.remove(name);
            }
        }
        for name in self.added.keys() {
            if is_cors(name) || name == header::STRICT_TRANSPORT_SECURITY {
                headers.remove(name);
            }
            if !headers.contains_key(name) {
                for value in self.added.get_all(name) {
                    headers.append(name, value.clone());
                }
            }
        }
        if self.has_realm_on_origin {
            for (_, value) in
                headers.iter_mut().filter(|(name, _)| *name == header::WWW_AUTHENTICATE)
            {
                if let Some(challenge) = on_origin(value, asked) {
                    *value = challenge;
                }
            }
        }
    }
}

fn is_cors(name: &HeaderName) -> bool {
    name.as_str().starts_with(CORS)
}

/// Puts the origin of a request into the realm of a challenge. Clients send their passwords there,
/// so it has TLS unless a proxy says otherwise.
fn on_origin(challenge: &HeaderValue, asked: &Parts) -> Option<HeaderValue> {
    let rest = challenge.to_str().ok()?.strip_prefix(REALM_ON_ORIGIN)?;
    let is_plain = asked.headers.get("x-forwarded-proto").is_some_and(|scheme| scheme == "http");
    let scheme = if is_plain { "http" } else { "https" };
    HeaderValue::try_from(format!("Bearer realm=\"{scheme}://{}{rest}", named_host(asked)?)).ok()
}
