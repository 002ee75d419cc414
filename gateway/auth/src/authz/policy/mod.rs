//! Decides whether an identity may do something. The decision depends only on its arguments, the
//! rules, the current snapshot of the projects, and the clock.
//!
//! A repository has the rules of the longest pattern that matches it; of equally long ones, the
//! first in bytewise order counts. A user has all actions that these rules grant to the user, to
//! the user's groups, and to everyone who is logged in. Administrators also have the actions of
//! `adminPolicy`, in every repository. No action includes another.
//!
//! A repository's project adds the permissions of its members and robots. Its visibility replaces
//! `defaultPolicy` and `anonymousPolicy` of patterns that are wider than the project.
//!
//! Repositories of [private upstreams](PrivateUpstreams) are readable for nobody here. The gateway
//! asks the upstream, and only then uses [`AccessPolicy::decide_by_rules`].

mod projects;
mod report_scope;

use std::sync::Arc;

use zot_config::{ConfigProblem, KeyPath, extensions::PrivateUpstreams, http::AccessControl};
use zot_projects::{ProjectDirectory, ProjectVisibility};

use super::{
    RepositoryAction,
    condition::{CompiledCondition, ConditionResult, ConditionVariables},
    requested_action::RequestedAction,
    rules::{AccessRules, RepositoryRules},
};
use crate::identity::{AccessScope, AuthRequestParts, CredentialRights, Identity, ScopeTarget};

pub use self::{projects::PullPolicyLayer, report_scope::ReportGrants};

/// The permissions of all users.
#[derive(Debug, Default)]
pub struct AccessPolicy {
    basis: AccessPolicyMode,
    private: PrivateUpstreams,
    projects: ProjectDirectory,
}

#[derive(Debug, Default)]
enum AccessPolicyMode {
    /// Everything is allowed to all clients. This holds without any authentication method.
    #[default]
    Open,
    /// Everything is allowed to users who are logged in. This holds if users can log in and there
    /// are no rules.
    LoggedIn,
    /// The rules decide.
    Rules(Box<AccessRules>),
}

/// Whether a wish is granted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AccessDecision {
    /// It is granted.
    Granted,
    /// It is denied. The rules may have a text that says why.
    Denied(Option<Arc<str>>),
}

impl AccessDecision {
    /// Whether the wish is granted.
    pub fn is_granted(&self) -> bool {
        *self == Self::Granted
    }
}

impl AccessPolicy {
    /// The policy of a configuration without rules.
    pub fn without_rules(has_logins: bool) -> Self {
        let basis = if has_logins { AccessPolicyMode::LoggedIn } else { AccessPolicyMode::Open };
        Self { basis, ..Self::default() }
    }

    /// Compiles `http.accessControl`.
    ///
    /// # Errors
    /// All parts that cannot be compiled.
    pub fn compile(written: &AccessControl) -> Result<Self, Vec<ConfigProblem>> {
        let rules = AccessRules::compile(written, &KeyPath::of("http.accessControl"))?;
        Ok(Self { basis: AccessPolicyMode::Rules(Box::new(rules)), ..Self::default() })
    }

    /// Adds the upstreams that decide who may read their repositories.
    #[must_use]
    pub fn with_private_upstreams(self, private: PrivateUpstreams) -> Self {
        Self { private, ..self }
    }

    /// Keeps guarding the repositories that were private in the `previous` policy.
    pub(crate) fn keep_private_upstreams(&mut self, previous: &Self) {
        if self.private.keep(&previous.private) {
            tracing::warn!(
                "an upstream with `clientCredentials` was changed or removed: its previous repositories stay private, and nodes refuse to start again until you delete their cached images or restore the entry"
            );
        }
    }

    /// The upstreams that decide who may read their repositories.
    pub fn private_upstreams(&self) -> &PrivateUpstreams {
        &self.private
    }

