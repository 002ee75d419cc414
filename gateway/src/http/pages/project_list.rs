//! The list of projects, with their usage.

use std::collections::BTreeMap;

use axum::{http::StatusCode, response::Response};
use futures::{StreamExt as _, stream};
use tokio::time::Instant;
use zot_contract::QuotaStatus;
use zot_macros::boxed;
use zot_pages::{PAGE_ENTRIES, ProjectColumn, ProjectList, ProjectQuery, ProjectRow};
use zot_project_service::{ProjectError, ProjectView};
use zot_projects::ProjectAction;
use zot_search::{BrowseQuery, PagedList};

use super::{page, policy_effects::POLICIES_WITHIN, project_pages::card, show::BrowserRequest};

/// The projects whose usage is read at a time.
const READ_AT_A_TIME: usize = 16;

impl BrowserRequest<'_> {
    #[boxed]
    pub(super) async fn project_list(&self) -> Result<Response, ProjectError> {
        let service = self.call.projects();
        let (overview, projects) = (service.overview().await?, service.projects().await?);
        let BrowseQuery { text, offset, .. } = self.parameters.wanted();
        let column = ProjectColumn::named(self.parameters.get("sort"));
        let wanted =
            ProjectQuery { text, column, is_reversed: self.parameters.has("reverse"), offset };
        // Projects can be managed while the index is not ready.
        let counts = self.repository_counts().await;
        let mut rows: Vec<ProjectRow> =
            projects.into_iter().map(|view| self.project_row(view, counts.as_ref())).collect();
        wanted.filter(&mut rows);
        // Each usage takes a call to the nodes, so only an order that needs them reads all.
        let sorts_by_usage = matches!(column, ProjectColumn::Usage | ProjectColumn::Quota);
        if sorts_by_usage {
            self.read_usage(&mut rows).await;
        }
        wanted.sort(&mut rows);
        let total = rows.len();
        let mut entries: Vec<_> = rows.into_iter().skip(offset).take(PAGE_ENTRIES).collect();
        if !sorts_by_usage {
            self.read_usage(&mut entries).await;
        }
        let list = ProjectList {
            found: PagedList { total, entries },
            wanted,
            may_create: overview.may_create,
            may_administer: overview.may_administer,
            personal_namespace: overview.personal_namespace,
            limits: overview.limits,
        };
        Ok(page(StatusCode::OK, zot_pages::project_list(&self.plain_frame(), &list)))
    }

    fn project_row(
        &self,
        view: ProjectView,
        counts: Option<&BTreeMap<String, usize>>,
    ) -> ProjectRow {
        let sees_usage = self.sees_limits() && view.actions.contains(ProjectAction::Read);
        ProjectRow {
            repositories: counts.map(|counts| counts.get(&view.project.name).copied().unwrap_or(0)),
            sees_usage,
            used_bytes: None,
            limit_bytes: view.quota.filter(|_| sees_usage).map(|quota| quota.bytes()),
            card: card(view),
        }
    }

    /// The number of repositories that the reader can see in each project that has any.
    #[boxed]
    async fn repository_counts(&self) -> Option<BTreeMap<String, usize>> {
        let snapshot = self.call.access.projects().current();
        let counting = self.with_index(move |index| {
            let mut counts = BTreeMap::<String, usize>::new();
            for name in index.repository_names() {
                if let Some((project, _)) = snapshot.project_of(name.as_str()) {
                    *counts.entry(project.name().to_owned()).or_default() += 1;
                }
            }
            counts
        });
        counting.await.ok()
    }

    /// Fills in the usage that the nodes report in time.
    #[boxed]
    async fn read_usage(&self, rows: &mut [ProjectRow]) {
        let deadline = Instant::now() + POLICIES_WITHIN;
        let mut reading = Vec::new();
        for row in rows.iter().filter(|row| row.sees_usage) {
            reading.push(self.project_usage(&row.card.project.name, deadline));
        }
        let usages: Vec<Option<QuotaStatus>> =
            stream::iter(reading).buffered(READ_AT_A_TIME).collect().await;
        for (row, usage) in rows.iter_mut().filter(|row| row.sees_usage).zip(usages) {
            row.used_bytes = usage.and_then(|usage| usage.used_bytes);
        }
    }
}
