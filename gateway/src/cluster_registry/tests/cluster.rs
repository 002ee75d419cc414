//! A cluster in this process. Each node has its own runtime, so that it can be killed like a
//! process.

use std::{
    net::SocketAddr,
    sync::{Arc, mpsc},
    thread,
};

use bytes::Bytes;
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use tokio::{
    net::TcpListener,
    runtime::{Builder, Runtime},
    sync::{oneshot, watch},
};
use tokio_util::sync::CancellationToken;
use zot_cluster::{
    AuditedChange, BackgroundActivity, ClusterCall, ClusterState, ClusterView, ContentLossPolicy,
    HashKey, Member, MemberState, MemberStorage, NodeId, RepositoryPlacement, UntrustedCaller,
};
use zot_contract::{MemoryRegistry, Registry, RegistryChanges};
use zot_macros::boxed;
use zot_node::OwnedRegistry;
use zot_oci::RepositoryName;
use zot_rpc::{ClusterPlane, NodeDialer, PlaneError, PlaneServices, serve, updates};
use zot_runtime::tasks::BackgroundTasks;

use super::super::{ClusterOptions, ClusterRegistry, OwnNode, ViewMemory};

/// A cluster whose views the test chooses.
pub(super) struct Cluster {
    pub(super) nodes: Vec<Node>,
    storage: MemberStorage,
    key: HashKey,
    tasks: BackgroundTasks,
}

/// A node that serves until it is killed.
pub(super) struct Node {
    pub(super) member: Member,
    /// Its registry.
    pub(super) registry: Arc<dyn Registry>,
    /// The same, as it is served to gateways.
    served: Arc<dyn Registry>,
    view: watch::Sender<ClusterView>,
    placement: watch::Sender<Arc<RepositoryPlacement>>,
    /// Makes it finish its calls and take no new ones.
    pub(super) stop: CancellationToken,
    runtime: Option<Runtime>,
}

/// The part of a node that sends its view. It serves nothing else about the cluster.
struct Told(watch::Sender<ClusterView>);

#[boxed]
impl ClusterPlane for Told {
    fn admit(
        &self,
        _: ClusterCall<'_>,
        _: &[Bytes],
        _: Option<SocketAddr>,
    ) -> Result<(), UntrustedCaller> {
        Ok(())
    }

    async fn peer(&self, message: Bytes) -> Result<Bytes, PlaneError> {
        Ok(message)
    }

    fn views(&self) -> BoxStream<'static, ClusterView> {
        updates(self.0.subscribe())
    }

    fn changes(&self) -> BoxStream<'static, RegistryChanges> {
        stream::iter([RegistryChanges::of_anything()]).chain(stream::pending()).boxed()
    }

    async fn status(&self) -> Result<ClusterState, PlaneError> {
        refused()
    }

    async fn activity(&self) -> BackgroundActivity {
        BackgroundActivity::default()
    }

    fn note_audited(&self, _: Vec<AuditedChange>) {}

    async fn drain(&self, _: NodeId) -> Result<(), PlaneError> {
        refused()
    }

    async fn undrain(&self, _: NodeId) -> Result<(), PlaneError> {
        refused()
    }

    async fn remove(&self, _: NodeId, _: ContentLossPolicy) -> Result<(), PlaneError> {
        refused()
    }

    async fn join(&self, _: &str) -> Result<(), PlaneError> {
        refused()
    }
}

fn refused<T>() -> Result<T, PlaneError> {
    Err(PlaneError::Refused { reason: "not in the script".to_owned() })
}

