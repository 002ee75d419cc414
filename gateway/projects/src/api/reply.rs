//! The responses of handlers.

use std::sync::Arc;

use axum::{
    body::{Body, Bytes},
    http::{HeaderName, HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::operation::API_PREFIX;
use crate::error::ProjectError;

/// The characters that are escaped in a name.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// A 200. If the body is a record, its revision is the `ETag`.
pub(super) fn ok(body: &Value) -> Response {
    let mut response = serialized(Bytes::from(body.to_string()));
    if let Some(revision) = body["info"]["revision"].as_u64() {
        set_header(&mut response, header::ETAG, format!("\"{revision}\""));
    }
    response
}

/// A 200 with a body that is JSON already.
pub(super) fn serialized(body: Bytes) -> Response {
    let mut response = Response::new(Body::from(body));
    let media_type = HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, media_type);
    response
}

/// A 201 for a new record, whose path below the prefix has these segments.
pub(super) fn created(segments: &[&str], body: &Value) -> Response {
    let mut location = API_PREFIX.to_owned();
    for segment in segments {
        location.push('/');
        location.extend(utf8_percent_encode(segment, ESCAPED));
    }
    let mut response = ok(body);
    *response.status_mut() = StatusCode::CREATED;
    set_header(&mut response, header::LOCATION, location);
    response
}

pub(super) fn no_content() -> Response {
    StatusCode::NO_CONTENT.into_response()
}

fn set_header(response: &mut Response, name: HeaderName, value: String) {
    if let Ok(value) = HeaderValue::try_from(value) {
        response.headers_mut().insert(name, value);
    }
}

/// A router returns only responses, but the gateway renders and logs all errors itself. So this
/// response only carries the error out of the router.
impl IntoResponse for ProjectError {
    fn into_response(self) -> Response {
        let mut response = StatusCode::INTERNAL_SERVER_ERROR.into_response();
        response.extensions_mut().insert(Arc::new(self));
        response
    }
}

/// Takes the error out of a response that carries one.
pub(super) fn into_result(mut response: Response) -> Result<Response, ProjectError> {
    match response.extensions_mut().remove::<Arc<ProjectError>>().and_then(Arc::into_inner) {
        Some(error) => Err(error),
        None => Ok(response),
    }
}
