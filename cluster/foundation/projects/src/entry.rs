//! The entries of a snapshot: projects, roles and robots, prepared for decisions.
//!
//! With thousands of entries, each pointer that a decision follows misses the CPU's cache. So the
//! names and short lists that every pull reads are stored inline.

use std::sync::{Arc, OnceLock, atomic::AtomicU64};

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use smol_str::SmolStr;
use zot_config::{
    ByteSize,
    http::pull_rules::PullRules,
    projects::{
        Project, ProjectAction, ProjectRole, ProjectVisibility, ProjectWebhook, ProjectsConfig,
    },
    rule_analysis::{RuleFault, project_faults},
};

use crate::{
    action_set::ProjectActions,
    immutable_tags::ImmutableTagMatcher,
    members::MemberIndex,
    patterns::RelativePatterns,
    robot::{RobotAccount, robot_login},
    time::UtcTime,
    webhook_id::webhook_id,
};

/// The place that defines a project or a role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum RecordSource {
    /// The registry itself: read-only.
    BuiltIn,
    /// The configuration file: read-only.
    File,
    /// The HTTP API.
    #[default]
    Api,
}

/// The origin and the last change of a project, a role or a robot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RecordInfo {
    /// The place that defines it. The other fields are empty unless that is the API.
    pub source: RecordSource,
    /// The revision of its last change, for `ETag`.
    pub revision: u64,
    /// The revision that created it. It tells it from an earlier one of the same name.
    pub created_revision: u64,
    /// The time of its creation.
    pub created_at: UtcTime,
    /// The user who created it.
    pub created_by: String,
    /// The time of its last change.
    pub updated_at: UtcTime,
    /// A revision after the deletion that a restore has undone, if there was one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restored_revision: Option<u64>,
    /// Whether it only keeps the repositories of a project closed that was lost with the metadata.
    #[serde(rename = "placeholder", skip_serializing_if = "std::ops::Not::not")]
    pub is_placeholder: bool,
}

/// A project in a snapshot. It stays the same `Arc` until it or the file changes.
#[derive(Debug)]
pub struct ProjectEntry {
    /// The project as it was written.
    pub project: Project,
    /// Its origin.
    pub info: RecordInfo,
    /// Its visibility within the file's limit.
    pub visibility: ProjectVisibility,
    /// Its own quota, or the default one.
    pub quota: Option<ByteSize>,
    /// Whether its retention policies delete nothing, because the file denies `delete`.
    pub is_retention_suspended: bool,
    /// Its immutable tag rules, for the part of a name below the project.
    pub immutable_tags: ImmutableTagMatcher,
    name: SmolStr,
    pub(crate) members: MemberIndex,
    pull_policies: Vec<(RelativePatterns, Arc<PullRules>)>,
    /// The patterns of each of `project.webhooks`.
    webhook_patterns: Vec<RelativePatterns>,
    faults: OnceLock<Vec<RuleFault>>,
}

/// A webhook of a project in a snapshot.
#[derive(Clone, Copy, Debug)]
pub struct WebhookEntry<'a> {
    /// Its identifier in registry calls and in stores.
    pub id: u64,
    /// The webhook as it was written.
    pub webhook: &'a ProjectWebhook,
    /// The repositories whose events it gets.
    pub repositories: &'a RelativePatterns,
}

/// A role in a snapshot.
#[derive(Debug)]
pub struct RoleEntry {
    /// The role as it was written.
    pub role: ProjectRole,
    /// Its origin.
    pub info: RecordInfo,
    /// Its actions, without those that the file denies.
    pub actions: ProjectActions,
}

/// A robot in a snapshot.
#[derive(Debug)]
pub struct RobotEntry {
    /// The name of its project.
    pub project: SmolStr,
    /// The name with which it logs in.
    pub login: Arc<str>,
    /// The robot as it was written.
    pub robot: RobotAccount,
    /// Its origin.
    pub info: RecordInfo,
    scopes: SmallVec<[(ProjectActions, RelativePatterns); 1]>,
    /// The last use that this process has noted, in seconds since the Unix epoch.
    pub(crate) use_noted: AtomicU64,
}

/// Actions on some repositories of a project.
#[derive(Clone, Copy, Debug)]
pub struct ProjectGrant<'a> {
    /// The actions, without those that the file denies. With patterns, only those on repositories.
    pub actions: ProjectActions,
    /// The repositories.
    pub repositories: &'a RelativePatterns,
}