    /// Whether an upstream decides who may read a repository.
    pub fn is_private_upstream(&self, repository: &str) -> bool {
        self.private.of(repository).is_some()
    }

    /// Decides on a wish of `who`, whose request is `asked`.
    pub fn decide(
        &self,
        who: &Identity,
        asked: &AuthRequestParts<'_>,
        wish: &RequestedAction<'_>,
    ) -> AccessDecision {
        match wish.action {
            RepositoryAction::Read if self.is_private_upstream(wish.repository) => {
                AccessDecision::Denied(None)
            }
            // A pushed tag would replace the upstream's for all clients.
            RepositoryAction::Create | RepositoryAction::Update
                if self.is_private_upstream(wish.repository) =>
            {
                let reason =
                    "this repository is a cache of a private upstream: push to the upstream";
                AccessDecision::Denied(Some(reason.into()))
            }
            _ => self.decide_by_rules(who, asked, wish),
        }
    }

    /// Decides like [`Self::decide`], for a caller that asks a private upstream itself.
    pub fn decide_by_rules(
        &self,
        who: &Identity,
        asked: &AuthRequestParts<'_>,
        wish: &RequestedAction<'_>,
    ) -> AccessDecision {
        match self.by_proof(who, wish) {
            // Docker and skopeo get a token for every pull, even if it needs no login. A token
            // never allows less than no token.
            Some(AccessDecision::Denied(_))
                if matches!(who.rights, CredentialRights::Granted(_)) =>
            {
                self.by_policy(&Identity::anonymous(), asked, wish)
            }
            Some(decision) => decision,
            None => self.by_policy(who, asked, wish),
        }
    }

    /// The decision that follows from the credentials alone, if they decide.
    fn by_proof(&self, who: &Identity, wish: &RequestedAction<'_>) -> Option<AccessDecision> {
        let granted = |scopes: &[AccessScope], action: RepositoryAction| {
            scopes.iter().any(|scope| scope.grants(action, wish.repository))
        };
        // No scope names the exemptions from pull policies. Where a key may read, the rules of its
        // owner decide about them.
        let scoped = match wish.action {
            RepositoryAction::ReadUnsigned | RepositoryAction::ReadVulnerable => {
                RepositoryAction::Read
            }
            action => action,
        };
        match &who.rights {
            CredentialRights::OfUser => None,
            CredentialRights::Narrowed(scopes) => {
                (!granted(scopes, scoped)).then_some(AccessDecision::Denied(None))
            }
            CredentialRights::Granted(scopes) => Some(if granted(scopes, wish.action) {
                AccessDecision::Granted
            } else {
                AccessDecision::Denied(None)
            }),
        }
    }

    fn by_policy(
        &self,
        who: &Identity,
        asked: &AuthRequestParts<'_>,
        wish: &RequestedAction<'_>,
    ) -> AccessDecision {
        let rules = match &self.basis {
            AccessPolicyMode::Open => return AccessDecision::Granted,
            AccessPolicyMode::LoggedIn if who.is_anonymous() => {
                return AccessDecision::Denied(None);
            }
            AccessPolicyMode::LoggedIn => return AccessDecision::Granted,
            AccessPolicyMode::Rules(rules) => rules,
        };
        let facts =
            ConditionVariables::new(&rules.language, who, asked, wish, rules.admin.is_for(who));
        let mut reason = None;
        let granted = self.grants(rules, who, wish, |conditions| match facts.hold(conditions) {
            ConditionResult::Yes => true,
            ConditionResult::No(message) => {
                reason = message.or(reason.take());
                false
            }
        });
        if granted { AccessDecision::Granted } else { AccessDecision::Denied(reason) }
    }

    /// Whether `who` may find repositories without knowing their names: in the catalog, by a
    /// search, or in the lists of the web UI. A token service also issues tokens to clients that it
    /// does not know, so a token without a user name is no login.
    pub fn may_enumerate(&self, who: &Identity) -> bool {
        match &self.basis {
            AccessPolicyMode::Open | AccessPolicyMode::LoggedIn => true,
            AccessPolicyMode::Rules(rules) => !rules.is_catalog_private || who.user().is_some(),
        }
    }

