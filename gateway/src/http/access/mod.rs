//! Checks a client's permissions, denies what they do not allow, and passes them on to nodes.

pub(super) mod client_rights;
pub(super) mod fail_delay;
pub(super) mod private_upstream;
pub(super) mod project_service;
pub(super) mod sender;
pub(super) mod vouch;
