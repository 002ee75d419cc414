//! Calls the service for each operation.

use serde_json::{Value, json};
use zot_config::duration;
use zot_macros::boxed;
use zot_projects::{
    AuditQuery, Project, ProjectAction, ProjectMember, ProjectRole, ProjectWebhook, RobotAccount,
};

use super::{input::OperationInput, openapi, operations::OperationId, render};
use crate::{
    error::ProjectError,
    json_merge::{merged_project, merged_robot, merged_role, merged_webhook, read_member},
    plan::{ApplyOptions, PrunedKind, export},
    service::{PlanBuilder, ProjectService},
};

/// The usual and the largest size of a result page.
const PAGE_ENTRIES: usize = 100;
const PAGE_ENTRIES_MAX: usize = 1000;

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

/// The body of a response; null if there is none.
type ResponseBody = Result<Value, ProjectError>;

#[boxed]
pub(super) async fn run(
    service: &ProjectService,
    id: OperationId,
    input: &OperationInput<'_>,
) -> ResponseBody {
    use OperationId as O;
    let OperationInput { first, second, .. } = *input;
    Ok(match id {
        O::GetDescription => openapi::description(),
        O::GetOverview => render::overview(&service.overview().await?),
        O::ListProjects => list_projects(service, input).await?,
        O::CreateProject => {
            let project = merged_project(&Project::default(), input.keys()?)?;
            let adopt = input.flag("adopt")?;
            render::project(&service.create_project(project, adopt).await?)
        }
        O::GetProject => render::project(&service.project(first).await?),
        O::UpdateProject => {
            let keys = input.keys()?;
            let edit = |it: &mut Project| merged_project(it, keys).map(|new| *it = new);
            render::project(&service.update_project(first, input.revision, &edit).await?)
        }
        O::DeleteProject => {
            service.delete_project(first, input.revision, input.flag("keepImages")?).await?;
            Value::Null
        }
        O::GetUsage => render::usage(&service.usage(first).await?),
        O::PreviewRetention => preview_retention(service, input).await?,
        O::SetMember => {
            render::project(&service.set_member(first, read_member(&input.body)?).await?)
        }
        O::RemoveMember => remove_member(service, input).await?,
        O::ListRobots
        | O::CreateRobot
        | O::GetRobot
        | O::UpdateRobot
        | O::DeleteRobot
        | O::RotateSecret
        | O::RetireSecret => robots(service, id, input).await?,
        O::CreateWebhook | O::UpdateWebhook | O::DeleteWebhook => {
            webhooks(service, id, input).await?
        }
        O::TestWebhook => render::delivery(&service.test_webhook(first, second).await?),
        O::ListWebhookDeliveries => {
            render::deliveries(&service.webhook_deliveries(first, second).await?)
        }
        O::ListRoles | O::CreateRole | O::GetRole | O::UpdateRole | O::DeleteRole => {
            roles(service, id, input).await?
        }
        O::ListSinks => {
            let sinks: Value = service.sinks().await?.iter().map(render::sink).collect();
            json!({ "sinks": sinks })
        }
        O::TestSink => render::delivery(&service.test_sink(sink_number(first)?).await?),
        O::ListSinkDeliveries => {
            render::deliveries(&service.sink_deliveries(sink_number(first)?).await?)
        }
        O::ListProjectAudit => {
            render::audit(&service.audit_log(audit_query(input, Some(first))?).await?)
        }
        O::ListAudit => {
            let query = audit_query(input, input.text("project"))?;
            render::audit(&service.registry_audit_log(query).await?)
        }
        O::Apply => apply(service, input).await?,
        O::Export => {
            let snapshot = service.snapshot().await?;
            export(&snapshot, &service.caller, &service.file, input.text("project").as_slice())?
        }
    })
}

#[boxed]
async fn list_projects(service: &ProjectService, input: &OperationInput<'_>) -> ResponseBody {
    let (limit, cursor) = (limit(input)?, input.text("cursor").unwrap_or_default());
    let mut views = service.projects().await?;
    views.retain(|view| view.project.name.as_str() > cursor);
    let next = views.get(limit - 1).filter(|_| views.len() > limit).map(|it| &it.project.name);
    let projects: Value = views.iter().take(limit).map(render::project).collect();
    Ok(json!({ "projects": projects, "next": next }))
}

#[boxed]
async fn preview_retention(service: &ProjectService, input: &OperationInput<'_>) -> ResponseBody {
    let proposed = match input.only_key("retention")? {
        Some(_) => Some(merged_project(&Project::default(), input.keys()?)?.retention),
        None => None,
    };
    let page = service.preview_retention(input.first, proposed.as_deref(), input.text("cursor"));
    Ok(render::preview(&page.await?))
}

#[boxed]
async fn remove_member(service: &ProjectService, input: &OperationInput<'_>) -> ResponseBody {
    let member = match (input.text("user"), input.text("group")) {
        (Some(user), None) => ProjectMember::of_user(user, ""),
        (None, Some(group)) => ProjectMember::of_group(group, ""),
        _ => return Err(invalid("give either the parameter `user` or `group`")),
    };
    service.remove_member(input.first, &member).await?;
    Ok(Value::Null)
}

