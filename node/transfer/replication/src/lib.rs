//! Multi-site replication, and push replication to targets (`extensions.replication`).
//!
//! A site only notifies another one *that* tags changed. The other site reads their state and the
//! content with its own account, and applies what is later than its own. So no request can inject a
//! change. `docs/design/replication.md` has the reasons.
//!
//! | file | has |
//! |---|---|
//! | `peer.rs`, `site.rs` | a site or target, and what is replicated with it |
//! | `message.rs` | the messages between sites |
//! | `sending.rs` | processes the queue of changes for a site or a target |
//! | `answering.rs` | handles messages from other sites |
//! | `taking.rs`, `content.rs` | reads, fetches and applies the changes of another site |
//! | `immutable_tags.rs` | finds the immutable tags that differ at another site |
//! | `image_use.rs` | queries other sites for their images in use |
//! | `comparing.rs` | compares all repositories, for changes that are in no queue |
//! | `at_once.rs`, `registry.rs` | serves images that have not arrived yet |
//! | `push_target/` | pushes to a registry of any kind |
//! | `progress.rs`, `status.rs`, `metrics.rs` | progress and lag |

mod answering;
mod at_once;
mod comparing;
mod content;
mod image_use;
mod immutable_tags;
mod message;
mod metrics;
mod peer;
mod progress;
mod push_target;
mod registry;
mod sending;
mod site;
mod status;
mod taking;

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use zot_config::{
    Config, ConfigProblem, KeyPath,
    extensions::{ReplicationConfig, ReplicationDirection, ReplicationSite},
};
use zot_contract::{BoxError, Registry};
use zot_image_use::UseTracker;
use zot_oci::RepositoryName;
use zot_registry_client::{SiteClient, SiteDownloads, TargetClient};
use zot_runtime::{fairness::RequestFlow, tasks::BackgroundTasks, telemetry::chain};
use zot_storage::{Engine, OwnSite, SiteClock, WallClock};

use self::{
    answering::TakingJobs,
    at_once::ListedContent,
    content::BlobTurns,
    peer::{ImageSelection, ReplicationPeer, queue_of},
    push_target::PushTarget,
    registry::ReplicatedRegistry,
    site::OtherSite,
};

pub use zot_registry_client::{PeerError, SiteLink};

#[cfg(any(test, fuzzing))]
pub use self::message::read_any as read_site_message;

/// Creates the client for a configured site.
pub type SiteConnector<'a> = &'a dyn Fn(&ReplicationSite) -> Result<Arc<dyn SiteLink>, BoxError>;

/// The replication of one process.
pub struct Replicator {
    /// The name of this site.
    name: String,
    stores: ReplicatedStores,
    sites: Vec<Arc<OtherSite>>,
    targets: Vec<Arc<PushTarget>>,
    jobs: TakingJobs,
    turns: BlobTurns,
    listed: ListedContent,
    tracker: OnceLock<Arc<UseTracker>>,
}

/// A registry that keeps each repository in one of its engines.
pub trait RoutedEngines: Registry {
    /// Returns the engine of a repository.
    fn engine(&self, repository: &RepositoryName) -> &Engine;

    /// Returns the engine of repositories without a route.
    fn default_engine(&self) -> &Engine;
}

impl RoutedEngines for Engine {
    fn engine(&self, _: &RepositoryName) -> &Engine {
        self
    }

    fn default_engine(&self) -> &Engine {
        self
    }
}

/// The stores of a process.
pub struct ReplicatedStores {
    /// All stores as one registry.
    pub routed: Arc<dyn RoutedEngines>,
    /// Each store once.
    pub all: Vec<Engine>,
    /// Returns whether this process owns a repository. Outside a cluster, it owns all.
    pub owns: Box<dyn Fn(&RepositoryName) -> bool + Send + Sync>,
}

/// Returns what a store has to know to stamp changes and to queue them.
///
/// # Errors
/// A pattern is malformed.
pub fn own_site(config: &ReplicationConfig, wall: WallClock) -> Result<OwnSite, BoxError> {
    let mut peers = Vec::new();
    for site in &config.sites {
        let queue = (site.direction != ReplicationDirection::Receive).then(|| queue_of(&site.name));
        peers.push((ImageSelection::new(&site.repositories, &[])?, queue));
    }
    for target in &config.targets {
        let queue = target.on_change.then(|| queue_of(&target.name));
        peers.push((ImageSelection::new(&target.repositories, &[])?, queue));
    }
    let queues = move |repository: &RepositoryName| {
        let mut sharing =
            peers.iter().filter(|(selection, _)| selection.has(repository)).peekable();
        sharing.peek()?;
        Some(sharing.filter_map(|(_, queue)| *queue).collect())
    };
    Ok(OwnSite::new(config.name.clone(), SiteClock::new(wall), Box::new(queues)))
}

/// The sites and targets whose settings cannot be used.
pub fn check(config: &Config) -> Vec<ConfigProblem> {
    let Some(config) = config.extensions.enabled_replication() else {
        return Vec::new();
    };
    let sites = config.sites.iter().map(|site| SiteClient::check(site).err());
    let targets = config.targets.iter().map(|target| TargetClient::new(target, None).err());
    let mut problems = Vec::new();
    for (key, errors) in [("sites", sites.collect::<Vec<_>>()), ("targets", targets.collect())] {
        problems.extend(errors.into_iter().enumerate().filter_map(|(index, error)| {
            let path = KeyPath::of("extensions.replication").key(key).index(index);
            Some(ConfigProblem { path, message: chain(&error?).to_string() })
        }));
    }
    problems
}

