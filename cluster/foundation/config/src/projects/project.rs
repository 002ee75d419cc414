//! A project, as the file, the HTTP API and `zot apply` write it.

use std::collections::BTreeSet;

use serde_json::Value;

use super::ImmutableTagRule;
use super::name::{check_description, check_project_name, check_short_name};
use super::pattern_cost::{are_cheap, bytes_added_by_braces, check_regexes};
use super::webhook::ProjectWebhook;
use crate::http::keyless_signer::KeylessSignerConfig;
use crate::http::pull_rules::{ProvenanceConfig, PullRule, PullRules, VulnerabilityRule};
use crate::key_path::KeyPath;
use crate::pattern;
use crate::report::{ConfigProblem, ConfigReport};
use crate::setting::Setting;
use crate::setting::section::section;
use crate::setting::size::ByteSize;
use crate::setting::word::words;
use crate::storage::RetentionPolicyConfig;

/// The most entries in each list of policies or webhooks of a project.
pub const PROJECT_POLICIES_MAX: usize = 32;

/// The longest name of a member.
const TEXT_BYTES_MAX: usize = 256;

/// The most bytes that braces may add to all patterns of a project.
const BRACE_BYTES_MAX: usize = 256 << 10;

words! {
    /// The clients that may pull from a project without being members.
    pub enum ProjectVisibility {
        /// None.
        "private" => Private,
        /// Every user who has logged in.
        "internal" => Internal,
        /// Everybody, also without a login.
        "public" => Public,
    }
}

section! {
    /// A project: the repositories whose names begin with its name, with members and policies.
    pub struct Project {
        /// The first path components of its repositories, such as `team-a`.
        "name" => name: String = String::new();
        /// The purpose of the project.
        "description" => description: String = String::new();
        /// The clients that may pull without being members.
        "visibility" => visibility: ProjectVisibility = ProjectVisibility::Private;
        /// The user whose personal namespace this is; absent for the project of a team.
        "personalOf" => personal_of: Option<String> = None;
        /// Storage quota, which only administrators set; the default quota if absent.
        "quota" => quota: Option<ByteSize> = None;
        /// Users and groups with their roles. One may be listed several times.
        "members" => members: Vec<ProjectMember> = Vec::new();
        /// Retention policies, whose patterns omit the project's name; the first match applies.
        "retention" => retention: Vec<RetentionPolicyConfig> = Vec::new();
        /// Rules for immutable tags.
        "immutableTags" => immutable_tags: Vec<ImmutableTagRule> = Vec::new();
        /// Pull policies; the first one that matches a repository applies.
        "pullPolicies" => pull_policies: Vec<ProjectPullPolicy> = Vec::new();
        /// Webhooks.
        "webhooks" => webhooks: Vec<ProjectWebhook> = Vec::new();
    }
}

section! {
    /// The role of one user or one group.
    pub struct ProjectMember {
        /// The user.
        "user" => user: Option<String> = None;
        /// The group.
        "group" => group: Option<String> = None;
        /// The name of the role.
        "role" => role: String = String::new();
        /// Patterns of repository names, without the project's name. With them, the member gets
        /// only the role's actions on repositories, and only on those that match.
        "repositories" => repositories: Vec<String> = Vec::new();
    }
}

section! {
    /// The conditions that images of a project must meet to be pulled.
    pub struct ProjectPullPolicy {
        /// Patterns of repository names, without the project's name; all if there is none.
        "repositories" => repositories: Vec<String> = Vec::new();
        /// Whether an image needs a trusted signature.
        "requireSignature" => require_signature: bool = false;
        /// Keyless signers, one of whom must sign an image.
        "signedBy" => signed_by: Vec<KeylessSignerConfig> = Vec::new();
        /// Builders and sources, for one of which an image needs signed provenance.
        "provenance" => provenance: Vec<ProvenanceConfig> = Vec::new();
        /// The vulnerabilities that block a pull.
        "vulnerabilities" => vulnerabilities: Option<VulnerabilityRule> = None;
        /// The rules that only log what they would refuse.
        "dryRun" => dry_run: Vec<PullRule> = Vec::new();
    }
}

impl ProjectPullPolicy {
    /// The rules of the policy.
    #[must_use]
    pub fn rules(&self) -> PullRules {
        PullRules {
            require_signature: self.require_signature,
            signed_by: self.signed_by.clone(),
            provenance: self.provenance.clone(),
            vulnerabilities: self.vulnerabilities.clone(),
            dry_run: self.dry_run.clone(),
        }
    }
}

