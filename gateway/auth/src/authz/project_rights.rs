//! The permissions that a project gives to a client. Those of `http.accessControl` are not here.

use zot_projects::{
    ProjectAction, ProjectActions, ProjectEntry, ProjectGrant, ProjectSnapshot, ProjectVisibility,
    RelativePatterns, UtcTime,
};

use crate::identity::{CredentialRights, Identity};

/// The built-in role that `projects.auditors` have in every project.
const AUDITOR: &str = "auditor";

/// The permissions of a client in one project: by membership, as an auditor, by the scopes of a
/// robot, and by the project's visibility.
#[derive(Debug, Clone, Copy)]
pub struct ProjectRights<'a> {
    snapshot: &'a ProjectSnapshot,
    project: &'a ProjectEntry,
    /// Absent if the credentials give no permission in projects.
    who: Option<&'a Identity>,
}

/// Whether `projects.auditors` selects a client. Robots and scoped credentials never are auditors.
pub fn is_auditor(snapshot: &ProjectSnapshot, who: &Identity) -> bool {
    matches!(who.rights, CredentialRights::OfUser)
        && is_named_auditor(snapshot, who, &|group| who.is_in_confirmed_group(group))
}

fn is_named_auditor(
    snapshot: &ProjectSnapshot,
    who: &Identity,
    is_in_group: &dyn Fn(&str) -> bool,
) -> bool {
    let auditors = &snapshot.config().auditors;
    !who.is_robot() && who.user().is_some_and(|user| auditors.selects(user, is_in_group))
}

impl<'a> ProjectRights<'a> {
    /// The permissions of `who`. A scoped API key and a token of a token service have none: their
    /// scopes name repositories, and no project.
    pub fn of(snapshot: &'a ProjectSnapshot, project: &'a ProjectEntry, who: &'a Identity) -> Self {
        let is_unscoped = matches!(who.rights, CredentialRights::OfUser);
        Self { snapshot, project, who: is_unscoped.then_some(who) }
    }

    /// The permissions of the owner of some credentials, for a caller that applies their scopes.
    pub(super) fn of_owner(
        snapshot: &'a ProjectSnapshot,
        project: &'a ProjectEntry,
        who: &'a Identity,
    ) -> Self {
        Self { snapshot, project, who: Some(who) }
    }

    /// The actions that the client has in the whole project.
    pub fn actions(&self) -> ProjectActions {
        let granted = self.granted(&RelativePatterns::is_whole_project);
        if self.is_visible() {
            return granted | ProjectActions::of(&[ProjectAction::Read]);
        }
        granted
    }

    /// Whether the client has an action in the whole project.
    pub fn may(&self, action: ProjectAction) -> bool {
        self.actions().contains(action)
    }

    /// Whether the client has an action on a repository, which is named without the project.
    pub fn may_in(&self, action: ProjectAction, relative: &str) -> bool {
        action == ProjectAction::Read && self.is_visible()
            || self.granted(&|patterns| patterns.matches(relative)).contains(action)
    }

    /// Whether the project grants the client anything apart from its visibility.
    pub fn is_member(&self) -> bool {
        !self.granted(&|_| true).is_empty()
    }

    /// Whether the client may know that the project exists.
    pub fn can_see(&self) -> bool {
        self.is_visible() || self.is_member()
    }

    /// The actions of a grant that the client may not give to others, because it does not hold them
    /// on all of the grant's repositories. Without `patterns`, these are the whole project.
    ///
    /// The visibility does not count: a grant would outlast a change to private.
    pub fn missing(&self, actions: ProjectActions, patterns: &[String]) -> ProjectActions {
        // Nor do unconfirmed groups, for the same reason.
        let confirmed = self.who.map(Identity::with_confirmed_groups);
        let rights = ProjectRights {
            snapshot: self.snapshot,
            project: self.project,
            who: confirmed.as_ref(),
        };
        let everywhere = rights.granted(&RelativePatterns::is_whole_project).grantable();
        if patterns.is_empty() {
            return actions.without(everywhere);
        }
        let wanted = actions.on_repositories().without(everywhere);
        patterns.iter().fold(ProjectActions::NONE, |missing, pattern| {
            let held = rights.granted(&|own| own.texts().iter().any(|own| includes(own, pattern)));
            missing | wanted.without(held)
        })
    }

    fn is_visible(&self) -> bool {
        self.who.is_some_and(|who| match self.project.visibility {
            ProjectVisibility::Private => false,
            ProjectVisibility::Internal => who.user().is_some(),
            ProjectVisibility::Public => true,
        })
    }

    /// The actions of the client's grants whose patterns `applies` accepts.
    pub(super) fn granted(&self, applies: &dyn Fn(&RelativePatterns) -> bool) -> ProjectActions {
        let Self { snapshot, project, who } = *self;
        let Some((who, user)) = who.and_then(|who| Some((who, who.user()?))) else {
            return ProjectActions::NONE;
        };
        let add = |all: ProjectActions, grant: ProjectGrant<'_>| {
            if applies(grant.repositories) { all | grant.actions } else { all }
        };
        let is_confirmed = |group: &str| who.is_in_confirmed_group(group);
        let as_member = |is_in_group: &dyn Fn(&str) -> bool| {
            snapshot.grants_of(project, user, is_in_group).fold(ProjectActions::NONE, add)
        };
        if who.is_robot() {
            return match snapshot.robot(user) {
                Some(entry) if !entry.robot.is_active_at(UtcTime::now()) => ProjectActions::NONE,
                // Otherwise a member who rotates its secret would gain more than its scopes.
                Some(entry) if entry.project == project.name() => {
                    entry.grants().fold(ProjectActions::NONE, add)
                }
                // Its own project decides who has its secret, and must not manage this one.
                Some(_) => as_member(&is_confirmed).on_repositories(),
                None => ProjectActions::NONE,
            };
        }
        let as_user = |is_in_group: &dyn Fn(&str) -> bool| {
            let is_auditor = is_named_auditor(snapshot, who, is_in_group);
            let auditor = is_auditor.then(|| snapshot.role(AUDITOR)).flatten();
            as_member(is_in_group) | auditor.map_or(ProjectActions::NONE, |role| role.actions)
        };
        if who.stale_groups.unconfirmed.is_empty() {
            return as_user(&is_confirmed);
        }
        as_user(&is_confirmed)
            | as_user(&|group: &str| who.is_in_project_group(group)).on_repositories()
    }
}

/// Whether `outer` matches every name that `inner` matches. In doubt, it does not.
fn includes(outer: &str, inner: &str) -> bool {
    let is_literal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '/' | '.' | '_' | '-');
    let directory = outer.strip_suffix("**").filter(|path| path.is_empty() || path.ends_with('/'));
    outer == inner
        || directory.is_some_and(|path| path.chars().all(is_literal) && inner.starts_with(path))
}
