//! The settings and the runs of garbage collection (`storage.gc`). `zot_storage` decides what may go.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use zot_config::{
    shared_sections::StoreRetention,
    storage::{RetentionConfig, StoreConfig, TimeWindow},
};
use zot_maintenance::{GarbageCollectionResult, Retention, RetentionResult, RetentionRules};
use zot_oci::RepositoryName;
use zot_projects::ProjectDirectory;
use zot_runtime::schedule::{BoxError, JobJournal};
use zot_timing::{now_since_epoch, unix_ms};

use super::{ClockWatch, CombinedRetention, RetentionPolicies, dispute::RetentionDispute};
use crate::shared_rules::SharedRules;

/// How often all content is examined, to find what has no note that it may be unneeded.
pub(crate) const SWEEP_EVERY: Duration = Duration::from_secs(24 * 60 * 60);

/// The name of the job that collects garbage.
pub(super) const COLLECTION_JOB: &str = "collect-garbage";

/// The pause after the only run, if `gcInterval` is zero.
const NEVER: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// How often to check whether `gcTimeWindow` is open.
const WINDOW_POLL_EVERY: Duration = Duration::from_secs(60);

/// The time within which the next run is foreseen, in minutes.
const PLANNED_MINUTES: u64 = 40 * 24 * 60;

/// The settings of garbage collection for a store.
#[derive(Debug)]
pub(crate) struct GarbageSettings {
    delay: Duration,
    pub(super) interval: Duration,
    window: Option<TimeWindow>,
    /// The beginning of the last run that did not fail.
    pub(super) last: Mutex<Option<Instant>>,
    policies: Mutex<Arc<RetentionPolicies>>,
    /// The section that they were made from.
    retention: Mutex<RetentionConfig>,
    /// The rules of other processes, if the store is in a database.
    shared: Option<Arc<SharedRules>>,
    /// The repositories in which retention was on hold at the last run.
    held: AtomicUsize,
    pub(crate) clock: ClockWatch,
}

impl GarbageSettings {
    /// The settings of a store; nothing if it collects no garbage.
    pub(crate) fn of(
        store: &StoreConfig,
        shared: Option<Arc<SharedRules>>,
    ) -> Result<Option<Arc<Self>>, BoxError> {
        if !store.gc {
            return Ok(None);
        }
        Ok(Some(Arc::new(Self {
            delay: store.gc_delay,
            interval: if store.gc_interval.is_zero() { NEVER } else { store.gc_interval },
            window: store.gc_time_window,
            last: Mutex::default(),
            policies: Mutex::new(Arc::new(RetentionPolicies::of(store)?)),
            retention: Mutex::new(store.retention.clone()),
            shared,
            held: AtomicUsize::default(),
            clock: ClockWatch::default(),
        })))
    }

    /// The newest retention policies of the file and of projects, as far as no other process disputes
    /// them. Fails if those of projects or of other processes are unknown: one of them may keep what
    /// would otherwise go.
    pub(crate) async fn rules(
        &self,
        projects: &ProjectDirectory,
    ) -> zot_contract::Result<CombinedRetention> {
        let projects = projects.refresh_with_placeholders().await?;
        let peers = match &self.shared {
            Some(shared) => shared.retention_of_peers().await?,
            None => Vec::new(),
        };
        // Held, so that the policies are those of this section.
        let retention = self.retention.lock();
        let own = StoreRetention {
            retention: retention.clone(),
            gc_delay: self.delay,
            min_retention: projects.config().limits.min_retention,
        };
        let disputes = peers.into_iter().filter_map(|peer| RetentionDispute::find(&own, peer));
        Ok(CombinedRetention::new(self.policies(), projects).with_disputes(disputes.collect()))
    }

    /// The same policies, as they apply once no process disputes them.
    pub(super) async fn undisputed_rules(
        &self,
        projects: &ProjectDirectory,
    ) -> zot_contract::Result<CombinedRetention> {
        let projects = projects.refresh_with_placeholders().await?;
        Ok(CombinedRetention::new(self.policies(), projects))
    }

