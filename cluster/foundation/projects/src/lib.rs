//! Projects, roles and robot accounts. `docs/design/projects.md` explains the design.
//!
//! Every process decides from a [`ProjectSnapshot`] in memory. A [`ProjectDirectory`] keeps it
//! current, and writes changes.
//!
//! `layout.rs` defines the rows, `plan.rs` checks a transaction, and `write.rs` commits it. The
//! syntax of projects and roles is in `zot-config`.

mod action_set;
mod audit;
mod change;
mod directory;
mod entry;
mod error;
mod follow;
mod immutable_tags;
mod kept_quotas;
mod later_actions;
mod layout;
mod load;
mod marker_comparison;
mod markers;
mod members;
mod metrics;
mod name_map;
mod patterns;
mod pauses;
mod placeholder;
mod plan;
mod restore;
mod robot;
mod robot_subject;
mod rows;
mod snapshot;
mod stored;
mod time;
mod uses;
mod webhook_id;
mod write;

pub use action_set::ProjectActions;
pub use audit::TRANSACTION_AUDIT_ENTRIES_MAX;
pub use change::{
    AuditEntry, AuditPage, AuditQuery, ChangeAuthor, ProjectChange, ProjectTransaction,
};
pub use directory::ProjectDirectory;
pub use entry::{
    ProjectEntry, ProjectGrant, RecordInfo, RecordSource, RobotEntry, RoleEntry, WebhookEntry,
};
pub use error::ProjectWriteError;
pub use immutable_tags::ImmutableTagMatcher;
pub use kept_quotas::kept_quotas;
pub use marker_comparison::MarkerComparison;
pub use markers::ProjectMarker;
pub use patterns::RelativePatterns;
pub use placeholder::placeholder_advice;
pub use plan::TRANSACTION_RECORDS_MAX;
pub use restore::{RestoredProjects, restore_projects};
pub use robot::{
    ROBOT_ENTRIES_MAX, ROBOT_PREFIX, ROBOT_SECRETS_MAX, RobotAccount, RobotScope, RobotSecret,
    robot_login, split_robot_login,
};
pub use robot_subject::{RobotSubject, is_public_issuer};
pub use rows::ProjectCallContext;
pub use snapshot::ProjectSnapshot;
pub use stored::{StoredProjects, WITHOUT_PROJECTS, stored_projects, wait_for_projects};
pub use time::{InvalidUtcTime, UtcTime};
pub use zot_config::projects::{
    ImmutableTagRule, Project, ProjectAction, ProjectLimits, ProjectMember, ProjectPullPolicy,
    ProjectRole, ProjectVisibility, ProjectWebhook, ProjectsConfig,
};

#[cfg(test)]
mod tests;
