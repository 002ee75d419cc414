//! Garbage collection: removes the content of repositories that no tag needs any more.
//!
//! Every change that may leave something unneeded also writes a *candidate*: a row with the time,
//! the repository and the digest. Collection examines candidates that are old enough, so its cost
//! depends on what was changed, not on what is stored. A new blob is a candidate until a manifest
//! needs it. A slow [sweep](super::sweep) finds what has no candidate because a process died.
//!
//! | candidate | is removed if |
//! |---|---|
//! | manifest | no tag points to it, no index lists it, and the rules for its repository allow it (`storage.retention`) |
//! | deleted manifest | it is old enough: until then, users can restore it |
//! | blob | no manifest needs it, not even a deleted one, and no push that it may belong to is in progress |
//! | shared bytes | no repository has the blob |
//!
//! The content that a removed manifest referred to becomes a candidate in the same transaction,
//! with the same time.
//!
//! # Pushes at the same time
//!
//! Rows are removed in the version that was read *before* tags and references were. A push that
//! needs a manifest or a blob writes its row again. So either collection sees the new tag or
//! reference, or its transaction conflicts. `content/links.rs` of the engine describes the same for shared
//! bytes.
//!
//! While a backup [holds](super::hold) it back, collection removes nothing. It checks for a hold
//! before each step, because it may take long.

mod approval;
mod freed;
mod judge;
mod long_pushes;
mod plan;
mod removals;
mod remove;
mod settle;
mod untagged;

