//! Sets of actions.

use std::{fmt, ops::BitOr};

use zot_config::projects::ProjectAction;

/// A set of [`ProjectAction`]s.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct ProjectActions(u32);

impl ProjectActions {
    /// The empty set.
    pub const NONE: Self = Self(0);

    /// The set of these actions.
    pub fn of(actions: &[ProjectAction]) -> Self {
        actions.iter().copied().collect()
    }

    /// Whether the set has an action.
    pub fn contains(self, action: ProjectAction) -> bool {
        self.0 & (1 << action as u32) != 0
    }

    /// Whether the set has all actions of `other`.
    pub fn contains_all(self, other: Self) -> bool {
        other.without(self).is_empty()
    }

    /// Whether the set has no action.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The actions that `other` does not have.
    #[must_use]
    pub fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// The actions that concern a repository.
    #[must_use]
    pub fn on_repositories(self) -> Self {
        self.iter().filter(|action| action.is_on_repository()).collect()
    }

    /// The actions that a holder of this set may give to others. Those who may remove a pull policy
    /// may also exempt somebody from it, and likewise for retention. The built-in roles with the audit
    /// log also show workloads, and a custom role that covers the rest of one can grant it.
    #[must_use]
    pub fn grantable(self) -> Self {
        use ProjectAction as A;
        let implied = [
            (A::ManagePullPolicies, A::ReadUnsigned),
            (A::ManagePullPolicies, A::ReadVulnerable),
            (A::ManageRetention, A::ReportUse),
            (A::ViewAuditLog, A::ViewWorkloads),
        ];
        let implied = implied.into_iter().filter(|(held, _)| self.contains(*held));
        self | implied.map(|(_, action)| action).collect()
    }

    /// The actions, in the order of their declaration.
    pub fn iter(self) -> impl Iterator<Item = ProjectAction> {
        ProjectAction::ALL.into_iter().filter(move |action| self.contains(*action))
    }
}

impl FromIterator<ProjectAction> for ProjectActions {
    fn from_iter<I: IntoIterator<Item = ProjectAction>>(actions: I) -> Self {
        Self(actions.into_iter().fold(0, |set, action| set | (1 << action as u32)))
    }
}

impl BitOr for ProjectActions {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl fmt::Debug for ProjectActions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter().map(ProjectAction::as_str)).finish()
    }
}
