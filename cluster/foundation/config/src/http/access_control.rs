//! `http.accessControl`: the permissions of users and groups.

use std::collections::BTreeMap;

use super::keyless_signer::KeylessSignerConfig;
use super::pull_rules::{ProvenanceConfig, PullRule, PullRules, VulnerabilityRule};
use crate::key_path::KeyPath;
use crate::pattern;
use crate::report::ConfigReport;
use crate::repository_pattern::{PatternUse, placeholder};
use crate::setting::restriction::RestrictingSetting;
use crate::setting::section::section;
use crate::setting::word::words;

/// The group that all robot accounts are in.
pub const ROBOT_GROUP: &str = "robot+*";

words! {
    /// An action on a repository.
    pub enum RepositoryAction {
        /// Listing and pulling images.
        "read" => Read,
        /// Pushing new images.
        "create" => Create,
        /// Pushing over existing images.
        "update" => Update,
        /// Deleting images.
        "delete" => Delete,
        /// Restricts `delete`: a manifest with several tags cannot be deleted by its digest.
        "detectManifestCollision" => DetectManifestCollision,
        /// Pulling images without a trusted signature, where one is required.
        "readUnsigned" => ReadUnsigned,
        /// Pulling images whose vulnerabilities forbid it to others.
        "readVulnerable" => ReadVulnerable,
        /// Reporting images as in use, which protects them and can pause retention.
        "reportUse" => ReportUse,
        /// Seeing the names of the workloads that use an image.
        "viewWorkloads" => ViewWorkloads,
    }
}

section! {
    /// Access control: the permissions of users and groups.
    pub struct AccessControl {
        /// Policies by repository pattern; the longest pattern that matches applies. A component
        /// `${username}` stands for the user's name, and `${group}` for any of the user's groups.
        "repositories" => repositories: BTreeMap<String, RepositoryPolicies> = BTreeMap::new();
        /// Permissions on all repositories. Administrative changes need `update` here.
        "adminPolicy" => admin_policy: AccessPolicyConfig = AccessPolicyConfig::default();
        /// Users by group, in addition to the groups that authentication provides.
        "groups" => groups: BTreeMap<String, UserGroupConfig> = BTreeMap::new();
        /// Users who may read the metrics.
        "metrics" => metrics: MetricsPolicy = MetricsPolicy::default();
        /// Whether the catalog, search and the lists of the web UI need a login, whatever
        /// `anonymousPolicy` grants.
        "disableAnonymousCatalog" => disable_anonymous_catalog: bool = false;
    }
}

section! {
    /// The permissions on the repositories that a pattern matches. Without any, only `adminPolicy`
    /// grants access.
    pub struct RepositoryPolicies {
        /// Permissions of individual users and groups.
        "policies" => policies: Vec<AccessPolicyConfig> = Vec::new();
        /// Actions allowed to every authenticated user, in addition to those in `policies`.
        "defaultPolicy" => default_policy: Vec<RepositoryAction> = Vec::new();
        /// Actions allowed to anonymous requests. Authenticated users do not get them.
        "anonymousPolicy" => anonymous_policy: Vec<RepositoryAction> = Vec::new();
        /// Whether an image needs a trusted signature to be pulled.
        "requireSignature" => require_signature: bool = false;
        /// Keyless signers, one of whom must sign an image before it can be pulled. With
        /// `requireSignature`, a trusted key is also accepted.
        "signedBy" => signed_by: RestrictingSetting<Vec<KeylessSignerConfig>> = RestrictingSetting::default();
        /// Builders and sources, for one of which an image needs signed provenance to be pulled.
        "provenance" => provenance: RestrictingSetting<Vec<ProvenanceConfig>> = RestrictingSetting::default();
        /// The vulnerabilities that block a pull.
        "vulnerabilities" => vulnerabilities: Option<VulnerabilityRule> = None;
        /// The pull policies that only log what they would refuse.
        "dryRun" => dry_run: Vec<PullRule> = Vec::new();
    }
}

section! {
    /// The permissions of some users and groups.
    pub struct AccessPolicyConfig {
        /// The users.
        "users" => users: Vec<String> = Vec::new();
        /// The groups.
        "groups" => groups: Vec<String> = Vec::new();
        /// The allowed actions.
        "actions" => actions: Vec<RepositoryAction> = Vec::new();
        /// Conditions that a request must also meet.
        "conditions" => conditions: Vec<AccessConditionConfig> = Vec::new();
    }
}

