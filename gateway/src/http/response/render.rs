//! Responses that several resources share.

use axum::{
    body::Body,
    http::{HeaderMap, HeaderValue, StatusCode, header},
    response::Response,
};
use zot_oci::Digest;

use crate::http::{
    header::{BYTES, DOCKER_CONTENT_DIGEST, digest, etag_and_digest, value},
    route::Route,
};

/// The usual number of headers, for which memory is allocated at once.
const HEADERS: usize = 12;

/// A response without headers.
pub(crate) fn response(status: StatusCode, body: impl Into<Body>) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    *response.headers_mut() = HeaderMap::with_capacity(HEADERS);
    response
}

/// A response without a body.
pub(crate) fn empty(status: StatusCode) -> Response {
    response(status, Body::empty())
}

/// A response with a JSON body.
pub(crate) fn json(content_type: HeaderValue, body: impl Into<Body>) -> Response {
    let mut response = response(StatusCode::OK, body);
    response.headers_mut().insert(header::CONTENT_TYPE, content_type);
    response
}

/// Content that the client has already (RFC 9110 section 15.4.5).
pub(crate) fn not_modified(content: &Digest) -> Response {
    let mut response = empty(StatusCode::NOT_MODIFIED);
    identify(response.headers_mut(), content);
    response
}

/// The response to a push: the content is stored, and found at `place`.
pub(crate) fn created(place: &Route, content: &Digest) -> Response {
    let mut response = empty(StatusCode::CREATED);
    response.headers_mut().insert(header::LOCATION, value(place.to_string()));
    response.headers_mut().insert(DOCKER_CONTENT_DIGEST, digest(content));
    response
}

/// Adds the digest of the content to a response.
pub(crate) fn identify(headers: &mut HeaderMap, content: &Digest) {
    let (etag, digest) = etag_and_digest(content);
    headers.insert(header::ETAG, etag);
    headers.insert(DOCKER_CONTENT_DIGEST, digest);
}

/// The headers that every response with bytes of a blob has.
pub(crate) fn describe_blob(headers: &mut HeaderMap, digest: &Digest, content_type: HeaderValue) {
    identify(headers, digest);
    headers.insert(header::CONTENT_TYPE, content_type);
    headers.insert(header::ACCEPT_RANGES, BYTES);
}
