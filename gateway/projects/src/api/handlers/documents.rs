//! The document of `zot apply`, and the OpenAPI description.

use axum::{Extension, response::Response};
use serde_json::{Value, json};

use super::{HandlerResult, Service, invalid};
use crate::{
    api::{input::JsonBody, openapi::ApiDescription, query::ApiQuery, render, reply},
    error::ProjectError,
    plan::{self, ApplyOptions, PrunedKind},
    service::PlanBuilder,
};

pub(crate) async fn description(Extension(description): Extension<ApiDescription>) -> Response {
    reply::serialized(description.0)
}

pub(crate) async fn apply(
    service: Service,
    query: ApiQuery,
    JsonBody(document): JsonBody,
) -> HandlerResult {
    let prune = pruned_kinds(&query)?;
    let options = ApplyOptions { prune, adopt: query.flag("adopt")? };
    let dry_run = query.flag("dryRun")?;
    let build: PlanBuilder<'_> = &|plan| plan.apply(&document, &options);
    let outcome =
        if dry_run { service.dry_run(build).await? } else { service.write(build).await? };
    let changes: Value = outcome.changes.iter().map(render::change).collect();
    Ok(reply::ok(&json!({
        "dryRun": dry_run,
        "changes": changes,
        "notes": outcome.notes,
        "warnings": outcome.warnings,
    })))
}

pub(crate) async fn export(service: Service, query: ApiQuery) -> HandlerResult {
    let snapshot = service.snapshot().await?;
    let project = query.text("project");
    let document = plan::export(&snapshot, &service.caller, &service.file, project.as_slice())?;
    Ok(reply::ok(&document))
}

fn pruned_kinds(query: &ApiQuery) -> Result<Vec<PrunedKind>, ProjectError> {
    let words = query.text("prune").into_iter().flat_map(|kinds| kinds.split(','));
    words.map(pruned_kind).collect()
}

fn pruned_kind(word: &str) -> Result<PrunedKind, ProjectError> {
    match word {
        "settings" => Ok(PrunedKind::Settings),
        "robots" => Ok(PrunedKind::Robots),
        "projects" => Ok(PrunedKind::Projects),
        "roles" => Ok(PrunedKind::Roles),
        _ => Err(invalid("parameter `prune` takes `settings`, `robots`, `projects` and `roles`")),
    }
}
