//! Adopts the storage of Distribution (`registry:2`, `registry:3`) in place.
//!
//! A *pass* reads the links of the tree and writes rows that refer to its bytes. It changes nothing in
//! the tree, so Distribution can run meanwhile, and again later. Notes record what was adopted: each
//! pass handles only what Distribution has changed since, and what clients did here stands.
//!
//! | file | has |
//! |---|---|
//! | `notes.rs` | the state, and what was adopted of each repository |
//! | `pass.rs` | a pass, which reads with `listing.rs`, `sizes.rs` and `images.rs`, and writes with `writer.rs` and `deletions.rs` |
//! | `comparison.rs` | the final comparison of `zot migrate` |
//! | `release.rs` | the end of the hold on untagged images, and the removal of the tree |
//! | `recent_writes.rs` | the signs that Distribution still runs |

mod comparison;
mod deletions;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod images;
mod lease;
mod listing;
mod notes;
mod pass;
mod recent_writes;
mod release;
mod sizes;
#[cfg(test)]
mod tests;
mod writer;

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::future::BoxFuture;
use tokio::{
    sync::Mutex,
    time::{sleep, timeout},
};
use uuid::Uuid;
use zot_graph::{FindingKind, MigrationReport};
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_ports::{
    Error, Result,
    distribution::{AdoptionState, DistributionTree, TreeOwnership},
    metadata::RowCondition,
};
use zot_runtime::telemetry::chain;
use zot_storage::{
    Engine,
    format::{
        FormatCheck, FormatNeed, SCHEMA_WITH_LEASES, forget_pulls, may_have_older_users,
        raise_format,
    },
    tables::{AdoptionTable, ProjectionMarkTable, rows::AdoptionRow},
};

use pass::AdoptionPass;
use writer::ADOPTION_MARK;

pub use pass::AdoptionContext;
pub use release::{ReleaseOptions, ReleasedContent};

/// How long a later start looks for new images before it serves. A job finishes a longer pass.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(5);

/// How often to check whether the image layouts have the adopted images.
const PROJECTED_POLL_EVERY: Duration = Duration::from_millis(500);

/// Projection marks read at a time.
const MARKS_AT_A_TIME: usize = 200;

/// The findings about content that a release would destroy.
const LOST_BY_RELEASE: [FindingKind; 5] = [
    FindingKind::Failed,
    FindingKind::Different,
    FindingKind::Schema1,
    FindingKind::Damaged,
    FindingKind::InvalidName,
];

/// The adoption of one tree by one store.
pub struct DistributionAdoption {
    engine: Engine,
    tree: Arc<dyn DistributionTree>,
    /// Asks the members of the cluster, if they share the store.
    format_check: Option<FormatCheck>,
    /// Held while this process works on the adoption.
    working: Mutex<()>,
    /// Whether this process has finished a pass.
    is_current: AtomicBool,
}

/// Reports what a pass would adopt. Needs no metadata, and changes nothing.
#[boxed]
pub async fn survey_tree(
    tree: &dyn DistributionTree,
    cx: AdoptionContext<'_>,
) -> Result<MigrationReport> {
    let state = AdoptionState::read(tree).await?.unwrap_or_default();
    AdoptionPass::new(tree, None, cx, state).await?.run().await
}

impl DistributionAdoption {
    /// Prepares the adoption. If one has begun, protects its images in rows that a rebuild has replaced.
    #[boxed]
    pub async fn open(
        engine: Engine,
        tree: Arc<dyn DistributionTree>,
        format_check: Option<FormatCheck>,
    ) -> Result<Self> {
        let adoption = Self {
            engine,
            tree,
            format_check,
            working: Mutex::default(),
            is_current: false.into(),
        };
        if let Some(state) = AdoptionState::read(&*adoption.tree).await? {
            adoption.update_row(&state).await?;
        }
        Ok(adoption)
    }

    /// Returns the location of the tree, for people.
    pub fn location(&self) -> String {
        self.tree.location()
    }