    /// Whether the list of repositories has one for `who`.
    pub fn lists(&self, who: &Identity, repository: &str) -> bool {
        self.shows(who, repository)
            || self.lists_everything(who) && !self.is_private_upstream(repository)
    }

    /// Whether searches show the images of a repository to `who`. Conditions count as true, because
    /// they may depend on the later request.
    pub fn shows(&self, who: &Identity, repository: &str) -> bool {
        if self.is_private_upstream(repository) {
            return false;
        }
        let wish = RequestedAction { action: RepositoryAction::Read, repository, reference: None };
        match self.by_proof(who, &wish) {
            Some(decision) => decision.is_granted(),
            None => self.grants_whenever(who, &wish, |_| true),
        }
    }

    /// Whether `who` has a token for the whole list of repositories.
    pub fn lists_everything(&self, who: &Identity) -> bool {
        let catalog = |scope: &AccessScope| {
            matches!(scope.target, ScopeTarget::Catalog)
                && scope.actions.contains(RepositoryAction::Read)
        };
        matches!(&who.rights, CredentialRights::Granted(scopes) if scopes.iter().any(catalog))
    }

    /// Whether a deletion by `who` is refused if the manifest has more than one tag. Conditions
    /// count as true.
    pub fn detects_collisions(&self, who: &Identity, repository: &str) -> bool {
        let wish = RequestedAction {
            action: RepositoryAction::DetectManifestCollision,
            repository,
            reference: None,
        };
        match &self.basis {
            AccessPolicyMode::Rules(_) if !matches!(who.rights, CredentialRights::Granted(_)) => {
                self.grants_whenever(who, &wish, |_| true)
            }
            _ => false,
        }
    }

    /// Whether `who` may read every repository, whatever the conditions say.
    pub fn reads_everything(&self, who: &Identity) -> bool {
        match (&who.rights, &self.basis) {
            _ if !self.private.is_empty() => false,
            (CredentialRights::Narrowed(_) | CredentialRights::Granted(_), _) => false,
            (CredentialRights::OfUser, AccessPolicyMode::Open) => true,
            (CredentialRights::OfUser, AccessPolicyMode::LoggedIn) => !who.is_anonymous(),
            (CredentialRights::OfUser, AccessPolicyMode::Rules(rules)) => {
                let mut unconditional = |conditions: &[CompiledCondition]| conditions.is_empty();
                rules.admin.grants(who, RepositoryAction::Read, &mut unconditional)
                    || (rules.are_everywhere()
                        && !self.projects.is_enabled()
                        && rules.all().all(|found| {
                            found.grant(who, RepositoryAction::Read, None, &mut unconditional)
                        }))
            }
        }
    }

    fn grants_whenever(
        &self,
        who: &Identity,
        wish: &RequestedAction<'_>,
        holds: impl FnMut(&[CompiledCondition]) -> bool,
    ) -> bool {
        match &self.basis {
            AccessPolicyMode::Open => true,
            AccessPolicyMode::LoggedIn => !who.is_anonymous(),
            AccessPolicyMode::Rules(rules) => self.grants(rules, who, wish, holds),
        }
    }

    /// Whether `who`, whose request is `asked`, is an administrator: a user that `adminPolicy`
    /// names and who meets its conditions, or without rules, everyone who may do everything. A
    /// client whose token or key has scopes is not.
    pub fn is_admin(&self, who: &Identity, asked: &AuthRequestParts<'_>) -> bool {
        let named = match &self.basis {
            AccessPolicyMode::Open => true,
            AccessPolicyMode::LoggedIn => !who.is_anonymous(),
            AccessPolicyMode::Rules(rules) => {
                // Administrative actions are not about a repository.
                let wish = RequestedAction {
                    action: RepositoryAction::Update,
                    repository: "",
                    reference: None,
                };
                let facts = ConditionVariables::new(&rules.language, who, asked, &wish, true);
                rules.admin.admits(who, |conditions| facts.hold(conditions) == ConditionResult::Yes)
            }
        };
        named && matches!(who.rights, CredentialRights::OfUser)
    }