section! {
    /// A CEL condition.
    pub struct AccessConditionConfig {
        /// The condition.
        "expression" => expression: String = String::new();
        /// The message if it is not met.
        "message" => message: Option<String> = None;
    }
}

section! {
    /// The users of a group.
    pub struct UserGroupConfig {
        /// The users.
        "users" => users: Vec<String> = Vec::new();
    }
}

section! {
    /// The users who may read the metrics.
    pub struct MetricsPolicy {
        /// The users.
        "users" => users: Vec<String> = Vec::new();
        /// Actions allowed to anonymous requests; only `read` has an effect.
        "anonymousPolicy" => anonymous_policy: Vec<RepositoryAction> = Vec::new();
    }
}

impl AccessControl {
    /// Checks the rules. `others_provide_groups` says whether authentication provides groups too.
    pub(super) fn check(
        &self,
        can_log_in: bool,
        others_provide_groups: bool,
        path: &KeyPath,
        report: &ConfigReport,
    ) {
        if !can_log_in && !self.needs_no_login() {
            let message = "access control config requires one of htpasswd, ldap, openid or mTLS authentication \
                           or using only 'anonymousPolicy' policies";
            report.problem(path, message);
        }
        for (glob, policies) in &self.repositories {
            let path = path.key("repositories").entry(glob);
            pattern::check_repositories(glob, PatternUse::AccessRule, &path, report);
            policies.check_placeholders(glob, &path, report);
            policies.check_reporters(glob, &path, report);
            policies.rules_as_written().check(&path, report);
            for (index, policy) in policies.policies.iter().enumerate() {
                let path = path.key("policies").index(index);
                policy.check(&path, report);
                policy.check_groups(&self.groups, others_provide_groups, &path, report);
                if policy.users.is_empty() && policy.groups.is_empty() {
                    report.warning(&path, "has no effect: it names neither users nor groups");
                }
            }
        }
        let path = path.key("adminPolicy");
        self.admin_policy.check(&path, report);
        self.admin_policy.check_groups(&self.groups, others_provide_groups, &path, report);
        let AccessPolicyConfig { users, groups, actions, .. } = &self.admin_policy;
        let has_administrators = !users.is_empty() || !groups.is_empty();
        if has_administrators && !actions.contains(&RepositoryAction::Update) {
            report.warning(
                &path.key("actions"),
                "has no `update`: administrators cannot change trusted keys, end cooldowns or revoke \
                 other users' API keys; add `update` unless they are meant to be read-only",
            );
        }
    }

    /// Warns of `anonymousPolicy` in a configuration with tokens. zot ignores it there, so users
    /// may not expect that it opens repositories.
    pub(super) fn warn_of_rights_without_token(&self, path: &KeyPath, report: &ConfigReport) {
        let open =
            self.repositories.iter().filter(|(_, policies)| !policies.anonymous_policy.is_empty());
        let open: Vec<String> = open.map(|(glob, _)| format!("`{glob}`")).collect();
        if !open.is_empty() {
            let message = "clients may do what `anonymousPolicy` grants without a token; if all of them need one, remove this policy from";
            report.warning(&path.key("repositories"), format!("{message} {}", open.join(", ")));
        }
    }

    /// Whether no rule is about users, so that none of them needs a login.
    fn needs_no_login(&self) -> bool {
        let anonymous_repositories = !self.repositories.is_empty()
            && self.repositories.values().all(RepositoryPolicies::is_anonymous)
            && self.repositories.values().any(|policies| !policies.anonymous_policy.is_empty());
        let anonymous_metrics = self.repositories.is_empty()
            && self.groups.is_empty()
            && self.metrics.admits_anonymous();
        self.admin_policy.is_empty() && (anonymous_repositories || anonymous_metrics)
    }
}

impl AccessControl {
    /// The pull policies, by the pattern of their repositories.
    pub(crate) fn pull_rules(&self) -> impl Iterator<Item = (&String, PullRules)> {
        self.repositories.iter().filter_map(|(glob, policies)| Some((glob, policies.pull_rules()?)))
    }
}

impl MetricsPolicy {
    /// Whether clients without a login may read the metrics.
    #[must_use]
    pub fn admits_anonymous(&self) -> bool {
        self.anonymous_policy.contains(&RepositoryAction::Read)
    }

    /// Whether nobody may.
    pub(crate) fn is_for_nobody(&self) -> bool {
        self.users.is_empty() && !self.admits_anonymous()
    }
}

