//! Authorization. Policies are compiled once, and decisions are pure.

mod condition;
mod policy;
mod project_rights;
mod requested_action;
mod rules;

pub use policy::{AccessDecision, AccessPolicy, PullPolicyLayer, ReportGrants};
pub use project_rights::{ProjectRights, is_auditor};
pub use requested_action::RequestedAction;
pub use zot_config::http::access_control::RepositoryAction;

pub use crate::identity::{AccessScope, ActionSet, ScopeTarget};
