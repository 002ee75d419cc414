//! Checks the query, the precondition and the body of a request against its operation.

use std::{fmt::Display, str::FromStr};

use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use super::{
    ApiRequest,
    operations::{ApiOperation, RevisionUse},
};
use crate::{
    error::ProjectError,
    json_merge::{JsonKeys, keys_of},
};

/// The arguments of an operation.
pub(super) struct OperationInput<'a> {
    /// The first name in the path: a project, a role or a sink.
    pub(super) first: &'a str,
    /// The second name in the path: a robot or a webhook.
    pub(super) second: &'a str,
    /// The revision in `If-Match`.
    pub(super) revision: Option<u64>,
    /// An empty object if the request has no body.
    pub(super) body: Value,
    query: Vec<(String, String)>,
}

impl<'a> OperationInput<'a> {
    pub(super) fn parse(
        operation: &ApiOperation,
        request: &ApiRequest<'a>,
    ) -> Result<Self, ProjectError> {
        Ok(Self {
            first: request.route.name(0),
            second: request.route.name(1),
            query: query(operation, request.query)?,
            body: body(operation, request.body)?,
            revision: revision(operation, request.if_match)?,
        })
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    pub(super) fn parsed<T: FromStr<Err: Display>>(
        &self,
        name: &str,
    ) -> Result<Option<T>, ProjectError> {
        let invalid = |error: T::Err| ProjectError::Invalid(format!("parameter `{name}`: {error}"));
        self.text(name).map(str::parse).transpose().map_err(invalid)
    }

    pub(super) fn flag(&self, name: &str) -> Result<bool, ProjectError> {
        Ok(self.parsed(name)?.unwrap_or(false))
    }

    pub(super) fn keys(&self) -> Result<&JsonKeys, ProjectError> {
        keys_of(&self.body)
    }

    /// The value of the only key that the body may have.
    pub(super) fn only_key(&self, key: &str) -> Result<Option<&Value>, ProjectError> {
        match self.keys()?.keys().find(|other| *other != key) {
            Some(other) => {
                Err(ProjectError::Invalid(format!("{other}: unknown key, expected `{key}`")))
            }
            None => Ok(self.body.get(key)),
        }
    }
}

/// A `+` stays a `+`, because the names of robots have it.
pub(super) fn query(
    operation: &ApiOperation,
    query: &str,
) -> Result<Vec<(String, String)>, ProjectError> {
    let mut found: Vec<(String, String)> = Vec::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, "true"));
        let invalid = |reason: &str| ProjectError::Invalid(format!("parameter `{name}` {reason}"));
        if !operation.query.contains(&name) {
            return Err(invalid(&match operation.query {
                [] => "is unknown: this operation has none".to_owned(),
                known => format!("is unknown: this operation has {}", known.join(", ")),
            }));
        }
        if found.iter().any(|(other, _)| other == name) {
            return Err(invalid("is given more than once"));
        }
        let value = percent_decode_str(value).decode_utf8().map_err(|_| invalid("is not UTF-8"))?;
        found.push((name.to_owned(), value.into_owned()));
    }
    Ok(found)
}

fn body(operation: &ApiOperation, body: &[u8]) -> Result<Value, ProjectError> {
    let invalid = |reason: String| ProjectError::Invalid(format!("the request's body {reason}"));
    let value = match body {
        [] if operation.request.is_empty() || operation.request.ends_with('?') => json!({}),
        [] => return Err(invalid("is missing: send a JSON object".to_owned())),
        _ => {
            serde_json::from_slice(body).map_err(|error| invalid(format!("is no JSON: {error}")))?
        }
    };
    match value.as_object() {
        None => Err(invalid("must be a JSON object".to_owned())),
        Some(keys) if operation.request.is_empty() && !keys.is_empty() => {
            Err(invalid("must be empty for this operation".to_owned()))
        }
        Some(_) => Ok(value),
    }
}

fn revision(operation: &ApiOperation, header: Option<&str>) -> Result<Option<u64>, ProjectError> {
    let invalid = |reason: &str| ProjectError::Invalid(format!("the header `If-Match` {reason}"));
    match (header.map(str::trim), operation.revision_use()) {
        (None, RevisionUse::Required) => Err(ProjectError::RevisionRequired),
        (None | Some("*"), _) => Ok(None),
        (Some(_), RevisionUse::Refused) => Err(invalid("does not apply to this operation")),
        (Some(tag), _) => {
            // Proxies that compress a response make its tag weak.
            let revision = tag.trim_start_matches("W/").trim_matches('"').parse().ok();
            revision.map(Some).ok_or_else(|| invalid("must be the `ETag` that you read, or `*`"))
        }
    }
}
