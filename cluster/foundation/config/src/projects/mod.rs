//! `projects`: teams that manage themselves, and the limits that they cannot loosen.
//!
//! Projects and roles have one syntax in the file, in the HTTP API and in storage, so their types
//! are declared here.

mod name;
mod pattern_cost;
mod project;
mod role;
mod webhook;

use std::collections::BTreeSet;
use std::time::Duration;

pub use crate::storage::immutable_tags::ImmutableTagRule;
pub use name::{
    DESCRIPTION_BYTES_MAX, PROJECT_COMPONENTS_MAX, SHORT_NAME_BYTES_MAX, below_project,
    is_project_name, is_short_name,
};
pub use pattern_cost::{PROJECT_PATTERNS_MAX, bytes_added_by_braces, compile_tag_regexes};
pub use project::{
    PROJECT_POLICIES_MAX, Project, ProjectMember, ProjectPullPolicy, ProjectVisibility,
    pattern_problems,
};
pub use role::{ProjectAction, ProjectRole};
pub use webhook::ProjectWebhook;
pub(crate) use webhook::mask_webhook_urls;

use crate::extensions::WebhookHosts;
use crate::http::auth::BearerOidc;
use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::json_form::json_form;
use crate::setting::section::section;
use crate::setting::size::ByteSize;
use crate::storage::RetentionPolicyConfig;

json_form!(
    ImmutableTagRule,
    Project,
    ProjectAction,
    ProjectLimits,
    ProjectMember,
    ProjectPullPolicy,
    ProjectRole,
    ProjectVisibility,
    ProjectWebhook,
    RetentionPolicyConfig,
);

section! {
    /// Projects, roles and robot accounts that are managed while the registry runs.
    pub struct ProjectsConfig {
        /// Whether the registry has projects.
        "enable" => enable: bool = false;
        /// Whether a process serves with `enable` off although the registry has stored projects,
        /// whose repositories `http.accessControl` then governs alone.
        "ignoreStored" => ignore_stored: bool = false;
        /// The users who may create projects, in addition to administrators.
        "creators" => creators: UserSelection = UserSelection::default();
        /// The users who have the role `auditor` in every project, and read the whole audit log.
        "auditors" => auditors: UserSelection = UserSelection::default();
        /// Personal namespaces.
        "personal" => personal: PersonalNamespaces = PersonalNamespaces::default();
        /// Storage quota of a project that has none of its own; unlimited if absent.
        "defaultQuota" => default_quota: Option<ByteSize> = None;
        /// Limits that the owners of projects cannot loosen.
        "limits" => limits: ProjectLimits = ProjectLimits::default();
        /// The issuers of identity tokens with which robots may log in. Their tokens log in nobody
        /// else.
        "robotIssuers" => robot_issuers: Vec<BearerOidc> = Vec::new();
        /// How long pulls are decided by the last known projects while these cannot be read.
        "staleFor" => stale_for: Duration = Duration::from_secs(60 * 60);
        /// How many changes the audit log keeps.
        "auditLogSize" => audit_log_size: u32 = 100_000;
        /// Roles in addition to the built-in ones. They are read-only at run time.
        "roles" => roles: Vec<ProjectRole> = Vec::new();
        /// Projects whose settings are read-only at run time.
        "static" => fixed: Vec<Project> = Vec::new();
    }
}

section! {
    /// Some users, by name or by group.
    pub struct UserSelection {
        /// The users.
        "users" => users: Vec<String> = Vec::new();
        /// The groups.
        "groups" => groups: Vec<String> = Vec::new();
        /// Whether every user who has logged in is selected. Robots never are.
        "everyone" => everyone: bool = false;
    }
}

section! {
    /// A project for each user, which is named after the user.
    pub struct PersonalNamespaces {
        /// Whether users get personal namespaces.
        "enable" => enable: bool = false;
        /// Path components before the user's name, such as `users`; none if absent.
        "prefix" => prefix: Option<String> = None;
        /// Storage quota of each; `projects.defaultQuota` if absent.
        "quota" => quota: Option<ByteSize> = None;
    }
}

