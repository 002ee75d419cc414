//! The handle through which a process knows the current projects.
//!
//! Refreshes take turns under a lock, because each builds on the last; `SharedCalls` would overlap them.

use std::{
    fmt,
    ops::Deref,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use arc_swap::ArcSwap;
use tokio::{
    sync::{Mutex, MutexGuard, watch},
    time::{Instant, sleep, timeout, timeout_at},
};
use zot_config::projects::ProjectsConfig;
use zot_contract::{CallContext, ProjectStorage, RegistryError, Result};
use zot_macros::boxed;

use crate::{
    layout::JournalPosition,
    load::{load, update},
    markers::ProjectMarker,
    metrics,
    pauses::PauseDetector,
    rows::{ProjectCallContext, StoredRows, unavailable},
    snapshot::ProjectSnapshot,
    uses::PendingUses,
};

/// The age up to which a snapshot may decide about changes.
const FRESH_FOR: Duration = Duration::from_secs(2);

/// The longest time for one refresh, which may read all records.
const REFRESHED_WITHIN: Duration = Duration::from_secs(60);

/// How long after a pause of the process reads wait for a refresh, and the time between attempts.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(5);
const CATCH_UP_PAUSE: Duration = Duration::from_millis(100);

/// How often one refresh follows a head that moves while it reads.
const PASSES_MAX: usize = 3;

/// The projects, roles and robots of a registry, as this process knows them. Clones share it.
#[derive(Clone)]
pub struct ProjectDirectory(Arc<DirectoryState>);

struct DirectoryState {
    /// Whether the snapshot comes from the rows. Otherwise it never changes.
    follows: bool,
    snapshot: ArcSwap<ProjectSnapshot>,
    changes: watch::Sender<Arc<ProjectSnapshot>>,
    rows: OnceLock<StoredRows>,
    /// The newest `projects` section. The next refresh applies it.
    config: ArcSwap<ProjectsConfig>,
    created: Instant,
    /// The start of the last successful refresh, in microseconds since `created`, plus one. Zero
    /// before the first.
    confirmed: AtomicU64,
    refresher: Mutex<RefreshState>,
    writer: Mutex<()>,
    uses: PendingUses,
    pauses: PauseDetector,
    unconfirmed: ArcSwap<Vec<ProjectMarker>>,
    has_lost_rows: AtomicBool,
}

#[derive(Default)]
struct RefreshState {
    /// Whether the snapshot has been read from the rows.
    is_loaded: bool,
    /// The end and the reason of the last refresh, if it failed.
    failure: Option<(Instant, String)>,
    /// The highest revision of which the snapshot may have a record.
    seen_revision: u64,
}

impl ProjectDirectory {
    /// The directory of a configuration. It knows the stored projects once it is
    /// [connected](Self::connect).
    pub fn new(config: &ProjectsConfig) -> Self {
        Self::of(ProjectSnapshot::of_file(config), config.enable)
    }

    /// The directory of a registry without projects.
    pub fn off() -> Self {
        Self::new(&ProjectsConfig::default())
    }

    /// A directory that always has this snapshot, and cannot be written.
    pub fn fixed(snapshot: impl Into<Arc<ProjectSnapshot>>) -> Self {
        Self::of(snapshot, false)
    }

    /// The directory of a registry in this process.
    pub fn connected(config: &ProjectsConfig, registry: Arc<dyn ProjectStorage>) -> Self {
        let directory = Self::new(config);
        directory.connect(registry, Arc::new(CallContext::internal));
        directory
    }

    fn of(snapshot: impl Into<Arc<ProjectSnapshot>>, follows: bool) -> Self {
        let snapshot = snapshot.into();
        Self(Arc::new(DirectoryState {
            follows,
            config: ArcSwap::from_pointee(snapshot.config().clone()),
            changes: watch::Sender::new(Arc::clone(&snapshot)),
            snapshot: ArcSwap::new(snapshot),
            rows: OnceLock::new(),
            created: Instant::now(),
            confirmed: AtomicU64::new(0),
            refresher: Mutex::default(),
            writer: Mutex::default(),
            uses: PendingUses::default(),
            pauses: PauseDetector::default(),
            unconfirmed: ArcSwap::default(),
            has_lost_rows: AtomicBool::new(false),
        }))
    }

    /// Sets the registry that has the rows. Only the first call counts.
    pub fn connect(&self, registry: Arc<dyn ProjectStorage>, context: ProjectCallContext) {
        if self.0.follows {
            self.0.rows.get_or_init(|| StoredRows::new(registry, context));
        }
    }

    /// Whether the registry has projects.
    pub fn is_enabled(&self) -> bool {
        self.0.snapshot.load().config().enable
    }

    /// The last snapshot, however old. Before the first refresh it has only what the file defines.
    pub fn current(&self) -> Arc<ProjectSnapshot> {
        self.0.snapshot.load_full()
    }

    /// Lends the last snapshot for one decision, unless projects are off. Unlike
    /// [`Self::current`], it changes no reference count, for which the cores would contend.
    pub fn lend(&self) -> Option<impl Deref<Target = Arc<ProjectSnapshot>>> {
        Some(self.0.snapshot.load()).filter(|snapshot| snapshot.config().enable)
    }

    /// Receives each new snapshot.
    pub fn changes(&self) -> watch::Receiver<Arc<ProjectSnapshot>> {
        self.0.changes.subscribe()
    }

    /// Lends the snapshot for a decision about a read. It outlasts an outage of the database.
    ///
    /// # Errors
    /// There is none yet, or it could not be refreshed for `projects.staleFor`.
    pub fn usable(&self) -> Result<impl Deref<Target = Arc<ProjectSnapshot>>> {
        let (age, snapshot) = (self.age(), self.0.snapshot.load());
        match age {
            Some(age) if age <= snapshot.config().stale_for.max(FRESH_FOR) => Ok(snapshot),
            Some(_) => Err(unavailable("it could not be refreshed within `projects.staleFor`")),
            None => Err(unavailable("it has not been loaded yet")),
        }
    }

    /// Whether the snapshot was current within the last two seconds.
    pub fn is_fresh(&self) -> bool {
        self.age().is_some_and(|age| age < FRESH_FOR)
    }

    /// Waits for a refresh if this process has just resumed from a pause. `projects.staleFor` is for
    /// a process that cannot read the rows, and this one has not tried.
    #[boxed]
    pub async fn catch_up(&self) {
        let deadline = self.0.pauses.resumed().map(|resumed| resumed + CAUGHT_UP_WITHIN);
        let Some(deadline) = deadline.filter(|deadline| Instant::now() < *deadline) else { return };
        let refreshed = async {
            // A call that began before the pause may fail because of it.
            while self.fresh().await.is_err() {
                sleep(CATCH_UP_PAUSE).await;
            }
        };
        timeout_at(deadline, refreshed).await.ok();
    }

    /// The snapshot for decisions about changes: it was current within the last two seconds.
    ///
    /// # Errors
    /// It is older, and cannot be refreshed.
    pub async fn fresh(&self) -> Result<Arc<ProjectSnapshot>> {
        if self.is_fresh() { Ok(self.current()) } else { self.refresh().await }
    }

    /// Reads the changes. The result has every transaction that was committed before the call.
    ///
    /// # Errors
    /// The rows cannot be read.
    #[boxed]
    pub async fn refresh(&self) -> Result<Arc<ProjectSnapshot>> {
        if !self.0.follows {
            return Ok(self.current());
        }
        let (asked, asked_tick) = (Instant::now(), self.tick());
        let mut state = self.0.refresher.lock().await;
        // Callers that have waited together share one result.
        if self.0.confirmed.load(Ordering::Acquire) > asked_tick {
            return Ok(self.current());
        }
        if let Some((_, reason)) = state.failure.as_ref().filter(|(ended, _)| *ended > asked) {
            return Err(unavailable(reason.clone()));
        }
        let begun = self.tick();
        let read = timeout(REFRESHED_WITHIN, self.read_changes(&mut state)).await;
        match read.unwrap_or_else(|_| Err(unavailable("reading it timed out"))) {
            Ok(()) => {
                state.failure = None;
                self.0.confirmed.store(begun, Ordering::Release);
                Ok(self.current())
            }
            Err(error) => {
                metrics::REFRESH_FAILURES.add([], 1);
                let reason = describe(&error);
                state.failure = Some((Instant::now(), reason.clone()));
                Err(unavailable(reason))
            }
        }
    }

    /// Makes the writers of this process take turns, so that they do not conflict with each other.
    pub async fn write_turn(&self) -> MutexGuard<'_, ()> {
        self.0.writer.lock().await
    }

    /// Applies a changed `projects` section with the next refresh. `enable` has no effect.
    pub fn reconfigure(&self, config: &ProjectsConfig) {
        self.0.config.store(Arc::new(ProjectsConfig { enable: true, ..config.clone() }));
    }

    /// The markers in this node's stores whose projects may be missing from a snapshot, here or in a
    /// gateway. Their repositories must be neither served nor cleaned up.
    pub fn unconfirmed(&self) -> impl Deref<Target = Arc<Vec<ProjectMarker>>> {
        self.0.unconfirmed.load()
    }

    /// Replaces the [unconfirmed](Self::unconfirmed) markers.
    pub fn set_unconfirmed(&self, markers: Vec<ProjectMarker>) {
        self.0.unconfirmed.store(Arc::new(markers));
    }

    /// Whether all rows have disappeared since the snapshot was read. A process that starts now
    /// cannot tell that from a registry without projects.
    pub fn has_lost_rows(&self) -> bool {
        self.0.has_lost_rows.load(Ordering::Relaxed)
    }

    pub(crate) fn pauses(&self) -> &PauseDetector {
        &self.0.pauses
    }

    pub(crate) fn rows(&self) -> Result<&StoredRows> {
        self.0.rows.get().ok_or_else(|| {
            unavailable("in a cluster with local storage, only a running node can read it")
        })
    }

    pub(crate) fn follows(&self) -> bool {
        self.0.follows
    }

    pub(crate) fn pending_uses(&self) -> &PendingUses {
        &self.0.uses
    }

    /// The time since the snapshot was known to be current.
    pub(crate) fn age(&self) -> Option<Duration> {
        if !self.0.follows {
            return Some(Duration::ZERO);
        }
        let confirmed = self.0.confirmed.load(Ordering::Acquire);
        (confirmed > 0).then(|| Duration::from_micros(self.tick().saturating_sub(confirmed)))
    }

    fn tick(&self) -> u64 {
        self.0.created.elapsed().as_micros() as u64 + 1
    }

    async fn read_changes(&self, state: &mut RefreshState) -> Result<()> {
        let (rows, config) = (self.rows()?, self.0.config.load_full());
        let mut head = self.read_head(rows).await?;
        for _ in 0..PASSES_MAX {
            let base = self.current();
            let went_back = head.revision < state.seen_revision;
            let is_valid = state.is_loaded && !went_back && *base.config() == *config;
            if is_valid && head == *base.position() {
                break;
            }
            if went_back {
                tracing::warn!(
                    from = state.seen_revision,
                    to = head.revision,
                    "the revision of the projects went back, because the database has lost changes or was restored: check the audit log, and repeat lost revocations"
                );
            }
            let updated = if is_valid { update(rows, &base, &head).await? } else { None };
            let next = match updated {
                Some(next) => next,
                None => load(rows, &config, head).await?,
            };
            head = self.read_head(rows).await?;
            state.seen_revision = head.revision.max(next.revision());
            metrics::REVISION.set([], next.revision() as f64);
            let next = Arc::new(next);
            self.0.snapshot.store(Arc::clone(&next));
            self.0.changes.send_replace(next);
            state.is_loaded = true;
        }
        Ok(())
    }

    async fn read_head(&self, rows: &StoredRows) -> Result<JournalPosition> {
        let had_rows = self.current().revision() > 0;
        let head = match rows.head().await {
            // Nothing is stored while a node runs a release without projects.
            Err(RegistryError::OlderMember { .. }) if !had_rows => JournalPosition::default(),
            head => head?,
        };
        let is_lost = head.revision == 0 && had_rows;
        self.0.has_lost_rows.store(is_lost, Ordering::Relaxed);
        if is_lost {
            // An empty snapshot would open every private project.
            let reason = "the metadata has lost all projects: run `zot restore`";
            return Err(RegistryError::internal(reason));
        }
        Ok(head)
    }
}

/// An error with its causes.
pub(crate) fn describe(error: &RegistryError) -> String {
    if let RegistryError::OlderMember { member } = error {
        return format!("{member} runs a release without projects");
    }
    let first: &dyn std::error::Error = error;
    let causes = std::iter::successors(Some(first), |&error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

impl Default for ProjectDirectory {
    fn default() -> Self {
        Self::off()
    }
}

impl fmt::Debug for ProjectDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let revision = self.current().revision();
        f.debug_struct("ProjectDirectory").field("revision", &revision).finish_non_exhaustive()
    }
}
