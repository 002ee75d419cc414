//! Projection: keeps the OCI image layout of every repository up to date with its rows, shortly
//! after each change.
//!
//! Every transaction that changes a repository also writes a *mark*
//! ([`crate::tables::ProjectionMarkTable`]). The projector copies the marked content into the
//! layout, writes a new `index.json`, and removes the marks. So a crash loses no change, and many
//! pushes to one repository share one rewrite of its index.
//!
//! # Several processes
//!
//! When a repository changes its owner, two processes may project it at the same time. Two rules
//! keep its index correct:
//!
//! - A mark is removed only in the version that was read *before* the rows were. So the mark of a
//!   change that the projector did not see stays.
//! - A slow projector may overwrite a newer index, whose marks are gone, with what it read long
//!   ago. So each projector reads the rows again after it has written, and leaves a new mark if
//!   they have changed.
//!
//! One gap remains. A process that is that slow and dies before it reads the rows again leaves an
//! old index until the repository's next change. This only matters if all rows are lost before
//! then.

mod blobs;
mod change;
mod comparison;

mod journal;

mod missing;
mod round;
mod unshown;

use std::{
    fmt,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use tokio::sync::{Mutex, Notify};
use zot_oci::RepositoryName;
use zot_ports::layouts::LayoutStore;
use zot_runtime::{tasks::spawn, telemetry::chain};
use zot_timing::ExpiringCache;

use super::rebuild::{IndexComparisonDepth, LayoutImporter, RepositoryLocks};
use crate::{
    Error, Result, content::ContentStore, format::forget_pulls, immutable_tags::ImmutableTags,
    tables::RepositoryTable,
};
use comparison::LayoutComparison;
use journal::PushJournal;
use round::{ProjectionRound, RemainingMarks};

pub use unshown::project_offline;
pub(crate) use unshown::project_with;

/// A round begins no further repository after this many marks. It never ends within a repository,
/// whose index it would then write again and again, with entries that the layout lacks.
const ROUND_MARKS: usize = 20_000;

/// The shortest pause between two rounds, in which changes accumulate.
const PAUSE_MIN: Duration = Duration::from_millis(500);

/// The pause after a round is this many times as long as the round. So rewriting large indexes
/// takes a limited share of one core.
const PAUSE_FACTOR: u32 = 20;

/// The longest pause, which limits how old a layout can be.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// How often to poll for marks of other processes, if several share the stores.
const POLL_EVERY: Duration = Duration::from_secs(30);

/// The pause after a round that failed.
const PAUSE_AFTER_ERROR: Duration = Duration::from_secs(5);

/// How often to check whether the immutable tag rules are known, while layouts wait for them.
const CHECK_RULES_EVERY: Duration = Duration::from_secs(1);

/// How often a file in the place of a layout is logged, and how many such files are remembered.
const OBSTACLE_LOGGED_EVERY: Duration = Duration::from_secs(3600);
const OBSTACLES_MAX: usize = 1024;

/// Updates image layouts from marks.
pub(crate) struct Projector {
    content: ContentStore,
    pub(crate) layouts: Arc<dyn LayoutStore>,

    /// Takes over changes that other tools make to the layouts.
    pub(crate) importer: LayoutImporter,
    changed: Notify,
    /// Held during a round, so that only one runs at a time.
    round: Mutex<()>,
    /// Held while an unknown layout is read into rows, so that concurrent requests do not all read
    /// it.
    finding: Mutex<()>,
    /// Layouts that have changed while the registry was not running, until they are imported.
    pub(crate) unimported: parking_lot::Mutex<Vec<RepositoryName>>,
    comparison: LayoutComparison,
    journal: PushJournal,
    /// The layouts, as they may be written while the rows are gone.
    pub(crate) rescue_layouts: OnceLock<Arc<dyn LayoutStore>>,
    logged_obstacles: parking_lot::Mutex<ExpiringCache<String, ()>>,
}

impl fmt::Debug for Projector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Projector").field("layouts", &self.layouts).finish_non_exhaustive()
    }
}

impl Projector {
    pub(crate) fn new(content: ContentStore, layouts: Arc<dyn LayoutStore>) -> Self {
        let importer = LayoutImporter {
            immutable_tags: ImmutableTags::new(content.clone()),
            content: content.clone(),
            layouts: layouts.clone(),
            catching_up: RepositoryLocks::default(),
        };
        Self {
            content,
            layouts,
            importer,
            changed: Notify::new(),
            round: Mutex::new(()),
            finding: Mutex::new(()),
            unimported: parking_lot::Mutex::default(),
            comparison: LayoutComparison::default(),
            journal: PushJournal::default(),
            rescue_layouts: OnceLock::new(),
            logged_obstacles: parking_lot::Mutex::new(ExpiringCache::new(OBSTACLES_MAX)),
        }
    }