section! {
    /// Limits that the owners of projects cannot loosen.
    pub struct ProjectLimits {
        /// The widest visibility of a project.
        "maxVisibility" => max_visibility: ProjectVisibility = ProjectVisibility::Public;
        /// Actions that no member or robot gets from a project, whatever the role.
        "deniedActions" => denied_actions: Vec<ProjectAction> = Vec::new();
        /// The hosts that webhooks of projects may reach; none if empty.
        "webhookHosts" => webhook_hosts: WebhookHosts = WebhookHosts::default();
        /// The longest time until a robot expires; robots need not expire if absent.
        "maxRobotLifetime" => max_robot_lifetime: Option<Duration> = None;
        /// The age below which the retention policies of projects remove no image.
        "minRetention" => min_retention: Duration = Duration::ZERO;
        /// The most projects that one user who is no administrator may create.
        "maxProjectsPerUser" => max_projects_per_user: u32 = 20;
        /// The most members of a project.
        "maxMembers" => max_members: u32 = 500;
        /// The most robots of a project.
        "maxRobots" => max_robots: u32 = 100;
        /// The most webhooks of a project.
        "maxWebhooks" => max_webhooks: u32 = 10;
    }
}

impl UserSelection {
    /// Whether a user with these groups is selected.
    #[must_use]
    pub fn selects(&self, user: &str, is_in_group: &dyn Fn(&str) -> bool) -> bool {
        self.everyone
            || self.users.iter().any(|name| name == user)
            || self.groups.iter().any(|group| is_in_group(group))
    }
}

impl PersonalNamespaces {
    /// The name of a user's namespace. There is none if they are off, or if the user's name is no
    /// path component: changing its case or characters could give two users the same namespace.
    #[must_use]
    pub fn name_of(&self, user: &str) -> Option<String> {
        (self.enable && is_short_name(user)).then(|| match &self.prefix {
            Some(prefix) => format!("{prefix}/{user}"),
            None => user.to_owned(),
        })
    }
}

impl ProjectsConfig {
    /// Whether projects are off, although nobody has accepted that stored ones lose their effect.
    #[must_use]
    pub fn expects_none(&self) -> bool {
        !self.enable && !self.ignore_stored
    }

    pub(crate) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        if !self.enable && *self != (Self { ignore_stored: self.ignore_stored, ..Self::default() })
        {
            report.warning(path, "has no effect: set `enable` to true");
        }
        if let Some(prefix) = &self.personal.prefix
            && !is_project_name(&format!("{prefix}/user"))
        {
            let message = "must be one or two components of a repository name, such as `users`";
            report.problem(&path.key("personal").key("prefix"), message);
        }
        for (key, quota) in
            [("defaultQuota", self.default_quota), ("personal.quota", self.personal.quota)]
        {
            if quota.is_some_and(|quota| quota.bytes() == 0) {
                report.problem(&path.key(key), "must be greater than zero: for example `10GB`");
            }
        }
        for (index, issuer) in self.robot_issuers.iter().enumerate() {
            issuer.check(&path.key("robotIssuers").index(index), report);
        }
        if self.audit_log_size == 0 {
            report.problem(&path.key("auditLogSize"), "must be greater than zero");
        }
        let mut roles: BTreeSet<String> =
            ProjectRole::built_in().into_iter().map(|role| role.name).collect();
        for (index, role) in self.roles.iter().enumerate() {
            let path = path.key("roles").index(index);
            role.check(&path, report);
            if self.roles[..index].iter().any(|other| other.name == role.name) {
                report.problem(&path.key("name"), "is the name of another role");
            }
            roles.insert(role.name.clone());
        }
        self.check_static(&roles, &path.key("static"), report);
    }

    fn check_static(&self, roles: &BTreeSet<String>, path: &KeyPath, report: &ConfigReport) {
        for (index, project) in self.fixed.iter().enumerate() {
            let path = path.index(index);
            project.check(&path, report);
            let overlaps = |other: &&Project| {
                below_project(&other.name, &project.name).is_some()
                    || below_project(&project.name, &other.name).is_some()
            };
            if let Some(other) = self.fixed[..index].iter().find(overlaps) {
                let message = format!("overlaps the project `{}`: choose another", other.name);
                report.problem(&path.key("name"), message);
            }
            for (index, webhook) in project.webhooks.iter().enumerate() {
                if let Err(message) = webhook.check_host(&self.limits.webhook_hosts) {
                    report.problem(&path.key("webhooks").index(index), message);
                }
            }
            for (index, member) in project.members.iter().enumerate() {
                if !roles.contains(&member.role) {
                    let message = "is neither a built-in role nor one of `projects.roles`";
                    report.problem(&path.key("members").index(index).key("role"), message);
                }
            }
        }
    }
}
