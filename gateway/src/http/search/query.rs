//! `/v2/_zot/ext/search`: GraphQL over HTTP.

use std::sync::Arc;

use axum::{
    http::{Method, StatusCode, header},
    response::Response,
};
use bytes::Bytes;
use serde_json::{Value, json};
use url::form_urlencoded;
use zot_search::{GraphqlOutcome, GraphqlQuery, GraphqlResponse};

use super::reader::SearcherRights;
use crate::http::{
    context::{HandlerContext, SearchExtension},
    error::HttpRefusal,
    header::JSON,
    request::body::RequestBody,
    response::render::response,
};

/// The largest request body, in bytes.
const QUERY_BYTES_MAX: u64 = 1 << 20;

/// Executes a query. Clients send it in the URL, or as JSON.
pub(super) async fn handle(
    call: &HandlerContext<'_>,
    finder: &SearchExtension,
    body: RequestBody,
) -> Result<Response, HttpRefusal> {
    let query = if call.method() == Method::POST {
        serde_json::from_slice(&body.collect(QUERY_BYTES_MAX).await?)
    } else {
        of_url(call.head.uri.query().unwrap_or_default())
    };
    let query = match query {
        Ok(query) => query,
        Err(error) => {
            let message = format!("the query cannot be read as JSON: {error}");
            return Ok(json_response(
                StatusCode::BAD_REQUEST,
                json!({ "errors": [{ "message": message }], "data": null }).to_string().into(),
            ));
        }
    };
    finder.meet(call.permit.who).await;
    let GraphqlResponse { outcome, json } =
        finder.search.execute_query(query, Arc::new(SearcherRights::of(call))).await;
    let status = match outcome {
        GraphqlOutcome::Executed => StatusCode::OK,
        GraphqlOutcome::Invalid => StatusCode::UNPROCESSABLE_ENTITY,
        GraphqlOutcome::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
    };
    Ok(json_response(status, json))
}

/// Reads the query in a URL. It may have line breaks, unlike the parameters of other endpoints.
fn of_url(text: &str) -> serde_json::Result<GraphqlQuery> {
    let mut query = GraphqlQuery::default();
    for (name, value) in form_urlencoded::parse(text.as_bytes()) {
        match &*name {
            "query" => query.query = value.into_owned(),
            "operationName" => query.operation_name = Some(value.into_owned()),
            "variables" if !value.is_empty() => {
                query.variables = serde_json::from_str::<Value>(&value)?
            }
            _ => {}
        }
    }
    Ok(query)
}

fn json_response(status: StatusCode, json: Bytes) -> Response {
    let mut response = response(status, json);
    response.headers_mut().insert(header::CONTENT_TYPE, JSON);
    response
}
