//! Assembles a node: its stores, and the registries around them.

use std::{collections::BTreeMap, marker, path::PathBuf, sync::Arc, time::Duration};

use futures::{
    FutureExt as _, StreamExt as _,
    stream::{self, BoxStream, FuturesUnordered},
};
use zot_blob_cache::BlobCache;
use zot_cluster::UsedStores;
use zot_config::{Config, storage::StoreConfig};
use zot_contract::{BoxError, Registry, RegistryChanges};
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_ports::drivers::Progress;
use zot_projects::{ProjectDirectory, ProjectSnapshot};
use zot_redis::RedisConnection;
use zot_replication::{ReplicatedStores, Replicator};
use zot_runtime::{schedule::JobJournal, tasks::BackgroundTasks};
use zot_storage::{ChangeWatchers, Engine, RepositoryLimit};
use zot_sync::PullThrough;

use crate::{
    OpenStoreError, RepositoryOwnership,
    events::EventHub,
    gates::{
        FirstQuorum, GuardedRegistry, PrivateCopies, PrivateReads, ReservedNames, RoutedRegistry,
        route_of,
    },
    project_markers::{MarkedRegistry, ProjectMarkers},
    repositories::all_repositories,
    retention::{ForecastCache, RetentionPreviews},
    scans::ImageScanner,
    stores::{
        self, OpenedStore, SharedStoreServices, StoreUser, disks, immutable_tags::NodeTagRules,
        projects, quotas, upstreams,
    },
};

/// How long a client may use a link to a blob (`redirectBlobURL`), as with zot. The blob store
/// checks the link when a request begins, so long transfers are not cut off, and a client that
/// loses its connection may use the link again.
const LINK_VALID_FOR: Duration = Duration::from_secs(20 * 60);

/// The open stores of a configuration, as one registry.
#[derive(Debug)]
pub struct StorageNode {
    registry: Arc<dyn Registry>,
    /// The default store first.
    stores: Vec<OpenedStore>,
    /// The number of the store of each route.
    routes: BTreeMap<String, usize>,
    /// The projects, roles and robots.
    projects: ProjectDirectory,
    /// The markers of the projects in the stores, unless projects are off.
    project_markers: Option<Arc<ProjectMarkers>>,
    /// Whether projects are off, and the file does not accept that stored ones are ignored.
    pub(crate) expects_no_projects: bool,
    /// The immutable tag rules that the stores enforce.
    tag_rules: Arc<NodeTagRules>,
    /// The upstreams. There may be none, until the configuration changes.
    pull_through: Arc<PullThrough>,
    /// Marks the repositories of private upstreams.
    private_copies: Arc<PrivateCopies>,
    /// The replication with other sites and targets, if that is configured.
    replicator: Option<Arc<Replicator>>,
    /// The images that workloads use.
    pub(crate) image_use: Arc<zot_image_use::UseTracker>,
    /// The sinks and webhooks of events.
    events: Arc<EventHub>,
    /// The repositories of this node, if it belongs to a cluster.
    ownership: Option<RepositoryOwnership>,
    /// Holds back changes until this node has seen a quorum of its cluster.
    first_quorum: FirstQuorum,
    /// Finds vulnerabilities, if that is configured.
    scans: Option<Arc<ImageScanner>>,
    /// The cache of remote blobs, if there is one.
    blob_cache: Option<Arc<BlobCache>>,
    /// The connection to `cluster.redis`, if that is configured.
    pub(crate) redis: Option<RedisConnection>,
    /// The last run of each job.
    journal: JobJournal,
    /// Says what is going to be removed.
    forecasts: ForecastCache,
    /// The local directories of this process.
    disks: Vec<PathBuf>,
}

impl StorageNode {
    /// Opens every store of `config`. In a cluster, `ownership` says which repositories this node
    /// owns. Copying from upstreams runs among `tasks`.
    #[boxed]
    pub async fn open(
        config: &Config,
        ownership: Option<&RepositoryOwnership>,
        progress: Progress<'_>,
        tasks: &BackgroundTasks,
    ) -> Result<Self, OpenStoreError> {
        Self::open_as(StoreUser::Server, config, ownership, progress, tasks).await
    }

