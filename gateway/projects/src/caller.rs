//! The sender of a request, and its permissions in a project.

use zot_auth::{
    CredentialRights, Identity,
    authz::{ProjectRights, is_auditor},
};
use zot_projects::{
    ProjectAction, ProjectActions, ProjectEntry, ProjectMember, ProjectSnapshot, UtcTime,
};

use crate::{error::ProjectError, file_settings::FileSettings};

/// The actions that change nothing.
const VIEWING: [ProjectAction; 3] =
    [ProjectAction::ViewSettings, ProjectAction::ViewAuditLog, ProjectAction::ViewWorkloads];

/// The sender of a request.
#[derive(Debug, Clone)]
pub struct ProjectCaller {
    /// The user or the robot, with the scopes of its credentials.
    pub identity: Identity,
    /// Whether `adminPolicy` names the caller.
    pub is_admin: bool,
    /// Whether `adminPolicy` also allows changes.
    pub may_administer: bool,
    /// The ID of the request, for the audit log.
    pub request: String,
}

/// The permissions of a caller in one project.
pub(crate) struct CallerRights<'a> {
    /// Nothing if the project is only being created.
    granted: Option<ProjectRights<'a>>,
    /// The actions of an administrator, or of the project's creator.
    extra: ProjectActions,
    /// Whether the caller uses an API key whose groups cannot manage projects at the moment.
    has_unconfirmed_groups: bool,
}

impl ProjectCaller {
    /// The name of the user or the robot; empty for an anonymous client.
    pub(crate) fn name(&self) -> &str {
        self.identity.user().unwrap_or_default()
    }

    /// The name of the caller, unless it is anonymous, a robot, or limited to scopes.
    pub(crate) fn person(&self) -> Option<&str> {
        self.identity.user().filter(|_| !self.identity.is_robot() && !self.has_scopes())
    }

    /// Whether the caller uses a key or a token that is only for some repositories.
    pub(crate) fn has_scopes(&self) -> bool {
        !self.identity.is_robot() && !matches!(self.identity.rights, CredentialRights::OfUser)
    }

    /// Whether an entry names the caller, or one of the caller's groups.
    pub(crate) fn is_member(&self, member: &ProjectMember) -> bool {
        member.user.as_deref() == Some(self.name())
            || member.group.as_deref().is_some_and(|group| self.identity.is_in_project_group(group))
    }

    pub(crate) fn may_create_projects(&self, snapshot: &ProjectSnapshot) -> bool {
        let is_in_group = |group: &str| self.identity.is_in_confirmed_group(group);
        self.may_administer
            || self.person().is_some_and(|it| snapshot.config().creators.selects(it, &is_in_group))
    }

    pub(crate) fn reads_audit_log(&self, snapshot: &ProjectSnapshot) -> bool {
        self.is_admin || is_auditor(snapshot, &self.identity)
    }

    /// The time at which the caller expires, if it is a robot that does.
    pub(crate) fn expiry(&self, snapshot: &ProjectSnapshot) -> Option<UtcTime> {
        snapshot.robot(self.name()).filter(|_| self.identity.is_robot())?.robot.expires_at
    }

    /// The actions that the caller has in every project as an administrator. On repositories, these
    /// are only those of `adminPolicy`. Retention deletes images, so it needs `delete`.
    pub(crate) fn admin_actions(&self, file: &FileSettings) -> ProjectActions {
        if !self.is_admin {
            return ProjectActions::NONE;
        }
        let on_repositories = file.admin_actions();
        let may_manage = |action: &ProjectAction| {
            self.may_administer
                && !action.is_on_repository()
                && (*action != ProjectAction::ManageRetention
                    || on_repositories.contains(ProjectAction::Delete))
        };
        let managing: ProjectActions = ProjectAction::ALL.into_iter().filter(may_manage).collect();
        on_repositories | managing | ProjectActions::of(&VIEWING)
    }

