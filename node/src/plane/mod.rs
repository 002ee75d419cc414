//! A node's part in its cluster: consensus with the other nodes, and the port on which nodes and
//! gateways reach it.

mod address;
mod caller_log;
mod check;
mod consensus_plane;
mod first_quorum;
mod hidden;
mod named_nodes;
mod noted_members;
mod ownership;
mod project_keeper;
mod restart_notice;
mod revoker;
mod segment_peers;
mod starting;
mod state_disk;
mod storage_record;
mod store_proof;

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, bail};
use futures::future::join_all;
use tokio::{sync::watch, task::JoinHandle, time::sleep};
use tokio_util::sync::CancellationToken;
use zot_cluster::{HashKey, MemberStorage, NodeId, UsedStores};
use zot_config::{Config, cluster::ClusterConfig};
use zot_consensus::{
    BeforeWrites, ClusterParticipation, ClusterRoles, Consensus, ConsensusOptions, ConsensusTimings,
};
use zot_contract::Registry;
use zot_macros::boxed;
use zot_process::{ServerProcess, ShutdownStep};
use zot_rpc::{NodeDialer, PeerTransport, PlaneServices, ServeError, ServeOutcome, serve};
use zot_runtime::{
    schedule::{ProcessRoles, StandaloneRoles},
    tasks::spawn,
    telemetry::chain,
};
use zot_storage::metadata_cache::MetadataCache;

use self::{
    address::NodeEndpoint, consensus_plane::GrpcConsensusTransport, restart_notice::RestartNotice,
    state_disk::StateDisk,
};
use crate::{
    NodeAdministration, StorageNode,
    gates::{AuthorizedRegistry, OwnedRegistry, TracedRegistry},
    metrics,
};

pub use self::{
    address::UnknownPlace, consensus_plane::ConsensusPlane, named_nodes::check_nodes,
    ownership::RepositoryOwnership, starting::StartingPlane,
};
pub(crate) use self::{
    check::check,
    named_nodes::dialer,
    revoker::PlaneRevoker,
    storage_record::{ClusterStorageRecord, state_directory},
};

/// The pause before the leader is asked again whether this node's storage is that of the cluster.
const CONFIRMED_EVERY: Duration = Duration::from_secs(1);

/// A node that takes part in its cluster.
pub struct ClusteredNode {
    consensus: Consensus,
    registry: Arc<dyn Registry>,
    storage: MemberStorage,
    /// The caches of its stores, which hold its read leases.
    caches: Vec<Arc<MetadataCache>>,
    /// Why this node must not serve its storage, if so.
    misplaced: watch::Receiver<Option<String>>,
    serving: JoinHandle<Result<ServeOutcome, ServeError>>,
    /// Cancelled when serving has ended, for any reason.
    served: CancellationToken,
    stop: CancellationToken,
    notice: RestartNotice,
}

impl ClusteredNode {
    /// Starts to listen at the address of the internal plane, so that a conflict with another
    /// process shows at once. Until the stores are open, callers are referred to another member.
    #[boxed]
    pub async fn bind(
        process: &ServerProcess,
        cluster: &ClusterConfig,
    ) -> anyhow::Result<StartingPlane> {
        if let Some(misfit) = storage_record::misfit(&process.config)? {
            bail!("{misfit}");
        }
        let place = NodeEndpoint::find(&process.config, cluster)?;
        let listen = place.listen.clone();
        StartingPlane::listen(place, process.plane_tls()?)
            .await
            .with_context(|| format!("listen on {listen}"))
    }

