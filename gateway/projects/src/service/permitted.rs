//! Finds out which changes the plan would accept from the caller, so that the web UI offers no
//! others.

use zot_macros::boxed;
use zot_projects::{ProjectAction, ProjectActions, ProjectMember, ProjectSnapshot};

use super::ProjectService;
use crate::{error::ProjectError, plan::ChangePlan};

/// The changes to a project that need more than their management action, as far as the caller has
/// that too. Nobody can grant, or take away, what they do not have.
#[derive(Debug, Clone)]
pub struct PermittedChanges {
    /// The actions that the caller may grant, at least on some repositories.
    pub actions: ProjectActions,
    /// The roles that the caller may grant, at least on some repositories.
    pub roles: Vec<String>,
    /// The members that the caller may remove, each with the roles that it may get instead.
    pub members: Vec<(ProjectMember, Vec<String>)>,
    /// Whether the caller may let others than members pull.
    pub may_widen_visibility: bool,
    /// Whether the caller may let retention delete, at least in some repositories.
    pub may_save_retention: bool,
    /// The webhooks that the caller may edit and enable.
    pub editable_webhooks: Vec<String>,
    /// The robots that the caller may disable and delete.
    pub revocable_robots: Vec<String>,
    /// The robots that the caller may edit, enable and give a new secret.
    pub editable_robots: Vec<String>,
}

impl ProjectService {
    /// The changes to a project that the caller's permissions cover.
    #[boxed]
    pub async fn permitted_changes(&self, project: &str) -> Result<PermittedChanges, ProjectError> {
        let snapshot = self.snapshot().await?;
        self.permitted_in(&snapshot, project)
    }

    fn permitted_in(
        &self,
        snapshot: &ProjectSnapshot,
        project: &str,
    ) -> Result<PermittedChanges, ProjectError> {
        let caller = &self.caller;
        let (entry, rights) = caller.find(snapshot, project, &self.file)?;
        rights.require_settings()?;
        let plan = ChangePlan::new(snapshot, caller, &self.file);
        let holds =
            |actions, patterns: &[String]| rights.require_held(actions, patterns, "").is_ok();
        // The whole project, and each part in which the caller has a role.
        let own = entry.project.members.iter().filter(|member| caller.is_member(member));
        let mut parts: Vec<&[String]> = own.map(|it| it.repositories.as_slice()).collect();
        parts.push(&[]);
        let roles_in = |parts: &[&[String]]| -> Vec<String> {
            let held =
                snapshot.roles().filter(|it| parts.iter().any(|part| holds(it.actions, part)));
            held.map(|it| it.role.name.clone()).collect()
        };
        let is_grantable = |action: &ProjectAction| {
            let actions = ProjectActions::of(&[*action]);
            let mut parts = parts.iter().filter(|it| it.is_empty() || action.is_on_repository());
            !snapshot.config().limits.denied_actions.contains(action)
                && parts.any(|part| holds(actions, part))
        };
        let is_removable = |member: &&ProjectMember| {
            let role = snapshot.role(&member.role).map(|it| it.actions).unwrap_or_default();
            caller.may_administer || holds(role, &member.repositories)
        };
        let members = entry.project.members.iter().filter(is_removable);
        let read = ProjectActions::of(&[ProjectAction::Read]);
        let webhooks = entry.project.webhooks.iter().filter(|it| holds(read, &it.repositories));
        let robots = || snapshot.robots_of(project).map(|it| &it.robot);
        let revocable = robots().filter(|it| plan.require_control(project, it, "").is_ok());
        let editable = robots().filter(|it| plan.require_as_strong(project, it, &rights).is_ok());
        Ok(PermittedChanges {
            actions: ProjectAction::ALL.into_iter().filter(is_grantable).collect(),
            roles: roles_in(&parts),
            members: members
                .map(|it| (it.clone(), roles_in(&[it.repositories.as_slice()])))
                .collect(),
            may_widen_visibility: holds(read, &[]),
            may_save_retention: parts.iter().any(|part| plan.require_delete(&rights, part).is_ok()),
            editable_webhooks: webhooks.map(|it| it.name.clone()).collect(),
            revocable_robots: revocable.map(|it| it.name.clone()).collect(),
            editable_robots: editable.map(|it| it.name.clone()).collect(),
        })
    }
}
