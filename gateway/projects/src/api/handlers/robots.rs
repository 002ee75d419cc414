//! Robots and their secrets.

use axum::extract::Path;
use serde_json::{Value, json};
use zot_config::duration;
use zot_projects::RobotAccount;

use super::{HandlerResult, Service, invalid, missing};
use crate::{
    api::{
        input::{IfMatch, JsonBody},
        render, reply,
    },
    json_merge::merged_robot,
};

pub(crate) async fn list(service: Service, Path(project): Path<String>) -> HandlerResult {
    let views = service.robots(&project).await?;
    let robots: Value = views.iter().map(render::robot).collect();
    Ok(reply::ok(&json!({ "robots": robots })))
}

pub(crate) async fn create(
    service: Service,
    Path(project): Path<String>,
    body: JsonBody,
) -> HandlerResult {
    let robot = merged_robot(&RobotAccount::default(), body.keys()?)?;
    let view = service.create_robot(&project, robot).await?;
    let location = ["projects", project.as_str(), "robots", view.robot.name.as_str()];
    Ok(reply::created(&location, &render::robot(&view)))
}

pub(crate) async fn get(
    service: Service,
    Path((project, robot)): Path<(String, String)>,
) -> HandlerResult {
    let views = service.robots(&project).await?;
    let found = views.iter().find(|view| view.robot.name == robot);
    let view = found.ok_or_else(|| missing(&project, "robot", &robot))?;
    Ok(reply::ok(&render::robot(view)))
}

pub(crate) async fn update(
    service: Service,
    Path((project, robot)): Path<(String, String)>,
    IfMatch(revision): IfMatch,
    body: JsonBody,
) -> HandlerResult {
    let keys = body.keys()?;
    let edit = |it: &mut RobotAccount| merged_robot(it, keys).map(|new| *it = new);
    let view = service.update_robot(&project, &robot, revision, &edit).await?;
    Ok(reply::ok(&render::robot(&view)))
}

pub(crate) async fn delete(
    service: Service,
    Path((project, robot)): Path<(String, String)>,
    IfMatch(revision): IfMatch,
) -> HandlerResult {
    service.delete_robot(&project, &robot, revision).await?;
    Ok(reply::no_content())
}

pub(crate) async fn rotate_secret(
    service: Service,
    Path((project, robot)): Path<(String, String)>,
    body: JsonBody,
) -> HandlerResult {
    let grace = body.only_key("grace")?.map(|it| duration(it.as_str().unwrap_or("?")));
    let grace = grace.transpose().map_err(|error| invalid(&format!("grace: {error}")))?;
    let view = service.rotate_secret(&project, &robot, grace).await?;
    Ok(reply::ok(&render::robot(&view)))
}

pub(crate) async fn retire_secret(
    service: Service,
    Path((project, robot)): Path<(String, String)>,
) -> HandlerResult {
    let view = service.retire_secret(&project, &robot).await?;
    Ok(reply::ok(&render::robot(&view)))
}