#[boxed]
async fn robots(
    service: &ProjectService,
    id: OperationId,
    input: &OperationInput<'_>,
) -> ResponseBody {
    let (project, name, keys) = (input.first, input.second, input.keys()?);
    let view = match id {
        OperationId::CreateRobot => {
            service.create_robot(project, merged_robot(&RobotAccount::default(), keys)?).await?
        }
        OperationId::UpdateRobot => {
            let edit = |it: &mut RobotAccount| merged_robot(it, keys).map(|new| *it = new);
            service.update_robot(project, name, input.revision, &edit).await?
        }
        OperationId::DeleteRobot => {
            service.delete_robot(project, name, input.revision).await?;
            return Ok(Value::Null);
        }
        OperationId::RotateSecret => {
            let grace = input.only_key("grace")?.map(|it| duration(it.as_str().unwrap_or("?")));
            let grace = grace.transpose().map_err(|error| invalid(&format!("grace: {error}")))?;
            service.rotate_secret(project, name, grace).await?
        }
        OperationId::RetireSecret => service.retire_secret(project, name).await?,
        OperationId::GetRobot => {
            let found = service.robots(project).await?.into_iter().find(|it| it.robot.name == name);
            found.ok_or_else(|| missing(project, "robot", name))?
        }
        _ => {
            let robots: Value = service.robots(project).await?.iter().map(render::robot).collect();
            return Ok(json!({ "robots": robots }));
        }
    };
    Ok(render::robot(&view))
}

#[boxed]
async fn webhooks(
    service: &ProjectService,
    id: OperationId,
    input: &OperationInput<'_>,
) -> ResponseBody {
    let (project, name, keys) = (input.first, input.second, input.keys()?);
    let build: PlanBuilder<'_> = &|plan| {
        plan.rights(project)?.require(ProjectAction::ManageWebhooks)?;
        let mut new = plan.project(project, input.revision)?.clone();
        let found = new.webhooks.iter().position(|webhook| webhook.name == name);
        match (id, found) {
            (OperationId::CreateWebhook, _) => {
                new.webhooks.push(merged_webhook(&ProjectWebhook::default(), keys)?);
            }
            (_, None) => return Err(missing(project, "webhook", name)),
            (OperationId::DeleteWebhook, Some(index)) => drop(new.webhooks.remove(index)),
            (_, Some(index)) => new.webhooks[index] = merged_webhook(&new.webhooks[index], keys)?,
        }
        plan.update_project(project, new)
    };
    let written = service.write(build).await?;
    Ok(render::project(&service.view_after(written, project)?))
}

#[boxed]
async fn roles(
    service: &ProjectService,
    id: OperationId,
    input: &OperationInput<'_>,
) -> ResponseBody {
    let (name, keys) = (input.first, input.keys()?);
    let entry = match id {
        OperationId::CreateRole => {
            service.create_role(merged_role(&ProjectRole::default(), keys)?).await?
        }
        OperationId::UpdateRole => {
            let edit = |it: &mut ProjectRole| merged_role(it, keys).map(|new| *it = new);
            service.update_role(name, input.revision, &edit).await?
        }
        OperationId::DeleteRole => {
            service.delete_role(name, input.revision).await?;
            return Ok(Value::Null);
        }
        OperationId::GetRole => {
            let found = service.roles().await?.into_iter().find(|it| it.role.name == name);
            found.ok_or_else(|| ProjectError::NotFound(format!("role `{name}` does not exist")))?
        }
        _ => {
            let roles: Value = service.roles().await?.iter().map(|it| render::role(it)).collect();
            return Ok(json!({ "roles": roles }));
        }
    };
    Ok(render::role(&entry))
}

#[boxed]
async fn apply(service: &ProjectService, input: &OperationInput<'_>) -> ResponseBody {
    let kinds = input.text("prune").into_iter().flat_map(|kinds| kinds.split(','));
    let prune = kinds.map(pruned_kind).collect::<Result<_, _>>()?;
    let options = ApplyOptions { prune, adopt: input.flag("adopt")? };
    let build: PlanBuilder<'_> = &|plan| plan.apply(&input.body, &options);
    let dry_run = input.flag("dryRun")?;
    let outcome =
        if dry_run { service.dry_run(build).await? } else { service.write(build).await? };
    let changes: Value = outcome.changes.iter().map(render::change).collect();
    let (notes, warnings) = (outcome.notes, outcome.warnings);
    Ok(json!({ "dryRun": dry_run, "changes": changes, "notes": notes, "warnings": warnings }))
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

fn audit_query(
    input: &OperationInput<'_>,
    project: Option<&str>,
) -> Result<AuditQuery, ProjectError> {
    let text = |name: &str| input.text(name).map(str::to_owned);
    Ok(AuditQuery {
        project: project.map(str::to_owned),
        actor: text("actor"),
        action: input.text("action").map(known_action).transpose()?,
        target: text("target"),
        since: input.parsed("since")?,
        until: input.parsed("until")?,
        from_revision: 0,
        cursor: input.parsed("cursor")?,
        limit: limit(input)?,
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

fn limit(input: &OperationInput<'_>) -> Result<usize, ProjectError> {
    let limit = input.parsed("limit")?.unwrap_or(PAGE_ENTRIES);
    if !(1..=PAGE_ENTRIES_MAX).contains(&limit) {
        return Err(invalid(&format!("parameter `limit` must be 1 to {PAGE_ENTRIES_MAX}")));
    }
    Ok(limit)
}

fn sink_number(text: &str) -> Result<usize, ProjectError> {
    text.parse().map_err(|_| invalid("a sink is named by its position in the file, from 0"))
}

fn invalid(reason: &str) -> ProjectError {
    ProjectError::Invalid(reason.to_owned())
}

fn missing(project: &str, kind: &str, name: &str) -> ProjectError {
    ProjectError::NotFound(format!("project `{project}` has no {kind} `{name}`"))
}
