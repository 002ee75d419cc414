//! Compares the rows with all image layouts in a bucket: after each start, and when the store of
//! the rows may have lost its last changes.
//!
//! The metadata can be older than the bucket, because an operator restored a backup, or because
//! Redis lost changes in a failover. Then images are missing that only the layouts list. Until all
//! layouts are compared,
//!
//! - a request waits until the layout of its repository is, so that clients do not miss an image or
//!   get an older one, and
//! - nothing is removed: bytes of a missing image look unneeded. Repositories share bytes, so each
//!   process compares the layouts of all, those that it projects first.
//!
//! A process that finds missing images rewrites the schema's row. So the others, which may have
//! compared before, notice it before they remove anything.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, OnceCell},
    time::{Instant, sleep, timeout},
};
use zot_oci::RepositoryName;
use zot_runtime::{tasks::spawn, telemetry::chain};
use zot_timing::ExponentialBackoff;

use super::{PAUSE_AFTER_ERROR, POLL_EVERY, Projector};
use crate::{
    Result,
    format::forget_pulls,
    image_layouts::rebuild::{IndexComparisonDepth, TakenOver},
    tables::SchemaTable,
};

/// How long a request waits for the comparison of its repository. Then it gets what the rows have:
/// clients can pull while the bucket does not respond.
const COMPARED_WITHIN: Duration = Duration::from_secs(3);

/// The repositories that were compared before all were. Unlike with `DeduplicatedTasks`, the result
/// of each is kept.
type Compared = HashMap<RepositoryName, Arc<OnceCell<bool>>>;

/// The pauses between attempts that fail.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff::new(PAUSE_AFTER_ERROR, Duration::from_secs(600));

/// Layouts compared at a time.
const LAYOUTS_AT_A_TIME: usize = 16;

/// How far the rows are compared with the image layouts.
#[derive(Debug, Default)]
pub(super) struct LayoutComparison {
    /// One more than the losses of the metadata store for which all layouts were compared; zero if
    /// they have to be compared.
    complete_for: AtomicU64,
    /// The version of the schema's row for which they were compared.
    schema: Mutex<Option<u64>>,
    /// The losses for which the first repositories were compared, and whether that succeeded for
    /// each. Requests wait for those that are in progress.
    first: Mutex<(u64, Compared)>,
    /// Images that the rows lacked, and their repositories, as far as the log does not say it yet.
    found: Mutex<(usize, usize)>,
    /// The last index that this process wrote, by its repository and time.
    written: Mutex<Option<(RepositoryName, u64)>>,
    /// Held while all are compared.
    comparing: tokio::sync::Mutex<()>,
    /// Signals that a comparison may be due.
    due: Notify,
}

impl LayoutComparison {
    /// Makes all layouts be compared again, because the rows may be older than any of them.
    fn begin_again(&self) {
        self.complete_for.store(0, Ordering::Release);
        self.due.notify_one();
    }

    /// The comparison of one repository, for these losses of the metadata store.
    fn repository(&self, name: &RepositoryName, losses: u64) -> Arc<OnceCell<bool>> {
        let mut first = self.first.lock();
        if first.0 != losses {
            *first = (losses, Compared::new());
        }
        first.1.entry(name.clone()).or_default().clone()
    }

    /// Whether one repository was compared for these losses.
    fn has(&self, name: &RepositoryName, losses: u64) -> bool {
        let first = self.first.lock();
        first.0 == losses && first.1.get(name).and_then(|compared| compared.get()) == Some(&true)
    }
}

impl Projector {
    /// Whether the rows have everything that the image layouts list, as far as this process knows.
    /// Otherwise, nothing may be removed.
    pub(crate) fn is_compared(&self) -> bool {
        self.layouts.has_stamps()
            || self.comparison.complete_for.load(Ordering::Acquire)
                == self.content.metadata.losses() + 1
    }

    /// Waits until the rows of a repository have everything that its image layout lists, but not
    /// for long.
    pub(crate) async fn compare(self: &Arc<Self>, name: &RepositoryName) {
        if self.is_compared() {
            return;
        }
        self.comparison.due.notify_one();
        let compared = self.comparison.repository(name, self.content.metadata.losses());
        let comparing = compared.get_or_init(async || {
            let (this, name) = (self.clone(), name.clone());
            // In a task of its own: if the client disconnects, the repository must not stay half
            // read.
            let taking = spawn(async move {
                this.compare_one(&name, IndexComparisonDepth::Quick).await.is_ok()
            });
            timeout(COMPARED_WITHIN, taking).await.is_ok_and(|ended| ended.unwrap_or_default())
        });
        comparing.await;
    }

    async fn compare_one(
        &self,
        name: &RepositoryName,
        depth: IndexComparisonDepth<'_>,
    ) -> Result<()> {
        let compared = self.importer.take_over(name, depth).await;
        let taken = compared.inspect_err(|error| {
            tracing::warn!(repository = %name, error = %chain(error), "could not compare an image layout with the metadata; trying again");
        })?;
        self.note_taken(taken);
        Ok(())
    }

    /// Notes what was taken over from one repository. If the rows lacked images, the other
    /// repositories may lack some too.
    pub(super) fn note_taken(&self, TakenOver { any, newer }: TakenOver) {
        if newer > 0 {
            let mut found = self.comparison.found.lock();
            *found = (found.0 + newer, found.1 + 1);
            self.comparison.begin_again();
        }
        if any {
            self.wake();
        }
    }

