//! The host to which a client sent its request.

use axum::http::{HeaderMap, header, request::Parts, uri::Authority};
use url::Url;

/// The longest host name with a port, in bytes.
const HOST_BYTES_MAX: usize = 260;

/// The host, and the port if there is one, to which a client sent its request.
pub(crate) fn host(head: &Parts) -> Option<&str> {
    let authority = head.uri.authority().map(|authority| authority.as_str());
    authority.or_else(|| head.headers.get(header::HOST)?.to_str().ok())
}

/// The same, if it is safe to put it into a URL.
pub(crate) fn named_host(head: &Parts) -> Option<&str> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte);
    host(head).filter(|host| host.len() <= HOST_BYTES_MAX && host.bytes().all(is_plain))
}

/// The address that the browser used, as docker needs it: docker takes a name without a dot or port
/// for a user of Docker Hub.
pub(crate) fn address(head: &Parts, is_tls: bool) -> String {
    match host(head).unwrap_or("ADDRESS") {
        name if name == "localhost" || name.contains(['.', ':']) => name.to_owned(),
        name if is_tls => format!("{name}:443"),
        name => format!("{name}:80"),
    }
}

/// The host that the client named, if a proxy has replaced it and says so.
pub(crate) fn forwarded_host(headers: &HeaderMap) -> Option<&str> {
    first_value(headers, "x-forwarded-host")
}

/// The scheme, host and port by which the client reaches the registry. It comes from the client's
/// headers, so it is only good for URLs in the response to that client.
pub(crate) fn origin(head: &Parts, is_tls: bool, external_url: &str) -> Option<String> {
    let named: Authority = forwarded_host(&head.headers).or_else(|| host(head))?.parse().ok()?;
    // Proxies often drop the port, and few say that the client used TLS.
    let is_external = |url: &Url| {
        url.host_str().is_some_and(|host| host.eq_ignore_ascii_case(named.host()))
            && named.port_u16().is_none_or(|port| url.port_or_known_default() == Some(port))
    };
    if let Some(external) = Url::parse(external_url).ok().filter(is_external) {
        return Some(external.origin().ascii_serialization());
    }
    let is_https = is_tls || first_value(&head.headers, "x-forwarded-proto") == Some("https");
    Some(format!("{}://{named}", if is_https { "https" } else { "http" }))
}

fn first_value<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()?.split(',').next().map(str::trim)
}
