//! The faults in the table, and how tests cause and end them.

use std::{path::PathBuf, pin::pin, time::Duration};

use zot_services::{Fault, HttpProxy, Mood, Postgres, Proxy, Redis, http_proxy, wrong_clock};
use zot_tests::{
    Cluster,
    cluster::{Builder, Endpoints},
    sandbox::{OUTAGE, Signal},
    wait,
};

use crate::{
    NODE_ENDS,
    disk::{Disk, PLAIN},
    rounds::is_full_run,
};

/// The number of the affected node.
const STRUCK: usize = 0;
const DISK_MEBIBYTES: u64 = 64;
/// The throttled calls that one node can retry if it is every third. Each costs five of its 500
/// tokens, and the two calls in between return two.
const THROTTLED_MAX: u64 = 150;

/// A fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Loss {
    RedisDown,
    RedisEmptied,
    /// DynamoDB refuses every third call. In the long run, nodes use up their retries: one for five
    /// successful calls, plus a hundred.
    DynamoDbThrottles,
    DynamoDbDown,
    /// PostgreSQL holds the metadata, and there is no Redis.
    PostgreSqlDown,
    /// The same, and all its processes are stopped.
    PostgreSqlFrozen,
    /// The same, and its synchronous standby takes over.
    PostgreSqlFailsOver,
    /// S3 answers one of ten requests with 500.
    S3Fails,
    /// S3 delays every request by two seconds.
    S3Slow,
    S3Down,
    /// Two of three nodes are killed.
    Majority,
    /// A node is stopped, and later continues with outdated knowledge.
    NodeFrozen,
    /// The wall clocks of a node and of the gateway are wrong by this time.
    Clocks(&'static str),
    /// The disk with a node's log and cache is full.
    DiskFull,
    /// The upstream registry answers every request with this status.
    UpstreamRefuses(u16),
    /// The upstream registry accepts connections but does not answer.
    UpstreamSilent,
}

/// The proxies or other means between a cluster and the affected part.
pub(super) enum Way {
    Wire(Proxy),
    Http(HttpProxy),
    Server(Redis),
    /// A primary, and perhaps a standby.
    Database(Vec<Postgres>),
    Disk(Disk),
    Nothing,
}

impl Loss {
    /// Formats the fault for the table.
    pub(super) fn name(self) -> String {
        match self {
            Self::RedisDown => "Redis is down".to_owned(),
            Self::RedisEmptied => "Redis restarts empty".to_owned(),
            Self::DynamoDbThrottles => "DynamoDB throttles every third call".to_owned(),
            Self::DynamoDbDown => "DynamoDB is down".to_owned(),
            Self::PostgreSqlDown => "PostgreSQL is down".to_owned(),
            Self::PostgreSqlFrozen => "PostgreSQL is frozen (SIGSTOP)".to_owned(),
            Self::PostgreSqlFailsOver => "PostgreSQL fails over".to_owned(),
            Self::S3Fails => "S3 returns 500 for 10 % of requests".to_owned(),
            Self::S3Slow => "S3 responds 2 s late".to_owned(),
            Self::S3Down => "S3 is down".to_owned(),
            Self::Majority => "two of three nodes are killed (no quorum)".to_owned(),
            Self::NodeFrozen => "a node is frozen (SIGSTOP)".to_owned(),
            Self::Clocks(offset) => format!("clock skew on a node and a gateway: {offset}"),
            Self::DiskFull => "a node's disk is full".to_owned(),
            Self::UpstreamRefuses(status) => format!("an upstream registry returns {status}"),
            Self::UpstreamSilent => "an upstream registry does not respond".to_owned(),
        }
    }

    /// Returns whether the fault affects the upstream registry. All pulled content then comes from
    /// there.
    pub(super) fn is_of_upstream(self) -> bool {
        matches!(self, Self::UpstreamRefuses(_) | Self::UpstreamSilent)
    }

    /// Returns whether the database makes no difference. Then only a full run uses DynamoDB, whose
    /// emulator takes much CPU time.
    pub(super) fn suits_any_database(self) -> bool {
        self.is_of_upstream()
            || matches!(
                self,
                Self::RedisDown
                    | Self::RedisEmptied
                    | Self::S3Fails
                    | Self::S3Slow
                    | Self::S3Down
                    | Self::DiskFull
            )
    }

    /// Puts a proxy between the servers and a cluster that has not started.
    pub(super) async fn between(self, endpoints: &mut Endpoints, upstream: &mut String) -> Way {
        match self {
            Self::RedisEmptied => {
                let redis = Redis::start().await;
                endpoints.redis = redis.url();
                Way::Server(redis)
            }
            Self::PostgreSqlDown | Self::PostgreSqlFrozen => {
                let server = Postgres::start().await;
                endpoints.postgresql = Some(server.url("postgres"));
                Way::Database(vec![server])
            }
            Self::PostgreSqlFailsOver => {
                let (servers, url) = Postgres::start_replicated().await;
                endpoints.postgresql = Some(url);
                Way::Database(servers.into())
            }
            Self::RedisDown => Way::Wire(Proxy::before(&mut endpoints.redis).await),
            Self::DynamoDbDown => Way::Wire(Proxy::before(&mut endpoints.dynamodb).await),
            Self::S3Down => Way::Wire(Proxy::before(&mut endpoints.s3).await),
            Self::DynamoDbThrottles => Way::Http(HttpProxy::before(&mut endpoints.dynamodb).await),
            Self::S3Fails | Self::S3Slow => Way::Http(HttpProxy::before(&mut endpoints.s3).await),
            Self::UpstreamRefuses(_) => Way::Http(HttpProxy::before(upstream).await),
            Self::UpstreamSilent => Way::Wire(Proxy::before(upstream).await),
            Self::DiskFull => Way::Disk(Disk::new(DISK_MEBIBYTES, PLAIN)),
            Self::Majority | Self::NodeFrozen | Self::Clocks(_) => Way::Nothing,
        }
    }

