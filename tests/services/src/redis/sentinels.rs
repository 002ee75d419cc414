//! A primary, its replica, and three sentinels that promote the replica when the primary fails.

use std::{fs, process::Command};

use tempfile::TempDir;

use super::{pongs, query, room, spawn};
use crate::{needs, port, process::Process, wait};

/// The primary's name at the sentinels.
pub const MASTER_NAME: &str = "main";

/// How long a server may be silent before it counts as down, in milliseconds. It is long, because
/// a busy machine must not cause a failover.
const DOWN_AFTER_MS: u32 = 60_000;
/// The same for a test that is about to make the primary fail.
const FAILOVER_AFTER_MS: u32 = 1000;

/// A primary, its replica, and three sentinels.
pub struct RedisSentinels {
    servers: Vec<(u16, Process)>,
    sentinels: Vec<(u16, Process)>,
    // The last field, so that the directory is removed after the processes have ended.
    _directory: TempDir,
}

impl RedisSentinels {
    /// Starts all of them, and waits until the sentinels know the replica and each other.
    pub async fn start() -> Self {
        let directory = TempDir::new().expect("a directory");
        let primary = port::free();
        let mut servers = vec![(primary, spawn(&room(&directory, primary), primary, &[]))];
        wait::until("the primary answers", async || pongs(primary)).await;
        let replica = port::free();
        let of = format!("127.0.0.1 {primary}");
        servers.push((
            replica,
            spawn(
                &room(&directory, replica),
                replica,
                &["--replicaof", &of, "--repl-diskless-sync-delay", "0"],
            ),
        ));
        wait::until("the replica follows", async || {
            query(replica, &["INFO", "replication"]).contains("master_link_status:up")
        })
        .await;
        let ports = [(); 3].map(|()| port::free());
        let sentinels: Vec<_> =
            ports.into_iter().map(|port| (port, sentinel(&directory, port, primary))).collect();
        for port in ports {
            wait::until("the sentinels know each other", async || knows_all(port)).await;
        }
        Self { servers, sentinels, _directory: directory }
    }

    /// Returns the addresses of the sentinels, as `host:port`.
    pub fn addresses(&self) -> Vec<String> {
        self.sentinels.iter().map(|(port, _)| format!("127.0.0.1:{port}")).collect()
    }

    /// Returns the server that the first sentinel considers the primary, to kill or stop it. From
    /// now on, the sentinels replace a silent primary quickly.
    pub fn primary(&mut self) -> &mut Process {
        let said =
            query(self.sentinels[0].0, &["SENTINEL", "get-master-addr-by-name", MASTER_NAME]);
        let port: u16 = said
            .lines()
            .nth(1)
            .and_then(|port| port.parse().ok())
            .expect("the port of the primary");
        let time = FAILOVER_AFTER_MS.to_string();
        for (sentinel, _) in &self.sentinels {
            let command = ["SENTINEL", "SET", MASTER_NAME, "down-after-milliseconds", &time];
            assert_eq!(query(*sentinel, &command).trim(), "OK");
        }
        &mut self.servers.iter_mut().find(|(server, _)| *server == port).expect("one of ours").1
    }

    /// Returns the sentinel that clients ask first.
    pub fn first_sentinel(&mut self) -> &mut Process {
        &mut self.sentinels[0].1
    }
}

fn sentinel(directory: &TempDir, port: u16, primary: u16) -> Process {
    let room = room(directory, port);
    let lines = [
        format!("port {port}"),
        "bind 127.0.0.1".to_owned(),
        format!("dir {}", room.display()),
        format!("sentinel monitor {MASTER_NAME} 127.0.0.1 {primary} 2"),
        format!("sentinel down-after-milliseconds {MASTER_NAME} {DOWN_AFTER_MS}"),
        format!("sentinel failover-timeout {MASTER_NAME} 10000"),
    ];
    let file = room.join("sentinel.conf");
    fs::write(&file, lines.join("\n")).expect("the sentinel's file");
    let mut command = Command::new(needs::program("redis-server"));
    command.arg(&file).arg("--sentinel");
    Process::spawn(command, &room.join("output.log"))
}

fn knows_all(port: u16) -> bool {
    let said = query(port, &["SENTINEL", "master", MASTER_NAME]);
    let lines: Vec<&str> = said.lines().collect();
    let says = |name: &str, value: &str| lines.windows(2).any(|pair| pair == [name, value]);
    says("num-slaves", "1") && says("num-other-sentinels", "2")
}