    /// Joins the cluster and starts to serve nodes and gateways. `ownership` is updated with the
    /// repositories that this node owns.
    #[boxed]
    pub async fn open(
        process: &ServerProcess,
        cluster: &ClusterConfig,
        starting: StartingPlane,
        node: &Arc<StorageNode>,
        ownership: &RepositoryOwnership,
    ) -> anyhow::Result<Self> {
        let tls = process.plane_tls()?;
        let claims = process.claim_keys()?;
        let dialer =
            tls.clone().map_or_else(NodeDialer::plain, NodeDialer::secured).proving(claims.clone());
        let noted =
            noted_members::find(cluster, &starting.endpoint().advertised, &dialer, &claims).await;
        let revoker = PlaneRevoker::new(dialer.clone(), claims.clone());
        let caches = connect_caches(node, &starting.endpoint().advertised, revoker);
        segment_peers::connect(node, &dialer, ownership, &claims);
        let transport = Arc::new(GrpcConsensusTransport::new(PeerTransport::new(dialer.clone())));
        let stores = node.used_stores(&process.config);
        let disk = StateDisk::new(state_directory(&process.config, cluster), node.blob_cache());
        let options = options(&process.config, cluster, starting.endpoint(), stores.clone());
        let seeds = options.seeds.iter().cloned().chain(noted).collect();
        let options = ConsensusOptions { before_writes: disk.before_writes(), seeds, ..options };
        starting.is_doing("waiting for disk space for the cluster state");
        disk.wait_for_space().await;
        starting.is_doing("opening the cluster state");
        let consensus = Consensus::open(options, transport).await?;
        let (place, listener) = starting.end().await?;
        metrics::follow_leader(consensus.clone());
        ownership.know_members(consensus.clone());
        let notice = RestartNotice::start(&consensus, dialer.clone(), &process.tasks);
        let key = HashKey::new(cluster.hash_key_bytes().context("read cluster.hashKey")?);
        let storage = storage(&process.config);
        let used = ClusterStorageRecord { storage, stores };
        let (refused, misplaced) = watch::channel(None);
        follow_stores(process, cluster, &consensus, node, used, refused.clone())?;
        process.tasks.spawn(
            "follow-views",
            ownership.follow(consensus.id(), storage, consensus.views(), key, process.tasks.stop()),
        );
        if storage == MemberStorage::Local {
            let keeper =
                project_keeper::ProjectKeeper::new(node, consensus.id(), dialer, ownership);
            keeper.connect(node, claims.clone(), refused, &process.tasks);
            let (looking, stop) = (
                hidden::warn(node.registry(), consensus.id(), ownership.placement()),
                process.tasks.stop(),
            );
            process.tasks.spawn("look-for-hidden-repositories", async move {
                stop.run_until_cancelled(looking).await;
            });
        }
        let owned = Arc::new(OwnedRegistry::new(
            node.registry_for_others(),
            consensus.id(),
            ownership.placement(),
        ));
        let vouched = AuthorizedRegistry::new(owned, claims.clone()).with_projects(node.projects());
        let registry: Arc<dyn Registry> = Arc::new(TracedRegistry::new(Arc::new(vouched)));
        let administration = NodeAdministration::new(node, roles(storage, &consensus, ownership));
        let agreement =
            ConsensusPlane::new(consensus.clone(), claims).serving(node, administration);
        let services =
            PlaneServices { registry: Arc::clone(&registry), cluster: Some(Arc::new(agreement)) };
        let (stop, served) = (CancellationToken::new(), CancellationToken::new());
        tracing::info!(node = %consensus.id(), name = place.name, address = place.advertised, "serving the cluster at {}", place.listen);
        let ending = Arc::clone(&process.ending);
        let serving = serve(
            listener,
            tls,
            services,
            move || ending.left_for(ShutdownStep::Members),
            stop.clone(),
        );
        let over = served.clone().drop_guard();
        let serving = spawn(async move {
            let _over = over;
            serving.await
        });
        Ok(Self { consensus, registry, storage, caches, misplaced, serving, served, stop, notice })
    }

    /// The identity of this node in the cluster.
    pub fn node(&self) -> NodeId {
        self.consensus.id()
    }

    /// The registry that this node serves to gateways, which checks that a gateway allowed the call
    /// and that this node owns the repository.
    pub fn registry(&self) -> Arc<dyn Registry> {
        Arc::clone(&self.registry)
    }

