//! Serves a registry to clients over HTTP, from the first connection to the last.

use std::{borrow::Cow, net::SocketAddr, sync::Arc, time::Duration};

use anyhow::Context as _;
use arc_swap::ArcSwap;
use futures::stream::BoxStream;
use tokio::{
    sync::{Notify, watch},
    task::JoinHandle,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;
use zot_auth::{
    AuthDependencies, AuthOpenError, AuthService, SharedKeys, accounts::UserRecordStore,
    rate::RateLimits, sessions::MemoryStore,
};
use zot_cluster::{ClaimKeys, ClaimSealer, GrantedActions, GrantedRights, HashKey};
use zot_config::{Config, cluster::ClusterConfig, extensions as config};
use zot_contract::{Registry, RegistryChanges};
use zot_macros::boxed;
use zot_process::{ServerProcess, ShutdownStep, record_reload};
use zot_projects::ProjectDirectory;
use zot_redis::RedisConnection;
use zot_rpc::NodeDialer;
use zot_runtime::{
    fairness::RequestFlow,
    file_watch::{FileWatch, RELOAD_POLL},
    tasks::{BackgroundTasks, spawn},
    telemetry::chain,
};
use zot_search::{ImageSearch, RegistryCallScope, SearchedRegistry};
use zot_trust::SignatureVerifier;

use crate::{
    administration::{GatewayAdministration, GatewayDoctor},
    announcement::Announcement,
    audit_reports::report_changes,
    cluster_registry::{ClusterOptions, ClusterRegistry, OwnNode, RedisMemory, ViewMemory},
    followed_projects::{follow_projects, needing_projects},
    http::{Gateway, GatewayOptions, GatewayServices, Health, RequestLogs, SearchExtension},
    internal_context::{internal, internal_for},
    pull_rules::PullRuleJudge,
    response_cache::{CachingRegistry, LeaseContext},
    served_registry::ServedRegistry,
    server::{DrainResult, HttpServer, ServerOptions},
    signature_verifier::{ImageSignatureVerifier, trust},
    source_grants::follow_grants,
};

/// How long the background tasks of old access rules may take to stop after new ones apply.
const KEEPERS_MAY_TAKE: Duration = Duration::from_secs(1);

/// How long after access rules could not be opened they are tried again: a file may come later than
/// the configuration that names it.
const OPEN_AGAIN: Duration = Duration::from_secs(10);

/// How long nodes may take to respond before the log says that the gateway waits for them, and how
/// often it checks.
const NODES_RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The cluster of a configuration, as a registry. `own` is the node of this process, if it has one.
pub fn cluster(
    process: &ServerProcess,
    cluster: &ClusterConfig,
    own: Option<OwnNode>,
) -> anyhow::Result<ClusterRegistry> {
    let (seeds, keys) = (cluster.node_addresses(), process.claim_keys()?);
    let storage = &process.config.storage;
    let options = ClusterOptions {
        hash_key: HashKey::new(cluster.hash_key_bytes().context("read cluster.hashKey")?),
        dialer: process
            .plane_tls()?
            .map_or_else(NodeDialer::plain, NodeDialer::secured)
            .proving(keys.clone()),
        own,
        shares_uploads: storage.stores().all(|(_, store)| store.shares_uploads(Some(cluster))),
        memory: memory(cluster, keys).context("read cluster.redis")?,
        correction: cluster.correction(),
        seeds,
    };
    let registry = ClusterRegistry::start(options, &process.tasks);
    if let Some(audit) = &process.audit {
        let (reporting, stop) =
            (report_changes(registry.clone(), audit.path().to_owned()), process.tasks.stop());
        process.tasks.spawn("report-audited-changes", async move {
            stop.run_until_cancelled(reporting).await;
        });
    }
    Ok(registry)
}

/// Returns a cluster as a gateway serves it: with hot responses from memory, unless that is turned off.
pub fn served_cluster(
    process: &ServerProcess,
    cluster: ClusterRegistry,
) -> anyhow::Result<ServedRegistry> {
    let settings = &process.config.storage.all.metadata_cache;
    if settings.leases == Some(false) {
        return Ok(cluster.into());
    }
    let claims = sealer(process)?;
    let context: LeaseContext = Box::new(move |name| {
        internal_for(claims.as_deref(), || GrantedRights::Repository {
            name: name.to_string(),
            acts: GrantedActions { read: true, ..GrantedActions::default() },
            from: None,
        })
    });
    let caching =
        CachingRegistry::new(cluster.clone(), settings.bytes_max(), context, process.tasks.clone());
    Ok(ServedRegistry { registry: Arc::new(caching), ..cluster.into() })
}

/// The members that gateways remember for those that start later, if the cluster has a Redis.
pub(crate) fn memory(
    cluster: &ClusterConfig,
    keys: ClaimKeys,
) -> Result<Option<Arc<dyn ViewMemory>>, zot_redis::RedisOpenError> {
    let Some(redis) = &cluster.redis else { return Ok(None) };
    let memory = RedisMemory::new(RedisConnection::open(redis)?, &cluster.node_addresses(), keys);
    Ok(Some(Arc::new(memory)))
}

/// The HTTP server of a process.
#[derive(Debug)]
pub struct GatewayServer {
    gateway: Arc<Gateway>,
    address: SocketAddr,
    serving: JoinHandle<DrainResult>,
    stop: CancellationToken,
}

impl GatewayServer {
    /// Starts to listen. Health checks are served from now on, other requests wait or are refused
    /// until [`GatewayServer::open`].
    #[boxed]
    pub async fn listen(process: &ServerProcess) -> anyhow::Result<Self> {
        let http = &process.config.http;
        let logs = RequestLogs { access: process.logs.access_log(), audit: process.audit.clone() };
        let gateway = Arc::new(Gateway::new(
            GatewayOptions::configured(&process.config)?,
            Health::new().with_maintenance(process.maintenance.clone()),
            logs,
        ));
        let options = ServerOptions {
            drain_timeout: process.ending.share_of(ShutdownStep::Clients),
            ..ServerOptions::configured(http)
        };
        let options = options.within(process.descriptors_max);
        let server = HttpServer::bind(
            &http.listen_address(),
            process.http_tls()?,
            Arc::clone(&gateway),
            &options,
        )
        .await?;
        let (address, stop) = (server.address(), CancellationToken::new());
        let serving = spawn(server.serve(stop.clone()));
        Ok(Self { gateway, address, serving, stop })
    }

    /// Sets the current step of the start, which `/readyz` shows.
    pub fn is_doing(&self, what: impl Into<Cow<'static, str>>) {
        self.gateway.health().is_doing(what);
    }

    /// Serves a registry from now on.
    #[boxed]
    pub async fn open(
        &self,
        process: &ServerProcess,
        served: ServedRegistry,
    ) -> anyhow::Result<()> {
        let ServedRegistry { registry, changes, lacks, storage_overview, nodes, cluster } = served;
        self.is_doing("loading authentication and access control");
        let claims = sealer(process)?;
        let (logins, renew) = (Arc::new(MemoryStore::of_logins()), Arc::default());
        let keys = process.claim_keys().ok();
        let shared_keys =
            keys.map(|keys| -> SharedKeys { Arc::new(move |purpose| keys.derive(purpose)) });
        let projects = follow_projects(process, Arc::clone(&registry), claims.clone()).await;
        let doors = AccessReloader {
            projects: projects.clone(),
            registry: Arc::clone(&registry),
            claims: claims.clone(),
            shared_keys,
            logins,
            renew,
        };
        let (access, keepers) = doors.open(&process.config).await?;
        let is_searched =
            process.config.extensions.search.as_ref().is_some_and(|search| search.enable);
        let verifier =
            || trust(&process.config).inspect(|trust| trust.watch_trusted_root(&process.tasks));
        let finder = is_searched
            .then(verifier)
            .transpose()?
            .map(|trust| finder(process, &registry, claims.clone(), trust, changes()));
        let signatures = signatures(process, &registry, claims.clone(), Arc::new(verifier()?));
        let registry = finder.as_ref().map_or(registry, |finder| finder.search.observed_registry());
        let access = ArcSwap::from_pointee(access);
        let doctor =
            GatewayDoctor::start(process, self.address.port(), Arc::clone(&nodes), cluster);
        let administration = GatewayAdministration::new(
            process.configurations(),
            Arc::clone(&registry),
            nodes,
            doctor,
        );
        let opened = GatewayServices {
            administration: Arc::new(administration),
            registry,
            finder,
            signatures,
            pull_rules: PullRuleJudge::default(),
            access,
            rate: rate_limits(process)?,
            claims,
            storage_overview,
        };
        self.gateway.health().needs(needing_projects(lacks, projects));
        let notified = self.gateway.notifications.start(process.configurations(), &process.tasks);
        notified.context("use extensions.events.sinks")?;
        self.gateway.open(opened);
        self.follow_grants(&process.tasks);
        let follow = doors.follow(
            process.configurations(),
            keepers,
            Arc::clone(&self.gateway),
            process.tasks.stop(),
        );
        process.tasks.spawn("reload-access", follow);
        self.announce(process);
        Ok(())
    }

    fn follow_grants(&self, tasks: &BackgroundTasks) {
        let (gateway, stop) = (Arc::clone(&self.gateway), tasks.stop());
        tasks.spawn("follow-source-grants", async move {
            let Some(services) = gateway.opened.get() else { return };
            let following = follow_grants(services);
            stop.run_until_cancelled(RequestFlow::BACKGROUND.scope(following)).await;
        });
    }

    /// Logs how to reach the registry, as soon as it can be used.
    fn announce(&self, process: &ServerProcess) {
        let announcement = Announcement::of(&process.config, self.address);
        if self.gateway.health().is_ready() {
            return announcement.make();
        }
        let nodes =
            process.config.cluster.as_ref().map(ClusterConfig::node_addresses).unwrap_or_default();
        let (gateway, stop) = (Arc::clone(&self.gateway), process.tasks.stop());
        process.tasks.spawn("announce", async move {
            if stop.run_until_cancelled(wait_for_nodes(gateway.health(), &nodes)).await.is_some() {
                announcement.make();
            }
        });
    }

    /// Accepts no more requests, and waits until those in progress have ended or run out of time.
    #[boxed]
    pub async fn drain(self) -> anyhow::Result<DrainResult> {
        self.stop.cancel();
        self.serving.await.context("serve")
    }
}

/// Opens logins and access rules, again whenever the configuration changes.
struct AccessReloader {
    projects: ProjectDirectory,
    registry: Arc<dyn Registry>,
    claims: Option<Arc<ClaimSealer>>,
    /// Keys that all gateways of the cluster have.
    shared_keys: Option<SharedKeys>,
    /// Unfinished logins. They survive changes of the configuration.
    logins: Arc<MemoryStore>,
    /// Notified when a file has changed that the access rules read only once.
    renew: Arc<Notify>,
}

impl AccessReloader {
    /// Opens the access rules of `config`, with their background tasks.
    async fn open(&self, config: &Config) -> Result<(AuthService, BackgroundTasks), AuthOpenError> {
        let tasks = BackgroundTasks::new();
        let claims = self.claims.clone();
        let internal = Arc::new(move || internal(claims.as_deref()));
        let (registry, logins) = (Arc::clone(&self.registry), Arc::clone(&self.logins));
        let surroundings = AuthDependencies {
            projects: self.projects.clone(),
            registry,
            tasks: tasks.clone(),
            internal,
            logins,
            shared_keys: self.shared_keys.clone(),
        };
        let files = zot_auth::files_read_once(config);
        if !files.is_empty() {
            let (files, renew) = (Arc::new(FileWatch::new(files)), Arc::clone(&self.renew));
            tasks.spawn(
                "watch-files-of-logins",
                files.watch(RELOAD_POLL, tasks.stop(), move || renew.notify_one()),
            );
        }
        let opened = AuthService::open(config, &surroundings).await;
        if opened.is_err() {
            tasks.shutdown(KEEPERS_MAY_TAKE).await;
        }
        Ok((opened?, tasks))
    }

    /// Applies every new configuration to `gateway`. After an error the old rules stay until
    /// another attempt succeeds.
    async fn follow(
        self,
        mut configurations: watch::Receiver<Arc<Config>>,
        mut keepers: BackgroundTasks,
        gateway: Arc<Gateway>,
        stop: CancellationToken,
    ) {
        let mut failure: Option<String> = None;
        loop {
            let next = async {
                tokio::select! {
                    changed = configurations.changed() => changed.is_ok(),
                    () = self.renew.notified() => true,
                    () = sleep(OPEN_AGAIN), if failure.is_some() => true,
                }
            };
            if stop.run_until_cancelled(next).await != Some(true) {
                break;
            }
            let config = Arc::clone(&configurations.borrow_and_update());
            match self.open(&config).await {
                Ok((access, tasks)) => {
                    gateway.replace_access(access);
                    // The web UI shows the authentication methods. The options that need a restart
                    // are those of the start, which were usable.
                    if let Ok(options) = GatewayOptions::configured(&config) {
                        gateway.replace_options(options);
                    }
                    tracing::info!("applied the new authentication and access control settings");
                    std::mem::replace(&mut keepers, tasks).shutdown(KEEPERS_MAY_TAKE).await;
                    failure = None;
                }
                Err(error) => {
                    if failure.replace(chain(&error).to_string()).is_none() {
                        tracing::error!(error = %chain(&error), "could not apply the new authentication and access control settings, retrying; the old ones stay in use");
                    }
                }
            }
            record_reload("access control", failure.as_deref());
        }
        keepers.shutdown(KEEPERS_MAY_TAKE).await;
    }
}

/// Starts to index the images of a registry, so that they can be searched.
fn finder(
    process: &ServerProcess,
    registry: &Arc<dyn Registry>,
    claims: Option<Arc<ClaimSealer>>,
    trust: SignatureVerifier,
    changes: BoxStream<'static, RegistryChanges>,
) -> SearchExtension {
    let accounts = accounts(registry, claims.clone());
    let context = Box::new(move |asked: RegistryCallScope<'_>| {
        internal_for(claims.as_deref(), || match asked {
            RegistryCallScope::Catalog => GrantedRights::Catalog,
            RegistryCallScope::Users => GrantedRights::Users,
            RegistryCallScope::Repository(name) => GrantedRights::Repository {
                name: name.to_string(),
                acts: GrantedActions { read: true, ..GrantedActions::default() },
                from: None,
            },
        })
    });
    let are_scanned =
        process.config.extensions.search.as_ref().is_some_and(|search| search.cve.is_some());
    let search = ImageSearch::new(SearchedRegistry {
        registry: Arc::clone(registry),
        context,
        trust,
        are_scanned,
    });
    let (following, stop) = (Arc::clone(&search).follow(changes), process.tasks.stop());
    process.tasks.spawn("index-images", async move {
        stop.run_until_cancelled(RequestFlow::BACKGROUND.scope(following)).await;
    });
    SearchExtension { search, accounts }
}