    /// Like [`StorageNode::open`], also for a command.
    #[boxed]
    pub(crate) async fn open_as(
        user: StoreUser,
        config: &Config,
        ownership: Option<&RepositoryOwnership>,
        progress: Progress<'_>,
        tasks: &BackgroundTasks,
    ) -> Result<Self, OpenStoreError> {
        let services = SharedStoreServices::open(config)?;
        let open = |store| stores::open(config, store, &services, ownership, user, progress);
        let default = open(&config.storage.default).await?;
        let (registry, mut stores) = (serving(&default, &config.storage.default), vec![default]);
        let registry = registry.with_project_check(projects::write_check(config, ownership));
        let projects = projects::open(config, &stores[0], &registry, user).await?;
        let (mut routes, mut numbers) = (BTreeMap::new(), BTreeMap::new());
        for (route, store) in &config.storage.sub_paths {
            // Routes with the same place share one store.
            let number = match stores.iter().position(|open| open.is_of(store)) {
                Some(number) => number,
                None => {
                    stores.push(open(store).await?);
                    stores.len() - 1
                }
            };
            routes.insert(route.clone(), serving(&stores[number], store));
            numbers.insert(route.clone(), number);
        }
        let tag_rules = NodeTagRules::enforce(config, &projects, ownership, &stores);
        stores::import_changed_layouts(&stores).await?;
        let project_markers = ProjectMarkers::open(config, &projects, &stores, &numbers).await?;
        let events = EventHub::open(config, &projects, &stores)?;
        let contents = stores.iter().map(|store| &store.engine.content);
        let limit = RepositoryLimit::new(config.storage.all.max_repos, contents);
        let registry = registry.with_repository_limit(limit.clone());
        routes.values_mut().for_each(|it| *it = it.clone().with_repository_limit(limit.clone()));
        let has_routes = !routes.is_empty();
        let routed = Arc::new(RoutedRegistry::new(registry.clone(), routes));
        routed.warn_of_hidden(config).await;
        let registry: Arc<dyn Registry> =
            if has_routes { Arc::clone(&routed) as _ } else { Arc::new(registry) };
        let private_copies = PrivateCopies::around(registry, Arc::clone(&routed), config)?;
        if user == StoreUser::Server {
            let guarded = private_copies.expect_guarded().await;
            guarded.map_err(|error| OpenStoreError::new("extensions.sync", error))?;
        }
        let registry: Arc<dyn Registry> = Arc::clone(&private_copies) as _;
        // Outside, so that fetched content is stored like a push, in the store that its
        // repository belongs to.
        let pull_through = Arc::new(upstreams::open(registry, Arc::clone(&routed), config, tasks)?);
        let registry: Arc<dyn Registry> = Arc::clone(&pull_through) as _;
        let image_use =
            stores::image_use::protect(config, &routed, &pull_through, ownership, &mut stores);
        let all = stores.iter().map(|store| store.engine.clone()).collect();
        let replicated =
            ReplicatedStores { routed, all, owns: ownership_filter(ownership.cloned()) };
        let replicator = Replicator::open(config, replicated, tasks)
            .map_err(|error| OpenStoreError::new("extensions.replication", error))?;
        replicator.iter().for_each(|it| it.share_use(&image_use));
        let registry =
            image_use.around(replicator.iter().fold(registry, |inner, it| it.around(inner)));
        let journal = JobJournal::default();
        let each: Vec<_> = stores.iter().map(OpenedStore::collecting).collect();
        let registry = RetentionPreviews::around(registry, &each, &numbers, &projects, &journal);
        let served = project_markers.as_ref().filter(|_| user == StoreUser::Server);
        let registry = MarkedRegistry::around(registry, served);
        let scans = ImageScanner::open(config)
            .map_err(|error| OpenStoreError::new("extensions.search.cve", error))?;
        let first_quorum = first_quorum(user, config, ownership);
        let node = Self {
            registry: events.around(first_quorum.around(guarded(registry, &stores))),
            first_quorum,
            tag_rules,
            stores,
            routes: numbers,
            projects,
            project_markers,
            expects_no_projects: config.projects.expects_none(),
            pull_through,
            private_copies,
            replicator,
            image_use,
            events,
            ownership: ownership.cloned(),
            scans,
            blob_cache: services.cache(),
            redis: services.redis.clone(),
            journal,
            forecasts: ForecastCache::new(tasks.clone()),
            disks: disks::directories(config).into_iter().collect(),
        };
        node.with_project_quotas(config).await
    }