    /// Looks for the image layout of a repository that has no rows, and reads it into rows. Returns
    /// whether the repository exists now.
    ///
    /// Only for layouts on the local disk: in a bucket, each request for a missing repository would
    /// cost a request to S3.
    pub(crate) async fn find(self: &Arc<Self>, name: &RepositoryName) -> Result<bool> {
        if self.layouts.index_stamp(name).await?.is_none() {
            return Ok(false);
        }
        let _one = self.finding.lock().await;
        let (this, name) = (self.clone(), name.clone());
        // Runs in a task of its own: if the client disconnects, the repository must not stay half
        // read.
        let found = spawn(async move {
            if this.importer.take_over(&name, IndexComparisonDepth::Quick).await?.any {
                // Clients may have pulled its images every day where they were before.
                forget_pulls(this.content.metadata.as_ref()).await?;
            }
            this.wake();
            this.content.metadata.exists(RepositoryTable::key(&name)).await
        });
        found.await.map_err(|error| Error::Interrupted(error.into()))?
    }

    /// Whether a foreign file takes the place of a repository's layout. Its marks stay until the file
    /// is gone.
    pub(crate) async fn is_obstructed(&self, name: &RepositoryName) -> Result<bool> {
        let Some(file) = self.layouts.obstacle(name).await? else { return Ok(false) };
        if self.logged_obstacles.lock().insert_if_room(file.clone(), (), OBSTACLE_LOGGED_EVERY) {
            tracing::warn!(
                repository = %name, file,
                "a file takes the place of an image layout; the repository is served, but cannot be rebuilt if the metadata is lost. Move the file away"
            );
        }
        Ok(true)
    }

    /// Takes over what other tools changed in all layouts, if no other process has the same rows.
    pub(crate) async fn take_over_all(&self) -> Result<()> {
        if self.content.owner.is_some() {
            return Ok(());
        }
        if !self.layouts.has_stamps() {
            return self.compare_all(true).await;
        }
        let names = self.layouts.repositories().await?;
        // A round writes an index before it notes that the rows agree with it.
        let _one = self.round.lock().await;
        let (any, taken) = self.importer.take_over_each(names.into_iter()).await;
        if any {
            forget_pulls(self.content.metadata.as_ref()).await?;
        }
        self.wake();
        taken
    }

    /// Imports the [unimported](Self::unimported) layouts. Those that change tags wait while the immutable tag
    /// rules are unknown.
    ///
    /// A layout that cannot be read is left for later: its changes are taken over before its index is
    /// next written.
    pub(crate) async fn import_changed(&self) -> Result<()> {
        let names = self.unimported.lock().clone();
        if names.is_empty() {
            return Ok(());
        }
        let _one = self.round.lock().await;
        let (any, postponed) = match self.importer.immutable_tags.refresh_tag_rules(false).await {
            Ok(()) => (self.importer.take_over_each(names.into_iter()).await.0, Vec::new()),
            Err(_) => self.importer.take_over_without_rules(names).await,
        };
        *self.unimported.lock() = postponed;
        if any {
            self.wake();
            forget_pulls(self.content.metadata.as_ref()).await?;
        }
        Ok(())
    }

    /// Imports the layouts that had to wait for the rules: in a cluster with local storage, a node learns
    /// those of projects only after it has joined.
    async fn import_postponed(&self) {
        while !self.unimported.lock().is_empty() {
            if let Err(error) = self.import_changed().await {
                tracing::warn!(error = %chain(&error), "could not record the import of image layouts: retention may remove images that look unused");
            }
            tokio::time::sleep(CHECK_RULES_EVERY).await;
        }
    }

    /// Notifies the projector of new marks.
    pub(crate) fn wake(&self) {
        self.changed.notify_one();
    }

    /// Projects, and compares the layouts with the rows when that is due, until the future is
    /// dropped.
    pub(crate) async fn run(&self) {
        tokio::join!(self.keep_projecting(), self.keep_comparing(), self.import_postponed());
    }

    async fn keep_projecting(&self) {
        // Marks of an earlier process may be there.
        self.wake();
        loop {
            self.wait().await;
            let start = Instant::now();
            let pause = match self.project_some().await {
                Ok(RemainingMarks::Nothing) => {
                    (start.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX)
                }
                Ok(RemainingMarks::Some) => {
                    self.wake();
                    Duration::ZERO
                }
                Err(error) => {
                    tracing::error!(error = %chain(&error), "could not update image layouts, trying again");
                    self.rescue_pushes(false).await;
                    self.wake();
                    PAUSE_AFTER_ERROR
                }
            };
            tokio::time::sleep(pause).await;
        }
    }

    /// Waits for new marks.
    async fn wait(&self) {
        let changed = self.changed.notified();
        match self.content.owner {
            // Another process may have died and left marks, so look for them regularly.
            Some(_) => drop(tokio::time::timeout(POLL_EVERY, changed).await),
            None => changed.await,
        }
    }

    /// Projects until there are no marks.
    pub(crate) async fn project_all(&self) -> Result<()> {
        while self.project_some().await? == RemainingMarks::Some {}
        Ok(())
    }

    async fn project_some(&self) -> Result<RemainingMarks> {
        let _one = self.round.lock().await;
        // A replay that fails must not keep other changes out of the layouts.
        let replayed = self.replay_lost_pushes().await;
        let remaining = ProjectionRound::new(self).run(ROUND_MARKS).await?;
        replayed.map(|()| remaining)
    }
}
