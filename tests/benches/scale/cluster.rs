//! A cluster in which every node and gateway has a network namespace of its own.

use std::{
    fs,
    net::SocketAddr,
    path::Path,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use anyhow::bail;
use serde_json::{Value, json};
use tempfile::TempDir;
use zot_services::Process;
use zot_tests::cluster::{Endpoints, credentials, merge};

use super::network::NetworkHost;
use crate::session::Session;

const HTTP_PORT: u16 = 5000;
const PLANE_PORT: u16 = 9090;
const METRICS_PORT: u16 = 9464;
const READY_WITHIN: Duration = Duration::from_secs(90);

/// As many nodes as gateways. Dropping it kills them.
pub(super) struct ScaledCluster {
    processes: Vec<Process>,
    pub(super) nodes: Vec<NetworkHost>,
    pub(super) gateways: Vec<NetworkHost>,
    directory: TempDir,
}

impl ScaledCluster {
    /// Starts a cluster with a new store and default settings, and waits until all nodes are up.
    /// `hosts` yields unused host numbers.
    pub(super) fn start(
        zot: &Path,
        size: usize,
        services: &Endpoints,
        scratch: &Path,
        hosts: &mut impl Iterator<Item = u8>,
    ) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new().prefix("cluster-").tempdir_in(scratch)?;
        let log = directory.path().join("log");
        let mut create = || -> anyhow::Result<Vec<NetworkHost>> {
            hosts.take(size).map(|number| NetworkHost::create(number, &log)).collect()
        };
        let (nodes, gateways) = (create()?, create()?);
        let planes: Vec<String> =
            nodes.iter().map(|node| format!("{}:{PLANE_PORT}", node.address)).collect();
        let common = json!({
            "storage": services.store(),
            "cluster": {"nodes": planes, "hashKey": "loremipsumdolors", "claimKey": "the-secret-of-a-benchmark"},
            "log": {"level": "warn"},
        });
        let mut processes = Vec::new();
        for (role, hosts) in [("zot-node", &nodes), ("zot-gateway", &gateways)] {
            for host in hosts {
                let file = directory.path().join(format!("{}.json", host.address));
                fs::write(&file, configuration(&common, host, directory.path()).to_string())?;
                let mut command = host.command(&zot.with_file_name(role));
                command.arg("serve").arg(&file).envs(credentials());
                command.env("AWS_EC2_METADATA_DISABLED", "true");
                processes.push(Process::spawn(command, &log));
            }
        }
        let mut cluster = Self { processes, nodes, gateways, directory };
        cluster.wait_until_ready(zot)?;
        Ok(cluster)
    }

    fn wait_until_ready(&mut self, zot: &Path) -> anyhow::Result<()> {
        let begun = Instant::now();
        let file = self.directory.path().join(format!("{}.json", self.gateways[0].address));
        loop {
            let is_ready = |number| self.session(number).get("/readyz").is_ok();
            if (0..self.gateways.len()).all(is_ready) {
                let status =
                    Command::new(zot).args(["cluster", "status", "--json"]).arg(&file).output()?;
                let status: Value = serde_json::from_slice(&status.stdout).unwrap_or_default();
                let members = status["view"]["members"].as_array().into_iter().flatten();
                if members.filter(|member| member["state"] == "up").count() == self.nodes.len() {
                    return Ok(());
                }
            }
            if begun.elapsed() > READY_WITHIN || !self.processes.iter_mut().all(Process::is_running)
            {
                bail!("the cluster does not start:\n{}", self.log());
            }
            thread::sleep(Duration::from_millis(200));
        }
    }

    /// Returns the end of the log of all processes, last line first.
    pub(super) fn log(&self) -> String {
        let log = fs::read_to_string(self.directory.path().join("log")).unwrap_or_default();
        log.lines().rev().take(10).collect::<Vec<_>>().join("\n")
    }

    /// Returns the client of a machine. Machines take the gateways in turn.
    pub(super) fn session(&self, machine: usize) -> Session {
        let gateway = &self.gateways[machine % self.gateways.len()];
        Session::new(SocketAddr::from((gateway.address, HTTP_PORT)), None)
    }

    /// Returns the calls to the database so far, from the nodes' metrics.
    pub(super) fn database_calls(&self) -> anyhow::Result<u64> {
        let mut calls = 0;
        for node in &self.nodes {
            let metrics =
                Session::new((node.address, METRICS_PORT).into(), None).read("/metrics")?;
            let text = String::from_utf8_lossy(&metrics);
            let counts = text.lines().filter(|line| {
                line.starts_with("zot_store_call_seconds_count") && line.contains("\"postgresql\"")
            });
            calls +=
                counts.filter_map(|line| line.rsplit_once(' ')?.1.parse::<u64>().ok()).sum::<u64>();
        }
        Ok(calls)
    }
}

fn configuration(common: &Value, host: &NetworkHost, directory: &Path) -> Value {
    let (address, mut config) = (host.address, common.clone());
    let home = directory.join(address.to_string());
    let plane = format!("{address}:{PLANE_PORT}");
    let own = json!({
        "storage": {"rootDirectory": home.join("root"), "blobCache": {"directory": home.join("cache")}},
        "http": {"address": address, "port": HTTP_PORT.to_string()},
        "cluster": {"listen": plane, "advertise": plane, "directory": home.join("cluster")},
        "extensions": {"metrics": {"prometheus": {"listen": format!("{address}:{METRICS_PORT}")}}},
    });
    merge(&mut config, own);
    config
}