    /// Counts the space of projects from the start, also in a command, which runs no jobs.
    async fn with_project_quotas(self, config: &Config) -> Result<Self, OpenStoreError> {
        if self.projects.is_enabled() {
            let applied = self.apply_quotas(config, &self.projects.current()).await;
            applied.map_err(|error| OpenStoreError::new("projects", error))?;
        }
        Ok(self)
    }

    /// Gives each store the limits of a configuration and of its projects.
    pub(crate) async fn apply_quotas(
        &self,
        config: &Config,
        projects: &Arc<ProjectSnapshot>,
    ) -> Result<(), BoxError> {
        let has =
            |store: &OpenedStore, name: &RepositoryName| std::ptr::eq(self.store_of(name), store);
        quotas::apply(&self.sections(config), &has, config, projects).await
    }

    /// Returns once this process has to end, because it turned out to run on a copy of the database
    /// or the bucket of another registry, or because it would not enforce its stored projects.
    #[boxed]
    pub async fn refused(&self) -> OpenStoreError {
        let refusals = self.stores.iter().filter_map(|store| {
            let guard = store.writer_guard.as_ref()?;
            Some(
                async move { OpenStoreError::new(store.location(), guard.refused().await) }.boxed(),
            )
        });
        let mut refusals: FuturesUnordered<_> = refusals.collect();
        let shared = self.stores.first().filter(|default| default.writer_guard.is_some());
        if let Some(default) = shared.filter(|_| self.expects_no_projects) {
            refusals.push(projects::wait_for_refusal(default).boxed());
        }
        match refusals.next().await {
            Some(refusal) => refusal,
            None => std::future::pending().await,
        }
    }

    /// Whether this node has seen a quorum of its cluster since it started, or needs none. Until then,
    /// it refuses changes.
    pub fn has_seen_quorum(&self) -> bool {
        self.first_quorum.is_seen()
    }

    /// Holds back changes until this node has seen a quorum of its cluster.
    pub(crate) fn first_quorum(&self) -> &FirstQuorum {
        &self.first_quorum
    }

    /// The stores that this node shares with the other members of its cluster.
    pub(crate) fn used_stores(&self, config: &Config) -> UsedStores {
        stores::used(config, &self.stores)
    }

    /// The stores.
    pub(crate) fn stores(&self) -> &[OpenedStore] {
        &self.stores
    }