    /// The roles of this node in scheduled jobs.
    pub fn roles(&self, ownership: &RepositoryOwnership) -> Arc<dyn ProcessRoles> {
        roles(self.storage, &self.consensus, ownership)
    }

    /// Waits until this process can no longer take part in the cluster and has to be restarted.
    /// Returns the reason. Requests in progress can still finish: see [`ClusteredNode::drain`].
    ///
    /// It does not return for a node that is removed while it runs: a supervisor would restart the
    /// node, and it would rejoin at once.
    #[boxed]
    pub async fn ended(&self) -> anyhow::Error {
        let (mut standing, mut misplaced) = (self.consensus.standing(), self.misplaced.clone());
        let is_over = |standing: &ClusterParticipation| {
            matches!(standing, ClusterParticipation::Forgotten | ClusterParticipation::Failed(_))
        };
        let error = tokio::select! {
            () = self.served.cancelled() => anyhow::anyhow!("the server for nodes and gateways stopped"),
            Ok(why) = misplaced.wait_for(Option::is_some) => anyhow::anyhow!("{}", why.as_deref().unwrap_or_default()),
            Ok(standing) = standing.wait_for(is_over) => match &*standing {
                ClusterParticipation::Failed(error) => anyhow::anyhow!("cannot write this node's cluster state: {error}"),
                _ => anyhow::anyhow!("this node was removed from its cluster before it started"),
            },
        };
        tracing::warn!(%error, "this process has to exit, finishing in-flight requests");
        error
    }

    /// Returns a function that reports whether the node was removed from its cluster.
    pub fn is_removed(&self) -> impl Fn() -> bool + Send + Sync + use<> {
        let standing = self.consensus.standing();
        move || *standing.borrow() == ClusterParticipation::Removed
    }

    /// Hands this node's leadership and leases over, so that the others need not wait until it is
    /// silent. Requests are served as before.
    #[boxed]
    pub async fn step_aside(&self, process: &ServerProcess) {
        let within = process.ending.left_for(ShutdownStep::StepAside);
        let mut releases = Vec::new();
        for cache in &self.caches {
            releases.push(cache.release_all(within));
        }
        let announcing = self.notice.announce_stop(within);
        tokio::join!(self.consensus.step_aside(within), join_all(releases), announcing);
    }

    /// Stops accepting calls, and lets those in progress finish. Returns how serving ended. The
    /// node stays a member.
    ///
    /// Changes that a node acknowledges after it stopped taking part are safe. With shared storage
    /// another member may own the repository already, but every change is conditional in the
    /// stores. With local storage no other node has the repository.
    #[boxed]
    pub async fn drain(self, process: &ServerProcess) -> anyhow::Result<ServeOutcome> {
        self.stop.cancel();
        let served = self.serving.await;
        self.consensus.close(process.ending.left_for(ShutdownStep::Agreement)).await;
        served.context("serve the cluster")?.map_err(Into::into)
    }
}

/// With shared stores the cluster assigns the roles of a node; with a local store the node runs all
/// jobs of its own store.
fn roles(
    storage: MemberStorage,
    consensus: &Consensus,
    ownership: &RepositoryOwnership,
) -> Arc<dyn ProcessRoles> {
    match storage {
        MemberStorage::Local => Arc::new(StandaloneRoles),
        MemberStorage::Shared => {
            let ownership = ownership.clone();
            let owns = move |repository: &str| {
                repository.parse().is_ok_and(|repository| ownership.owns(&repository))
            };
            Arc::new(ClusterRoles::new(consensus.clone(), owns))
        }
    }
}