    /// Returns whether any pass has ended.
    #[boxed]
    pub async fn has_adopted(&self) -> Result<bool> {
        Ok(AdoptionState::read(&*self.tree).await?.is_some_and(|state| state.ended > 0))
    }

    /// Returns whether the adoption cannot begin yet: it raises the format of the store, which members
    /// of an earlier release may still use. A node knows their releases only once it has joined them.
    #[boxed]
    pub async fn awaits_upgrade(&self) -> Result<bool> {
        let is_refused = |check: &FormatCheck| check(SCHEMA_WITH_LEASES).is_err();
        Ok(self.format_check.as_ref().is_some_and(is_refused)
            && AdoptionState::read(&*self.tree).await?.is_none()
            && may_have_older_users(&*self.engine.content.metadata, SCHEMA_WITH_LEASES).await?)
    }

    /// Adopts the tree before a registry serves it. Returns nothing if no pass was needed, or if it is
    /// left to [`Self::catch_up`].
    #[boxed]
    pub async fn adopt_at_start(&self, cx: AdoptionContext<'_>) -> Result<Option<MigrationReport>> {
        if self.lacks_images().await? {
            // A start does not wait for the writer guard, which has just admitted this process.
            return self
                .with_lease(Box::pin(async {
                    // Another process may have done it meanwhile.
                    if self.lacks_images().await? { self.serving_pass(cx).await } else { Ok(None) }
                }))
                .await;
        }
        if !self.engine.content.has_local_metadata() {
            return Ok(None);
        }
        // Distribution may have run since the last start. A failure must not stop what works.
        let Ok(passed) = timeout(CATCH_UP_WITHIN, self.catch_up(cx)).await else { return Ok(None) };
        Ok(passed.unwrap_or_else(|error| {
            tracing::warn!(error = %chain(&error), "could not look for new images in Distribution's storage, trying again later");
            None
        }))
    }

    /// Adopts what Distribution has stored since the last pass, unless this process has made one.
    #[boxed]
    pub async fn catch_up(&self, cx: AdoptionContext<'_>) -> Result<Option<MigrationReport>> {
        if self.is_current.load(Ordering::Relaxed) {
            return Ok(None);
        }
        self.exclusively(Box::pin(self.serving_pass(cx))).await
    }

    /// Adopts what a Distribution that still runs has stored. Writes nothing if that is nothing.
    #[boxed]
    pub async fn follow(&self, cx: AdoptionContext<'_>) -> Result<Option<MigrationReport>> {
        let new = survey_tree(&*self.tree, cx).await?;
        if new.added_tags + new.added_manifests == 0 {
            return Ok(None);
        }
        self.exclusively(Box::pin(self.serving_pass(cx))).await
    }

    /// Makes a pass and compares every tag and digest. Returns nothing if the tree has no repositories.
    #[boxed]
    pub async fn migrate(&self, cx: AdoptionContext<'_>) -> Result<Option<MigrationReport>> {
        self.exclusively(Box::pin(self.pass(cx, true))).await
    }

    /// Waits until the image layouts have the images of the last pass, and notes that. Notes nothing
    /// while a file takes the place of one.
    #[boxed]
    pub async fn note_projection(&self) -> Result<()> {
        let Some(state) = AdoptionState::read(&*self.tree).await? else { return Ok(()) };
        let is_pending = state.projected < state.ended && state.ended == state.begun;
        if !is_pending || self.update_row(&state).await? != state.lineage {
            return Ok(());
        }
        while let Some(name) = self.marked_repository().await? {
            if self.engine.layouts.is_obstructed(&name).await? {
                return Ok(());
            }
            sleep(PROJECTED_POLL_EVERY).await;
        }
        let noting = async {
            let Some(current) = AdoptionState::read(&*self.tree).await? else { return Ok(()) };
            let projected = current.projected.max(state.ended);
            AdoptionState { projected, ..current }.write(&*self.tree).await
        };
        self.exclusively(Box::pin(noting)).await
    }