    /// When the next run begins, in milliseconds since the Unix epoch, if that is known.
    pub(super) fn next_run(&self, journal: &JobJournal) -> Option<u64> {
        let next_poll = journal.runs().get(COLLECTION_JOB)?.next?;
        Some(unix_ms(next_poll + self.closed_for()?))
    }

    /// The number of repositories in which retention was on hold at the last run of this process.
    pub(crate) fn held(&self) -> usize {
        self.held.load(Ordering::Relaxed)
    }

    /// The current retention policies of the file.
    pub(crate) fn policies(&self) -> Arc<RetentionPolicies> {
        Arc::clone(&self.policies.lock())
    }

    /// Applies the retention policies of a section from the next run on, if they have changed.
    pub(crate) fn replace_policies(&self, store: &StoreConfig) -> Result<(), BoxError> {
        let mut retention = self.retention.lock();
        if *retention != store.retention {
            *self.policies.lock() = Arc::new(RetentionPolicies::of(store)?);
            retention.clone_from(&store.retention);
        }
        Ok(())
    }

    /// The pause after a run; with a window, after a check of the clock.
    pub(super) fn period(&self) -> Duration {
        if self.window.is_some() { self.interval.min(WINDOW_POLL_EVERY) } else { self.interval }
    }

    /// Whether a run may begin at a minute of the day, so long after the last one. Without a
    /// window, the pauses between runs are enough.
    pub(super) fn may_begin(&self, minute: u16, since_last: Option<Duration>) -> bool {
        let has_waited =
            || since_last.is_none_or(|since| since + WINDOW_POLL_EVERY >= self.interval);
        self.window.is_none_or(|window| window.contains(minute) && has_waited())
    }

    /// How long the window stays closed, or the interval after the last run lasts; nothing if that
    /// is longer than anyone plans.
    fn closed_for(&self) -> Option<Duration> {
        let (now, last) = (u64::from(minute_of_day()), *self.last.lock());
        let later = |minutes: u64| Duration::from_secs(60 * minutes);
        let may_begin = |minutes: &u64| {
            let minute = u16::try_from((now + minutes) % (24 * 60)).unwrap_or_default();
            self.may_begin(minute, last.map(|last| last.elapsed() + later(*minutes)))
        };
        (0..PLANNED_MINUTES).find(may_begin).map(later)
    }

    /// Removes what the policies of repositories do not keep, and what no tag needs any more. In a
    /// dry run, only logs what the policies do not keep. Skips repositories whose policy is disputed.
    pub(crate) async fn collect(
        &self,
        retention: &Retention,
        projects: &ProjectDirectory,
        owns: &(dyn Fn(&RepositoryName) -> bool + Send + Sync),
        on_progress: &(dyn Fn(&RepositoryName, GarbageCollectionResult) + Send + Sync),
    ) -> Result<RetentionResult, BoxError> {
        let policies = self.rules(projects).await?;
        let disputed = AtomicUsize::new(0);
        let is_agreed = |name: &RepositoryName| {
            let Some(other) = policies.disputed_by(name) else { return true };
            if disputed.fetch_add(1, Ordering::Relaxed) == 0 {
                tracing::warn!(
                    module = "retention",
                    "garbage collection skips the repositories for which {other} has other retention settings, such as {name}: give all \
                     nodes and commands the same file"
                );
            }
            false
        };
        let is_retained = |name: &RepositoryName| owns(name) && is_agreed(name);
        let retention = retention.begin_run().await?;
        let retained = retention.retain(&policies, &is_retained).await;
        if policies.is_dry_run() {
            return Ok(retained?);
        }
        // The candidates of a skipped repository stay for a later run.
        let is_collected =
            |name: &RepositoryName| owns(name) && policies.disputed_by(name).is_none();
        // If a policy cannot be applied, what clients deleted still goes.
        let collected = retention.collector.collect(&policies, &is_collected, on_progress).await?;
        let mut retained = retained?;
        self.held.store(retained.held, Ordering::Relaxed);
        retained.collected += collected;
        retained.waiting = retention.end_run(&is_collected).await?;
        retained.disputed = disputed.load(Ordering::Relaxed);
        Ok(retained)
    }
}