impl<'a> ProjectGrant<'a> {
    pub(crate) fn new(actions: ProjectActions, repositories: &'a RelativePatterns) -> Self {
        let is_whole = repositories.is_whole_project();
        Self { actions: if is_whole { actions } else { actions.on_repositories() }, repositories }
    }
}

fn allowed(actions: ProjectActions, config: &ProjectsConfig) -> ProjectActions {
    actions.without(ProjectActions::of(&config.limits.denied_actions))
}

/// The quota of a project that has none of its own.
pub(crate) fn default_quota(project: &Project, config: &ProjectsConfig) -> Option<ByteSize> {
    config.personal.quota.filter(|_| project.personal_of.is_some()).or(config.default_quota)
}

impl ProjectEntry {
    pub(crate) fn new(project: Project, info: RecordInfo, config: &ProjectsConfig) -> Self {
        let visibility = match info.source {
            RecordSource::Api => project.visibility.min(config.limits.max_visibility),
            RecordSource::BuiltIn | RecordSource::File => project.visibility,
        };
        let denies_delete = config.limits.denied_actions.contains(&ProjectAction::Delete);
        let policies = project.pull_policies.iter();
        Self {
            visibility,
            quota: project.quota.or(default_quota(&project, config)),
            is_retention_suspended: denies_delete && info.source == RecordSource::Api,
            immutable_tags: ImmutableTagMatcher::new(&project.immutable_tags),
            name: SmolStr::new(&project.name),
            members: MemberIndex::new(&project.members),
            pull_policies: policies
                .map(|policy| {
                    (RelativePatterns::new(&policy.repositories), Arc::new(policy.rules()))
                })
                .collect(),
            webhook_patterns: project
                .webhooks
                .iter()
                .map(|webhook| RelativePatterns::new(&webhook.repositories))
                .collect(),
            faults: OnceLock::new(),
            project,
            info,
        }
    }

    /// The rules that cannot mean what they say. They are analysed once for each revision.
    pub fn faults(&self) -> &[RuleFault] {
        self.faults.get_or_init(|| project_faults(&self.project))
    }

    /// The webhooks, also the disabled ones.
    pub fn webhooks(&self) -> impl Iterator<Item = WebhookEntry<'_>> {
        self.project.webhooks.iter().zip(&self.webhook_patterns).map(|(webhook, repositories)| {
            let id = webhook_id(self.info.created_revision, self.name(), &webhook.name);
            WebhookEntry { id, webhook, repositories }
        })
    }

    /// The identifier of the webhook of this name, for registry calls.
    pub fn webhook_id(&self, name: &str) -> Option<u64> {
        self.webhooks().find(|entry| entry.webhook.name == name).map(|entry| entry.id)
    }

    /// The name of the project.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The rules of the first pull policy that matches the part of a name below the project, unless
    /// that policy has none.
    pub fn pull_rules(&self, relative: &str) -> Option<&Arc<PullRules>> {
        let (_, rules) =
            self.pull_policies.iter().find(|(patterns, _)| patterns.matches(relative))?;
        rules.set().next().map(|_| rules)
    }
}

impl RoleEntry {
    pub(crate) fn new(role: ProjectRole, info: RecordInfo, config: &ProjectsConfig) -> Self {
        Self { actions: allowed(ProjectActions::of(&role.actions), config), role, info }
    }
}

impl RobotEntry {
    pub(crate) fn new(
        project: &str,
        robot: RobotAccount,
        info: RecordInfo,
        config: &ProjectsConfig,
    ) -> Self {
        let scopes = robot.scopes.iter().map(|scope| {
            let actions = allowed(ProjectActions::of(&scope.actions), config);
            (actions, RelativePatterns::new(&scope.repositories))
        });
        Self {
            project: project.into(),
            login: robot_login(project, &robot.name).into(),
            scopes: scopes.collect(),
            use_noted: AtomicU64::new(0),
            robot,
            info,
        }
    }

    /// Its permissions in its project, also if it is disabled or has expired.
    pub fn grants(&self) -> impl Iterator<Item = ProjectGrant<'_>> {
        self.scopes.iter().map(|(actions, patterns)| ProjectGrant::new(*actions, patterns))
    }
}
