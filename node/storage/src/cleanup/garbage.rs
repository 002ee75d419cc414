//! The rules, candidates and results that retention and garbage collection share.

use std::{ops::AddAssign, time::Duration};

use zot_oci::Digest;

/// Content that a repository may not need any more since a time, in milliseconds since the Unix
/// epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct GarbageCandidate {
    pub(super) since: u64,
    pub(super) digest: Digest,
}

/// The rules for manifests of a repository that no tag points to and no index lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UntaggedRules {
    /// Whether they are removed (`deleteUntagged`).
    pub are_removed: bool,
    /// Whether referrers are removed when their subject is gone (`deleteReferrers`).
    pub removes_referrers: bool,
    /// How long they stay (`retention.delay`).
    pub kept_for: Duration,
}

/// The removed content.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct GarbageCollectionResult {
    /// Manifests.
    pub manifests: usize,
    /// Blobs, counted once for each repository that had them.
    pub blobs: usize,
    /// Freed bytes.
    pub bytes: u64,
}

impl AddAssign for GarbageCollectionResult {
    fn add_assign(&mut self, other: Self) {
        self.manifests += other.manifests;
        self.blobs += other.blobs;
        self.bytes += other.bytes;
    }
}
