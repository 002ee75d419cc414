//! The part of `zot restore` for projects that are newer than the backup.

use std::collections::BTreeSet;

use zot_admin::{AdminResponses, RestoreRequest};
use zot_config::projects::below_project;
use zot_contract::BoxError;
use zot_projects::RestoredProjects;
use zot_runtime::telemetry::chain;

use crate::{
    admin::execute::NodeAdministration,
    project_markers::{abbreviate, closed_projects, describe_closed},
    repositories::all_repositories,
};

impl NodeAdministration {
    /// Closes the projects that the stores know and that were not `restored`. Returns their names.
    pub(super) async fn close_lost_projects(
        &self,
        restored: &RestoredProjects,
        request: &RestoreRequest,
        answers: &AdminResponses,
    ) -> Result<BTreeSet<String>, BoxError> {
        let Some(markers) = self.node.project_markers() else { return Ok(BTreeSet::new()) };
        if !request.is_dry_run
            && let Err(error) = markers.close_lost().await
        {
            let warning = format!(
                "warning: cannot check for lost projects, which the running registry closes and logs: {}",
                chain(&error)
            );
            answers.remark(warning).await?;
            return Ok(BTreeSet::new());
        }
        let Ok(snapshot) = self.node.projects().refresh_with_placeholders().await else {
            return Ok(BTreeSet::new());
        };
        let mut closed = closed_projects(&snapshot);
        if request.is_dry_run {
            for entry in restored.entries.iter().filter(|it| it.action == "project.restore") {
                closed.remove(&entry.target);
            }
        }
        Ok(closed)
    }

    /// Names each closed project with its repositories, and says what to do.
    pub(super) async fn report_closed_projects(
        &self,
        closed: &BTreeSet<String>,
        answers: &AdminResponses,
    ) -> Result<(), BoxError> {
        if closed.is_empty() {
            return Ok(());
        }
        let mut repositories = Vec::new();
        for store in self.node.stores() {
            repositories.extend(all_repositories(&store.engine).await?);
        }
        for project in closed {
            let names = repositories.iter().map(|name| name.as_str());
            let names: Vec<&str> =
                names.filter(|it| below_project(project, it).is_some()).collect();
            let mut warning = format!("warning: {}", describe_closed(project));
            if !names.is_empty() {
                warning += &format!(". It has {}", abbreviate(&names));
            }
            answers.remark(warning).await?;
        }
        Ok(())
    }
}