impl RepositoryPolicies {
    /// The rules that an image has to meet to be pulled, if there are any.
    #[must_use]
    pub fn pull_rules(&self) -> Option<PullRules> {
        Some(self.rules_as_written()).filter(|rules| rules.set().next().is_some())
    }

    fn check_placeholders(&self, glob: &str, path: &KeyPath, report: &ConfigReport) {
        let glob = glob.to_lowercase();
        if placeholder::strip(&glob) == glob {
            return;
        }
        if !self.anonymous_policy.is_empty() {
            report.warning(
                &path.key("anonymousPolicy"),
                "has no effect: a pattern with a placeholder never matches for anonymous clients",
            );
        }
        if self.pull_rules().is_some() {
            report.problem(
                path,
                "a pull policy applies to all clients, so its pattern cannot have a placeholder: \
                 move it to a pattern without one, such as `home/**`",
            );
        }
    }

    /// A source outlives its requests, so its repositories must follow from names and patterns.
    fn check_reporters(&self, glob: &str, path: &KeyPath, report: &ConfigReport) {
        let reports = |actions: &[RepositoryAction]| actions.contains(&RepositoryAction::ReportUse);
        for (key, actions) in
            [("defaultPolicy", &self.default_policy), ("anonymousPolicy", &self.anonymous_policy)]
        {
            if reports(actions) {
                let message = "`reportUse` would let everybody pause retention: grant it to users or groups in `policies`";
                report.problem(&path.key(key), message);
            }
        }
        let glob = glob.to_lowercase();
        if placeholder::strip(&glob) != glob && self.policies.iter().any(|it| reports(&it.actions))
        {
            report.problem(
                path,
                "`reportUse` needs a pattern without a placeholder, such as `home/**`",
            );
        }
    }

    fn rules_as_written(&self) -> PullRules {
        PullRules {
            require_signature: self.require_signature,
            signed_by: self.signed_by.to_vec(),
            provenance: self.provenance.to_vec(),
            vulnerabilities: self.vulnerabilities.clone(),
            dry_run: self.dry_run.clone(),
        }
    }

    fn is_anonymous(&self) -> bool {
        self.default_policy.is_empty() && self.policies.iter().all(AccessPolicyConfig::is_empty)
    }
}

impl AccessPolicyConfig {
    fn is_empty(&self) -> bool {
        self.users.is_empty() && self.groups.is_empty() && self.actions.is_empty()
    }

    /// Warns of groups that have no users. Upper and lower case matter in their names.
    fn check_groups(
        &self,
        known: &BTreeMap<String, UserGroupConfig>,
        others_provide_groups: bool,
        path: &KeyPath,
        report: &ConfigReport,
    ) {
        let is_known = |group: &String| known.contains_key(group) || group == ROBOT_GROUP;
        for (index, group) in self.groups.iter().enumerate().filter(|(_, group)| !is_known(group)) {
            let alike = known.keys().find(|name| name.to_lowercase() == group.to_lowercase());
            let path = path.key("groups").index(index);
            match alike {
                Some(alike) => report.warning(
                    &path,
                    format!("no group is called {group:?}, did you mean {alike:?}?"),
                ),
                None if !others_provide_groups => report
                    .warning(&path, format!("has no effect: no group {group:?} is configured")),
                None => {}
            }
        }
    }

    fn check(&self, path: &KeyPath, report: &ConfigReport) {
        for (index, _) in self.users.iter().enumerate().filter(|(_, user)| user.is_empty()) {
            report.warning(
                &path.key("users").index(index),
                "has no effect: a user name cannot be empty; use `anonymousPolicy` for anonymous requests",
            );
        }
        for (key, names) in [("users", &self.users), ("groups", &self.groups)] {
            for (index, _) in
                names.iter().enumerate().filter(|(_, name)| placeholder::strip(name) != **name)
            {
                report.warning(
                    &path.key(key).index(index),
                    "has no effect: placeholders work only in patterns; use `defaultPolicy` of a pattern with one",
                );
            }
        }
        if !self.conditions.is_empty() && self.actions.contains(&RepositoryAction::ReportUse) {
            let message = "cannot limit `reportUse`, which also applies between requests: grant it in a policy without conditions";
            report.problem(&path.key("conditions"), message);
        }
        for (index, condition) in self.conditions.iter().enumerate() {
            if condition.expression.is_empty() {
                report
                    .problem(&path.key("conditions").index(index).key("expression"), "must be set");
            }
        }
    }
}
