//! Sites with their stores, clocks and lines.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::{Duration, UNIX_EPOCH},
};

use tokio::time::{Instant, sleep};
use zot_config::extensions::{ReplicationConfig, ReplicationSite};
use zot_contract::{
    CallContext, Images as _, PAGE_ENTRIES_MAX, PageRequest, Registry, RegistryError,
    suite::{SuiteClient, content},
};
use zot_oci::Digest;
use zot_replication::{Replicator, SiteLink, own_site};
use zot_runtime::tasks::BackgroundTasks;
use zot_services::SeededRandom;
use zot_storage::{Engine, WallClock};

use crate::lines::{SimulatedLink, SiteLines};

/// The true time at which a simulation begins, in seconds since the Unix epoch.
const BEGIN: i64 = 1_800_000_000;
/// The time within which all sites agree after their lines are back.
pub(crate) const AGREED_WITHIN: Duration = Duration::from_secs(5);

/// The sites of one simulation.
pub(crate) struct SiteWorld {
    pub(crate) lines: Arc<SiteLines>,
    begun: Instant,
}

/// A running site.
pub(crate) struct SimulatedSite {
    pub(crate) name: String,
    pub(crate) engine: Engine,
    pub(crate) replicator: Arc<Replicator>,
    registry: Arc<dyn Registry>,
    /// How far its machine's clock is ahead, in seconds.
    pub(crate) clock_error: Arc<AtomicI64>,
    tasks: BackgroundTasks,
}

/// The settings for another site, with all defaults.
pub(crate) fn other(name: &str) -> ReplicationSite {
    ReplicationSite { name: name.to_owned(), ..ReplicationSite::default() }
}

impl SiteWorld {
    pub(crate) fn new(random: SeededRandom) -> Self {
        Self { lines: Arc::new(SiteLines::new(random)), begun: Instant::now() }
    }

    /// Starts sites that all name each other, and lets them learn each other's clocks.
    pub(crate) async fn mesh<const N: usize>(&self, names: [&str; N]) -> [SimulatedSite; N] {
        let others = |own| names.into_iter().filter(move |name| *name != own).map(other).collect();
        let sites = names.map(|name| self.start(name, others(name), Engine::in_memory()));
        sites[0].client("first").push_image(0, &["v1"]).await;
        sleep(AGREED_WITHIN).await;
        sites
    }

    /// Starts a site with this store, in place of one with the same name.
    pub(crate) fn start(
        &self,
        name: &str,
        sites: Vec<ReplicationSite>,
        store: Engine,
    ) -> SimulatedSite {
        let config = ReplicationConfig { name: name.to_owned(), sites, ..Default::default() };
        let (clock_error, tasks) = (Arc::<AtomicI64>::default(), BackgroundTasks::new());
        let wall = self.clock(Arc::clone(&clock_error));
        let engine =
            store.with_wall_clock(wall.clone()).with_site(Some(own_site(&config, wall).unwrap()));
        let connect = |site: &ReplicationSite| {
            let (lines, pair) = (Arc::clone(&self.lines), (name.to_owned(), site.name.clone()));
            Ok(Arc::new(SimulatedLink { lines, pair, here: engine.clone() }) as Arc<dyn SiteLink>)
        };
        let replicator = Replicator::of_engine(&config, engine.clone(), &connect, &tasks).unwrap();
        let registry = replicator.around(Arc::new(engine.clone()));
        self.lines.registries.lock().insert(name.to_owned(), Arc::clone(&registry));
        replicator.start(&tasks);
        SimulatedSite { name: name.to_owned(), engine, replicator, registry, clock_error, tasks }
    }

    /// Returns a client of a store without replication, whose clock is right.
    pub(crate) fn without_replication(&self, store: &Engine, repository: &str) -> SuiteClient {
        let store = store.clone().with_site(None).with_wall_clock(self.clock(Arc::default()));
        SuiteClient::new(&(Arc::new(store) as _), repository)
    }

    fn clock(&self, error: Arc<AtomicI64>) -> WallClock {
        let begun = self.begun;
        WallClock::new(move || {
            let seconds = (BEGIN + error.load(Ordering::Relaxed)).unsigned_abs();
            UNIX_EPOCH + Duration::from_secs(seconds) + begun.elapsed()
        })
    }
}

impl SimulatedSite {
    /// Returns a client, which gets images of other sites at once.
    pub(crate) fn client(&self, repository: &str) -> SuiteClient {
        SuiteClient::new(&self.registry, repository)
    }

    /// Returns a client that sees only what is stored here.
    pub(crate) fn store(&self, repository: &str) -> SuiteClient {
        SuiteClient::new(&(Arc::new(self.engine.clone()) as _), repository)
    }

    /// Returns the tags of a repository that are stored here.
    pub(crate) async fn tags(&self, repository: &str) -> BTreeMap<String, Digest> {
        let (name, page) = (content::repository(repository), PageRequest::first(PAGE_ENTRIES_MAX));
        match self.engine.list_images(&CallContext::internal(), &name, &page).await {
            Ok(page) => page.entries.iter().map(|it| (it.tag.to_string(), it.digest)).collect(),
            Err(RegistryError::NameUnknown { .. }) => BTreeMap::new(),
            Err(error) => panic!("{error}"),
        }
    }

    /// Returns the number of changes that wait for other sites.
    pub(crate) async fn waiting(&self) -> u64 {
        self.replicator.status().await.iter().map(|site| site.waiting).sum()
    }
}

impl Drop for SimulatedSite {
    fn drop(&mut self) {
        self.tasks.stop().cancel();
    }
}