    /// Whether `who` may make administrative changes: an administrator with the action `update`.
    pub fn may_administer(&self, who: &Identity, asked: &AuthRequestParts<'_>) -> bool {
        let may_update = match &self.basis {
            AccessPolicyMode::Open | AccessPolicyMode::LoggedIn => true,
            AccessPolicyMode::Rules(rules) => rules.admin.has_action(RepositoryAction::Update),
        };
        may_update && self.is_admin(who, asked)
    }

    /// Whether `adminPolicy` names any user or group.
    pub fn names_administrators(&self) -> bool {
        matches!(&self.basis, AccessPolicyMode::Rules(rules) if rules.admin.names_anybody())
    }

    /// Whether `adminPolicy` grants `who` an action on the whole registry, under its conditions.
    pub fn admin_policy_grants(
        &self,
        who: &Identity,
        asked: &AuthRequestParts<'_>,
        action: RepositoryAction,
    ) -> bool {
        let AccessPolicyMode::Rules(rules) = &self.basis else { return false };
        let wish = RequestedAction { action, repository: "", reference: None };
        let facts = ConditionVariables::new(&rules.language, who, asked, &wish, true);
        let mut holds =
            |conditions: &[CompiledCondition]| facts.hold(conditions) == ConditionResult::Yes;
        rules.admin.grants(who, action, &mut holds)
    }

    /// Whether there are rules, which say who is an administrator. Without them, everyone who may
    /// do everything is one.
    pub fn has_rules(&self) -> bool {
        matches!(self.basis, AccessPolicyMode::Rules(_))
    }

    /// Whether `who` may read the metrics.
    pub fn reads_metrics(&self, who: &Identity) -> bool {
        match &self.basis {
            AccessPolicyMode::Open => true,
            AccessPolicyMode::LoggedIn => match who.rights {
                CredentialRights::OfUser => !who.is_anonymous(),
                CredentialRights::Narrowed(_) => false,
                // A token service also gives tokens to clients that it does not know.
                CredentialRights::Granted(_) => who.user().is_some(),
            },
            AccessPolicyMode::Rules(rules) => rules.metrics.include(who),
        }
    }

    /// Whether anonymous clients have any permission at all.
    pub fn admits_anonymous(&self) -> bool {
        match &self.basis {
            AccessPolicyMode::Open => true,
            AccessPolicyMode::LoggedIn => false,
            AccessPolicyMode::Rules(rules) => {
                let widest = self.projects.lend().map(|snapshot| snapshot.widest_visibility());
                widest == Some(ProjectVisibility::Public)
                    || rules.all().any(|rules| !rules.anonymous.is_empty())
            }
        }
    }

    /// Whether a login can allow a client more.
    pub fn distinguishes_users(&self) -> bool {
        match &self.basis {
            AccessPolicyMode::Open => false,
            AccessPolicyMode::LoggedIn => true,
            AccessPolicyMode::Rules(rules) => {
                self.projects.is_enabled()
                    || rules.admin.grants_anything()
                    || rules.all().any(RepositoryRules::are_for_users)
            }
        }
    }

    /// The groups of the configuration that a user is in.
    pub fn groups_of(&self, user: &str) -> &[Arc<str>] {
        match &self.basis {
            AccessPolicyMode::Open | AccessPolicyMode::LoggedIn => &[],
            AccessPolicyMode::Rules(rules) => rules.groups_of(user),
        }
    }
}

#[cfg(test)]
mod tests;
