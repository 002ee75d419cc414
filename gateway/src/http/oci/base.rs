//! The endpoint that clients request first, to check that this is a registry (end-1).

use axum::{http::header::WWW_AUTHENTICATE, response::Response};

use crate::http::{
    context::HandlerContext,
    header::{API_VERSION, DOCKER_API_VERSION, JSON},
    response::render::json,
};

/// `GET /v2/`, with the authentication method for clients that could do more with a password or a
/// token.
pub(crate) fn supported(call: &HandlerContext<'_>) -> Response {
    let mut response = json(JSON, "{}");
    response.headers_mut().insert(DOCKER_API_VERSION, API_VERSION);
    for challenge in call.permit.invitation() {
        response.headers_mut().append(WWW_AUTHENTICATE, challenge);
    }
    response
}
