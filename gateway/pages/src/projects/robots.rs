//! The robot accounts of a project.

use std::time::Duration;

use maud::{Markup, html};
use serde_json::{Value, json};
use zot_projects::{ProjectAction, RobotAccount, UtcTime};

use super::{ProjectPage, action_badges, action_fields, patterns};
use crate::{
    commands::docker_login,
    fields::{ApiForm, FormFields, adding},
    format,
    frame::PageFrame,
    icon,
};

/// The lifetime that the form proposes.
const LIFETIME: Duration = Duration::from_secs(90 * 24 * 60 * 60);

/// The time before its expiry from which a robot has a warning.
const EXPIRES_SOON: Duration = Duration::from_secs(14 * 24 * 60 * 60);

/// A robot account.
#[derive(Debug)]
pub struct RobotCard {
    /// Its settings.
    pub robot: RobotAccount,
    /// The name with which it logs in.
    pub login: String,
    /// The revision of its last change.
    pub revision: u64,
    /// Its last login, if there was one.
    pub last_used: Option<UtcTime>,
    /// The reasons why its subjects do not log in, or may admit strangers.
    pub warnings: Vec<String>,
    /// Whether the reader's own permissions cover disabling and deleting it.
    pub is_revocable: bool,
    /// Whether they cover editing it, enabling it, and a new secret.
    pub is_editable: bool,
}

pub(super) fn tab(
    frame: &PageFrame,
    page: &ProjectPage,
    robots: &[RobotCard],
    issuers: &[String],
) -> Markup {
    // A project of the configuration file has robots too.
    let may_manage = page.card.actions.contains(ProjectAction::ManageRobots);
    let now = UtcTime::of_unix_seconds(frame.now_unix_ms.unsigned_abs() / 1000);
    html! {
        @if may_manage {
            (secret(frame))
            (adding("New robot", &new_robot(page, issuers, now)))
        }
        @if robots.is_empty() {
            div.empty { (icon::ROBOT) p { "There are no robots yet. A robot is a login for CI or a cluster that belongs to the project, not to a person." } }
        }
        @for card in robots {
            section.panel id={ "robot-" (card.robot.name) } {
                (summary(frame, card, now))
                @if may_manage && card.is_revocable { (changes(page, card, issuers, now)) }
                @if may_manage && !card.is_editable { p.caption { "This robot has permissions that you do not have, so you cannot edit it or rotate its secret." } }
            }
        }
    }
}

/// The place where the script shows a new secret. No page ever contains one.
fn secret(frame: &PageFrame) -> Markup {
    html! {
        div.secret.notice.added id="secret" tabindex="-1" data-login-command=(docker_login(frame, None)) hidden {
            h2 { (icon::KEY) "Copy the secret now" }
            p { "It will not be shown again." }
            @for (name, label) in [("command", "Login command"), ("login", "User name"), ("secret", "Secret")] {
                p.caption { (label) }
                div.command data-shows=(name) { pre { code {} } button type="button" data-copy aria-label={ "Copy: " (label) } { "Copy" } }
            }
        }
    }
}

fn new_robot(page: &ProjectPage, issuers: &[String], now: UtcTime) -> Markup {
    let lifetime = page.limits.max_robot_lifetime.map_or(LIFETIME, |longest| longest.min(LIFETIME));
    let defaults =
        json!({ "expiresAt": now.after(lifetime).to_string(), "scopes": [new_scope(page)] });
    let path = &(page.api() + "/robots");
    ApiForm { id: "new-robot", method: "POST", path, done: "Robot created", ..ApiForm::default() }
        .with(
            &robot_fields(page, FormFields(&defaults), issuers),
            &html! { button.main { "Create robot" } },
        )
}

fn new_scope(page: &ProjectPage) -> Value {
    let may_pull = page.grantable.contains(ProjectAction::Read);
    json!({ "actions": if may_pull { json!(["read"]) } else { json!([]) } })
}

fn robot_fields(page: &ProjectPage, fields: FormFields<'_>, issuers: &[String]) -> Markup {
    let expiry = match page.limits.max_robot_lifetime {
        Some(longest) => format!("At most {} days from now", longest.as_secs() / 86_400),
        None => "Never if empty".to_owned(),
    };
    let scope = |scope: FormFields<'_>| {
        // An action that the scope has stays in view, so that it can be taken away.
        let is_offered = |action: ProjectAction| {
            page.grantable.contains(action) || scope.strings("actions").contains(&action.as_str())
        };
        html! {
            (action_fields(scope, "Permissions", &|action| action.is_on_repository() && is_offered(action)))
            div.fields { (scope.repositories()) }
            details.more { summary { "Management permissions" } (action_fields(scope, "In the whole project", &|action| !action.is_on_repository() && is_offered(action))) }
        }
    };
    let names: Vec<(&str, &str)> =
        issuers.iter().map(|issuer| (issuer.as_str(), issuer.as_str())).collect();
    let subject = |subject: FormFields<'_>| {
        html! {
            div.fields {
                (subject.select("issuer", "Issuer", &names))
                (subject.required("subject", "Subject", "The token's claim sub. At GitHub, such as repo:acme/app:* or, with IDs, repo:acme@123/app@456:*"))
                (subject.pairs("claims", "Further claims", "One name=value a line"))
            }
        }
    };
    html! {
        div.fields {
            @if fields.0["name"].is_null() { (fields.required("name", "Name", "Such as ci")) }
            (fields.text("description", "Description", ""))
            (fields.date("expiresAt", "Expires", &expiry))
        }
        (fields.list("scopes", "scope", &new_scope(page), &scope))
        @if !issuers.is_empty() {
            h3 { "Identity tokens" }
            p.quiet { "A job in GitHub Actions, GitLab or Kubernetes can log in with its OIDC token. The robot then gets no secret." }
            (fields.list("subjects", "identity token", &json!({}), &subject))
        }
    }
}