    /// Notes the index that this process wrote last.
    pub(super) fn note_written(&self, name: &RepositoryName, as_of_unix_ms: u64) {
        *self.comparison.written.lock() = Some((name.clone(), as_of_unix_ms));
    }

    /// Compares all layouts in the bucket with the rows, if that is due, or `anyway`. Fails if a
    /// layout cannot be read at the moment.
    pub(crate) async fn compare_all(&self, anyway: bool) -> Result<()> {
        if self.layouts.has_stamps() {
            return Ok(());
        }
        let _one = self.comparison.comparing.lock().await;
        let (losses, schema) = (self.content.metadata.losses(), self.schema_version().await?);
        if !anyway && self.is_compared() && *self.comparison.schema.lock() == schema {
            return Ok(());
        }
        let begun = Instant::now();
        let mut names = self.layouts.repositories().await?;
        names.sort_by_cached_key(|name| !self.content.is_responsible_for(name));
        if !names.is_empty() && !anyway {
            tracing::info!(
                repositories = names.len(),
                "comparing the metadata with the image layouts in the bucket; until that is done, nothing is removed as garbage"
            );
        }
        let first =
            names.iter().filter(|name| !self.comparison.has(name, losses)).cloned().collect();
        self.compare_each(first, IndexComparisonDepth::Quick, losses).await?;
        if self.comparison.found.lock().0 > 0 {
            // The copy of the metadata may have been made while clients pushed. Then it knows
            // indexes and lacks their images.
            self.compare_each(names.clone(), IndexComparisonDepth::Thorough, losses).await?;
        }
        self.repair_indexes(&names).await?;
        self.end_comparison(losses, schema).await?;
        tracing::debug!(
            seconds = begun.elapsed().as_secs_f32(),
            "compared the metadata with the image layouts in the bucket"
        );
        Ok(())
    }

    async fn compare_each(
        &self,
        names: Vec<RepositoryName>,
        depth: IndexComparisonDepth<'_>,
        losses: u64,
    ) -> Result<()> {
        let comparing = stream::iter(names).map(async |name| {
            let compared = self.comparison.repository(&name, losses);
            // A request may be comparing it.
            let is_done = matches!(depth, IndexComparisonDepth::Quick)
                && *compared
                    .get_or_init(async || self.compare_one(&name, depth).await.is_ok())
                    .await;
            if is_done { Ok(()) } else { self.compare_one(&name, depth).await }
        });
        // One that fails does not keep the others waiting.
        comparing
            .buffer_unordered(LAYOUTS_AT_A_TIME)
            .fold(Ok(()), async |all: Result<()>, one| all.and(one))
            .await
    }

    /// Ends a comparison for which the metadata store had these `losses` and this `schema`. Says
    /// what was missing.
    async fn end_comparison(&self, losses: u64, mut schema: Option<u64>) -> Result<()> {
        let (images, repositories) = *self.comparison.found.lock();
        if images > 0 {
            // Clients may have pulled the images every day. And processes that have compared before
            // notice the new row.
            forget_pulls(self.content.metadata.as_ref()).await?;
            schema = self.schema_version().await?;
            tracing::warn!(
                images,
                repositories,
                "the metadata is older than the bucket: adopted {images} images of {repositories} repositories that it lacked. Images that were deleted \
                 since may be back. API keys and other user records that were created since are lost: users have to create them again"
            );
        }
        *self.comparison.found.lock() = (0, 0);
        *self.comparison.first.lock() = (losses, Compared::new());
        *self.comparison.schema.lock() = schema;
        self.comparison.complete_for.store(losses + 1, Ordering::Release);
        Ok(())
    }

    async fn schema_version(&self) -> Result<Option<u64>> {
        Ok(self.content.metadata.read(SchemaTable::key()).await?.map(|row| row.version))
    }

    /// Compares all layouts whenever that is due, until the future is dropped.
    pub(super) async fn keep_comparing(&self) {
        if self.layouts.has_stamps() {
            if let Err(error) = self.repair_indexes(&[]).await {
                tracing::warn!(error = %chain(&error), "could not check for missing image layouts; the next scrub checks again");
            }
            return std::future::pending().await;
        }
        let mut backoff = BACKOFF;
        loop {
            if let Err(error) = self.compare_all(false).await {
                tracing::warn!(
                    error = %chain(&error),
                    "could not compare the metadata with the image layouts in the bucket, trying again; until then, nothing is removed as garbage"
                );
                sleep(backoff.next_pause()).await;
                continue;
            }
            backoff.reset();
            while self.is_compared() && !self.went_back().await {
                timeout(POLL_EVERY, self.comparison.due.notified()).await.ok();
            }
        }
    }

    /// Whether the rows are older than the last index that this process wrote: an operator replaced
    /// them by a copy while the registry runs.
    async fn went_back(&self) -> bool {
        let Some((name, as_of_unix_ms)) = self.comparison.written.lock().clone() else {
            return false;
        };
        // An absent row means that the repository was removed. If the store does not respond, the
        // next check finds out.
        let Ok(Some(home)) = self.importer.home(&name).await else { return false };
        let went_back = home.as_of_unix_ms() < as_of_unix_ms;
        if went_back {
            *self.comparison.written.lock() = None;
            self.comparison.begin_again();
        }
        went_back
    }
}
