//! The host to which a client sent its request.

use axum::http::{header, request::Parts};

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
