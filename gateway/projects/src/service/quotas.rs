//! Gives a new project the quota of the deleted one whose name it takes.

use zot_macros::boxed;
use zot_projects::{Project, ProjectChange, ProjectSnapshot, kept_quotas};

use super::ProjectService;
use crate::{
    error::ProjectError,
    plan::{PlannedChanges, project_changes},
};

impl ProjectService {
    /// Sets the quotas of the planned projects that are new and have none.
    #[boxed]
    pub(super) async fn inherit_quotas(
        &self,
        snapshot: &ProjectSnapshot,
        planned: &mut PlannedChanges,
    ) -> Result<(), ProjectError> {
        let mut created = Vec::new();
        for step in &mut planned.steps {
            if let [ProjectChange::PutProject(project)] = step.changes.as_mut_slice()
                && project.quota.is_none()
                && snapshot.project(&project.name).is_none()
            {
                created.push((&mut **project, &mut step.audit));
            }
        }
        let projects: Vec<&Project> = created.iter().map(|(project, _)| &**project).collect();
        let quotas = kept_quotas(&self.directory, &projects).await?;
        for ((project, audit), quota) in created.into_iter().zip(quotas) {
            if quota.is_some() {
                let before = project.clone();
                project.quota = quota;
                audit.extend(project_changes(&before, project));
                planned.warnings.push(format!(
                    "project `{}` keeps the quota of the deleted project of that name: only an administrator can change it",
                    project.name
                ));
            }
        }
        Ok(())
    }
}
