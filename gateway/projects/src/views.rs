//! The results of operations, without what the caller may not see.

use zot_config::{
    ByteSize, KeyPath, Secret,
    rule_analysis::{project_faults, scope_faults},
};
use zot_contract::RetentionPreview;
use zot_oci::RepositoryName;
use zot_projects::{
    Project, ProjectAction, ProjectActions, ProjectEntry, ProjectLimits, ProjectVisibility,
    ProjectWebhook, ProjectsConfig, RecordInfo, RobotAccount, RobotEntry, UtcTime,
};

use crate::{
    caller::{CallerRights, ProjectCaller},
    invisible_characters::member_name_problem,
};

/// The text that stands for a stored secret.
const MASK: &str = "******";

/// The permissions of the caller outside projects, and the file's limits.
#[derive(Debug, Clone)]
pub struct CallerOverview {
    /// Whether the caller may create projects.
    pub may_create: bool,
    /// Whether the caller sees all projects.
    pub is_admin: bool,
    /// Whether the caller manages all projects, their quotas, and roles.
    pub may_administer: bool,
    /// Whether the caller reads the audit log of all projects.
    pub reads_audit_log: bool,
    /// The name of the caller's personal namespace, if it does not exist yet.
    pub personal_namespace: Option<String>,
    /// The file's limits.
    pub limits: ProjectLimits,
    /// The issuers whose identity tokens robots may use.
    pub issuers: Vec<String>,
}

/// A project as one caller sees it.
#[derive(Debug, Clone)]
pub struct ProjectView {
    /// The project, with masks for secrets. It has members and policies only with `sees_settings`.
    pub project: Project,
    /// Its origin and revision.
    pub info: RecordInfo,
    /// Its visibility within the file's limit.
    pub visibility: ProjectVisibility,
    /// Its own quota, or the default one.
    pub quota: Option<ByteSize>,
    /// The caller's actions in the whole project.
    pub actions: ProjectActions,
    /// Whether the caller sees members, robots, policies and webhooks.
    pub sees_settings: bool,
    /// The caller's roles.
    pub roles: Vec<String>,
    /// The settings that do not work as they read, and after a change, its likely slips.
    pub warnings: Vec<String>,
}

/// A robot.
#[derive(Debug, Clone)]
pub struct RobotView {
    /// The robot. It lists its valid secrets without their hashes.
    pub robot: RobotAccount,
    /// The name with which it logs in.
    pub login: String,
    /// Its origin and revision.
    pub info: RecordInfo,
    /// The time of its last login, to about a minute. The results of changes do not have it.
    pub last_used: Option<UtcTime>,
    /// The secret that this operation created. No other operation can show it.
    pub secret: Option<Secret>,
    /// The reasons why its subjects or scopes do not work as they read.
    pub warnings: Vec<String>,
}

/// A result page of the effects of retention on a project.
#[derive(Debug, Clone, Default)]
pub struct ProjectRetentionPreview {
    /// The repositories, by name.
    pub repositories: Vec<(RepositoryName, RetentionPreview)>,
    /// The cursor of the next result page; absent at the end.
    pub next: Option<String>,
}

/// An event sink of the configuration file.
#[derive(Debug, Clone)]
pub struct SinkView {
    /// Its position in `extensions.events.sinks`, from 0.
    pub number: usize,
    /// Its address, without credentials.
    pub address: String,
    /// The format of its events.
    pub format: String,
    /// The event types that it gets; all if there is none.
    pub types: Vec<String>,
    /// The patterns of its repositories; all if there is none.
    pub repositories: Vec<String>,
}

impl ProjectView {
    pub(crate) fn new(
        entry: &ProjectEntry,
        caller: &ProjectCaller,
        rights: &CallerRights<'_>,
    ) -> Self {
        let stored = &entry.project;
        let own = stored.members.iter().filter(|member| caller.is_member(member));
        let mut roles: Vec<String> = own.map(|member| member.role.clone()).collect();
        roles.sort();
        roles.dedup();
        let (project, info) = if rights.sees_settings() {
            let webhooks = shown_webhooks(&stored.webhooks, rights);
            (Project { webhooks, ..stored.clone() }, entry.info.clone())
        } else {
            let project = Project {
                description: stored.description.clone(),
                visibility: stored.visibility,
                personal_of: stored.personal_of.clone(),
                ..Project::named(&stored.name)
            };
            (project, RecordInfo { created_by: String::new(), ..entry.info.clone() })
        };
        Self {
            project,
            info,
            visibility: entry.visibility,
            quota: entry.quota,
            actions: rights.actions(),
            sees_settings: rights.sees_settings(),
            roles,
            warnings: if rights.sees_settings() {
                project_warnings(entry, stored)
            } else {
                Vec::new()
            },
        }
    }
}

/// The settings that do not work as they read, in the stored or a planned version of a project.
/// Each text begins with the key concerned.
pub(crate) fn project_warnings(entry: &ProjectEntry, project: &Project) -> Vec<String> {
    let problems = project.members.iter().filter_map(member_name_problem);
    let mut warnings: Vec<String> = problems.map(|problem| format!("members: {problem}")).collect();
    if *project == entry.project {
        warnings.extend(entry.faults().iter().map(ToString::to_string));
    } else {
        warnings.extend(project_faults(project).iter().map(ToString::to_string));
    }
    if entry.is_retention_suspended && !project.retention.is_empty() {
        let suspended = "retention: the policies delete nothing, because this registry does not allow `delete` (`projects.limits.deniedActions`)";
        warnings.push(suspended.to_owned());
    }
    warnings
}

/// Webhooks with masks for their secrets. The path of a URL is often a secret too, so only those
/// who manage webhooks see it.
pub(crate) fn shown_webhooks(
    webhooks: &[ProjectWebhook],
    rights: &CallerRights<'_>,
) -> Vec<ProjectWebhook> {
    let mask = |secret: &Option<Secret>| secret.as_ref().map(|_| Secret::new(MASK));
    let manages = rights.may(ProjectAction::ManageWebhooks);
    let shown = |webhook: &ProjectWebhook| ProjectWebhook {
        url: if manages { webhook.url.clone() } else { format!("{}/{MASK}", webhook.origin()) },
        secret: mask(&webhook.secret),
        authorization: mask(&webhook.authorization),
        ..webhook.clone()
    };
    webhooks.iter().map(shown).collect()
}

impl RobotView {
    pub(crate) fn new(
        entry: &RobotEntry,
        last_used: Option<UtcTime>,
        config: &ProjectsConfig,
    ) -> Self {
        let (mut robot, now) = (entry.robot.clone(), UtcTime::now());
        robot.secrets.retain(|secret| secret.is_valid_at(now));
        robot.secrets.iter_mut().for_each(|secret| secret.hash.fill(0));
        let (login, info) = (entry.login.to_string(), entry.info.clone());
        let mut warnings = robot.warnings(&config.robot_issuers);
        for (index, scope) in robot.scopes.iter().enumerate() {
            let path = KeyPath::of("scopes").index(index).key("repositories");
            let faults = scope_faults(&scope.repositories, &path);
            warnings.extend(faults.iter().map(ToString::to_string));
        }
        Self { robot, login, info, last_used, secret: None, warnings }
    }
}
