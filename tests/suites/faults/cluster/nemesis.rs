//! The faults that tests cause in a cluster, and how they end.

use std::{env, path::Path, time::Duration};

use serde_json::json;
use zot_services::{Fault, Patroni, Postgres, Proxy};
use zot_tests::{
    Cluster,
    cluster::{Builder, Services},
    sandbox::{OUTAGE, Signal},
    wait,
};

use super::partition;
use zot_services::SeededRandom;

/// How long a server of the shared storage does not answer or is out of reach for a node, and how
/// long a node stays without its peers after others have taken over.
const PAUSE: Duration = Duration::from_secs(3);
const LONG_PAUSE: Duration = Duration::from_secs(12);
/// The number of the node that loses connections.
const CUT_OFF: usize = 0;
/// The environment variable that names a directory with the programs of the release before. It
/// makes a rolling restart an upgrade from these.
const RELEASE_BEFORE: &str = "ZOT_TEST_RELEASE_BEFORE";

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Nemesis {
    KillNode,
    KillLeader,
    KillGateway,
    FreezeNode,
    EmptyRedis,
    PauseS3,
    PauseDynamoDb,
    /// The primary of the metadata is killed, and its standby takes over.
    FailOverPostgres,
    /// The same, and Patroni makes the standby the primary.
    FailOverPatroni,
    Join,
    DrainAndRemove,
    RollingRestart,
    CutFrom(Whom),
}

/// The processes that one node cannot reach for a while. Gateways and other nodes cannot reach the
/// node either.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Whom {
    Peers,
    PeersAndGateways,
    Redis,
    S3,
    DynamoDb,
}

/// The means that one test needs to cause its fault.
#[derive(Default)]
pub(super) struct NemesisTools {
    /// Between a cluster and its peers or servers.
    proxies: Vec<Proxy>,
    /// A primary and its standby.
    postgres: Option<[Postgres; 2]>,
    patroni: Option<Patroni>,
}

impl Nemesis {
    /// Returns whether the fault affects servers that other clusters use.
    pub(super) fn breaks_services(self) -> bool {
        matches!(self, Self::EmptyRedis | Self::PauseS3 | Self::PauseDynamoDb)
    }

    /// Returns whether the fault always runs with DynamoDB: its own faults, and one each of a kill,
    /// a freeze and a restart. The others use PostgreSQL, which takes much less CPU time.
    pub(super) fn needs_dynamodb(self) -> bool {
        matches!(
            self,
            Self::PauseDynamoDb
                | Self::CutFrom(Whom::DynamoDb)
                | Self::KillLeader
                | Self::FreezeNode
                | Self::RollingRestart
        )
    }

    /// Returns whether the fault kills nodes. These faults run more often, to measure how long
    /// others need to take over.
    pub(super) fn kills_nodes(self) -> bool {
        matches!(self, Self::KillNode | Self::KillLeader)
    }

    /// Accepts the errors that processes log because of the fault.
    pub(super) fn tolerating(self, builder: Builder) -> Builder {
        match self {
            Self::EmptyRedis
            | Self::PauseS3
            | Self::PauseDynamoDb
            | Self::FailOverPostgres
            | Self::FailOverPatroni
            | Self::CutFrom(_) => OUTAGE.into_iter().fold(builder, Builder::tolerate_errors),
            _ => builder,
        }
    }

    /// Puts proxies that can break connections between a prepared cluster and its peers or servers,
    /// or gives it servers of its own.
    pub(super) async fn arm(self, cluster: &mut Cluster, services: &Services) -> NemesisTools {
        if self == Self::RollingRestart
            && let Some(programs) = env::var_os(RELEASE_BEFORE)
        {
            begin_with_release(cluster, Path::new(&programs));
        }
        if self == Self::FailOverPostgres {
            return NemesisTools {
                postgres: Some(replicated(cluster).await),
                ..Default::default()
            };
        }
        if self == Self::FailOverPatroni {
            let patroni = Patroni::start().await;
            let database = json!({"name": "postgresql", "url": patroni.url()});
            cluster.set("/storage/cacheDriver", database);
            return NemesisTools { patroni: Some(patroni), ..Default::default() };
        }
        let Self::CutFrom(whom) = self else { return NemesisTools::default() };
        let endpoints = services.endpoints();
        let (mut url, path) = match whom {
            Whom::Peers | Whom::PeersAndGateways => {
                let with_gateways = whom == Whom::PeersAndGateways;
                let proxies = partition::start_with(cluster, CUT_OFF, with_gateways).await;
                return NemesisTools { proxies, ..Default::default() };
            }
            Whom::Redis => (endpoints.redis, "/cluster/redis/url"),
            Whom::S3 => (endpoints.s3, "/storage/storageDriver/regionendpoint"),
            Whom::DynamoDb => (endpoints.dynamodb, "/storage/cacheDriver/endpoint"),
        };
        let proxy = Proxy::before(&mut url).await;
        cluster.node(CUT_OFF).set(path, url);
        NemesisTools { proxies: vec![proxy], ..Default::default() }
    }

