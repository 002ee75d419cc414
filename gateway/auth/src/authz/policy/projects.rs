//! The part of the policy that comes from projects.

use std::sync::Arc;

use zot_config::http::pull_rules::PullRules;
use zot_projects::{ProjectAction, ProjectDirectory, RecordSource};

use super::{AccessPolicy, AccessPolicyMode};
use crate::{
    authz::{
        RepositoryAction, RequestedAction, condition::CompiledCondition,
        project_rights::ProjectRights, rules::AccessRules,
    },
    identity::{CredentialRights, Identity},
};

/// The pull policies of a repository from one source. An image has to pass those of all sources.
#[derive(Debug, Clone)]
pub struct PullPolicyLayer {
    /// The rules.
    pub rules: Arc<PullRules>,
    /// Whether they are those of the repository's project, and not of `http.accessControl`.
    pub is_of_project: bool,
}

impl AccessPolicy {
    /// Adds the projects, whose current snapshot then takes part in every decision.
    #[must_use]
    pub fn with_projects(self, projects: ProjectDirectory) -> Self {
        Self { projects, ..self }
    }

    /// The projects.
    pub(crate) fn projects(&self) -> &ProjectDirectory {
        &self.projects
    }

    /// Whether the repository's project or the rules grant an action. `holds` evaluates conditions.
    pub(super) fn grants(
        &self,
        rules: &AccessRules,
        who: &Identity,
        wish: &RequestedAction<'_>,
        holds: impl FnMut(&[CompiledCondition]) -> bool,
    ) -> bool {
        let snapshot = self.projects.lend();
        let found =
            snapshot.as_deref().and_then(|all| Some((all, all.project_of(wish.repository)?)));
        let Some((snapshot, (project, relative))) = found else {
            return rules.grant(who, wish, None, holds);
        };
        let action = match wish.action {
            RepositoryAction::Read => ProjectAction::Read,
            RepositoryAction::Create => ProjectAction::Create,
            RepositoryAction::Update => ProjectAction::Update,
            RepositoryAction::Delete => ProjectAction::Delete,
            RepositoryAction::ReportUse => ProjectAction::ReportUse,
            RepositoryAction::ViewWorkloads => ProjectAction::ViewWorkloads,
            // No project exempts anybody from the pull policies of the file.
            RepositoryAction::ReadUnsigned | RepositoryAction::ReadVulnerable => {
                return rules.grant(who, wish, Some(project.name()), holds);
            }
            // This is a restriction, which no project lifts.
            RepositoryAction::DetectManifestCollision => {
                return rules.grant(who, wish, None, holds);
            }
        };
        ProjectRights::of_owner(snapshot, project, who).may_in(action, relative)
            || rules.grant(who, wish, Some(project.name()), holds)
    }

    /// The pull policies of a repository: those of the file first, then those of its project.
    pub fn pull_policies(&self, repository: &str) -> Vec<PullPolicyLayer> {
        let of_file = match &self.basis {
            AccessPolicyMode::Open | AccessPolicyMode::LoggedIn => None,
            AccessPolicyMode::Rules(rules) => {
                rules.of(repository).and_then(|found| found.pull_rules.clone())
            }
        };
        let of_project = self.projects.lend().and_then(|snapshot| {
            let (project, relative) = snapshot.project_of(repository)?;
            project.pull_rules(relative).cloned()
        });
        let layers = [(of_file, false), (of_project, true)].into_iter();
        layers
            .filter_map(|(rules, is_of_project)| {
                Some(PullPolicyLayer { rules: rules?, is_of_project })
            })
            .collect()
    }

    /// Whether a repository's project exempts a client, who may read it, from one of the project's
    /// own pull policies.
    pub fn project_exempts(&self, who: &Identity, wish: &RequestedAction<'_>) -> bool {
        let action = match (wish.action, &who.rights) {
            (_, CredentialRights::Granted(_)) => return false,
            (RepositoryAction::ReadUnsigned, _) => ProjectAction::ReadUnsigned,
            (RepositoryAction::ReadVulnerable, _) => ProjectAction::ReadVulnerable,
            _ => return false,
        };
        self.projects.lend().is_some_and(|snapshot| {
            snapshot.project_of(wish.repository).is_some_and(|(project, relative)| {
                ProjectRights::of_owner(&snapshot, project, who).may_in(action, relative)
            })
        })
    }

    /// Whether a repository is in a project whose settings can change without a change of the file.
    pub fn is_self_managed(&self, repository: &str) -> bool {
        self.projects.lend().is_some_and(|snapshot| {
            let found = snapshot.project_of(repository);
            found.is_some_and(|(project, _)| project.info.source == RecordSource::Api)
        })
    }
}
