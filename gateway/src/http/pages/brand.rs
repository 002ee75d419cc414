//! Serves the logo of the web UI.

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::Response,
};

use crate::http::{context::BrandLogo, response::render::response};

/// A picture may have styles, but neither scripts nor other files.
const ALONE: HeaderValue =
    HeaderValue::from_static("default-src 'none'; style-src 'unsafe-inline'; sandbox");

/// The response with the logo.
pub(super) fn show_logo(logo: &BrandLogo) -> Response {
    let mut response = response(StatusCode::OK, logo.content.clone());
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(logo.media_type));
    headers.insert(header::CONTENT_SECURITY_POLICY, ALONE);
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("max-age=3600"));
    response
}
