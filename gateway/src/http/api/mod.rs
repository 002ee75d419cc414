//! `/zot/api/v1/…`: passes the requests of permitted clients to the router of the management API.

mod admin;
mod operation_audit;

use std::sync::{Arc, LazyLock};

use axum::{
    body::Body,
    http::{HeaderMap, Request, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use zot_auth::sessions::is_from_pages;
use zot_macros::boxed;
use zot_oci::ErrorCode;
use zot_project_service::api::{API_PREFIX, ApiRoute, ManagementApi, project_section};

use super::{
    context::HandlerContext, error::HttpRefusal, in_use, request::body::RequestBody, route::Route,
};

static API: LazyLock<ManagementApi> = LazyLock::new(|| {
    ManagementApi::new(project_section().merge(admin::section()).merge(in_use::section()))
});

/// The route of a path, if the API has it.
pub(super) fn route(path: &str) -> Option<Route> {
    // Pushes and pulls wait neither for the router nor for its construction.
    if !path.starts_with(API_PREFIX) {
        return None;
    }
    API.route(path).map(Route::Api)
}

/// Serves a request to the API.
#[boxed]
pub(super) async fn serve(
    call: &HandlerContext<'_>,
    route: &ApiRoute,
    body: RequestBody,
) -> Result<Response, HttpRefusal> {
    let Some(operation) = route.operation(call.method()) else {
        return Err(HttpRefusal::method(&Route::Api(route.clone())));
    };
    refuse_other_origins(call.head)?;
    let (body, _turn) = in_use::read_body(call, operation, body).await?;
    if !body.is_empty() {
        require_json(call.headers())?;
    }
    let mut request = Request::from_parts(Parts::clone(call.head), Body::from(body));
    request.extensions_mut().insert(admin::AdminContext::new(call));
    let mut response = into_result(API.serve(call.projects(), request).await?)?;
    match response.extensions_mut().remove::<in_use::InUseRequest>() {
        Some(request) => request.serve(call).await,
        None => Ok(response),
    }
}

/// A browser adds its certificate, or a password that it keeps, to the requests of every page. Pages
/// of other origins cannot add the web UI's header, because the API allows no preflight.
fn refuse_other_origins(head: &Parts) -> Result<(), HttpRefusal> {
    let headers = &head.headers;
    if head.method.is_safe() || !headers.contains_key(header::ORIGIN) || is_from_pages(headers) {
        return Ok(());
    }
    let reason = "a web page makes changes only with the header `X-ZOT-API-CLIENT: zot-ui`";
    Err(HttpRefusal::new(StatusCode::FORBIDDEN, ErrorCode::Denied).detail("reason", reason))
}

fn require_json(headers: &HeaderMap) -> Result<(), HttpRefusal> {
    let content_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let media_type = content_type.and_then(|it| it.split(';').next()).unwrap_or_default().trim();
    let accepted = ["application/json", "application/merge-patch+json"];
    if accepted.iter().any(|json| media_type.eq_ignore_ascii_case(json)) {
        return Ok(());
    }
    Err(HttpRefusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, ErrorCode::Unsupported)
        .detail("reason", "send the body with `Content-Type: application/json`"))
}

/// Lets the gateway's own handlers and layers refuse a request. The response only carries the
/// refusal out of the router, so that it is rendered and logged like all others.
impl IntoResponse for HttpRefusal {
    fn into_response(self) -> Response {
        let mut response = self.status().into_response();
        response.extensions_mut().insert(Arc::new(self));
        response
    }
}

/// Takes the refusal out of a response that carries one.
fn into_result(mut response: Response) -> Result<Response, HttpRefusal> {
    match response.extensions_mut().remove::<Arc<HttpRefusal>>().and_then(Arc::into_inner) {
        Some(refusal) => Err(refusal),
        None => Ok(response),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_leaves_the_router_as_a_refusal() {
        let refusal = HttpRefusal::new(StatusCode::CONFLICT, ErrorCode::Denied).denied();
        let refusal = into_result(refusal.into_response()).unwrap_err();
        assert_eq!(refusal.status(), StatusCode::CONFLICT);
        assert!(refusal.is_denial());
    }
}
