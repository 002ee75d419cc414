//! Cleanup: removes what nothing refers to any more. Whatever decides that something may go belongs
//! here, garbage collection included.
//!
//! | file | removes |
//! |---|---|
//! | `retention/` | tags and untagged manifests that the policy of a repository does not keep |
//! | `copies.rs` | images that were copied from upstreams, if they take too much space |
//! | `collect/` | content that no tag needs any more: garbage collection |
//! | `sweep.rs` | nothing itself: finds content that garbage collection has missed |
//! | `files.rs` | files of a local store that no row refers to |
//! | `places.rs` | bytes that no row refers to |
//! | `round.rs` | the same, for all bytes in a remote store: it lists them one result page at a time |
//! | `hold.rs` | nothing: keeps the others from removing content while a backup copies it |
//! | `operations.rs` | rows of operations that ended long ago |
//!
//! `engine/uploads/expiry.rs` ends uploads whose clients are gone.
//!
//! Ports list and delete; they decide nothing. Cleanup runs in the background, in several processes
//! at once, and any of them may pause at any point and continue much later. So two rules hold for
//! everything here:
//!
//! - *A missing row is no reason to remove bytes*: a push stores bytes first and commits their rows
//!   later. Bytes are condemned first, see [`places`].
//! - *Each decision is a conditional commit*. A process that another one has overtaken loses the
//!   commit and removes nothing.

mod collect;
mod copies;
mod files;
mod garbage;
mod hold;
mod operations;
pub(crate) mod places;
mod retention;
mod round;
mod sweep;

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use zot_ports::sessions::UploadSessionStore;

use crate::{
    ContentStore, Engine,
    client_deletions::ClientDeletions,
    cooldowns::Cooldowns,
    engine::{ManifestWriter, UploadActivity},
    events::EventOutbox,
    image_layouts::ImageLayouts,
    immutable_tags::ImmutableTags,
    pulls::PullLog,
    quota::{CacheSize, Quotas},
    replication::ReplicationLog,
    untagged_copies::UntaggedCopies,
};

/// The target of log lines about removals, which the audit log gets too:
/// `zot_runtime::telemetry::AUDITED`.
pub(crate) const AUDITED: &str = "zot_audited";
/// The target of those that only the audit log gets.
const AUDITED_ONLY: &str = "zot_audited_only";

pub use collect::{GarbageCollectionPlan, PlannedRemoval, RemovalReason};
pub use copies::TrimmedCopies;
pub use garbage::{GarbageCollectionResult, UntaggedRules};
pub use hold::CollectionHold;
pub use retention::{
    KnownTimes, RetentionDecision, RetentionHold, RetentionResult, RetentionRules, RulesInForce,
    TagDecision, rules_id,
};
pub use round::UnreferencedBytes;
pub use sweep::SweepResult;

/// Removes the content of a store that nothing needs: what retention does not keep, copies of
/// upstream images that take too much space, and garbage.
///
/// A clone is another handle on the same store.
#[derive(Debug, Clone)]
pub struct GarbageCollector {
    content: ContentStore,
    /// The pulls that this process has counted. They may keep an image that looks unused.
    pulls: Arc<PullLog>,
    layouts: Arc<ImageLayouts>,
    quotas: Arc<Quotas>,
    cache_size: Arc<CacheSize>,
    replication: Arc<ReplicationLog>,
    immutable_tags: Arc<ImmutableTags>,
    manifest_writer: ManifestWriter,
    cooldowns: Cooldowns,
    client_deletions: ClientDeletions,
    untagged_copies: UntaggedCopies,
    events: Arc<EventOutbox>,
    /// The uploads in progress, which keep the earlier blobs of their pushes.
    activity: Arc<UploadActivity>,
    sessions: Arc<dyn UploadSessionStore>,
    /// Whether copies of upstream images must not restore what clients deleted.
    remembers_deletions: Arc<AtomicBool>,
    /// Whether use keeps cached images that have no tag. It does not in a plan of their removal.
    keeps_used_copies: bool,
    /// Whether images are scanned for vulnerabilities.
    are_scanned: bool,
}

impl Engine {
    /// Returns what removes unneeded content from the store of this engine. Call it once the engine
    /// has all its options.
    pub fn collector(&self) -> GarbageCollector {
        GarbageCollector {
            content: self.content.clone(),
            pulls: Arc::clone(&self.pulls),
            layouts: self.layouts.clone(),
            quotas: self.quotas.clone(),
            cache_size: self.cache_size.clone(),
            replication: self.replication.clone(),
            immutable_tags: self.immutable_tags.clone(),
            events: self.events.clone(),
            manifest_writer: self.manifest_writer(),
            cooldowns: self.cooldowns(),
            client_deletions: self.client_deletions(),
            untagged_copies: self.untagged_copies(),
            activity: Arc::clone(&self.activity),
            sessions: Arc::clone(&self.sessions),
            remembers_deletions: Arc::default(),
            keeps_used_copies: true,
            are_scanned: false,
        }
    }
}

impl GarbageCollector {
    /// Remembers what clients deleted after its images are gone: see [`ClientDeletions::was_deleted`].
    #[must_use]
    pub fn with_deletions(self, remembers_deletions: bool) -> Self {
        Self { remembers_deletions: Arc::new(remembers_deletions.into()), ..self }
    }

    /// Changes what [`Self::with_deletions`] has set, in all handles.
    pub fn remember_deletions(&self, remembers_deletions: bool) {
        self.remembers_deletions.store(remembers_deletions, Ordering::Relaxed);
    }

    /// Forgets the vulnerabilities of images that it removes.
    #[must_use]
    pub fn with_scans(self, are_scanned: bool) -> Self {
        Self { are_scanned, ..self }
    }
}
