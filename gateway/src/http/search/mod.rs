//! zot's extension endpoints: the search API, the authentication methods, and stars and bookmarks.

mod management;
mod preferences;
mod query;
mod reader;

use axum::{
    http::{Method, header},
    response::Response,
};
use serde_json::json;

use super::{
    context::HandlerContext,
    error::HttpRefusal,
    header::JSON,
    request::body::RequestBody,
    response::render,
    route::{ExtensionEndpoint, Route, RouteError},
};
use crate::signature_verifier::ImageSignatureVerifier;

pub(crate) use management::management;
pub(crate) use reader::SearcherRights;

/// Handles a request to one of the endpoints.
pub(crate) async fn handle(
    call: &HandlerContext<'_>,
    extension: ExtensionEndpoint,
    body: RequestBody,
) -> Result<Response, HttpRefusal> {
    let finder =
        call.finder.ok_or_else(|| HttpRefusal::unroutable(RouteError::Unknown, call.method()))?;
    match (extension, call.method()) {
        (ExtensionEndpoint::Search, &Method::GET | &Method::HEAD | &Method::POST) => {
            query::handle(call, finder, body).await
        }
        (ExtensionEndpoint::Management, &Method::GET | &Method::HEAD) => Ok(management::show(call)),
        (ExtensionEndpoint::Preferences, &Method::PUT) => preferences::toggle(call, finder).await,
        _ => Err(HttpRefusal::method(&Route::Extension(extension))),
    }
}

/// `GET /v2/_oci/ext/discover`: the extensions of this registry. zot's command line looks for the
/// search among them.
pub(crate) fn discover(call: &HandlerContext<'_>) -> Response {
    let keys = call.signatures.into_iter().flat_map(ImageSignatureVerifier::paths);
    let found =
        call.finder.into_iter().flat_map(|_| ExtensionEndpoint::ALL.map(ExtensionEndpoint::path));
    let endpoints: Vec<&str> = keys.chain(found).collect();
    let zot = json!({
        "name": "_zot",
        "url": "https://github.com/project-zot/zot/blob/main/pkg/extensions/_zot.md",
        "description": "zot registry extensions",
        "endpoints": endpoints,
    });
    let extensions = if endpoints.is_empty() { Vec::new() } else { vec![zot] };
    let mut response = render::json(JSON, json!({ "extensions": extensions }).to_string());
    response
        .headers_mut()
        .insert(header::X_CONTENT_TYPE_OPTIONS, axum::http::HeaderValue::from_static("nosniff"));
    response
}