impl Project {
    /// A private project without members or policies.
    #[must_use]
    pub fn named(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    /// The JSON form with the secrets of webhooks, for storage. `Serialize` masks them.
    #[must_use]
    pub fn to_json_with_secrets(&self) -> Value {
        let mut shown = self.show();
        let webhooks = shown.get_mut("webhooks").and_then(Value::as_array_mut);
        for (webhook, shown) in self.webhooks.iter().zip(webhooks.into_iter().flatten()) {
            webhook.reveal_in(shown);
        }
        shown
    }

    /// All patterns of repositories in the project.
    #[must_use]
    pub fn repository_patterns(&self) -> Vec<&String> {
        let members = self.members.iter().flat_map(|it| &it.repositories);
        members
            .chain(self.retention.iter().flat_map(|it| &it.repositories))
            .chain(self.immutable_tags.iter().flat_map(|it| &it.repositories))
            .chain(self.pull_policies.iter().flat_map(|it| &it.repositories))
            .chain(self.webhooks.iter().flat_map(|it| &it.repositories))
            .collect()
    }

    /// The reasons why the project cannot be saved, whatever the registry's limits and roles are.
    #[must_use]
    pub fn problems(&self) -> Vec<ConfigProblem> {
        ConfigReport::problems_of(|report| self.check(&KeyPath::root(), report))
    }

    pub(super) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        check_project_name(&self.name, &path.key("name"), report);
        check_description(&self.description, &path.key("description"), report);
        if self.quota.is_some_and(|quota| quota.bytes() == 0) {
            report.problem(&path.key("quota"), "must be greater than zero: for example `10GB`");
        }
        let of_tags = self.immutable_tags.iter().flat_map(|it| it.tags.iter().chain(&it.except));
        let mut globs = self.repository_patterns().into_iter().chain(of_tags);
        if bytes_added_by_braces(&mut globs) > BRACE_BYTES_MAX {
            let message = "has too many alternatives in the braces of its patterns: use wildcards, or list the names as patterns of their own";
            return report.problem(path, message);
        }
        for (index, member) in self.members.iter().enumerate() {
            member.check(&path.key("members").index(index), report);
        }
        let mut regexes = Vec::new();
        for (policy, path) in entries(&self.retention, &path.key("retention"), report) {
            check_patterns(&policy.repositories, &path.key("repositories"), report);
            if policy.hold_for.is_some() {
                let message =
                    "cannot be set in a project: remove it; `storage.retention.holdFor` applies";
                report.problem(&path.key("holdFor"), message);
            }
            for (keep, path) in entries(&policy.keep_tags, &path.key("keepTags"), report) {
                regexes.push((keep.patterns.as_slice(), path.key("patterns")));
            }
        }
        check_regexes(&regexes, &path.key("retention"), report);
        for (rule, path) in entries(&self.immutable_tags, &path.key("immutableTags"), report) {
            let lists = [&rule.repositories, &rule.tags, &rule.except];
            if lists.iter().all(|patterns| are_cheap(patterns, &path, report)) {
                rule.check_in_project(&path, report);
            }
        }
        for (policy, path) in entries(&self.pull_policies, &path.key("pullPolicies"), report) {
            check_patterns(&policy.repositories, &path.key("repositories"), report);
            policy.rules().check(&path, report);
        }
        let mut names = BTreeSet::new();
        for (webhook, path) in entries(&self.webhooks, &path.key("webhooks"), report) {
            if are_cheap(&webhook.repositories, &path.key("repositories"), report) {
                webhook.check(&path, report);
            }
            if !names.insert(&webhook.name) {
                report.problem(&path.key("name"), "is the name of another webhook of the project");
            }
        }
    }
}

impl ProjectMember {
    /// A user with a role in the whole project.
    #[must_use]
    pub fn of_user(user: &str, role: &str) -> Self {
        Self { user: Some(user.to_owned()), role: role.to_owned(), ..Self::default() }
    }

    /// A group with a role in the whole project.
    #[must_use]
    pub fn of_group(group: &str, role: &str) -> Self {
        Self { group: Some(group.to_owned()), role: role.to_owned(), ..Self::default() }
    }

    fn check(&self, path: &KeyPath, report: &ConfigReport) {
        match (&self.user, &self.group) {
            (Some(name), None) | (None, Some(name)) => {
                if name.is_empty() || name.len() > TEXT_BYTES_MAX || name.contains(char::is_control)
                {
                    let message = format!(
                        "needs a name of 1 to {TEXT_BYTES_MAX} bytes without control characters"
                    );
                    report.problem(path, message);
                }
            }
            _ => report.problem(path, "must name either a `user` or a `group`"),
        }
        check_short_name(&self.role, &path.key("role"), report);
        check_patterns(&self.repositories, &path.key("repositories"), report);
    }
}

/// The problems of a list of patterns below a project, such as that of a robot's scope.
#[must_use]
pub fn pattern_problems(patterns: &[String], path: &KeyPath) -> Vec<ConfigProblem> {
    ConfigReport::problems_of(|report| check_patterns(patterns, path, report))
}

/// The entries of a list with their paths, up to the limit. Reports a longer list.
fn entries<'a, T>(list: &'a [T], path: &KeyPath, report: &ConfigReport) -> Vec<(&'a T, KeyPath)> {
    if list.len() > PROJECT_POLICIES_MAX {
        report.problem(path, format!("has more than {PROJECT_POLICIES_MAX} entries"));
    }
    let listed = list.iter().take(PROJECT_POLICIES_MAX).enumerate();
    listed.map(|(index, entry)| (entry, path.index(index))).collect()
}

fn check_patterns(patterns: &[String], path: &KeyPath, report: &ConfigReport) {
    if !are_cheap(patterns, path, report) {
        return;
    }
    pattern::check_rule(patterns, path, report);
    for (index, pattern) in patterns.iter().enumerate() {
        if pattern.is_empty()
            || pattern.starts_with('/')
            || pattern.contains(|c: char| c == '$' || c.is_uppercase())
        {
            let message = "matches no repository: write a lower-case pattern without the project's name, such as `web/**`";
            report.problem(&path.index(index), message);
        }
    }
}
