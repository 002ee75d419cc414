//! Projects, roles and robot accounts. `docs/design/projects.md` explains the design.
//!
//! Every process decides from a [`ProjectSnapshot`] in memory. A [`ProjectDirectory`] keeps it
//! current, and writes changes.

mod action_set;
mod change;
mod entry;
mod immutable_tags;
mod patterns;
mod robot;
mod snapshot;
mod time;

pub use action_set::ProjectActions;
pub use change::{AuditEntry, AuditPage, AuditQuery, ProjectChange, ProjectTransaction};
pub use entry::{ProjectEntry, ProjectGrant, RecordInfo, RecordSource, RobotEntry, RoleEntry};
pub use immutable_tags::ImmutableTagMatcher;
pub use patterns::RelativePatterns;
pub use robot::{
    ROBOT_ENTRIES_MAX, ROBOT_PREFIX, ROBOT_SECRETS_MAX, RobotAccount, RobotScope, RobotSecret,
    RobotSubject, robot_login, split_robot_login,
};
pub use snapshot::ProjectSnapshot;
pub use time::{InvalidUtcTime, UtcTime};
pub use zot_config::projects::{
    ImmutableTagRule, Project, ProjectAction, ProjectLimits, ProjectMember, ProjectPullPolicy,
    ProjectRole, ProjectVisibility, ProjectWebhook, ProjectsConfig,
};