/// The endpoints and rules of signatures, if any are verified.
fn signatures(
    process: &ServerProcess,
    registry: &Arc<dyn Registry>,
    claims: Option<Arc<ClaimSealer>>,
    trust: Arc<SignatureVerifier>,
) -> Option<ImageSignatureVerifier> {
    let is_on = process.config.extensions.trust.as_ref().is_some_and(config::TrustConfig::is_on);
    is_on.then(|| ImageSignatureVerifier { trust, accounts: accounts(registry, claims) })
}

fn accounts(registry: &Arc<dyn Registry>, claims: Option<Arc<ClaimSealer>>) -> UserRecordStore {
    UserRecordStore::new(Arc::clone(registry))
        .with_internal_context(Arc::new(move || internal(claims.as_deref())))
}

/// Signs the claims that state what this gateway has authorized, so that nodes can trust them.
fn sealer(process: &ServerProcess) -> anyhow::Result<Option<Arc<ClaimSealer>>> {
    let keys = process.config.cluster.is_some().then(|| process.claim_keys()).transpose()?;
    let knows_projects = !process.config.projects.expects_none();
    Ok(keys.map(|keys| Arc::new(ClaimSealer::new(keys).knowing_projects(knows_projects))))
}

/// The limits on clients' requests. A cluster with Redis counts them there, for all gateways
/// together.
fn rate_limits(process: &ServerProcess) -> anyhow::Result<Option<Arc<RateLimits>>> {
    let Some(settings) = &process.config.http.ratelimit else { return Ok(None) };
    let redis = process.config.cluster.as_ref().and_then(|cluster| cluster.redis.as_ref());
    let shared = redis.map(RedisConnection::open).transpose().context("read cluster.redis")?;
    let rate = Arc::new(RateLimits::new(settings, shared));
    process.tasks.spawn("forget-clients", Arc::clone(&rate).forget(process.tasks.stop()));
    Ok(Some(rate))
}

/// Waits until a storage node responds. If that takes a moment, logs the addresses of the nodes.
async fn wait_for_nodes(health: &Health, nodes: &[String]) {
    let ready = async {
        while !health.is_ready() {
            sleep(POLL_INTERVAL).await;
        }
    };
    tokio::pin!(ready);
    if timeout(NODES_RESPONSE_TIMEOUT, &mut ready).await.is_err() {
        tracing::warn!("waiting for the storage nodes of the cluster: {}", nodes.join(", "));
        ready.await;
    }
}
