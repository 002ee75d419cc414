//! The gateways, as clients reach them.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    time::{sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;
use zot_cluster::{Claim, ClaimKey, GrantedActions, GrantedRights, HashKey};
use zot_contract::{CallContext, RegistryError, SealedClaim, suite::content};
use zot_gateway::{
    cluster_registry::{ClusterOptions, ClusterRegistry},
    response_cache::{CachingRegistry, LeaseContext},
};
use zot_oci::RepositoryName;
use zot_rpc::NodeDialer;
use zot_runtime::tasks::BackgroundTasks;
use zot_storage::WallClock;

use crate::{caches::lease_context, network::End, node::HASH_KEY};
use zot_services::SeededRandom;

/// How long a client waits for an answer.
const PATIENCE: Duration = Duration::from_secs(15);

/// A running gateway.
#[derive(Clone)]
struct Gateway {
    handle: Handle,
    cluster: ClusterRegistry,
    registry: CachingRegistry,
    wall: WallClock,
}

impl Gateway {
    /// Returns the context of a client's call, with a claim for everything in the repository.
    fn context(&self, repository: &RepositoryName) -> CallContext {
        let cx = content::context("alice");
        let acts = GrantedActions { read: true, create: true, update: true, delete: true };
        let grants = GrantedRights::Repository { name: repository.to_string(), acts, from: None };
        let claim = Claim::made_at(self.wall.now(), cx.subject.name(), grants);
        cx.claimed(SealedClaim::new(ClaimKey::new(&HASH_KEY).seal(&claim)))
    }
}

/// All gateways; clones share them.
#[derive(Clone)]
pub(crate) struct Gateways {
    running: Arc<Mutex<Vec<Option<Gateway>>>>,
    random: SeededRandom,
}

/// Why a client was not served.
#[derive(Debug)]
pub(crate) enum Failure {
    /// There was no answer.
    Lost,
    /// The gateway answered with an error.
    Refused(RegistryError),
}

impl Gateways {
    pub(crate) fn new(count: usize, random: SeededRandom) -> Self {
        Self { running: Arc::new(Mutex::new(vec![None; count])), random }
    }

    pub(crate) fn len(&self) -> usize {
        self.running.lock().len()
    }

    /// Starts a gateway in a process.
    pub(crate) fn start(
        &self,
        gateway: usize,
        handle: &Handle,
        end: End,
        seeds: Vec<String>,
        wall: WallClock,
    ) {
        let _inside = handle.enter();
        let dialer = NodeDialer::over(Arc::new(end)).proving(ClaimKey::new(&HASH_KEY));
        let options = ClusterOptions {
            seeds,
            hash_key: HashKey::new(HASH_KEY),
            dialer,
            own: None,
            shares_uploads: true,
            memory: None,
            correction: |_| String::new(),
        };
        let (tasks, key, clock) = (BackgroundTasks::new(), ClaimKey::new(&HASH_KEY), wall.clone());
        let cluster = ClusterRegistry::start(options, &tasks);
        let context: LeaseContext = Box::new(move |name| lease_context(&key, &clock, name));
        let registry = CachingRegistry::new(cluster.clone(), 1 << 20, context, tasks);
        self.running.lock()[gateway] =
            Some(Gateway { handle: handle.clone(), cluster, registry, wall });
    }

    /// Stops a gateway.
    pub(crate) fn end(&self, gateway: usize) {
        self.running.lock()[gateway] = None;
    }

    pub(crate) fn registry(&self, gateway: usize) -> Option<ClusterRegistry> {
        self.running.lock()[gateway].as_ref().map(|gateway| gateway.cluster.clone())
    }

    /// Makes a client's call in the process of a gateway.
    pub(crate) async fn call_as_client<T, F>(
        &self,
        gateway: usize,
        repository: &RepositoryName,
        call: impl FnOnce(CachingRegistry, CallContext) -> F,
    ) -> Result<T, Failure>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, RegistryError>> + Send + 'static,
    {
        sleep(self.random.milliseconds(1..6)).await;
        let Some(gateway) = self.running.lock()[gateway].clone() else { return Err(Failure::Lost) };
        let cx = gateway.context(repository);
        let answer = AbortOnDropHandle::new(gateway.handle.spawn(call(gateway.registry, cx)));
        let answer = timeout(PATIENCE, answer)
            .await
            .map_err(|_| Failure::Lost)?
            .map_err(|_| Failure::Lost)?;
        sleep(self.random.milliseconds(1..6)).await;
        answer.map_err(Failure::Refused)
    }
}
