//! Authorization. Policies are compiled once, and decisions are pure.

mod condition;
mod policy;
mod rules;

pub use policy::{AccessDecision, AccessPolicy, RequestedAction};
pub use zot_config::http::access_control::RepositoryAction;

pub use crate::identity::{AccessScope, ActionSet, ScopeTarget};