/// Lets the stores of a node revoke the read leases of others, and have their own revoked at `address`.
fn connect_caches(
    node: &StorageNode,
    address: &str,
    revoker: PlaneRevoker,
) -> Vec<Arc<MetadataCache>> {
    let caches = node.stores().iter().filter_map(|store| store.engine.metadata_cache());
    let (caches, revoker) = (caches.cloned().collect::<Vec<_>>(), Arc::new(revoker));
    for cache in &caches {
        cache.advertise(address);
        cache.revoke_with(revoker.clone());
    }
    caches
}

/// Waits for the first quorum, and proves that this node has the leader's stores. Also has the leader
/// check the storage of a node that does not remember its cluster's, and remembers it then. `refused`
/// gets the reason why this node must not use its storage, once that is known.
fn follow_stores(
    process: &ServerProcess,
    cluster: &ClusterConfig,
    consensus: &Consensus,
    node: &Arc<StorageNode>,
    used: ClusterStorageRecord,
    refused: watch::Sender<Option<String>>,
) -> anyhow::Result<()> {
    if used.storage == MemberStorage::Shared {
        let guard = node.stores().first().and_then(|default| default.writer_guard.clone());
        first_quorum::start(node.first_quorum().clone(), consensus.clone(), guard, &process.tasks);
        // The node holds the consensus through its ownership.
        let own = Arc::downgrade(node);
        consensus.share_store_heartbeats(move || {
            own.upgrade().map(|node| store_proof::own_heartbeats(&node)).unwrap_or_default()
        });
        let (node, consensus) = (Arc::clone(node), consensus.clone());
        let (refused, stop) = (refused.clone(), process.tasks.stop());
        process.tasks.spawn("prove-stores", async move {
            let refusal = store_proof::wait_for_refusal(&node, &consensus);
            if let Some(why) = stop.run_until_cancelled(refusal).await {
                refused.send_replace(Some(why));
            }
        });
    }
    let known = ClusterStorageRecord::load(&process.config)?;
    let Some(directory) = storage_record::lasting_state_directory(&process.config, cluster)
        .filter(|_| known.as_ref() != Some(&used))
    else {
        return Ok(());
    };
    let (consensus, stop) = (consensus.clone(), process.tasks.stop());
    process.tasks.spawn("follow-stores", async move {
        stop.run_until_cancelled(async {
            if let Err(why) = confirm(&consensus).await {
                refused.send_replace(Some(why.to_string()));
            } else if let Err(error) = used.save(&directory) {
                tracing::warn!(error = %chain(&error), "could not record the cluster's storage in `{}`", directory.display());
            }
        })
        .await;
    });
    Ok(())
}

/// Waits until this node is a member and the leader has checked its storage. Returns an error if it
/// is not that of the cluster.
async fn confirm(consensus: &Consensus) -> Result<(), zot_consensus::ConsensusError> {
    let mut standing = consensus.standing();
    if standing.wait_for(|standing| *standing == ClusterParticipation::Member).await.is_err() {
        return Ok(());
    }
    loop {
        match consensus.confirm_stores().await {
            Err(
                error @ (zot_consensus::ConsensusError::OtherStorage
                | zot_consensus::ConsensusError::OtherStore(_)),
            ) => return Err(error),
            Ok(()) => return Ok(()),
            Err(_) => sleep(CONFIRMED_EVERY).await,
        }
    }
}

fn options(
    config: &Config,
    cluster: &ClusterConfig,
    place: &NodeEndpoint,
    stores: UsedStores,
) -> ConsensusOptions {
    ConsensusOptions {
        directory: state_directory(config, cluster),
        before_writes: BeforeWrites::default(),
        name: place.name.clone(),
        address: place.advertised.clone(),
        storage: storage(config),
        stores,
        seeds: cluster.node_addresses(),
        format: zot_storage::format::FORMAT,
        timings: ConsensusTimings::default(),
        snapshot_entries: ConsensusOptions::SNAPSHOT_ENTRIES,
        seed: None,
    }
}

fn storage(config: &Config) -> MemberStorage {
    if config.storage.is_shared() { MemberStorage::Shared } else { MemberStorage::Local }
}
