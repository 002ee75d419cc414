//! `/zot/api/v1/…`: the API that manages projects, roles and robots.

mod personal;

use axum::{
    http::{HeaderMap, HeaderName, StatusCode, header},
    response::Response,
};
use zot_auth::sessions::is_from_pages;
use zot_macros::boxed;
use zot_oci::ErrorCode;
use zot_project_service::api::{self, ApiRequest, ApiResponse, ApiRoute};

pub(super) use self::personal::PersonalNamespaces;
use super::{
    context::HandlerContext,
    error::HttpRefusal,
    header::{JSON, value},
    request::body::RequestBody,
    response::render::{empty, json},
};

/// Serves a request to the API.
#[boxed]
pub(super) async fn serve(
    call: &HandlerContext<'_>,
    route: &ApiRoute,
    body: RequestBody,
) -> Result<Response, HttpRefusal> {
    let headers = call.headers();
    // A browser adds its certificate, or a password that it keeps, to the requests of every page.
    // Pages of other origins cannot add this header, because the API allows no preflight.
    if !call.method().is_safe() && headers.contains_key(header::ORIGIN) && !is_from_pages(headers) {
        let reason = "a web page makes changes only with the header `X-ZOT-API-CLIENT: zot-ui`";
        return Err(
            HttpRefusal::new(StatusCode::FORBIDDEN, ErrorCode::Denied).detail("reason", reason)
        );
    }
    let body = body.collect(route.body_bytes_max()).await?;
    let media_type = text(headers, &header::CONTENT_TYPE).and_then(|it| it.split(';').next());
    let is_json = ["application/json", "application/merge-patch+json"]
        .iter()
        .any(|json| media_type.is_some_and(|it| it.trim().eq_ignore_ascii_case(json)));
    if !body.is_empty() && !is_json {
        return Err(HttpRefusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, ErrorCode::Unsupported)
            .detail("reason", "send the body with `Content-Type: application/json`"));
    }
    let request = ApiRequest {
        method: call.method().as_str(),
        route,
        query: call.head.uri.query().unwrap_or_default(),
        if_match: text(headers, &header::IF_MATCH),
        body: &body,
    };
    let service = call.projects();
    Ok(render(api::serve(&service, request).await?))
}

/// The value of a header. One that is not text is empty, and not absent.
fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

fn render(result: ApiResponse) -> Response {
    let mut response = match result.body {
        Some(body) => json(JSON, body.to_string()),
        None => empty(StatusCode::NO_CONTENT),
    };
    *response.status_mut() = StatusCode::from_u16(result.status).unwrap_or(StatusCode::OK);
    let tag = result.revision.filter(|_| response.status() != StatusCode::NO_CONTENT);
    let headers = response.headers_mut();
    headers.extend(tag.map(|revision| (header::ETAG, value(format!("\"{revision}\"")))));
    headers.extend(result.location.map(|path| (header::LOCATION, value(path))));
    response
}
