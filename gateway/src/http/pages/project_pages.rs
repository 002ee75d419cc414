//! The pages of projects, roles and their audit log. They only read: their forms call the HTTP API.

use std::time::Duration;

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::Response,
};
use futures::future::join_all;
use tokio::time::timeout;
use zot_config::storage::RetentionPolicyConfig;
use zot_contract::{QuotaKind, WebhookDelivery};
use zot_macros::boxed;
use zot_pages::{
    AuditFilter, AuditView, PAGE_ENTRIES, PageFrame, ProjectCard, ProjectList, ProjectPage,
    ProjectTab, RobotCard,
};
use zot_project_service::{ProjectError, ProjectView};
use zot_projects::{AuditQuery, UtcTime};
use zot_search::{BrowseQuery, PagedList};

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
    fn plain_frame(&self) -> PageFrame {
        PageFrame { search: String::new(), ..self.frame() }
    }

    #[boxed]
    pub(super) async fn project_list(&self) -> Result<Response, ProjectError> {
        let service = self.call.projects();
        let (overview, mut projects) = (service.overview().await?, service.projects().await?);
        let wanted = self.parameters.wanted();
        let text = wanted.text.trim().to_lowercase();
        projects.retain(|ProjectView { project, .. }| {
            project.name.contains(&text) || project.description.to_lowercase().contains(&text)
        });
        // The reader's own come first.
        projects.sort_by_key(|view| view.roles.is_empty());
        let total = projects.len();
        let shown = projects.into_iter().skip(wanted.offset).take(wanted.limit);
        let cards: Vec<ProjectCard> = shown.map(card).collect();
        let names: Vec<String> = cards.iter().map(|card| card.project.name.clone()).collect();
        let counting = self.with_index(move |index| {
            let within = |within| BrowseQuery { within, limit: 1, ..BrowseQuery::default() };
            let counts =
                names.into_iter().map(|name| index.repositories_within(&within(name)).total);
            counts.collect::<Vec<usize>>()
        });
        // Projects can be managed while the index is not ready.
        let mut counts = counting.await.unwrap_or_default().into_iter();
        let counted = |card: ProjectCard| (card, counts.next());
        let list = ProjectList {
            found: PagedList { total, entries: cards.into_iter().map(counted).collect() },
            wanted,
            may_create: overview.may_create,
            may_administer: overview.may_administer,
            personal_namespace: overview.personal_namespace,
            limits: overview.limits,
        };
        Ok(page(StatusCode::OK, zot_pages::project_list(&self.plain_frame(), &list)))
    }

    #[boxed]
    pub(super) async fn project(
        &self,
        name: &str,
        section: ProjectSection,
    ) -> Result<Response, ProjectError> {
        let service = self.call.projects();
        let (card, overview) = (card(service.project(name).await?), service.overview().await?);
        let tab = match section {
            ProjectSection::RetentionPreview => return self.retention_preview(name).await,
            ProjectSection::AuditLog => ProjectTab::Audit(self.audit_view(Some(name)).await?),
            ProjectSection::Repositories => {
                let wanted = BrowseQuery { within: name.to_owned(), ..self.parameters.wanted() };
                let asked = wanted.clone();
                match self.with_index(move |index| index.repositories_within(&asked)).await {
                    Ok(found) => ProjectTab::Repositories(wanted, found),
                    Err(response) => return Ok(response),
                }
            }
            _ if !card.sees_settings => {
                let text = "Your role in this project does not let you see its settings.";
                let html = zot_pages::trouble(&self.frame(), "Access denied", text);
                return Ok(page(StatusCode::FORBIDDEN, html));
            }
            ProjectSection::Members => ProjectTab::Members(
                service.roles().await?.iter().map(|entry| entry.role.clone()).collect(),
            ),
            ProjectSection::Robots => {
                let robots = service.robots(name).await?.into_iter().map(|view| RobotCard {
                    revision: view.info.revision,
                    login: view.login,
                    last_used: view.last_used,
                    robot: view.robot,
                });
                ProjectTab::Robots(robots.collect(), overview.issuers)
            }
            ProjectSection::Policies => {
                ProjectTab::Policies(file_policies::of_project(&self.pages.file, name))
            }
            ProjectSection::Webhooks => {
                let mut reading = Vec::new();
                for webhook in &card.project.webhooks {
                    reading.push(self.deliveries(name, &webhook.name));
                }
                ProjectTab::Webhooks(join_all(reading).await)
            }
        };
        let quotas = timeout(POLICIES_WITHIN, service.usage(name)).await;
        let mut quotas = quotas.ok().and_then(Result::ok).unwrap_or_default().into_iter();
        let shown = ProjectPage {
            card,
            usage: quotas.find(|quota| quota.kind == QuotaKind::Project),
            limits: overview.limits,
            may_administer: overview.may_administer,
            tab,
        };
        Ok(page(StatusCode::OK, zot_pages::project(&self.plain_frame(), &shown)))
    }

    #[boxed]
    async fn deliveries(&self, project: &str, webhook: &str) -> Option<Vec<WebhookDelivery>> {
        let service = self.call.projects();
        timeout(POLICIES_WITHIN, service.webhook_deliveries(project, webhook)).await.ok()?.ok()
    }

    /// Previews the policies in the query, or else the saved ones. The text of a 400 is the reason.
    #[boxed]
    async fn retention_preview(&self, project: &str) -> Result<Response, ProjectError> {
        let invalid = |reason: String| {
            let mut response = page(StatusCode::BAD_REQUEST, reason);
            let plain = HeaderValue::from_static("text/plain; charset=utf-8");
            response.headers_mut().insert(header::CONTENT_TYPE, plain);
            response
        };
        let given = |name| Some(self.parameters.get(name)).filter(|text| !text.is_empty());
        let proposed = given("policies").map(serde_json::from_str::<Vec<RetentionPolicyConfig>>);
        let proposed = match proposed.transpose() {
            Ok(proposed) => proposed,
            Err(error) => return Ok(invalid(error.to_string())),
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
            Err(error) if error.status() < 500 => Ok(invalid(error.to_string())),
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
                    Err(ProjectError::NotFound(reason)) => Err(reason),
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

fn card(view: ProjectView) -> ProjectCard {
    let ProjectView { project, info, visibility, actions, sees_settings, roles, .. } = view;
    ProjectCard { project, info, visibility, actions, sees_settings, roles }
}
