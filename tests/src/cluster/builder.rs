//! Prepares a cluster before it starts.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tempfile::TempDir;
use zot_services::port;

use super::{Cluster, Endpoints, Member, services::credentials};
use crate::{client::Trust, sandbox::set};

/// The key that decides which node owns a repository.
pub(super) const HASH_KEY: &str = "loremipsumdolors";

/// A cluster that has not started. By default it has two gateways and three nodes, each node with
/// its own disk.
#[must_use = "a builder does nothing until it starts a cluster"]
pub struct Builder {
    directory: TempDir,
    config: Value,
    gateways: usize,
    nodes: usize,
    trust: Option<Trust>,
    tolerated: Vec<String>,
}

/// The common settings of a cluster's processes.
pub(super) struct Plan {
    config: Value,
    planes: Vec<u16>,
    trust: Option<Trust>,
}

impl Builder {
    pub(super) fn new() -> Self {
        let directory = tempfile::Builder::new()
            .prefix("zot-cluster-")
            .tempdir()
            .expect("a temporary directory");
        let config = json!({
            "storage": {},
            // Tests see every 503 of a pull, at once.
            "http": {"address": "127.0.0.1", "limits": {"outageWait": "0s"}},
            "log": {"level": "info"},
            "cluster": {"hashKey": HASH_KEY},
        });
        Self { directory, config, gateways: 2, nodes: 3, trust: None, tolerated: Vec::new() }
    }

    /// Returns a directory for the test's own files, which its configuration may name.
    pub fn directory(&self) -> PathBuf {
        self.directory.path().to_owned()
    }

    /// Stores everything in these servers, so that any node can serve any repository.
    pub fn shared(mut self, servers: &Endpoints) -> Self {
        merge(&mut self.config, servers.place());
        self
    }

    /// Like [`Self::shared`], but keeps temporary data in Redis also if the rows are in PostgreSQL.
    pub fn shared_with_redis(self, servers: &Endpoints) -> Self {
        self.shared(servers).set("/cluster/redis", servers.cluster_redis())
    }

    /// Sets the number of gateways and nodes.
    pub fn sized(mut self, gateways: usize, nodes: usize) -> Self {
        (self.gateways, self.nodes) = (gateways, nodes);
        self
    }

    /// Changes the setting at a path like `/http/compat` for every process.
    pub fn set(mut self, path: &str, value: impl Into<Value>) -> Self {
        set(&mut self.config, path, value.into());
        self
    }

    /// Makes clients of the gateways use TLS with `trust`. The configuration must name the
    /// certificate and key.
    pub fn https(mut self, trust: Trust) -> Self {
        self.trust = Some(trust);
        self
    }

    /// Accepts logged errors that contain `text`.
    pub fn tolerate_errors(mut self, text: &str) -> Self {
        self.tolerated.push(text.to_owned());
        self
    }

    /// Starts all processes and waits until every gateway is ready and every node is up.
    pub async fn start(self) -> Cluster {
        let mut cluster = self.prepare();
        cluster.start().await;
        // A majority forms the cluster. The other nodes join it, and take over repositories.
        if cluster.nodes.len() > 2 {
            cluster.all_nodes_up().await;
        }
        cluster
    }

    /// Prepares the cluster without starting its processes.
    pub fn prepare(self) -> Cluster {
        let Self { directory, config, gateways, nodes, trust, tolerated } = self;
        let plan = Plan { config, planes: (0..nodes).map(|_| port::free()).collect(), trust };
        let gateways = (0..gateways).map(|number| plan.gateway(directory.path(), number)).collect();
        let nodes = (0..nodes)
            .map(|number| plan.node(directory.path(), number, Some(plan.planes[number])))
            .collect();
        Cluster { directory, plan, gateways, nodes, tolerated }
    }
}

impl Plan {
    pub(super) fn set(&mut self, path: &str, value: &Value) {
        set(&mut self.config, path, value.clone());
    }

    fn gateway(&self, directory: &Path, number: usize) -> Member {
        let (directory, port) = (directory.join(format!("gateway-{number}")), port::free());
        let mut config = self.common(&directory);
        set(&mut config, "/http/port", port.to_string().into());
        Member::new("zot-gateway", directory, config, credentials(), port)
            .trusting(self.trust.clone())
    }

    /// Prepares a node on this port. Without a port, the node joins on one that the others do not
    /// know.
    pub(super) fn node(&self, directory: &Path, number: usize, plane: Option<u16>) -> Member {
        let (name, port) = (format!("node-{number}"), plane.unwrap_or_else(port::free));
        let directory = directory.join(&name);
        let mut config = self.common(&directory);
        for key in ["listen", "advertise"] {
            set(&mut config, &format!("/cluster/{key}"), format!("127.0.0.1:{port}").into());
        }
        set(&mut config, "/cluster/name", name.into());
        Member::new("zot-node", directory, config, credentials(), port)
    }

    fn common(&self, directory: &Path) -> Value {
        let mut config = self.config.clone();
        let nodes: Vec<String> =
            self.planes.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        set(&mut config, "/cluster/nodes", nodes.into());
        set(
            &mut config,
            "/cluster/directory",
            directory.join("cluster").to_str().expect("a readable path").into(),
        );
        set(
            &mut config,
            "/storage/rootDirectory",
            directory.join("root").to_str().expect("a readable path").into(),
        );
        config
    }
}

/// Merges the members of `other` into `config`, object by object.
pub fn merge(config: &mut Value, other: Value) {
    match (config, other) {
        (Value::Object(config), Value::Object(other)) => {
            for (key, value) in other {
                merge(config.entry(key).or_insert(Value::Null), value);
            }
        }
        (config, other) => *config = other,
    }
}