    pub(crate) fn rights<'a>(
        &'a self,
        snapshot: &'a ProjectSnapshot,
        project: &'a ProjectEntry,
        file: &FileSettings,
    ) -> CallerRights<'a> {
        CallerRights {
            granted: Some(ProjectRights::of(snapshot, project, &self.identity)),
            extra: self.admin_actions(file),
            has_unconfirmed_groups: !self.identity.stale_groups.unconfirmed.is_empty(),
        }
    }

    /// The refusal of a new project that would take something over.
    pub(crate) fn cannot_capture(&self, project: &str, reason: &str) -> ProjectError {
        let taken = format!("the name `{project}` is in use: {reason}");
        if self.may_administer {
            return ProjectError::NeedsConfirmation(format!(
                "{taken}. To give the project's members control anyway, confirm with the option `adopt`"
            ));
        }
        ProjectError::Denied(format!(
            "{taken}. Choose another name, or ask an administrator to create the project"
        ))
    }

    /// A project that the caller can see. Others look as if they did not exist.
    pub(crate) fn find<'a>(
        &'a self,
        snapshot: &'a ProjectSnapshot,
        name: &str,
        file: &FileSettings,
    ) -> Result<(&'a ProjectEntry, CallerRights<'a>), ProjectError> {
        let project = snapshot.project(name).map(|project| &**project);
        let found = project.map(|project| (project, self.rights(snapshot, project, file)));
        found.filter(|(_, rights)| rights.can_see()).ok_or_else(|| {
            ProjectError::NotFound(format!(
                "project `{name}` does not exist, or you are not a member of it"
            ))
        })
    }
}

impl CallerRights<'_> {
    /// The permissions in a project that the caller is creating.
    pub(crate) fn of_creator(actions: ProjectActions) -> Self {
        Self { granted: None, extra: actions, has_unconfirmed_groups: false }
    }

    /// The actions in the whole project.
    pub(crate) fn actions(&self) -> ProjectActions {
        self.extra | self.granted.as_ref().map_or(ProjectActions::NONE, |it| it.actions())
    }

    pub(crate) fn may(&self, action: ProjectAction) -> bool {
        self.actions().contains(action)
    }

    /// Whether the caller may pull from a repository, which is named without the project.
    pub(crate) fn may_pull(&self, relative: &str) -> bool {
        self.extra.contains(ProjectAction::Read)
            || self.granted.as_ref().is_some_and(|it| it.may_in(ProjectAction::Read, relative))
    }

    pub(crate) fn can_see(&self) -> bool {
        !self.extra.is_empty() || self.granted.as_ref().is_some_and(|it| it.can_see())
    }

    /// Whether the caller sees members, robots and policies. Nobody can manage them without that.
    pub(crate) fn sees_settings(&self) -> bool {
        let shows = |it: ProjectAction| {
            !it.is_on_repository()
                && !matches!(it, ProjectAction::ViewAuditLog | ProjectAction::ViewWorkloads)
        };
        self.actions().iter().any(shows)
    }

    pub(crate) fn require(&self, action: ProjectAction) -> Result<(), ProjectError> {
        if self.may(action) {
            return Ok(());
        }
        let advice = if self.has_unconfirmed_groups {
            "the groups of your API key are not confirmed, so log in again, or ask one of its owners"
        } else {
            "ask one of its owners"
        };
        Err(ProjectError::Denied(format!(
            "this needs the action `{}` in the project: {advice}",
            action.as_str()
        )))
    }

    pub(crate) fn require_settings(&self) -> Result<(), ProjectError> {
        if self.sees_settings() { Ok(()) } else { self.require(ProjectAction::ViewSettings) }
    }

    /// Fails unless the caller has all of a grant. `doing` completes "you cannot".
    pub(crate) fn require_held(
        &self,
        actions: ProjectActions,
        patterns: &[String],
        doing: &str,
    ) -> Result<(), ProjectError> {
        let actions = if patterns.is_empty() { actions } else { actions.on_repositories() };
        let rest = actions.without(self.extra.grantable());
        let missing = self.granted.as_ref().map_or(rest, |it| it.missing(rest, patterns));
        if missing.is_empty() {
            return Ok(());
        }
        let names: Vec<&str> = missing.iter().map(ProjectAction::as_str).collect();
        Err(ProjectError::Denied(format!(
            "you cannot {doing}, because you do not have these actions yourself: {}",
            names.join(", ")
        )))
    }
}
