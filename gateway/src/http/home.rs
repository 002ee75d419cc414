//! `GET /` of a browser: a page that says what this address is, and how to push to it.

use axum::{
    http::{Method, StatusCode, header, request::Parts},
    response::Response,
};

use super::{
    context::HandlerContext,
    header::NO_STORE,
    response::html::{escaped, page},
    uri::host::address,
};

/// Whether a browser asks for the page. Other clients get the same response at `/` as at any
/// unknown path.
pub(super) fn is_wanted(head: &Parts) -> bool {
    let accepted = head
        .headers
        .get_all(header::ACCEPT)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','));
    let mut types = accepted.filter_map(|range| range.split(';').next());
    head.method == Method::GET
        && head.uri.path() == "/"
        && types.any(|media_type| media_type.trim().eq_ignore_ascii_case("text/html"))
}

/// The page.
pub(super) fn show(call: &HandlerContext<'_>) -> Response {
    let address = escaped(&address(call.head, call.permit.asked.peer.tls.is_some()));
    let login = if call.access.challenges().are_any() {
        format!("<p>Log in:</p>\n<pre>docker login {address}</pre>\n")
    } else {
        String::new()
    };
    let content = format!(
        "<p>This is a registry for container images. Use it with docker, podman or another client.</p>\n{login}\
         <p>Push an image:</p>\n<pre>docker tag IMAGE {address}/NAME:TAG\ndocker push {address}/NAME:TAG</pre>\n\
         <p>Pull it:</p>\n<pre>docker pull {address}/NAME:TAG</pre>"
    );
    let mut response = page(StatusCode::OK, "Container registry", &content);
    // The page depends on the header `Accept` and on the logins.
    response.headers_mut().insert(header::CACHE_CONTROL, NO_STORE);
    response
}
