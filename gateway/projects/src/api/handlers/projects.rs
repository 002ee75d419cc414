//! Projects and their members.

use axum::extract::Path;
use serde_json::{Value, json};
use zot_projects::{Project, ProjectMember};

use super::{HandlerResult, Service, invalid, page_limit};
use crate::{
    api::{
        input::{IfMatch, JsonBody},
        query::ApiQuery,
        render, reply,
    },
    json_merge::{merged_project, read_member},
};

pub(crate) async fn overview(service: Service) -> HandlerResult {
    let overview = service.overview().await?;
    Ok(reply::ok(&render::overview(&overview)))
}

pub(crate) async fn list(service: Service, query: ApiQuery) -> HandlerResult {
    let limit = page_limit(&query)?;
    let cursor = query.text("cursor").unwrap_or_default();
    let mut views = service.projects().await?;
    views.retain(|view| view.project.name.as_str() > cursor);
    let next = views.get(limit - 1).filter(|_| views.len() > limit).map(|it| &it.project.name);
    let projects: Value = views.iter().take(limit).map(render::project).collect();
    Ok(reply::ok(&json!({ "projects": projects, "next": next })))
}

pub(crate) async fn create(service: Service, query: ApiQuery, body: JsonBody) -> HandlerResult {
    let project = merged_project(&Project::default(), body.keys()?)?;
    let adopt = query.flag("adopt")?;
    let view = service.create_project(project, adopt).await?;
    Ok(reply::created(&["projects", view.project.name.as_str()], &render::project(&view)))
}

pub(crate) async fn get(service: Service, Path(project): Path<String>) -> HandlerResult {
    let view = service.project(&project).await?;
    Ok(reply::ok(&render::project(&view)))
}

pub(crate) async fn update(
    service: Service,
    Path(project): Path<String>,
    IfMatch(revision): IfMatch,
    body: JsonBody,
) -> HandlerResult {
    let keys = body.keys()?;
    let edit = |it: &mut Project| merged_project(it, keys).map(|new| *it = new);
    let view = service.update_project(&project, revision, &edit).await?;
    Ok(reply::ok(&render::project(&view)))
}

pub(crate) async fn delete(
    service: Service,
    Path(project): Path<String>,
    IfMatch(revision): IfMatch,
    query: ApiQuery,
) -> HandlerResult {
    let keep_images = query.flag("keepImages")?;
    service.delete_project(&project, revision, keep_images).await?;
    Ok(reply::no_content())
}

pub(crate) async fn usage(service: Service, Path(project): Path<String>) -> HandlerResult {
    let quotas = service.usage(&project).await?;
    Ok(reply::ok(&render::usage(&quotas)))
}

pub(crate) async fn preview_retention(
    service: Service,
    Path(project): Path<String>,
    query: ApiQuery,
    body: JsonBody,
) -> HandlerResult {
    let proposed = match body.only_key("retention")? {
        Some(_) => Some(merged_project(&Project::default(), body.keys()?)?.retention),
        None => None,
    };
    let cursor = query.text("cursor");
    let page = service.preview_retention(&project, proposed.as_deref(), cursor).await?;
    Ok(reply::ok(&render::preview(&page)))
}

pub(crate) async fn set_member(
    service: Service,
    Path(project): Path<String>,
    JsonBody(member): JsonBody,
) -> HandlerResult {
    let member = read_member(&member)?;
    let view = service.set_member(&project, member).await?;
    Ok(reply::ok(&render::project(&view)))
}

pub(crate) async fn remove_member(
    service: Service,
    Path(project): Path<String>,
    query: ApiQuery,
) -> HandlerResult {
    let member = match (query.text("user"), query.text("group")) {
        (Some(user), None) => ProjectMember::of_user(user, ""),
        (None, Some(group)) => ProjectMember::of_group(group, ""),
        _ => return Err(invalid("give either the parameter `user` or `group`")),
    };
    service.remove_member(&project, &member).await?;
    Ok(reply::no_content())
}