fn summary(frame: &PageFrame, card: &RobotCard, now: UtcTime) -> Markup {
    let robot = &card.robot;
    let ago = |time| format::ago(format::utc_ms(time), frame.now_unix_ms);
    html! {
        h2 {
            (icon::ROBOT) (robot.name)
            @if robot.disabled { " " span.badge.removed { "disabled" } }
            @if let Some(end) = robot.expires_at {
                @if end <= now { " " span.badge.removed { "expired" } }
                @else if end <= now.after(EXPIRES_SOON) { " " span.badge.doubtful { "expires soon" } }
            }
        }
        @if !robot.description.is_empty() { p { (robot.description) } }
        dl.facts {
            div { dt { "User name" } dd { code { (card.login) } } }
            div { dt { "Last used" } dd { @match card.last_used { Some(time) => (ago(time)), None => "never" } } }
            div { dt { "Expires" } dd { @match robot.expires_at { Some(end) => (format::date(format::utc_ms(end))), None => "never" } } }
            @if let Some(secret) = robot.secrets.last() { div { dt { "Secret created" } dd { (ago(secret.created_at)) } } }
            @for subject in &robot.subjects {
                div {
                    dt { "Identity token of " (subject.issuer) }
                    dd { code { (subject.subject) } @for (name, value) in &subject.claims { ", " code { (name) "=" (value) } } }
                }
            }
        }
        @for text in &card.warnings { (format::warning(text)) }
        @for scope in &robot.scopes { p { (action_badges(&scope.actions)) span.quiet { "in " (patterns(&scope.repositories)) } } }
        @if let Some(end) = previous_secret(robot, now) {
            p.doubtful { (icon::CLOCK) " The previous secret works until " (end.to_string().replace('T', " ").replace('Z', " UTC")) "." }
        }
    }
}

/// The end of the previous secret, during a rotation.
fn previous_secret(robot: &RobotAccount, now: UtcTime) -> Option<UtcTime> {
    robot.secrets.iter().rev().nth(1)?.expires_at.filter(|end| now < *end)
}

fn changes(page: &ProjectPage, card: &RobotCard, issuers: &[String], now: UtcTime) -> Markup {
    let (robot, revision) = (&card.robot, Some(card.revision));
    let path = &format!("{}/robots/{}", page.api(), robot.name);
    let id = |action: &str| format!("{action}-{}", robot.name);
    let values = serde_json::to_value(robot).unwrap_or_default();
    let graces = [
        ("168h", "7 days"),
        ("24h", "1 day"),
        ("1h", "1 hour"),
        ("0s", "no longer: it has leaked"),
    ];
    let rotation = html! {
        div.fields { (FormFields(&json!({})).select("grace", "The present secret keeps working for", &graces)) }
        @if previous_secret(robot, now).is_some() { p.doubtful { "Two secrets are valid at the moment. Revoke the previous one first, unless they have leaked." } }
    };
    let switch = html! {
        input type="hidden" name="disabled" data-type="json" value=(!robot.disabled);
        button { @if robot.disabled { "Enable" } @else { "Disable" } }
    };
    let (retiring, deleting) = (
        "Clients that still use the previous secret will fail to log in. Revoke it?",
        format!("Delete the robot {}? Its clients will fail to log in.", robot.name),
    );
    html! {
        div.buttons.drawers {
            @if card.is_editable && !robot.secrets.is_empty() {
                details name=(id("drawer")) {
                    summary.button { (icon::KEY) "Rotate secret" }
                    (ApiForm { id: &id("rotate"), method: "POST", path: &format!("{path}/secrets"), done: "Secret rotated", ..ApiForm::default() }
                        .with(&rotation, &html! { button.main { "Create a new secret" } }))
                }
            }
            @if previous_secret(robot, now).is_some() {
                (ApiForm { id: &id("retire"), method: "DELETE", path: &format!("{path}/secrets/previous"), confirm: Some(retiring), done: "Previous secret revoked", ..ApiForm::default() }
                    .inline(&html! { button { "Revoke previous secret" } }))
            }
            @if card.is_editable {
                details name=(id("drawer")) {
                    summary.button { "Edit" }
                    (ApiForm { id: &id("edit"), method: "PATCH", path, revision, done: "Saved", ..ApiForm::default() }
                        .with(&robot_fields(page, FormFields(&values), issuers), &html! { button.save { "Save" } }))
                }
            }
            @if card.is_editable || !robot.disabled {
                (ApiForm { id: &id("switch"), method: "PATCH", path, revision, done: "Saved", ..ApiForm::default() }.inline(&switch))
            }
            (ApiForm { id: &id("delete"), method: "DELETE", path, revision, confirm: Some(&deleting), done: "Robot deleted", ..ApiForm::default() }
                .inline(&html! { button.danger { "Delete" } }))
        }
    }
}