use std::{
    collections::{BTreeMap, HashSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{StreamExt, stream};
use tokio::time::{Instant, sleep};
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_ports::{Error, Result, metadata::RowChange, sessions::UploadSessionStore};
use zot_runtime::telemetry::chain;
use zot_storage::{
    ClientDeletions, ContentStore, Engine, EventOutbox, ImageLayouts, PullLog, Quotas,
    ReplicationLog, UntaggedCopies, UploadActivity, tables::CandidateTable,
};
use zot_timing::milliseconds;

use super::garbage::{GarbageCandidate, GarbageCollectionResult, UntaggedRules};
use crate::{hold::CollectionHold, reaper::BytesReaper, rules::RetentionRules, usage::ImageUsage};
use judge::RepositoryFacts;

pub use plan::GarbageCollectionPlan;
pub use removals::{PlannedRemoval, RemovalReason};

/// Candidates read at a time.
const PAGE: usize = 5000;

/// Repositories collected at a time, and candidates of each judged at a time: a remote store serves
/// many requests as fast as one.
const REPOSITORIES_AT_A_TIME: usize = 8;
const CANDIDATES_AT_A_TIME: usize = 16;

/// A store on the local disk has one writer, for which pushes wait too. So one repository is
/// collected at a time there, with few candidates at a time, and after each one the collection
/// rests as long as it took.
const LOCAL_CANDIDATES_AT_A_TIME: usize = 4;

/// Candidates of a repository whose rows are held at a time: at most 8 MiB.
const ROWS_AT_A_TIME: usize = 500;

/// How often, and after which pause, to try again to remove a file whose name a push or another
/// removal was using. Later runs do the rest.
const BUSY_RETRIES: usize = 5;
const BUSY_PAUSE: Duration = Duration::from_millis(20);

/// Removes the content of a store that no tag needs. A clone is another handle on the same store.
#[derive(Debug, Clone)]
pub struct GarbageCollector {
    /// The images that workloads use, which retention keeps too.
    pub usage: Option<Arc<dyn ImageUsage>>,
    content: ContentStore,
    /// The pulls that this process has counted. They may keep an image that looks unused.
    pulls: Arc<PullLog>,
    layouts: Arc<ImageLayouts>,
    quotas: Arc<Quotas>,
    replication: Arc<ReplicationLog>,
    events: Arc<EventOutbox>,
    client_deletions: ClientDeletions,
    untagged_copies: UntaggedCopies,
    reaper: BytesReaper,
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

impl GarbageCollector {
    /// Works on the store of an engine that has all its options.
    pub fn new(engine: &Engine) -> Self {
        Self {
            usage: None,
            content: engine.content.clone(),
            pulls: engine.pulls.clone(),
            layouts: engine.layouts.clone(),
            quotas: engine.quotas.clone(),
            replication: engine.replication.clone(),
            events: engine.events.clone(),
            client_deletions: engine.client_deletions(),
            untagged_copies: engine.untagged_copies(),
            reaper: BytesReaper::new(engine),
            activity: engine.activity.clone(),
            sessions: engine.sessions.clone(),
            remembers_deletions: Arc::default(),
            keeps_used_copies: true,
            are_scanned: false,
        }
    }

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

    /// Removes unneeded content of the repositories that this process `owns`. If a repository
    /// fails, the others are still collected. Reports what was removed from each.
    ///
    /// It does nothing without [`zot_storage::Engine::with_collection`], and until a [sweep](crate::Sweeper::sweep)
    /// has completed a store of an older release.
    #[boxed]
    pub async fn collect(
        &self,
        rules: &dyn RetentionRules,
        owns: &(dyn Fn(&RepositoryName) -> bool + Send + Sync),
        on_progress: &(dyn Fn(&RepositoryName, GarbageCollectionResult) + Send + Sync),
    ) -> Result<GarbageCollectionResult> {
        let mut collected = GarbageCollectionResult::default();
        let Some(kept_for) = self.content.kept_for else { return Ok(collected) };
        if !self.layouts.is_indexed().await? {
            return Ok(collected);
        }
        if CollectionHold::exists(&self.content).await? {
            tracing::info!(
                module = "gc",
                "a backup is copying content: garbage collection waits until a later run"
            );
            return Ok(collected);
        }
        // A use that is only in memory may keep a cached image. On a full disk this fails, and the
        // collection has to go on.
        self.pulls.save_pulls().await.ok();
        self.find_saved_uploads(kept_for).await;
        let mut failed = None;
        let has_kept_untagged = self.has_kept_untagged().await?;
        let mut pages = self.content.metadata.ids(CandidateTable::after(None), PAGE);
        loop {
            let page = pages.page().await?;
            let limit = self.content.wall.unix_ms().saturating_sub(milliseconds(kept_for));
            let has_more =
                page.len() == PAGE && page.last().is_some_and(|(since, ..)| *since <= limit);
            let mut due: BTreeMap<RepositoryName, Vec<GarbageCandidate>> = BTreeMap::new();
            for (since, name, digest) in page {
                if since <= limit && owns(&name) {
                    due.entry(name).or_default().push(GarbageCandidate { since, digest });
                }
            }
            let is_local = self.content.has_local_metadata();
            let collecting = stream::iter(due).map(|(name, candidates)| async move {
                let begun = Instant::now();
                let collected = match self.untagged_rules(rules, &name, has_kept_untagged).await {
                    Ok(untagged) => {
                        self.collect_repository(&name, untagged, untagged, candidates).await
                    }
                    Err(error) => Err(error),
                };
                if is_local {
                    sleep(begun.elapsed()).await;
                }
                (name, collected)
            });
            let mut collecting = std::pin::pin!(collecting.buffer_unordered(if is_local {
                1
            } else {
                REPOSITORIES_AT_A_TIME
            }));
            while let Some((repository, outcome)) = collecting.next().await {
                match outcome {
                    Ok(some) => {
                        collected += some;
                        on_progress(&repository, some);
                    }
                    Err(error) => {
                        tracing::warn!(%repository, error = %chain(&error), "could not collect garbage of a repository; next try with the next run");
                        failed = Some(error);
                    }
                }
            }
            if !has_more {
                return failed.map_or(Ok(collected), Err);
            }
        }
    }

    /// Collects candidates of a repository by some `rules`, and what the removed ones referred to
    /// by the rules for `referred` content.
    pub(super) async fn collect_repository(
        &self,
        name: &RepositoryName,
        mut rules: UntaggedRules,
        referred: UntaggedRules,
        mut candidates: Vec<GarbageCandidate>,
    ) -> Result<GarbageCollectionResult> {
        let mut collected = GarbageCollectionResult::default();
        let mut forgotten = HashSet::new();
        let mut deleted = Vec::new();
        let mut has_less = false;
        let mut busy = Vec::new();
        let mut retries = BUSY_RETRIES;
        let at_a_time = if self.content.has_local_metadata() {
            LOCAL_CANDIDATES_AT_A_TIME
        } else {
            CANDIDATES_AT_A_TIME
        };
        'collecting: while !candidates.is_empty() {
            let mut next = Vec::new();
            for some in candidates.chunks(ROWS_AT_A_TIME) {
                self.content.expect_sole_writer().await?;
                if !self.layouts.has_all_rows() {
                    return Err(Error::Interrupted(
                        "the metadata may have lost its last changes".into(),
                    ));
                }
                if CollectionHold::exists(&self.content).await? {
                    // The rows of the other candidates stay.
                    break 'collecting;
                }
                let found = self.find_candidates(name, some).await?;
                // An interrupted run may have removed the rest.
                has_less |= found.rows.iter().any(|rows| rows.is_gone());
                let facts = RepositoryFacts { name, tagged: &found.tagged, rules, planned: None };
                let approved = self.approved_manifests(facts, &found.rows).await?;
                let settling = stream::iter(found.rows)
                    .map(|rows| self.settle_candidate(facts, approved.as_ref(), rows));
                let settled: Vec<_> = settling.buffer_unordered(at_a_time).collect().await;
                let mut queue = Vec::new();
                for settled in settled {
                    collected += settled.collected;
                    forgotten.extend(settled.forgotten);
                    deleted.extend(settled.deletion);
                    next.extend(settled.referred);
                    if settled.is_busy {
                        // Its row stays as it is.
                        busy.push(settled.candidate);
                    } else {
                        requeue(&mut queue, name, settled.candidate, settled.later);
                    }
                }
                has_less |= collected.manifests + collected.blobs > 0;
                if has_less && next.is_empty() {
                    // Before the last candidates go: if this process dies in between, the next run
                    // finds them.
                    self.forget_repository(name).await?;
                }
                self.content.metadata.apply_each(queue).await?;
            }
            (candidates, rules) = (next_round(next), referred);
            if candidates.is_empty() && !busy.is_empty() && retries > 0 {
                retries -= 1;
                sleep(BUSY_PAUSE).await;
                candidates = std::mem::take(&mut busy);
            }
        }
        self.forget_history(name, &forgotten, deleted).await?;
        if collected.manifests + collected.blobs > 0 {
            self.layouts.wake();
            self.events.wake();
            tracing::info!(
                module = "gc", repository = %name, manifests = collected.manifests, count = collected.blobs, bytes = collected.bytes,
                "garbage collected blobs"
            );
        }
        Ok(collected)
    }
}

/// Removed manifests often refer to the same content, which is examined once.
fn next_round(mut referred: Vec<GarbageCandidate>) -> Vec<GarbageCandidate> {
    referred.sort_unstable_by_key(|candidate| (candidate.digest, candidate.since));
    referred.dedup();
    referred
}

/// Replaces the row of a candidate that is examined again `later`, and removes that of one that is
/// settled.
fn requeue(
    queue: &mut Vec<RowChange>,
    name: &RepositoryName,
    GarbageCandidate { since, digest }: GarbageCandidate,
    later: Option<u64>,
) {
    if later == Some(since) {
        return;
    }
    let key = |since| CandidateTable::key(&since, name, &digest);
    // Several candidates of one digest may move to the same time, and a transaction has each row once.
    let old = key(since).delete();
    if queue.iter().all(|change| change.key != old.key) {
        queue.push(old);
    }
    if let Some(new) = later.map(|later| key(later).put(&())) {
        queue.retain(|change| change.key != new.key);
        queue.push(new);
    }
}