    /// Accepts the errors that processes log because of the fault.
    pub(super) fn tolerating(self, builder: Builder) -> Builder {
        let builder = OUTAGE.into_iter().fold(builder, Builder::tolerate_errors);
        if self != Self::DiskFull {
            return builder;
        }
        NODE_ENDS.into_iter().fold(builder, Builder::tolerate_errors)
    }

    /// Prepares faults that are not between a cluster and its servers, before the processes start.
    pub(super) fn prepare(self, cluster: &mut Cluster, way: &Way) {
        let text = |path: PathBuf| path.to_str().expect("a readable path").to_owned();
        if let Way::Disk(disk) = way {
            let node = cluster.node(STRUCK);
            node.set("/cluster/directory", text(disk.path().join("cluster")));
            node.set("/storage/rootDirectory", text(disk.path().join("root")));
            node.set("/storage/blobCache/directory", text(disk.path().join("cache")));
        }
        if let Self::Clocks(offset) = self {
            for (name, value) in wrong_clock::variables(offset) {
                cluster.node(STRUCK).set_variable(name, &value);
                cluster.gateway(0).set_variable(name, &value);
            }
        }
    }

    pub(super) async fn strike(self, cluster: &mut Cluster, way: &mut Way) {
        match (self, way) {
            (Self::DynamoDbThrottles, Way::Http(proxy)) => {
                proxy.set(Mood::Refuses(3, 400, http_proxy::DYNAMODB_THROTTLED))
            }
            (Self::S3Fails, Way::Http(proxy)) => {
                proxy.set(Mood::Refuses(10, 500, http_proxy::S3_INTERNAL_ERROR))
            }
            (Self::S3Slow, Way::Http(proxy)) => proxy.set(Mood::Slow(Duration::from_secs(2))),
            (Self::UpstreamRefuses(status), Way::Http(proxy)) => {
                proxy.set(Mood::Refuses(1, status, ""))
            }
            (Self::UpstreamSilent, Way::Wire(proxy)) => proxy.set(Fault::Hang),
            (_, Way::Wire(proxy)) => proxy.set(Fault::Cut),
            (_, Way::Server(redis)) => redis.restart().await,
            (Self::PostgreSqlFrozen, Way::Database(servers)) => servers[0].signal(Signal::STOP),
            (_, Way::Database(servers)) => {
                servers[0].kill();
                if let Some(standby) = servers.get(1) {
                    standby.promote();
                }
            }
            (_, Way::Disk(disk)) => disk.fill(0),
            (Self::Majority, _) => {
                let leader = cluster.leader().await;
                for node in [leader, (leader + 1) % 3] {
                    cluster.node(node).kill9();
                }
            }
            (Self::NodeFrozen, _) => cluster.node(STRUCK).signal(Signal::STOP),
            _ => {}
        }
    }

    /// Awaits `actions` during the fault. The slower the machine, the more retries the background
    /// work takes from them. So before those run out, DynamoDB throttles only as much as nodes can
    /// retry for ever. The published figures are for every third call throughout.
    pub(super) async fn during<T>(self, way: &Way, actions: impl Future<Output = T>) -> T {
        let (Self::DynamoDbThrottles, Way::Http(proxy), false) = (self, way, is_full_run()) else {
            return actions.await;
        };
        let mut actions = pin!(actions);
        tokio::select! {
            done = &mut actions => return done,
            _ = wait::within(Duration::MAX, async || proxy.refused() >= THROTTLED_MAX) => {}
        }
        proxy.set(Mood::Refuses(7, 400, http_proxy::DYNAMODB_THROTTLED));
        actions.await
    }

    pub(super) async fn heal(self, cluster: &mut Cluster, way: &mut Way) {
        match way {
            Way::Wire(proxy) => proxy.heal(),
            Way::Http(proxy) => {
                assert!(self == Self::S3Slow || proxy.refused() > 0, "nothing was refused");
                proxy.set(Mood::Fair);
            }
            Way::Disk(disk) => {
                // A node that cannot write its log leaves the cluster and ends. Its supervisor must
                // restart it.
                let has_ended = async || {
                    // Its file has room for some more entries, and its cache gives some back.
                    disk.fill(0);
                    cluster.write_to_logs().await;
                    cluster.node(STRUCK).has_ended()
                };
                wait::until("the node ends by itself", has_ended).await;
                disk.free();
            }
            Way::Database(servers) if self == Self::PostgreSqlDown => servers[0].restart().await,
            Way::Database(servers) if self == Self::PostgreSqlFrozen => {
                servers[0].signal(Signal::CONT)
            }
            Way::Server(_) | Way::Database(_) | Way::Nothing => {}
        }
        if self == Self::NodeFrozen {
            cluster.node(STRUCK).signal(Signal::CONT);
        }
        cluster.start().await;
        cluster.all_nodes_up().await;
    }
}
