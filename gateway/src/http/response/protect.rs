//! Adds security headers for browsers. The values are constant, because every response has them.

use axum::http::{HeaderMap, HeaderValue, header, request::Parts, uri::Authority};
use zot_auth::ClientPeer;

use crate::http::{header::NO_STORE, uri::host::host};

/// Browsers must not guess the type of content.
const NOSNIFF: HeaderValue = HeaderValue::from_static("nosniff");
/// Browsers that came over TLS use only TLS for a year, on every port of the host (RFC 6797).
const ONLY_TLS: HeaderValue = HeaderValue::from_static("max-age=31536000");
/// The endpoints for logins and credentials, which include the secrets of robots.
const CREDENTIALS: [&str; 2] = ["/zot/auth/", "/zot/api/"];
/// Their pages load, run and send nothing, and cannot be framed.
const NOTHING_ACTIVE: HeaderValue = HeaderValue::from_static(
    "default-src 'none'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
);
/// The same for browsers that do not know `frame-ancestors`.
const NO_FRAMES: HeaderValue = HeaderValue::from_static("DENY");
const NO_REFERRER: HeaderValue = HeaderValue::from_static("no-referrer");

/// Adds the headers to the response for a request, also to errors.
pub(crate) fn protect(headers: &mut HeaderMap, asked: &Parts, peer: &ClientPeer) {
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, NOSNIFF);
    if peer.tls.is_some() && has_default_port(asked) {
        headers.insert(header::STRICT_TRANSPORT_SECURITY, ONLY_TLS);
    }
    if CREDENTIALS.iter().any(|prefix| asked.uri.path().starts_with(prefix)) {
        headers.insert(header::CONTENT_SECURITY_POLICY, NOTHING_ACTIVE);
        headers.insert(header::X_FRAME_OPTIONS, NO_FRAMES);
        headers.insert(header::REFERRER_POLICY, NO_REFERRER);
        headers.insert(header::CACHE_CONTROL, NO_STORE);
    }
}

/// Whether the client named no port, or that of HTTPS. On another port, the registry shares the
/// host with servers that may not speak TLS.
fn has_default_port(asked: &Parts) -> bool {
    let host = host(asked).and_then(|host| host.parse::<Authority>().ok());
    host.is_some_and(|host| host.port_u16().is_none_or(|port| port == 443))
}

#[cfg(test)]
mod tests {
    use axum::http::Request;
    use zot_auth::PeerTls;

    use super::*;

    #[test]
    fn only_a_registry_that_has_the_port_of_https_speaks_for_the_host() {
        let plain = ClientPeer::plain("192.0.2.1:5".parse().unwrap());
        let secured = ClientPeer {
            tls: Some(PeerTls { version: "1.3", certificate: None }),
            ..plain.clone()
        };
        let is_told = |peer: &ClientPeer, host: &str| {
            let (asked, ()) =
                Request::get("/v2/").header(header::HOST, host).body(()).unwrap().into_parts();
            let mut headers = HeaderMap::new();
            protect(&mut headers, &asked, peer);
            headers.contains_key(header::STRICT_TRANSPORT_SECURITY)
        };
        assert!(is_told(&secured, "registry.example") && is_told(&secured, "registry.example:443"));
        assert!(!is_told(&secured, "registry.example:8443") && !is_told(&secured, "[::1]:8443"));
        assert!(!is_told(&plain, "registry.example"));
    }
}