    /// Causes the fault and ends it. Afterwards, every process is running again, although it may
    /// not be ready yet.
    pub(super) async fn strike(
        self,
        cluster: &mut Cluster,
        services: &Services,
        tools: &mut NemesisTools,
        random: &SeededRandom,
    ) {
        let [node, gateway] = [cluster.nodes().len(), cluster.gateways().len()]
            .map(|count| random.within(0..count as u64) as usize);
        match self {
            Self::KillNode => kill_node(cluster, node).await,
            Self::KillLeader => {
                let leader = cluster.leader().await;
                kill_node(cluster, leader).await;
            }
            Self::KillGateway => {
                cluster.gateway(gateway).kill9();
                tokio::time::sleep(Duration::from_secs(1)).await;
                cluster.gateway(gateway).spawn();
                cluster.ready().await;
            }
            Self::FreezeNode => freeze_node(cluster, node).await,
            Self::EmptyRedis => services.redis.lock().await.restart().await,
            Self::PauseS3 => {
                services.s3.lock().await.process().signal(Signal::STOP);
                tokio::time::sleep(PAUSE).await;
                services.s3.lock().await.process().signal(Signal::CONT);
            }
            Self::PauseDynamoDb => {
                services.dynamodb.lock().await.process().signal(Signal::STOP);
                tokio::time::sleep(PAUSE).await;
                services.dynamodb.lock().await.process().signal(Signal::CONT);
            }
            Self::FailOverPostgres => {
                let [primary, standby] = tools.postgres.as_mut().expect("the servers");
                primary.kill();
                standby.promote();
            }
            Self::FailOverPatroni => {
                tools.patroni.as_ref().expect("the servers").fail_over().await;
            }
            Self::Join => {
                cluster.add_node();
            }
            Self::DrainAndRemove => drain_and_remove(cluster, node).await,
            Self::RollingRestart => rolling_restart(cluster).await,
            Self::CutFrom(whom) => {
                let fault = if random.once_in(2) { Fault::Hang } else { Fault::Cut };
                tools.proxies.iter().for_each(|proxy| proxy.set(fault));
                if matches!(whom, Whom::Peers | Whom::PeersAndGateways) {
                    others_took_over(cluster, CUT_OFF).await;
                }
                // Calls to DynamoDB are retried for longer than the usual pause. Afterwards others
                // must have taken over.
                tokio::time::sleep(if whom == Whom::DynamoDb { LONG_PAUSE } else { PAUSE }).await;
                tools.proxies.iter().for_each(Proxy::heal);
            }
        }
    }
}

/// Gives a prepared cluster its metadata in PostgreSQL, with a standby that has every acknowledged
/// change.
async fn replicated(cluster: &mut Cluster) -> [Postgres; 2] {
    let (servers, url) = Postgres::start_replicated().await;
    cluster.set("/storage/cacheDriver", json!({"name": "postgresql", "url": url}));
    servers
}

/// Makes all processes of a prepared cluster start with the programs in this directory.
fn begin_with_release(cluster: &mut Cluster, programs: &Path) {
    for node in 0..cluster.nodes().len() {
        cluster.node(node).start_once_from(programs);
    }
    for gateway in 0..cluster.gateways().len() {
        cluster.gateway(gateway).start_once_from(programs);
    }
}

async fn kill_node(cluster: &mut Cluster, node: usize) {
    cluster.node(node).kill9();
    others_took_over(cluster, node).await;
    cluster.node(node).spawn();
}

async fn freeze_node(cluster: &mut Cluster, node: usize) {
    cluster.node(node).signal(Signal::STOP);
    others_took_over(cluster, node).await;
    cluster.node(node).signal(Signal::CONT);
}

/// Waits until the other nodes have noticed that this node does not answer, and own its
/// repositories.
async fn others_took_over(cluster: &Cluster, node: usize) {
    let name = cluster.nodes()[node].name().to_owned();
    cluster
        .status_in_which("the node is down", |status| {
            status.states.get(&name).is_some_and(|state| state == "down")
        })
        .await;
}

async fn drain_and_remove(cluster: &mut Cluster, node: usize) {
    let name = cluster.nodes()[node].name().to_owned();
    cluster.drain(&name).await;
    cluster.node(node).terminate().await;
    cluster.remove(&name).await;
    cluster.forget_node(node);
}

/// Restarts all processes one after another. Each must be ready before the next one stops.
async fn rolling_restart(cluster: &mut Cluster) {
    for node in 0..cluster.nodes().len() {
        cluster.node(node).terminate().await;
        cluster.node(node).spawn();
        // A leader that has ended still shows as up until there is another one.
        wait::until("the node is ready", async || cluster.is_ready(node).await).await;
        cluster.all_nodes_up().await;
    }
    for gateway in 0..cluster.gateways().len() {
        cluster.gateway(gateway).terminate().await;
        cluster.gateway(gateway).spawn();
        cluster.ready().await;
    }
}