/// The minute of the day (UTC).
pub(super) fn minute_of_day() -> u16 {
    let seconds = now_since_epoch().as_secs();
    u16::try_from(seconds / 60 % (24 * 60)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use zot_config::{Config, projects::ProjectsConfig};
    use zot_contract::{Registry, suite::SuiteClient};
    use zot_storage::{LocalEngine, LocalOptions, WallClock};

    use super::*;

    #[tokio::test]
    async fn nothing_is_removed_while_the_projects_cannot_be_read() {
        let directory = tempfile::tempdir().unwrap();
        let retention = serde_json::json!({ "policies": [{ "repositories": ["**"], "keepTags": [{ "patterns": ["kept"] }] }] });
        let written =
            serde_json::json!({ "storage": { "rootDirectory": "/", "retention": retention } });
        let config = Config::parse("c.json".as_ref(), &written.to_string()).unwrap().config;
        let settings = GarbageSettings::of(&config.storage.default, None).unwrap().unwrap();
        let options =
            LocalOptions { root: directory.path().to_owned(), durable: false, dedupe: true };
        let local = LocalEngine::open(&options, &|_, _| ()).await.unwrap();
        let now = Arc::new(Mutex::new(SystemTime::now()));
        let clock = Arc::clone(&now);
        let engine = local.engine.clone().with_wall_clock(WallClock::new(move || *clock.lock()));
        let engine = engine.with_collection(SWEEP_EVERY);
        let retention = Retention::new(&engine);
        let registry: Arc<dyn Registry> = Arc::new(engine.clone());
        let client = SuiteClient::new(&registry, "team/app");
        client.push_image(1, &["kept", "old"]).await;

        // It is connected to no registry.
        let unreadable =
            ProjectDirectory::new(&ProjectsConfig { enable: true, ..ProjectsConfig::default() });
        for (projects, tags) in
            [(unreadable, &["kept", "old"][..]), (ProjectDirectory::off(), &["kept"])]
        {
            // The first run may only announce what the second removes.
            for _ in 0..2 {
                *now.lock() += 30 * SWEEP_EVERY;
                let run = settings.collect(&retention, &projects, &|_| true, &|_, _| {}).await;
                assert_eq!(run.is_err(), projects.is_enabled(), "{run:?}");
            }
            assert_eq!(client.tags().await, tags);
        }
    }

    /// The minutes of ten days at which runs begin, after a start at 15:00.
    fn runs(interval: &str, window: &str) -> Vec<u64> {
        let written = serde_json::json!({ "storage": { "rootDirectory": "/", "gcInterval": interval, "gcTimeWindow": window } });
        let config = Config::parse("c.json".as_ref(), &written.to_string()).unwrap().config;
        let settings = GarbageSettings::of(&config.storage.default, None).unwrap().unwrap();
        let poll_period = settings.period().as_secs() / 60;
        let (mut runs, mut last) = (Vec::new(), None);
        for minute in (15 * 60..(15 + 240) * 60).step_by(usize::try_from(poll_period).unwrap()) {
            let since_last = last.map(|last| Duration::from_secs(60 * (minute - last)));
            if settings.may_begin(u16::try_from(minute % (24 * 60)).unwrap(), since_last) {
                last = Some(minute);
                runs.push(minute);
            }
        }
        runs
    }

    #[test]
    fn a_run_begins_in_every_window_whenever_the_process_started() {
        let nightly: Vec<u64> = (1..=10).map(|day| (24 * day + 2) * 60).collect();
        assert_eq!(runs("24h", "02:00-04:00"), nightly);
        assert_eq!(runs("1h", "02:00-02:10"), nightly, "a window may be shorter than the interval");
        assert_eq!(runs("0s", "02:00-04:00"), nightly[..1]);
        assert_eq!(runs("1h", "02:00-04:00").len(), 3 * 10);
    }
}
