//! One handler for each operation. It calls the service, which checks the caller's permissions.

pub(super) mod audit;
pub(super) mod documents;
pub(super) mod projects;
pub(super) mod robots;
pub(super) mod roles;
pub(super) mod webhooks;

use std::sync::Arc;

use axum::{Extension, response::Response};

use super::query::ApiQuery;
use crate::{error::ProjectError, service::ProjectService};

/// The usual and the largest size of a result page.
const PAGE_ENTRIES: usize = 100;
const PAGE_ENTRIES_MAX: usize = 1000;

/// Extracts the service for the request's caller.
type Service = Extension<Arc<ProjectService>>;

type HandlerResult = Result<Response, ProjectError>;

fn page_limit(query: &ApiQuery) -> Result<usize, ProjectError> {
    let limit = query.parsed("limit")?.unwrap_or(PAGE_ENTRIES);
    if !(1..=PAGE_ENTRIES_MAX).contains(&limit) {
        return Err(invalid(&format!("parameter `limit` must be 1 to {PAGE_ENTRIES_MAX}")));
    }
    Ok(limit)
}

fn invalid(reason: &str) -> ProjectError {
    ProjectError::Invalid(reason.to_owned())
}

fn missing(project: &str, kind: &str, name: &str) -> ProjectError {
    ProjectError::NotFound(format!("project `{project}` has no {kind} `{name}`"))
}