impl Replicator {
    /// Prepares the replication of a configuration over HTTP, if it has any.
    ///
    /// # Errors
    /// The download directory, or the settings of a site or a target, cannot be used.
    pub fn open(
        config: &Config,
        stores: ReplicatedStores,
        tasks: &BackgroundTasks,
    ) -> Result<Option<Arc<Self>>, BoxError> {
        let root = &config.storage.default.root_directory;
        let Some(config) = config.extensions.enabled_replication() else { return Ok(None) };
        let directory = config.download_dir.as_ref().unwrap_or(root);
        let registry: Arc<dyn Registry> = Arc::clone(&stores.routed) as _;
        let downloads = (!config.sites.is_empty())
            .then(|| SiteDownloads::new(registry, directory, tasks))
            .transpose()
            .map_err(|error| format!("write a file to `{}`: {error}", directory.display()))?;
        let connect = |site: &ReplicationSite| {
            let downloads = downloads.clone().ok_or("there is no download directory")?;
            let client = SiteClient::new(site, config.credentials_file.as_deref(), downloads)?;
            Ok(Arc::new(client) as Arc<dyn SiteLink>)
        };
        Self::new(config, stores, &connect, tasks).map(Some)
    }

    /// Prepares the replication of one store, which has the [`own_site`] of the same configuration.
    ///
    /// # Errors
    /// The settings of a site or a target cannot be used.
    pub fn of_engine(
        config: &ReplicationConfig,
        engine: Engine,
        connect: SiteConnector<'_>,
        tasks: &BackgroundTasks,
    ) -> Result<Arc<Self>, BoxError> {
        let all = vec![engine.clone()];
        let stores = ReplicatedStores { routed: Arc::new(engine), all, owns: Box::new(|_| true) };
        Self::new(config, stores, connect, tasks)
    }

    fn new(
        config: &ReplicationConfig,
        stores: ReplicatedStores,
        connect: SiteConnector<'_>,
        tasks: &BackgroundTasks,
    ) -> Result<Arc<Self>, BoxError> {
        let mut sites = Vec::new();
        let mut targets = Vec::new();
        for site in &config.sites {
            sites.push(Arc::new(OtherSite::new(site, connect(site)?)?));
        }
        for target in &config.targets {
            targets.push(Arc::new(PushTarget::new(target, config.credentials_file.as_deref())?));
        }
        Ok(Arc::new(Self {
            name: config.name.clone(),
            stores,
            sites,
            targets,
            jobs: TakingJobs::new(tasks),
            turns: BlobTurns::default(),
            listed: ListedContent::default(),
            tracker: OnceLock::new(),
        }))
    }

    /// Returns `registry` as a site: it responds to other sites, and serves their images at once.
    pub fn around(self: &Arc<Self>, registry: Arc<dyn Registry>) -> Arc<dyn Registry> {
        Arc::new(ReplicatedRegistry { registry, replicator: Arc::clone(self) })
    }

    /// Starts to send changes and to compare repositories, until the tasks are stopped.
    pub fn start(self: &Arc<Self>, tasks: &BackgroundTasks) {
        for site in &self.sites {
            if site.sends() {
                self.start_sending(Arc::clone(site) as _, tasks);
            }
            if site.receives() {
                let this = Arc::clone(self);
                let other = Arc::clone(site);
                spawn(tasks, "compare-with-site", async move { this.keep_comparing(&other).await });
            }
            let this = Arc::clone(self);
            let other = Arc::clone(site);
            spawn(tasks, "look-for-site", async move { this.keep_probing(&other).await });
        }
        for target in &self.targets {
            self.start_sending(Arc::clone(target) as _, tasks);
        }
        let this = Arc::clone(self);
        spawn(tasks, "measure-replication", async move { this.keep_measuring().await });
    }

    /// Notes that changes were dropped from a queue, so that all repositories are compared instead.
    /// Returns whether the queue is one of replication.
    pub fn note_dropped(&self, queue: u64, count: usize) -> bool {
        let Some(peer) = self.peers().find(|peer| peer.queue == queue) else { return false };
        if count > 0 {
            let site = &peer.name;
            tracing::warn!(
                site,
                count,
                "too many changes wait for {site}, or they waited for a day; all repositories are compared when it is back"
            );
            peer.has_lost_track.notify_one();
        }
        true
    }

    fn peers(&self) -> impl Iterator<Item = &ReplicationPeer> {
        let sites = self.sites.iter().map(|site| &site.peer);
        sites.chain(self.targets.iter().map(|target| &target.peer))
    }

    fn engine(&self, repository: &RepositoryName) -> &Engine {
        self.stores.routed.engine(repository)
    }

    fn owns(&self, repository: &RepositoryName) -> bool {
        (self.stores.owns)(repository)
    }

    /// The time of this machine, in milliseconds since the Unix epoch.
    fn now_unix_ms(&self) -> u64 {
        self.stores.routed.default_engine().content.wall.unix_ms()
    }
}

impl fmt::Debug for Replicator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replicator").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Runs work among `tasks` until they are stopped.
fn spawn(
    tasks: &BackgroundTasks,
    name: &'static str,
    work: impl Future<Output = ()> + Send + 'static,
) {
    let stop = tasks.stop();
    tasks.spawn(name, async move {
        stop.run_until_cancelled(RequestFlow::BACKGROUND.scope(work)).await;
    });
}
