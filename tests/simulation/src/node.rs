//! A storage node: the engine over the shared stores, consensus with the other nodes, and the
//! internal plane.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use tokio::{
    sync::{mpsc, watch},
    time::sleep,
};
use tokio_util::sync::CancellationToken;
use zot_cluster::{ClaimKey, ClusterView, HashKey, MemberStorage, NodeId, RepositoryPlacement};
use zot_consensus::{ClusterParticipation, Consensus, ConsensusOptions, JobLease};
use zot_contract::BoxError;
use zot_maintenance::{BytesReaper, GarbageCollector, RetentionRules, UntaggedRules};
use zot_node::{AuthorizedRegistry, ConsensusPlane, OwnedRegistry};
use zot_oci::RepositoryName;
use zot_rpc::{NodeDialer, PlaneServices, serve_connections, updates};
use zot_storage::WallClock;

use crate::{
    caches::{ForgetfulNode, Revoker},
    network::End,
    stores::{Broken, KEPT_FOR, Stores, Way},
};

/// The key that decides which node owns a repository.
pub(crate) const HASH_KEY: [u8; 16] = *b"loremipsumdolors";
/// The job that all nodes want to run.
const JOB: &str = "sweep";
/// How long a lease of the job lasts.
const LEASE: Duration = Duration::from_secs(3);
/// How often a node requests or renews the lease.
const LEASE_EVERY: Duration = Duration::from_millis(500);
/// How often the job runs.
const SWEEP_EVERY: Duration = Duration::from_millis(700);
/// How often a node collects the garbage of its repositories.
const COLLECT_EVERY: Duration = Duration::from_millis(900);
/// How long calls may take to finish: nodes do not end in good order here.
const DRAIN: Duration = Duration::from_secs(1);

/// The parts of a node's memory that the simulation checks. They are gone when the process ends.
#[derive(Default)]
pub(crate) struct Inside {
    consensus: Option<Consensus>,
    lease: Option<JobLease>,
}

impl Inside {
    /// Returns the epoch of the lease that the node believes it holds. Must be called with the
    /// node's own clock.
    pub(crate) fn epoch(&self) -> Option<u64> {
        self.lease.as_ref().filter(|lease| lease.is_valid()).map(|lease| lease.epoch)
    }

    pub(crate) fn view(&self) -> Option<Arc<ClusterView>> {
        self.consensus.as_ref()?.views().borrow().clone()
    }

    /// Returns whether the process ends with an error because the node was removed before it
    /// started.
    pub(crate) fn is_forgotten(&self) -> bool {
        self.consensus.as_ref().is_some_and(|consensus| {
            *consensus.standing().borrow() == ClusterParticipation::Forgotten
        })
    }

    pub(crate) fn consensus(&self) -> Option<Consensus> {
        self.consensus.clone()
    }
}

/// A node's network, stores and clock.
pub(crate) struct Means {
    pub(crate) end: End,
    pub(crate) way: Way,
    pub(crate) stores: Stores,
    pub(crate) wall: WallClock,
}

/// Runs a node until its process ends.
pub(crate) async fn run(
    options: ConsensusOptions,
    means: Means,
    inside: Arc<Mutex<Inside>>,
) -> Result<(), BoxError> {
    let Means { end, way, stores, wall } = means;
    let engine = stores.guarded(stores.engine(&way, wall.clone()), &way).await?;
    let key = ClaimKey::new(&HASH_KEY);
    let cache = engine.metadata_cache().unwrap();
    let (dialer, nodes) = (NodeDialer::over(Arc::new(end.clone())), Mutex::default());
    cache.advertise(&end.address);
    cache.revoke_with(Arc::new(Revoker { dialer, key: key.clone(), wall: wall.clone(), nodes }));
    let consensus = Consensus::open(options, Arc::new(end.clone())).await?;
    inside.lock().consensus = Some(consensus.clone());
    let nobody = ClusterView {
        cluster: None,
        number: 0,
        storage: MemberStorage::Shared,
        members: Vec::new(),
    };
    let placement =
        watch::Sender::new(Arc::new(RepositoryPlacement::new(nobody, HashKey::new(HASH_KEY))));
    let registry = match stores.broken {
        Broken::GatewayRevocation => ForgetfulNode::around(engine.clone()),
        _ => Arc::new(engine.clone()),
    };
    let owned = OwnedRegistry::new(registry, consensus.id(), placement.subscribe());
    let vouched = AuthorizedRegistry::new(Arc::new(owned), key.clone()).with_wall_clock(wall);
    let owners = placement.subscribe();
    tokio::spawn(place(consensus.clone(), placement));
    tokio::spawn(keep_job(consensus.clone(), inside.clone()));
    tokio::spawn(collect(GarbageCollector::new(&engine), owners, consensus.id()));
    tokio::spawn(sweep(BytesReaper::new(&engine), stores, inside));
    let (accept, mut accepted) = mpsc::unbounded_channel();
    end.attach(consensus.clone(), accept);
    let services = PlaneServices {
        registry: Arc::new(vouched),
        cluster: Some(Arc::new(ConsensusPlane::new(consensus, key))),
    };
    let incoming = stream::poll_fn(move |cx| accepted.poll_recv(cx));
    drop(serve_connections(incoming, services, || DRAIN, CancellationToken::new()).await);
    Ok(())
}

async fn place(consensus: Consensus, placement: watch::Sender<Arc<RepositoryPlacement>>) {
    let mut views = updates(consensus.views());
    while let Some(view) = views.next().await {
        if let Some(view) = view {
            placement.send_replace(Arc::new(RepositoryPlacement::new(
                ClusterView::clone(&view),
                HashKey::new(HASH_KEY),
            )));
        }
    }
}

async fn keep_job(consensus: Consensus, inside: Arc<Mutex<Inside>>) {
    loop {
        let held = inside.lock().lease.clone().filter(JobLease::is_valid);
        let lease = match &held {
            Some(lease) => consensus.renew(lease).await.unwrap_or(held),
            None => consensus.lease(JOB, LEASE).await.unwrap_or_default(),
        };
        inside.lock().lease = lease;
        sleep(LEASE_EVERY).await;
    }
}

/// The rules without `storage.retention`.
#[derive(Debug)]
struct NoPolicies;

impl RetentionRules for NoPolicies {
    fn untagged(&self, _: &RepositoryName) -> UntaggedRules {
        UntaggedRules { are_removed: true, removes_referrers: false, kept_for: KEPT_FOR }
    }
}

/// Collects the garbage of the repositories that the node owns, as far as it knows.
async fn collect(
    collector: GarbageCollector,
    owners: watch::Receiver<Arc<RepositoryPlacement>>,
    node: NodeId,
) {
    loop {
        sleep(COLLECT_EVERY).await;
        let placement = Arc::clone(&owners.borrow());
        // If this fails, the next run tries again.
        collector
            .collect(
                &NoPolicies,
                &|repository| placement.owner(repository).is_some_and(|owner| owner.id == node),
                &|_, _| {},
            )
            .await
            .ok();
    }
}

/// Runs the job, which removes bytes that no row refers to. Like every job, it checks its lease
/// when it begins, and may be stopped at any point.
async fn sweep(reaper: BytesReaper, stores: Stores, inside: Arc<Mutex<Inside>>) {
    loop {
        sleep(SWEEP_EVERY).await;
        if inside.lock().epoch().is_some() {
            // If this fails, the next run tries again.
            reaper.reap(stores.places()).await.ok();
        }
    }
}
