//! The webhooks of projects, and the event sinks of the configuration file.

use axum::extract::Path;
use serde_json::{Value, json};
use zot_macros::boxed;
use zot_projects::{ProjectAction, ProjectWebhook};

use super::{HandlerResult, Service, invalid, missing};
use crate::{
    api::{
        input::{IfMatch, JsonBody},
        render, reply,
    },
    error::ProjectError,
    json_merge::merged_webhook,
    service::{PlanBuilder, ProjectService, RecordEdit},
    views::ProjectView,
};

pub(crate) async fn create(
    service: Service,
    Path(project): Path<String>,
    body: JsonBody,
) -> HandlerResult {
    let keys = body.keys()?;
    let edit = |webhooks: &mut Vec<ProjectWebhook>| {
        merged_webhook(&ProjectWebhook::default(), keys).map(|new| webhooks.push(new))
    };
    let view = edit_webhooks(&service, &project, None, &edit).await?;
    Ok(reply::ok(&render::project(&view)))
}

pub(crate) async fn update(
    service: Service,
    Path((project, webhook)): Path<(String, String)>,
    IfMatch(revision): IfMatch,
    body: JsonBody,
) -> HandlerResult {
    let keys = body.keys()?;
    let edit = |webhooks: &mut Vec<ProjectWebhook>| -> Result<(), ProjectError> {
        let index = position(webhooks, &project, &webhook)?;
        webhooks[index] = merged_webhook(&webhooks[index], keys)?;
        Ok(())
    };
    let view = edit_webhooks(&service, &project, revision, &edit).await?;
    Ok(reply::ok(&render::project(&view)))
}

pub(crate) async fn delete(
    service: Service,
    Path((project, webhook)): Path<(String, String)>,
    IfMatch(revision): IfMatch,
) -> HandlerResult {
    let edit = |webhooks: &mut Vec<ProjectWebhook>| -> Result<(), ProjectError> {
        let index = position(webhooks, &project, &webhook)?;
        webhooks.remove(index);
        Ok(())
    };
    edit_webhooks(&service, &project, revision, &edit).await?;
    Ok(reply::no_content())
}

pub(crate) async fn test(
    service: Service,
    Path((project, webhook)): Path<(String, String)>,
) -> HandlerResult {
    let delivery = service.test_webhook(&project, &webhook).await?;
    Ok(reply::ok(&render::delivery(&delivery)))
}

pub(crate) async fn deliveries(
    service: Service,
    Path((project, webhook)): Path<(String, String)>,
) -> HandlerResult {
    let deliveries = service.webhook_deliveries(&project, &webhook).await?;
    Ok(reply::ok(&render::deliveries(&deliveries)))
}

pub(crate) async fn list_sinks(service: Service) -> HandlerResult {
    let views = service.sinks().await?;
    let sinks: Value = views.iter().map(render::sink).collect();
    Ok(reply::ok(&json!({ "sinks": sinks })))
}

pub(crate) async fn test_sink(service: Service, Path(sink): Path<String>) -> HandlerResult {
    let number = sink_number(&sink)?;
    let delivery = service.test_sink(number).await?;
    Ok(reply::ok(&render::delivery(&delivery)))
}

pub(crate) async fn sink_deliveries(service: Service, Path(sink): Path<String>) -> HandlerResult {
    let number = sink_number(&sink)?;
    let deliveries = service.sink_deliveries(number).await?;
    Ok(reply::ok(&render::deliveries(&deliveries)))
}

/// Changes the webhooks of a project, if it still has `revision`.
#[boxed]
async fn edit_webhooks(
    service: &ProjectService,
    project: &str,
    revision: Option<u64>,
    edit: RecordEdit<'_, Vec<ProjectWebhook>>,
) -> Result<ProjectView, ProjectError> {
    let build: PlanBuilder<'_> = &|plan| {
        plan.rights(project)?.require(ProjectAction::ManageWebhooks)?;
        let mut new = plan.project(project, revision)?.clone();
        edit(&mut new.webhooks)?;
        plan.update_project(project, new)
    };
    let written = service.write(build).await?;
    service.view_after(written, project)
}

fn position(webhooks: &[ProjectWebhook], project: &str, name: &str) -> Result<usize, ProjectError> {
    let found = webhooks.iter().position(|webhook| webhook.name == name);
    found.ok_or_else(|| missing(project, "webhook", name))
}

fn sink_number(text: &str) -> Result<usize, ProjectError> {
    text.parse().map_err(|_| invalid("a sink is named by its position in the file, from 0"))
}
