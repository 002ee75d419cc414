//! The rules, candidates and results that retention and garbage collection share.

use std::{collections::HashSet, ops::AddAssign, time::Duration};

use zot_oci::{Digest, RepositoryName};
use zot_ports::Result;
use zot_storage::{ContentStore, tables::TagTable};
use zot_timing::milliseconds;

/// Tags read at a time.
const TAGS_AT_A_TIME: usize = 5000;

/// Content that a repository may not need any more since a time, in milliseconds since the Unix
/// epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct GarbageCandidate {
    pub(crate) since: u64,
    pub(crate) digest: Digest,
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

/// The time that is `later` than `unix_ms`.
pub(crate) fn after(unix_ms: u64, later: Duration) -> u64 {
    unix_ms.saturating_add(milliseconds(later))
}

/// Returns the manifests that tags of a repository point to.
pub(crate) async fn tagged_manifests(
    content: &ContentStore,
    name: &RepositoryName,
) -> Result<HashSet<Digest>> {
    let mut tagged = HashSet::new();
    let mut rows = content.metadata.rows(TagTable::in_repository(name), TAGS_AT_A_TIME);
    while let Some((_, row)) = rows.next().await? {
        tagged.insert(row.target()?);
    }
    Ok(tagged)
}
