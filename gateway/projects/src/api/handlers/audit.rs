//! The audit log.

use axum::extract::Path;
use zot_projects::AuditQuery;

use super::{HandlerResult, Service, invalid, page_limit};
use crate::{
    api::{query::ApiQuery, render, reply},
    error::ProjectError,
};

/// The actions of the audit log: each kind with its verbs.
const AUDITED_ACTIONS: [(&str, &str); 9] = [
    ("project", "create, update, delete, restore, close"),
    ("member", "add, update, remove"),
    ("robot", "create, update, disable, enable, rotate, retire, delete, restore"),
    ("webhook", "add, update, remove"),
    ("retention", "add, remove, reorder"),
    ("immutableTags", "add, remove, reorder"),
    ("pullPolicies", "add, remove, reorder"),
    ("role", "create, update, delete, restore"),
    ("image", "push, delete"),
];

pub(crate) async fn list(service: Service, query: ApiQuery) -> HandlerResult {
    let filter = audit_query(&query, query.text("project"))?;
    let page = service.registry_audit_log(filter).await?;
    Ok(reply::ok(&render::audit(&page)))
}

pub(crate) async fn list_of_project(
    service: Service,
    Path(project): Path<String>,
    query: ApiQuery,
) -> HandlerResult {
    let filter = audit_query(&query, Some(project.as_str()))?;
    let page = service.audit_log(filter).await?;
    Ok(reply::ok(&render::audit(&page)))
}

fn audit_query(query: &ApiQuery, project: Option<&str>) -> Result<AuditQuery, ProjectError> {
    let text = |name: &str| query.text(name).map(str::to_owned);
    Ok(AuditQuery {
        project: project.map(str::to_owned),
        actor: text("actor"),
        action: query.text("action").map(known_action).transpose()?,
        target: text("target"),
        since: query.parsed("since")?,
        until: query.parsed("until")?,
        from_revision: 0,
        cursor: query.parsed("cursor")?,
        limit: page_limit(query)?,
    })
}

/// A misspelled filter must not look like a log without such changes.
fn known_action(action: &str) -> Result<String, ProjectError> {
    let (kind, verb) =
        action.split_once('.').map_or((action, None), |(kind, verb)| (kind, Some(verb)));
    let Some((_, verbs)) = AUDITED_ACTIONS.iter().find(|(known, _)| *known == kind) else {
        let kinds = AUDITED_ACTIONS.map(|(kind, _)| kind).join(", ");
        return Err(invalid(&format!("parameter `action` must begin with one of {kinds}")));
    };
    if verb.is_some_and(|verb| verbs.split(", ").all(|known| known != verb)) {
        return Err(invalid(&format!(
            "parameter `action`: `{kind}.` continues with one of {verbs}"
        )));
    }
    Ok(action.to_owned())
}
