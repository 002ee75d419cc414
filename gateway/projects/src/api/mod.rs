//! The HTTP API, without a server: the gateway authenticates a request, and passes its parts here.

mod handlers;
mod input;
mod openapi;
mod operations;
mod render;
mod route;

use serde_json::Value;
use zot_macros::boxed;

pub use self::route::{API_PREFIX, ApiRoute};
use crate::{error::ProjectError, service::ProjectService};

/// A request to the API.
#[derive(Clone, Copy)]
pub struct ApiRequest<'a> {
    /// The method.
    pub method: &'a str,
    /// The path.
    pub route: &'a ApiRoute,
    /// The query, still percent-encoded.
    pub query: &'a str,
    /// The header `If-Match`.
    pub if_match: Option<&'a str>,
    /// The body, which may have secrets.
    pub body: &'a [u8],
}

/// The response to a successful request.
pub struct ApiResponse {
    /// The status.
    pub status: u16,
    /// The revision of the record in the body, for the header `ETag`.
    pub revision: Option<u64>,
    /// The path of a record that was created.
    pub location: Option<String>,
    /// The body, which may have a secret.
    pub body: Option<Value>,
}

/// Whether a request is a dry run or a preview, which is sent with `POST` but changes nothing.
pub fn is_dry_run(method: &str, route: &ApiRoute, query: &str) -> bool {
    route.operation(method).is_some_and(|operation| {
        let parameters = input::query(operation, query).unwrap_or_default();
        operation.id == operations::OperationId::PreviewRetention
            || parameters.iter().any(|(name, value)| name == "dryRun" && value == "true")
    })
}

/// Serves a request.
#[boxed]
pub async fn serve(
    service: &ProjectService,
    request: ApiRequest<'_>,
) -> Result<ApiResponse, ProjectError> {
    let ApiRequest { method, route, .. } = request;
    let missing = || ProjectError::NotFound(format!("{route} has no method {method}"));
    let operation = route.operation(method).ok_or_else(missing)?;
    let input = input::OperationInput::parse(operation, &request)?;
    let body = handlers::run(service, operation.id, &input).await?;
    let created = input.body["name"].as_str().filter(|_| operation.status == 201);
    Ok(ApiResponse {
        status: operation.status,
        revision: body["info"]["revision"].as_u64(),
        location: created.map(|name| route.location_of(name)),
        body: (!operation.response.is_empty()).then_some(body),
    })
}
