//! A cluster of three primaries.

use std::process::Command;

use tempfile::TempDir;

use super::{pongs, query, room, spawn};
use crate::{needs, port, process::Process, wait};

/// Three servers that share the keys.
pub struct RedisCluster {
    servers: Vec<(u16, Process)>,
    directory: TempDir,
}

impl RedisCluster {
    /// Starts the servers, joins them, and waits until all of them serve.
    pub async fn start() -> Self {
        let directory = TempDir::new().expect("a directory");
        let servers =
            [(); 3].map(|()| port::free()).map(|port| (port, spawn_member(&directory, port)));
        let cluster = Self { servers: servers.into(), directory };
        for (port, _) in &cluster.servers {
            wait::until("the Redis server answers", async || pongs(*port)).await;
        }
        let mut command = Command::new(needs::program("redis-cli"));
        command.args(["--cluster", "create"]).args(cluster.addresses()).args([
            "--cluster-replicas",
            "0",
            "--cluster-yes",
        ]);
        let output = command.output().expect("redis-cli runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
        cluster.serves().await;
        cluster
    }

    /// Returns the addresses of the servers, as `host:port`.
    pub fn addresses(&self) -> Vec<String> {
        self.servers.iter().map(|(port, _)| format!("127.0.0.1:{port}")).collect()
    }

    /// Returns a URL with all servers.
    pub fn url(&self) -> String {
        let addresses = self.addresses();
        let others: Vec<String> =
            addresses[1..].iter().map(|address| format!("addr={address}")).collect();
        format!("redis://{}?{}", addresses[0], others.join("&"))
    }

    /// Returns the processes of the servers.
    pub fn processes(&mut self) -> impl Iterator<Item = &mut Process> {
        self.servers.iter_mut().map(|(_, process)| process)
    }

    /// Kills one server and restarts it as the same member, without its keys.
    pub async fn restart(&mut self, index: usize) {
        let (port, process) = &mut self.servers[index];
        process.kill();
        *process = spawn_member(&self.directory, *port);
        self.serves().await;
    }

    async fn serves(&self) {
        for (port, _) in &self.servers {
            wait::until("the cluster serves", async || {
                query(*port, &["CLUSTER", "INFO"]).contains("cluster_state:ok")
            })
            .await;
        }
    }
}

fn spawn_member(directory: &TempDir, port: u16) -> Process {
    let room = room(directory, port);
    // The default port of the cluster's bus is 10,000 above the server's, which may not exist.
    let bus = room.join("bus");
    let bus = std::fs::read_to_string(&bus).unwrap_or_else(|_| {
        let chosen = port::free().to_string();
        std::fs::write(&bus, &chosen).expect("the file of the port");
        chosen
    });
    spawn(&room, port, &["--cluster-enabled", "yes", "--cluster-port", &bus])
}