    /// Lets garbage collection and retention remove adopted images that have no tag. Returns nothing if
    /// no adoption has begun.
    #[boxed]
    pub async fn release_untagged(
        &self,
        cx: AdoptionContext<'_>,
        is_dry_run: bool,
    ) -> Result<Option<ReleasedContent>> {
        let releasing = async {
            let Some(state) = AdoptionState::read(&*self.tree).await? else { return Ok(None) };
            if !is_dry_run {
                let state = AdoptionState { are_untagged_released: true, ..state };
                state.write(&*self.tree).await?;
                self.update_row(&state).await?;
            }
            let manifests = release::unpin_all(&self.engine, &*self.tree, cx, is_dry_run).await?;
            Ok(Some(ReleasedContent { manifests, ..Default::default() }))
        };
        self.exclusively(Box::pin(releasing)).await
    }

    /// Removes the tree, after a last pass. Refuses if that leaves anything out, or if Distribution may
    /// still run. Returns nothing if no adoption has begun.
    #[boxed]
    pub async fn release_storage(
        &self,
        cx: AdoptionContext<'_>,
        ReleaseOptions { is_dry_run, is_forced, is_source_stopped }: ReleaseOptions,
    ) -> Result<Option<ReleasedContent>> {
        let content = &self.engine.content;
        let tree = &*self.tree;
        let releasing = async {
            if AdoptionState::read(tree).await?.is_none() {
                return Ok(None);
            }
            let report = match is_dry_run {
                true => survey_tree(tree, cx).await?,
                false => self.pass(cx, true).await?.unwrap_or_default(),
            };
            if is_dry_run && report.added_manifests > 0 {
                return Err(Error::remote(
                    format!("plan the release of `{}`", tree.location()),
                    "it has images that are not adopted yet: run `zot migrate` first",
                ));
            }
            let lost = report.count(&LOST_BY_RELEASE);
            if lost > 0 && !is_forced {
                return Err(Error::remote(
                    format!("release `{}`", tree.location()),
                    format!(
                        "the content of {lost} findings is not adopted and would be lost: `zot migrate` lists them, and `--force` deletes them"
                    ),
                ));
            }
            if !is_source_stopped {
                recent_writes::expect_none(tree, content.wall.unix_ms()).await?;
            }
            if is_dry_run {
                return release::remove_tree(&self.engine, tree, cx, true).await.map(Some);
            }
            content.expect_sole_writer().await?;
            let state = AdoptionState::read(tree).await?.unwrap_or_default();
            AdoptionState { storage: TreeOwnership::Releasing, ..state.clone() }
                .write(tree)
                .await?;
            let released = release::remove_tree(&self.engine, tree, cx, false).await?;
            // No later pass may take the removal for deletions by clients.
            AdoptionState { storage: TreeOwnership::Released, is_served: true, ..state }
                .write(tree)
                .await?;
            Ok(Some(released))
        };
        self.exclusively(Box::pin(releasing)).await
    }

    /// Does `work` unless there is a second writer. The notes are in the bucket, so after a pass of a
    /// staging copy, production would skip the images that only the copy has adopted.
    async fn exclusively<T: Send>(&self, work: BoxFuture<'_, Result<T>>) -> Result<T> {
        self.engine.content.expect_sole_writer().await?;
        self.with_lease(work).await
    }

    async fn with_lease<T: Send>(&self, work: BoxFuture<'_, Result<T>>) -> Result<T> {
        let _one = self.working.lock().await;
        let content = &self.engine.content;
        if content.has_local_metadata() {
            work.await
        } else {
            lease::with_lease(&*content.metadata, work).await
        }
    }

    /// Whether the rows may lack images of the tree, so that no request may be served.
    async fn lacks_images(&self) -> Result<bool> {
        let Some(state) = AdoptionState::read(&*self.tree).await? else { return Ok(true) };
        let are_rows_lost = self.update_row(&state).await? != state.lineage;
        Ok(!state.is_served || (are_rows_lost && state.projected < state.begun))
    }

