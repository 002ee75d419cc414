//! The parts of a request, and the requests that have to wait for startup.

pub(super) mod body;
pub(super) mod condition;
pub(super) mod content_range;
pub(super) mod described;
pub(super) mod early;
pub(super) mod forwarded;
pub(super) mod id;
pub(super) mod lent_body;
pub(super) mod namespace;
