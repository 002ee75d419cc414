//! `GET /zot/auth/login`: redirects the browser to an identity provider.

use axum::{
    http::{StatusCode, header},
    response::Response,
};

use super::{cookies, page};
use crate::http::{
    context::HandlerContext, error::LoginTrouble, header::value, response::render::empty,
};

/// Starts a login.
pub(crate) async fn begin(call: &HandlerContext<'_>) -> Response {
    match call.access.begin_login(call.head.uri.query()).await {
        Ok(outcome) => redirect(outcome.location, outcome.cookies, StatusCode::OK),
        Err(error) => {
            page::trouble(&LoginTrouble::logged(&error, &call.cx.request), &call.cx.request)
        }
    }
}

/// Redirects the browser to `location`, or responds with the status `otherwise` if there is none.
pub(super) fn redirect(
    location: Option<String>,
    cookies: Vec<axum::http::HeaderValue>,
    otherwise: StatusCode,
) -> Response {
    let mut response = empty(if location.is_some() { StatusCode::FOUND } else { otherwise });
    if let Some(location) = location {
        response.headers_mut().insert(header::LOCATION, value(location));
    }
    cookies::set(&mut response, cookies);
    response
}