    /// Makes a pass for a registry that serves the images from then on.
    async fn serving_pass(&self, cx: AdoptionContext<'_>) -> Result<Option<MigrationReport>> {
        let report = self.pass(cx, false).await?;
        if let Some(state) = AdoptionState::read(&*self.tree).await?.filter(|it| !it.is_served) {
            // Clients have pulled from Distribution since the first pass.
            forget_pulls(&*self.engine.content.metadata).await?;
            AdoptionState { is_served: true, ..state }.write(&*self.tree).await?;
        }
        self.is_current.store(true, Ordering::Relaxed);
        Ok(report)
    }

    #[boxed]
    async fn pass(
        &self,
        cx: AdoptionContext<'_>,
        compares: bool,
    ) -> Result<Option<MigrationReport>> {
        let tree = &*self.tree;
        let before = AdoptionState::read(tree).await?.unwrap_or_default();
        if before.storage == TreeOwnership::Releasing {
            tracing::warn!(
                place = tree.location(),
                "the release of Distribution's storage was interrupted: `zot migrate --release storage` finishes it"
            );
            return Ok(None);
        }
        if tree.repositories(1).await?.is_empty() {
            return Ok(None);
        }
        if self.awaits_upgrade().await? {
            return Err(Error::remote(
                format!("adopt `{}`", tree.location()),
                "members of an earlier release may use this store, and could not read it afterwards: upgrade all nodes, \
                 and start them; they adopt it then",
            ));
        }
        // A tree that has repositories after its release is in use again.
        let mut state =
            AdoptionState { begun: before.begun + 1, storage: TreeOwnership::Kept, ..before };
        let mut pass = AdoptionPass::new(tree, Some(&self.engine), cx, state.clone()).await?;
        let lineage = self.update_row(&state).await?;
        pass.state.lineage = lineage;
        state.write(tree).await?;
        let mut report = pass.run().await?;
        (state.ended, state.lineage) = (state.begun, lineage);
        state.write(tree).await?;
        if report.added_blobs > 0 && self.engine.layouts.is_indexed().await? {
            self.engine.quotas.recount_quotas(Duration::ZERO).await?;
        }
        if compares {
            report.merge(comparison::compare(&pass, &self.engine).await?);
            // A few dangling links are normal.
            if report.count(&[FindingKind::DanglingLink, FindingKind::MissingBlob])
                > report.equal_manifests
            {
                let detail = "most links name bytes that are absent: check that `blobs` is mounted and complete";
                report.note(FindingKind::Failed, tree.location(), detail);
            }
        }
        Ok(Some(report))
    }

    /// Writes the row of the adoption if it is absent or outdated. Returns the lineage of the rows.
    async fn update_row(&self, state: &AdoptionState) -> Result<u64> {
        let metadata = &*self.engine.content.metadata;
        loop {
            let found = metadata.read(AdoptionTable::key()).await?;
            let known = found.as_deref().copied();
            let lineage = known.map_or_else(|| Uuid::new_v4().as_u64_pair().1, |row| row.lineage);
            let row = AdoptionRow { lineage, holds_pinned: !state.are_untagged_released };
            if known == Some(row) {
                return Ok(lineage);
            }
            // Earlier releases know neither the places of adopted bytes nor pins.
            let need = FormatNeed::Content(SCHEMA_WITH_LEASES, "content adopted from Distribution");
            raise_format(metadata, None, need).await?;
            let change = AdoptionTable::key()
                .put_if(RowCondition::unchanged(found.map(|it| it.version)), &row);
            if metadata.apply([change]).await? {
                return Ok(lineage);
            }
        }
    }

    /// Returns a repository with an adopted image that the projector has yet to handle.
    async fn marked_repository(&self) -> Result<Option<RepositoryName>> {
        let mut marks =
            self.engine.content.metadata.rows(ProjectionMarkTable::after(None), MARKS_AT_A_TIME);
        while let Some(((name, _), mark)) = marks.next().await? {
            if mark.value.0 == ADOPTION_MARK {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }
}

impl fmt::Debug for DistributionAdoption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DistributionAdoption").field("tree", &self.tree).finish_non_exhaustive()
    }
}