impl Node {
    async fn start(id: u64, registry: Arc<dyn Registry>, view: ClusterView, key: HashKey) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let placement = watch::Sender::new(Arc::new(RepositoryPlacement::new(view.clone(), key)));
        let view = watch::Sender::new(view);
        let member =
            Member { id: NodeId(id), name: format!("n{id}"), address, state: MemberState::Up };
        let served: Arc<dyn Registry> =
            Arc::new(OwnedRegistry::new(Arc::clone(&registry), member.id, placement.subscribe()));
        let services = PlaneServices {
            registry: Arc::clone(&served),
            cluster: Some(Arc::new(Told(view.clone()))),
        };
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let listener = listener.into_std().unwrap();
        let stop = CancellationToken::new();
        let stopped = stop.clone();
        runtime.spawn(async {
            let listener = TcpListener::from_std(listener).unwrap();
            serve(listener, None, services, || super::HANG, stopped).await
        });
        Self { member, registry, served, view, placement, stop, runtime: Some(runtime) }
    }

    /// Kills the node with all of its tasks. Later calls get no response.
    pub(super) fn kill(&mut self) {
        let Some(runtime) = self.runtime.take() else { return };
        // A runtime can only be awaited outside of the test's own.
        thread::spawn(|| runtime.shutdown_timeout(super::HANG)).join().unwrap();
    }

    /// Freezes the node, like SIGSTOP, until the returned sender is dropped.
    pub(super) async fn freeze(&self) -> mpsc::Sender<()> {
        let (thaw, frozen) = mpsc::channel();
        let (stops, stopped) = oneshot::channel();
        // This blocks the one thread of its runtime.
        self.runtime.as_ref().unwrap().spawn(async move {
            stops.send(()).unwrap();
            frozen.recv().unwrap_err();
        });
        stopped.await.unwrap();
        thaw
    }

    /// Gives the node a view without sending it to followers.
    pub(super) fn place(&self, view: &ClusterView, key: HashKey) {
        self.placement.send_replace(Arc::new(RepositoryPlacement::new(view.clone(), key)));
    }

    /// Gives the node a view, and sends it to followers.
    pub(super) fn publish_view(&self, view: &ClusterView, key: HashKey) {
        self.place(view, key);
        self.view.send_replace(view.clone());
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

impl Cluster {
    /// Nodes with these registries, all in view 1.
    pub(super) async fn of(
        storage: MemberStorage,
        key: HashKey,
        registries: Vec<Arc<dyn Registry>>,
    ) -> Self {
        let nobody = ClusterView { cluster: None, number: 0, storage, members: Vec::new() };
        let mut nodes = Vec::new();
        for (id, registry) in (1..).zip(registries) {
            nodes.push(Node::start(id, registry, nobody.clone(), key).await);
        }
        let cluster = Self { nodes, storage, key, tasks: BackgroundTasks::new() };
        cluster.publish_view(&cluster.view(1, &[]));
        cluster
    }

    /// Three nodes, with one registry in memory for all or for each.
    pub(super) async fn start(storage: MemberStorage) -> Self {
        Self::with_key(storage, HashKey::new(*b"loremipsumdolors")).await
    }

    pub(super) async fn with_key(storage: MemberStorage, key: HashKey) -> Self {
        let shared: Arc<dyn Registry> = Arc::new(MemoryRegistry::default());
        let registry = || match storage {
            MemberStorage::Shared => Arc::clone(&shared),
            MemberStorage::Local => Arc::new(MemoryRegistry::default()),
        };
        Self::of(storage, key, (0..3).map(|_| registry()).collect()).await
    }

    /// A view of all nodes, without those at the given indexes.
    pub(super) fn view(&self, number: u64, without: &[usize]) -> ClusterView {
        let there = self.nodes.iter().enumerate().filter(|(place, _)| !without.contains(place));
        ClusterView {
            cluster: None,
            number,
            storage: self.storage,
            members: there.map(|(_, node)| node.member.clone()).collect(),
        }
    }

    /// Gives a view to every node.
    pub(super) fn publish_view(&self, view: &ClusterView) {
        self.nodes.iter().for_each(|node| node.publish_view(view, self.key));
    }

    /// The registry of a gateway that knows the cluster.
    pub(super) async fn registry(&self) -> ClusterRegistry {
        let seeds = self.nodes.iter().map(|node| node.member.address.clone()).collect();
        self.registry_of(seeds).await
    }

    pub(super) async fn registry_of(&self, seeds: Vec<String>) -> ClusterRegistry {
        self.registry_with(seeds, None, true).await
    }

    /// The registry of a gateway whose nodes do not know each other's uploads.
    pub(super) async fn registry_without_redis(&self) -> ClusterRegistry {
        let seeds = self.nodes.iter().map(|node| node.member.address.clone()).collect();
        self.registry_with(seeds, None, false).await
    }

    /// The registry of the gateway in the process of a node.
    pub(super) async fn registry_within(&self, node: usize) -> ClusterRegistry {
        let Node { member, served, .. } = &self.nodes[node];
        let seeds = self.nodes.iter().map(|node| node.member.address.clone()).collect();
        self.registry_with(
            seeds,
            Some(OwnNode { id: member.id, registry: Arc::clone(served) }),
            true,
        )
        .await
    }

    /// The registry of a gateway that may find its cluster in a memory. It may never become ready.
    pub(super) fn registry_remembering(
        &self,
        seeds: Vec<String>,
        memory: Arc<dyn ViewMemory>,
    ) -> ClusterRegistry {
        ClusterRegistry::start(
            ClusterOptions { memory: Some(memory), ..self.options(seeds) },
            &self.tasks,
        )
    }

    fn options(&self, seeds: Vec<String>) -> ClusterOptions {
        let (dialer, correction) = (NodeDialer::plain(), |_: &[String]| String::new());
        ClusterOptions {
            seeds,
            hash_key: self.key,
            dialer,
            own: None,
            shares_uploads: true,
            memory: None,
            correction,
        }
    }

    async fn registry_with(
        &self,
        seeds: Vec<String>,
        own: Option<OwnNode>,
        shares_uploads: bool,
    ) -> ClusterRegistry {
        let registry = ClusterRegistry::start(
            ClusterOptions { own, shares_uploads, ..self.options(seeds) },
            &self.tasks,
        );
        super::until(async || registry.is_ready()).await;
        registry
    }

    pub(super) fn key(&self) -> HashKey {
        self.key
    }

    /// The index of the node that owns a repository in a view.
    pub(super) fn owner(&self, view: &ClusterView, repository: &str) -> usize {
        let name: RepositoryName = repository.parse().unwrap();
        let owner = RepositoryPlacement::new(view.clone(), self.key).owner(&name).unwrap().id;
        self.nodes.iter().position(|node| node.member.id == owner).unwrap()
    }

    /// The index of the node that owns a repository among three, whatever their addresses are.
    pub(super) fn owner_of_three(key: HashKey, repository: &str) -> usize {
        let member = |id| Member {
            id: NodeId(id),
            name: String::new(),
            address: String::new(),
            state: MemberState::Up,
        };
        let view = ClusterView {
            cluster: None,
            number: 1,
            storage: MemberStorage::Shared,
            members: (1..=3).map(member).collect(),
        };
        let owner =
            RepositoryPlacement::new(view, key).owner(&repository.parse().unwrap()).unwrap().id;
        usize::try_from(owner.0).unwrap() - 1
    }

    /// A repository with different owners in the two views.
    pub(super) fn moving(&self, before: &ClusterView, after: &ClusterView) -> String {
        let mut names = (0..).map(|number| format!("app-{number}"));
        names.find(|name| self.owner(before, name) != self.owner(after, name)).unwrap()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.tasks.stop().cancel();
    }
}
