//! Roles: named lists of actions.

use super::name::check_short_name;
use crate::key_path::KeyPath;
use crate::report::{ConfigProblem, ConfigReport};
use crate::setting::section::section;
use crate::setting::word::words;

words! {
    /// An action in a project.
    pub enum ProjectAction {
        /// Listing and pulling images.
        "read" => Read,
        /// Pushing new images.
        "create" => Create,
        /// Pushing over existing images.
        "update" => Update,
        /// Deleting images.
        "delete" => Delete,
        /// Pulling images without the signature that the project requires.
        "readUnsigned" => ReadUnsigned,
        /// Pulling images whose vulnerabilities the project forbids.
        "readVulnerable" => ReadVulnerable,
        /// Reporting images as in use, which protects them and can pause retention.
        "reportUse" => ReportUse,
        /// Seeing members, robots, policies and webhooks, without secrets.
        "viewSettings" => ViewSettings,
        /// Reading the project's audit log.
        "viewAuditLog" => ViewAuditLog,
        /// Seeing the names of the workloads that use the project's images.
        "viewWorkloads" => ViewWorkloads,
        /// Adding, changing and removing members.
        "manageMembers" => ManageMembers,
        /// Creating, changing and deleting robots, and rotating their secrets.
        "manageRobots" => ManageRobots,
        /// Changing the retention policies.
        "manageRetention" => ManageRetention,
        /// Changing the rules for immutable tags.
        "manageImmutableTags" => ManageImmutableTags,
        /// Changing the pull policies.
        "managePullPolicies" => ManagePullPolicies,
        /// Changing and testing webhooks.
        "manageWebhooks" => ManageWebhooks,
        /// Changing the description and the visibility, and deleting the project.
        "manageProject" => ManageProject,
    }
}

impl ProjectAction {
    /// All actions.
    pub const ALL: [Self; 17] = [
        Self::Read,
        Self::Create,
        Self::Update,
        Self::Delete,
        Self::ReadUnsigned,
        Self::ReadVulnerable,
        Self::ReportUse,
        Self::ViewSettings,
        Self::ViewAuditLog,
        Self::ViewWorkloads,
        Self::ManageMembers,
        Self::ManageRobots,
        Self::ManageRetention,
        Self::ManageImmutableTags,
        Self::ManagePullPolicies,
        Self::ManageWebhooks,
        Self::ManageProject,
    ];

    /// Whether the action concerns a repository. The others concern the whole project.
    #[must_use]
    pub fn is_on_repository(self) -> bool {
        self <= Self::ReportUse
    }
}

section! {
    /// A named list of actions.
    pub struct ProjectRole {
        /// The name by which members refer to the role.
        "name" => name: String = String::new();
        /// The purpose of the role.
        "description" => description: String = String::new();
        /// The allowed actions.
        "actions" => actions: Vec<ProjectAction> = Vec::new();
    }
}

impl ProjectRole {
    /// The name of the built-in role that manages everything in a project.
    pub const OWNER: &'static str = "owner";

    /// The roles that every registry has.
    #[must_use]
    pub fn built_in() -> Vec<Self> {
        use ProjectAction as A;
        let role = |name: &str, description: &str, actions: &[&[A]]| {
            let mut actions = actions.concat();
            actions.sort_unstable();
            Self { name: name.to_owned(), description: description.to_owned(), actions }
        };
        let developer: &[A] = &[A::Read, A::Create, A::Update, A::ViewSettings];
        let maintainer: &[A] = &[
            A::Delete,
            A::ViewAuditLog,
            A::ViewWorkloads,
            A::ManageRetention,
            A::ManageImmutableTags,
        ];
        let owner: &[A] = &[
            A::ManageMembers,
            A::ManageRobots,
            A::ManagePullPolicies,
            A::ManageWebhooks,
            A::ManageProject,
        ];
        vec![
            role("guest", "Pulls images", &[&[A::Read]]),
            role(
                "auditor",
                "Sees everything and changes nothing",
                &[&[A::Read, A::ViewSettings, A::ViewAuditLog, A::ViewWorkloads]],
            ),
            role("developer", "Pulls and pushes images", &[developer]),
            role(
                "maintainer",
                "Also deletes images, and sets retention and immutable tags",
                &[developer, maintainer],
            ),
            role(Self::OWNER, "Manages the whole project", &[developer, maintainer, owner]),
        ]
    }

    /// The reasons why the role cannot be saved.
    #[must_use]
    pub fn problems(&self) -> Vec<ConfigProblem> {
        ConfigReport::problems_of(|report| self.check(&KeyPath::root(), report))
    }

    pub(super) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        check_short_name(&self.name, &path.key("name"), report);
        super::name::check_description(&self.description, &path.key("description"), report);
        if Self::built_in().iter().any(|role| role.name == self.name) {
            report.problem(&path.key("name"), "is the name of a built-in role: choose another");
        }
        if self.actions.is_empty() {
            report.problem(&path.key("actions"), "is required: name actions such as `read`");
        }
    }
}
