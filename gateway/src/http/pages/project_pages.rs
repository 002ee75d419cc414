//! The pages of projects, roles and their audit log. They only read: their forms call the HTTP API.

use std::time::Duration;

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::Response,
};
use futures::future::join_all;
use tokio::time::{Instant, timeout, timeout_at};
use zot_config::storage::RetentionPolicyConfig;
use zot_contract::{QuotaKind, QuotaStatus};
use zot_macros::boxed;
use zot_pages::{
    AuditFilter, AuditView, MemberList, PAGE_ENTRIES, PageFrame, PolicyView, ProjectCard,
    ProjectPage, ProjectTab, RobotCard, WebhookState,
};
use zot_project_service::{ProjectError, ProjectView};
use zot_projects::{AuditQuery, ProjectActions, UtcTime};
use zot_search::BrowseQuery;

use super::{file_policies, page, policy_effects::POLICIES_WITHIN, show::BrowserRequest};
use crate::http::{error::HttpRefusal, route::ProjectSection};

/// The time from the start of a day to its last second.
const REST_OF_DAY: Duration = Duration::from_secs(24 * 60 * 60 - 1);

impl BrowserRequest<'_> {
    /// Turns the service's errors into pages. A login may reveal a project that is not found.
    pub(super) fn of_projects(
        &self,
        shown: Result<Response, ProjectError>,
    ) -> Result<Response, HttpRefusal> {
        if !self.call.access.projects().is_enabled() {
            let text = "Projects are not enabled on this registry: set `projects.enable`.";
            return Ok(page(
                StatusCode::NOT_FOUND,
                zot_pages::trouble(&self.frame(), "Not found", text),
            ));
        }
        match shown {
            Err(error) if error.status() == 404 && !self.sees_limits() => {
                Err(HttpRefusal::new(StatusCode::UNAUTHORIZED, zot_oci::ErrorCode::Unauthorized))
            }
            Err(error) if error.status() == 404 => Ok(self.absent("project")),
            shown => Ok(shown?),
        }
    }

    /// The frame of a page whose own filter uses the parameter of the search box.
    pub(super) fn plain_frame(&self) -> PageFrame {
        PageFrame { search: String::new(), ..self.frame() }
    }

    #[boxed]
    pub(super) async fn project(
        &self,
        name: &str,
        section: ProjectSection,
    ) -> Result<Response, ProjectError> {
        let service = self.call.projects();
        let (card, overview) = (card(service.project(name).await?), service.overview().await?);
        let mut grantable = ProjectActions::NONE;
        let tab = match section {
            ProjectSection::RetentionPreview => return self.retention_preview(name).await,
            ProjectSection::AuditLog => ProjectTab::Audit(self.audit_view(Some(name)).await?),
            ProjectSection::Repositories => {
                let wanted = BrowseQuery { within: name.to_owned(), ..self.parameters.wanted() };
                let (asked, may_push) = (wanted.clone(), self.may_push_below(&format!("{name}/")));
                match self.with_index(move |index| index.repositories_within(&asked)).await {
                    Ok(found) => ProjectTab::Repositories { wanted, found, may_push },
                    Err(response) => return Ok(response),
                }
            }
            _ if !card.sees_settings => {
                let text = "Your role in this project does not let you see its settings.";
                let html = zot_pages::trouble(&self.frame(), "Access denied", text);
                return Ok(page(StatusCode::FORBIDDEN, html));
            }
            ProjectSection::Members => {
                let permitted = service.permitted_changes(name).await?;
                ProjectTab::Members(MemberList {
                    roles: service.roles().await?.iter().map(|entry| entry.role.clone()).collect(),
                    grantable: permitted.roles,
                    changeable: permitted.members,
                })
            }
            ProjectSection::Robots => {
                let permitted = service.permitted_changes(name).await?;
                grantable = permitted.actions;
                let robots = service.robots(name).await?.into_iter().map(|view| RobotCard {
                    is_revocable: permitted.revocable_robots.contains(&view.robot.name),
                    is_editable: permitted.editable_robots.contains(&view.robot.name),
                    revision: view.info.revision,
                    login: view.login,
                    last_used: view.last_used,
                    warnings: view.warnings,
                    robot: view.robot,
                });
                ProjectTab::Robots(robots.collect(), overview.issuers)
            }
            ProjectSection::Policies => {
                let permitted = service.permitted_changes(name).await?;
                ProjectTab::Policies(PolicyView {
                    file: file_policies::of_project(&self.pages.file, name),
                    may_widen_visibility: permitted.may_widen_visibility,
                    may_save_retention: permitted.may_save_retention,
                })
            }
            ProjectSection::Webhooks => {
                let permitted = service.permitted_changes(name).await?;
                grantable = permitted.actions;
                let mut reading = Vec::new();
                for webhook in &card.project.webhooks {
                    let is_editable = permitted.editable_webhooks.contains(&webhook.name);
                    reading.push(self.webhook_state(name, &webhook.name, is_editable));
                }
                ProjectTab::Webhooks(join_all(reading).await)
            }
        };
        // The faults name rules by their position, which only holds for the same revision.
        let entry = self.call.access.projects().current().project(name).cloned();
        let entry = entry.filter(|it| card.sees_settings && it.info.revision == card.info.revision);
        let faults = entry.map(|entry| entry.faults().to_vec()).unwrap_or_default();
        let usage = self.project_usage(name, Instant::now() + POLICIES_WITHIN).await;
        let shown = ProjectPage {
            card,
            usage,
            limits: overview.limits,
            may_administer: overview.may_administer,
            grantable,
            faults,
            tab,
        };
        Ok(page(StatusCode::OK, zot_pages::project(&self.plain_frame(), &shown)))
    }

    /// The usage and the quota of a project, if the reader may see them and they arrive in time.
    #[boxed]
    pub(super) async fn project_usage(&self, name: &str, deadline: Instant) -> Option<QuotaStatus> {
        if !self.sees_limits() || Instant::now() >= deadline {
            return None;
        }
        let service = self.call.projects();
        let quotas = timeout_at(deadline, service.usage(name)).await.ok()?.ok()?;
        quotas.into_iter().find(|quota| quota.kind == QuotaKind::Project)
    }

    #[boxed]
    async fn webhook_state(&self, project: &str, webhook: &str, is_editable: bool) -> WebhookState {
        let service = self.call.projects();
        let found = timeout(POLICIES_WITHIN, service.webhook_deliveries(project, webhook)).await;
        WebhookState { deliveries: found.ok().and_then(Result::ok), is_editable }
    }

    /// Previews the policies in the query, or else the saved ones. The text of a 400 is the reason.
    #[boxed]
    async fn retention_preview(&self, project: &str) -> Result<Response, ProjectError> {
        let refusal = |status, reason: String| {
            let mut response = page(status, reason);
            let plain = HeaderValue::from_static("text/plain; charset=utf-8");
            response.headers_mut().insert(header::CONTENT_TYPE, plain);
            response
        };
        let given = |name| Some(self.parameters.get(name)).filter(|text| !text.is_empty());
        let proposed = given("policies").map(serde_json::from_str::<Vec<RetentionPolicyConfig>>);
        let proposed = match proposed.transpose() {
            Ok(proposed) => proposed,
            Err(error) => return Ok(refusal(StatusCode::BAD_REQUEST, error.to_string())),
        };
        let service = self.call.projects();
        match service.preview_retention(project, proposed.as_deref(), given("after")).await {
            Ok(found) => {
                let html = zot_pages::retention_preview(
                    &self.frame(),
                    &found.repositories,
                    found.next.as_deref(),
                );
                Ok(page(StatusCode::OK, html))
            }
            Err(ProjectError::Denied(reason)) => Ok(refusal(StatusCode::FORBIDDEN, reason)),
            Err(error) if error.status() < 500 => {
                Ok(refusal(StatusCode::BAD_REQUEST, error.to_string()))
            }
            Err(error) => Err(error),
        }
    }

    #[boxed]
    pub(super) async fn roles(&self) -> Result<Response, ProjectError> {
        let roles = self.call.projects().roles().await?;
        let html = zot_pages::roles(&self.frame(), &roles, self.call.permit.may_administer());
        Ok(page(StatusCode::OK, html))
    }

    #[boxed]
    pub(super) async fn registry_audit_log(&self) -> Result<Response, ProjectError> {
        let view = self.audit_view(None).await?;
        Ok(page(StatusCode::OK, zot_pages::audit_log(&self.frame(), &view)))
    }

    #[boxed]
    async fn audit_view(&self, project: Option<&str>) -> Result<AuditView, ProjectError> {
        let typed = |name: &str| self.parameters.get(name).trim().to_owned();
        let given = |name: &str| Some(typed(name)).filter(|text| !text.is_empty());
        let day = |name: &str| given(name).map(|text| text.parse::<UtcTime>()).transpose();
        let cursor = self.parameters.get("cursor").parse().ok();
        let found = match (day("since"), day("until")) {
            (Ok(since), Ok(until)) => {
                let query = AuditQuery {
                    project: project.map(str::to_owned).or_else(|| given("project")),
                    actor: given("actor"),
                    action: given("action"),
                    since,
                    until: until.map(|day| day.after(REST_OF_DAY)),
                    cursor,
                    limit: PAGE_ENTRIES,
                    ..AuditQuery::default()
                };
                match self.call.projects().audit_log(query).await {
                    Err(ProjectError::NotFound(reason) | ProjectError::Invalid(reason)) => {
                        Err(reason)
                    }
                    found => Ok(found?),
                }
            }
            (Err(invalid), _) | (_, Err(invalid)) => Err(format!("A date is invalid: {invalid}.")),
        };
        let filter = AuditFilter {
            project: typed("project"),
            actor: typed("actor"),
            action: typed("action"),
            since: typed("since"),
            until: typed("until"),
        };
        Ok(AuditView { filter, found, has_newer: cursor.is_some() })
    }
}

pub(super) fn card(view: ProjectView) -> ProjectCard {
    let ProjectView { project, info, visibility, actions, sees_settings, roles, warnings, .. } =
        view;
    ProjectCard { project, info, visibility, actions, sees_settings, roles, warnings }
}
