//! The scopes of tokens and API keys.

use zot_config::{RepositoryPattern, http::access_control::RepositoryAction};

/// Some actions on some repositories.
#[derive(Debug, Clone)]
pub struct AccessScope {
    /// The repositories.
    pub target: ScopeTarget,
    /// The actions.
    pub actions: ActionSet,
}

/// The repositories of a scope.
#[derive(Debug, Clone)]
pub enum ScopeTarget {
    /// The repository with this name.
    Repository(String),
    /// All repositories that match.
    Pattern(RepositoryPattern),
    /// The list of repositories, without their content.
    Catalog,
}

impl AccessScope {
    /// Whether it grants `action` on `repository`.
    pub fn grants(&self, action: RepositoryAction, repository: &str) -> bool {
        self.actions.contains(action)
            && match &self.target {
                ScopeTarget::Repository(name) => name == repository,
                ScopeTarget::Pattern(pattern) => pattern.matches(repository),
                ScopeTarget::Catalog => false,
            }
    }
}

/// A set of actions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ActionSet(u16);

impl ActionSet {
    /// All actions on content. `detectManifestCollision` is none: it only restricts deletions. The
    /// exemptions from pull policies are left to the rules of users.
    pub const CONTENT: [RepositoryAction; 4] = [
        RepositoryAction::Read,
        RepositoryAction::Create,
        RepositoryAction::Update,
        RepositoryAction::Delete,
    ];

    /// Whether the set contains `action`.
    pub fn contains(self, action: RepositoryAction) -> bool {
        self.0 & Self::bit(action) != 0
    }

    /// Whether the set is empty.
    pub fn is_empty(self) -> bool {
        self == Self::default()
    }

    /// The actions of both sets.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    fn bit(action: RepositoryAction) -> u16 {
        match action {
            RepositoryAction::Read => 1,
            RepositoryAction::Create => 2,
            RepositoryAction::Update => 4,
            RepositoryAction::Delete => 8,
            RepositoryAction::DetectManifestCollision => 16,
            RepositoryAction::ReadUnsigned => 32,
            RepositoryAction::ReadVulnerable => 64,
            RepositoryAction::ReportUse => 128,
            RepositoryAction::ViewWorkloads => 256,
        }
    }
}

impl FromIterator<RepositoryAction> for ActionSet {
    fn from_iter<I: IntoIterator<Item = RepositoryAction>>(actions: I) -> Self {
        Self(actions.into_iter().fold(0, |bits, action| bits | Self::bit(action)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_grants_its_actions_on_its_repository_alone() {
        let scope = AccessScope {
            target: ScopeTarget::Repository("a".to_owned()),
            actions: [RepositoryAction::Read, RepositoryAction::Create].into_iter().collect(),
        };
        assert!(
            scope.grants(RepositoryAction::Read, "a")
                && scope.grants(RepositoryAction::Create, "a")
        );
        assert!(
            !scope.grants(RepositoryAction::Delete, "a")
                && !scope.grants(RepositoryAction::Read, "a/b")
        );
    }
}