    /// Returns each store with its section of a configuration.
    pub(crate) fn sections<'a>(
        &'a self,
        config: &'a Config,
    ) -> Vec<(&'a OpenedStore, &'a StoreConfig)> {
        let with_section = |store: &'a OpenedStore| {
            let (_, section) = config.storage.stores().find(|(_, section)| store.is_of(section))?;
            Some((store, section))
        };
        self.stores.iter().filter_map(with_section).collect()
    }

    /// The immutable tag rules of the file and of projects.
    pub(crate) fn tag_rules(&self) -> &NodeTagRules {
        &self.tag_rules
    }

    /// The projects, roles and robots.
    pub(crate) fn projects(&self) -> &ProjectDirectory {
        &self.projects
    }

    /// The markers of the projects in the stores, unless projects are off.
    pub(crate) fn project_markers(&self) -> Option<&Arc<ProjectMarkers>> {
        self.project_markers.as_ref()
    }

    /// The upstreams, with the copies of their repositories.
    pub(crate) fn pull_through(&self) -> &PullThrough {
        &self.pull_through
    }

    /// Marks the repositories of private upstreams.
    pub(crate) fn private_copies(&self) -> &PrivateCopies {
        &self.private_copies
    }

    /// The replication with other sites and targets, if that is configured.
    pub(crate) fn replicator(&self) -> Option<&Arc<Replicator>> {
        self.replicator.as_ref()
    }

    /// The sinks and webhooks of events.
    pub(crate) fn events(&self) -> &Arc<EventHub> {
        &self.events
    }

    /// The cache of remote blobs, if there is one.
    pub(crate) fn blob_cache(&self) -> Option<Arc<BlobCache>> {
        self.blob_cache.clone()
    }

    /// Finds vulnerabilities, if that is configured.
    pub(crate) fn scans(&self) -> Option<&Arc<ImageScanner>> {
        self.scans.as_ref()
    }

    /// The local directories of this process.
    pub(crate) fn disks(&self) -> &[PathBuf] {
        &self.disks
    }

    /// The last run of each job.
    pub(crate) fn journal(&self) -> &JobJournal {
        &self.journal
    }

    /// Says what is going to be removed.
    pub(crate) fn forecasts(&self) -> &ForecastCache {
        &self.forecasts
    }

    /// The repositories that this node has.
    pub(crate) async fn repositories(&self) -> Result<Vec<RepositoryName>, BoxError> {
        let names = all_repositories(&*self.registry).await?;
        Ok(names.into_iter().filter(|name| self.owns(name)).collect())
    }

    /// Whether this node belongs to a cluster.
    pub(crate) fn is_clustered(&self) -> bool {
        self.ownership.is_some()
    }

    /// Whether this node has a repository. Outside a cluster it has all.
    pub(crate) fn owns(&self, repository: &RepositoryName) -> bool {
        self.ownership.as_ref().is_none_or(|ownership| ownership.owns(repository))
    }

    /// The store of a repository.
    pub(crate) fn store_of(&self, repository: &RepositoryName) -> &OpenedStore {
        let number = route_of(repository).and_then(|route| self.routes.get(&route).copied());
        &self.stores[number.unwrap_or_default()]
    }

    /// All stores as one registry.
    pub fn registry(&self) -> Arc<dyn Registry> {
        Arc::clone(&self.registry)
    }

    /// All stores as one registry for callers with their own configuration: commands, and gateways.
    /// Even a gateway in this process applies a reload by itself, and may fail to.
    pub fn registry_for_others(&self) -> Arc<dyn Registry> {
        Arc::new(PrivateReads {
            registry: self.registry(),
            copies: Arc::clone(&self.private_copies),
        })
    }

    /// Returns a function that reports everything that this process changes in the stores from then
    /// on.
    pub fn changes(
        &self,
    ) -> impl Fn() -> BoxStream<'static, RegistryChanges> + Send + marker::Sync + use<> {
        let watchers: Vec<ChangeWatchers> =
            self.stores.iter().map(|store| store.engine.watchers()).collect();
        move || stream::select_all(watchers.iter().map(ChangeWatchers::watch)).boxed()
    }

    /// Saves unfinished work and releases the stores, `within` a time. Call it when no request and
    /// no job is running.
    #[boxed]
    pub async fn close(&self, within: Duration) -> Result<(), zot_storage::Error> {
        let closing = self.stores.iter().map(async |store| {
            let closed = store.engine.close(within).await;
            if let Some(holder) = &store.holder {
                holder.release().await;
            }
            closed
        });
        futures::future::try_join_all(closing).await.map(drop)
    }
}

/// Wraps a registry so that it refuses the calls that would harm its stores.
fn guarded(registry: Arc<dyn Registry>, stores: &[OpenedStore]) -> Arc<dyn Registry> {
    let guards = stores.iter().filter_map(|store| store.writer_guard.clone()).collect();
    let has_tree = stores.iter().any(|store| store.adoption.is_some());
    ReservedNames::around(GuardedRegistry::around(registry, guards), has_tree)
}

/// Only a member of a cluster with shared storage needs a quorum. A command acts for its operator,
/// and with local storage no other node has the same repositories.
fn first_quorum(
    user: StoreUser,
    config: &Config,
    ownership: Option<&RepositoryOwnership>,
) -> FirstQuorum {
    FirstQuorum::new(user == StoreUser::Server && ownership.is_some() && config.storage.is_shared())
}

/// The engine of a store, with the options of one configuration section.
fn serving(opened: &OpenedStore, store: &StoreConfig) -> Engine {
    opened.engine.clone().with_links(store.redirect_blob_url.then_some(LINK_VALID_FOR))
}

/// Returns a function that says whether this process owns a repository.
fn ownership_filter(
    ownership: Option<RepositoryOwnership>,
) -> Box<dyn Fn(&RepositoryName) -> bool + Send + Sync> {
    Box::new(move |name| ownership.as_ref().is_none_or(|ownership| ownership.owns(name)))
}
