//! Roles.

use axum::extract::Path;
use serde_json::{Value, json};
use zot_projects::ProjectRole;

use super::{HandlerResult, Service};
use crate::{
    api::{
        input::{IfMatch, JsonBody},
        render, reply,
    },
    error::ProjectError,
    json_merge::merged_role,
};

pub(crate) async fn list(service: Service) -> HandlerResult {
    let entries = service.roles().await?;
    let roles: Value = entries.iter().map(|entry| render::role(entry)).collect();
    Ok(reply::ok(&json!({ "roles": roles })))
}

pub(crate) async fn create(service: Service, body: JsonBody) -> HandlerResult {
    let role = merged_role(&ProjectRole::default(), body.keys()?)?;
    let entry = service.create_role(role).await?;
    Ok(reply::created(&["roles", entry.role.name.as_str()], &render::role(&entry)))
}

pub(crate) async fn get(service: Service, Path(role): Path<String>) -> HandlerResult {
    let entries = service.roles().await?;
    let found = entries.iter().find(|entry| entry.role.name == role);
    let entry =
        found.ok_or_else(|| ProjectError::NotFound(format!("role `{role}` does not exist")))?;
    Ok(reply::ok(&render::role(entry)))
}

pub(crate) async fn update(
    service: Service,
    Path(role): Path<String>,
    IfMatch(revision): IfMatch,
    body: JsonBody,
) -> HandlerResult {
    let keys = body.keys()?;
    let edit = |it: &mut ProjectRole| merged_role(it, keys).map(|new| *it = new);
    let entry = service.update_role(&role, revision, &edit).await?;
    Ok(reply::ok(&render::role(&entry)))
}

pub(crate) async fn delete(
    service: Service,
    Path(role): Path<String>,
    IfMatch(revision): IfMatch,
) -> HandlerResult {
    service.delete_role(&role, revision).await?;
    Ok(reply::no_content())
}
