//! Messages from other sites (`extensions.replication`).

use axum::{
    http::{HeaderValue, StatusCode},
    response::Response,
};
use zot_contract::SITE_MESSAGE_BYTES_MAX;
use zot_oci::{ErrorCode, RepositoryName};

use crate::http::{
    context::HandlerContext, error::HttpRefusal, request::body::RequestBody, response::render::json,
};

/// `POST /v2/<name>/_zot/replication`. Read permission is enough: a message only asks for changes,
/// or makes this site look for changes at a site that its configuration names.
pub(crate) async fn handle(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    body: RequestBody,
) -> Result<Response, HttpRefusal> {
    let message = body.collect(SITE_MESSAGE_BYTES_MAX).await?;
    match call.registry.answer_site(call.cx, repository, message).await? {
        Some(response) => Ok(json(HeaderValue::from_static("application/json"), response)),
        None => Err(HttpRefusal::new(StatusCode::NOT_FOUND, ErrorCode::Unsupported)
            .detail("reason", "this registry has no `extensions.replication`")),
    }
}
