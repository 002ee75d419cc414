//! Changes of the space that repositories use.

use std::time::Duration;

/// How long changes are gathered before they are stored, and how old the known usage may be.
pub(super) const GATHERED_FOR: Duration = Duration::from_secs(1);

/// Bytes that content added to a quota and removed from it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct SpaceChange {
    pub(super) added: u64,
    pub(super) removed: u64,
}
