//! The layer that checks the query, the body and the precondition of a request against its
//! operation, and the extractors that hand them to the handler.
//!
//! The checks are not in the extractors, because input that a handler does not ask for must be
//! refused too.

use axum::{
    body::{Body, to_bytes},
    extract::{FromRequestParts, Request, State},
    http::{HeaderMap, header, request::Parts},
    middleware::Next,
    response::Response,
};
use serde_json::{Value, json};
use zot_contract::RegistryError;

use super::{
    operation::{ApiOperation, RevisionUse},
    query::ApiQuery,
};
use crate::{
    error::ProjectError,
    json_merge::{JsonKeys, keys_of},
};

/// Extracts the body, which is a JSON object and may have secrets. It is empty if the request has
/// none.
#[derive(Clone)]
pub struct JsonBody(pub Value);

/// Extracts the revision in `If-Match`. Without one, the request is for any revision.
#[derive(Debug, Clone, Copy)]
pub struct IfMatch(pub Option<u64>);

pub(super) async fn parse_input(
    State(operation): State<ApiOperation>,
    request: Request,
    next: Next,
) -> Result<Response, ProjectError> {
    let (mut head, body) = request.into_parts();
    // The gateway has read the body, and applied the operation's limit.
    let body = to_bytes(body, usize::MAX).await.map_err(RegistryError::internal)?;
    let query = ApiQuery::parse(head.uri.query().unwrap_or_default(), operation.query)?;
    let body = JsonBody::parse(&body, operation.request)?;
    let revision = IfMatch::parse(&head.headers, operation.revision)?;
    head.extensions.insert(query);
    head.extensions.insert(body);
    head.extensions.insert(revision);
    Ok(next.run(Request::from_parts(head, Body::empty())).await)
}

macro_rules! extractors {
    ($($input:ty),*) => {$(
        impl FromRequestParts<()> for $input {
            type Rejection = ProjectError;

            async fn from_request_parts(head: &mut Parts, _: &()) -> Result<Self, ProjectError> {
                head.extensions.remove::<Self>().ok_or_else(extracted_twice)
            }
        }
    )*};
}

extractors!(ApiQuery, JsonBody, IfMatch);

fn extracted_twice() -> ProjectError {
    RegistryError::internal("a handler extracts the same input twice").into()
}

impl JsonBody {
    fn parse(body: &[u8], schema: &str) -> Result<Self, ProjectError> {
        let invalid =
            |reason: String| ProjectError::Invalid(format!("the request's body {reason}"));
        let value: Value = match body {
            [] if schema.is_empty() || schema.ends_with('?') => json!({}),
            [] => return Err(invalid("is missing: send a JSON object".to_owned())),
            _ => serde_json::from_slice(body)
                .map_err(|error| invalid(format!("is no JSON: {error}")))?,
        };
        match value.as_object() {
            None => Err(invalid("must be a JSON object".to_owned())),
            Some(keys) if schema.is_empty() && !keys.is_empty() => {
                Err(invalid("must be empty for this operation".to_owned()))
            }
            Some(_) => Ok(Self(value)),
        }
    }

    pub(super) fn keys(&self) -> Result<&JsonKeys, ProjectError> {
        keys_of(&self.0)
    }

    /// The value of the only key that the body may have.
    pub(super) fn only_key(&self, key: &str) -> Result<Option<&Value>, ProjectError> {
        match self.keys()?.keys().find(|other| *other != key) {
            Some(other) => {
                Err(ProjectError::Invalid(format!("{other}: unknown key, expected `{key}`")))
            }
            None => Ok(self.0.get(key)),
        }
    }
}

impl IfMatch {
    fn parse(headers: &HeaderMap, usage: RevisionUse) -> Result<Self, ProjectError> {
        let invalid =
            |reason: &str| ProjectError::Invalid(format!("the header `If-Match` {reason}"));
        // A value that is not text is invalid, and not absent.
        let tag = headers.get(header::IF_MATCH).map(|tag| tag.to_str().unwrap_or_default().trim());
        match (tag, usage) {
            (None, RevisionUse::Required) => Err(ProjectError::RevisionRequired),
            (None | Some("*"), _) => Ok(Self(None)),
            (Some(_), RevisionUse::Refused) => Err(invalid("does not apply to this operation")),
            // Proxies that compress a response make its tag weak.
            (Some(tag), _) => match tag.trim_start_matches("W/").trim_matches('"').parse::<u64>() {
                Ok(revision) => Ok(Self(Some(revision))),
                Err(_) => Err(invalid("must be the `ETag` that you read, or `*`")),
            },
        }
    }
}
