//! PostgreSQL servers that Patroni watches: when the primary dies, it makes the standby the next one.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::{Ipv4Addr, TcpStream},
    path::PathBuf,
    process::Command,
};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    needs, port,
    postgres::{USER, as_account, own_directory, programs, try_query},
    process::Process,
    wait,
};

/// Two PostgreSQL servers, each with a Patroni, and the etcd by which these agree.
pub struct Patroni {
    members: [PatroniMember; 2],
    _etcd: Process,
    _directory: TempDir,
}

/// A server with its Patroni, which starts it.
struct PatroniMember {
    process: Process,
    port: u16,
    api_port: u16,
    directory: TempDir,
}

impl Patroni {
    /// Starts the servers, and waits until the standby has every acknowledged change.
    pub async fn start() -> Self {
        let mut command = Command::new(needs::program("etcd"));
        let (directory, [client, peer]) = (own_directory(), [port::free(), port::free()]);
        let [client_url, peer_url] = [client, peer].map(|port| format!("http://127.0.0.1:{port}"));
        as_account(&mut command).arg("--data-dir").arg(directory.path().join("etcd"));
        command.args(["--listen-client-urls", &client_url, "--advertise-client-urls", &client_url]);
        command.args(["--listen-peer-urls", &peer_url, "--initial-advertise-peer-urls", &peer_url]);
        command.args(["--initial-cluster", &format!("default={peer_url}")]);
        let etcd = Process::spawn(command, &directory.path().join("output.log"));
        let members = [0, 1].map(|number| PatroniMember::spawn(number, client));
        let patroni = Self { members, _etcd: etcd, _directory: directory };
        wait::until("Patroni has a primary with a synchronous standby", async || {
            let standby = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'";
            let primary = patroni.primary();
            primary.is_some_and(|member| member.query(standby).as_deref() == Some("1"))
        })
        .await;
        patroni
    }

    /// Returns the URL of the database `postgres` at either server.
    pub fn url(&self) -> String {
        let [one, other] = self.members.each_ref().map(|member| member.port);
        format!("postgresql://{USER}@127.0.0.1:{one},127.0.0.1:{other}/postgres")
    }

    /// Kills the primary, and waits until Patroni has made the standby the next one.
    pub async fn fail_over(&self) {
        // Patroni records a synchronous standby two seconds after PostgreSQL shows it. Until then,
        // it would restart the primary instead.
        wait::until("Patroni may promote the standby", async || {
            self.members.iter().any(PatroniMember::is_synchronous_standby)
        })
        .await;
        let primary = self.primary().expect("there is a primary");
        primary.kill_server();
        wait::until("the standby takes over", async || {
            self.primary().is_some_and(|member| member.port != primary.port)
        })
        .await;
    }

    fn primary(&self) -> Option<&PatroniMember> {
        let is_primary = |member: &&PatroniMember| {
            member.query("SELECT pg_is_in_recovery()").as_deref() == Some("f")
        };
        self.members.iter().find(is_primary)
    }
}

impl PatroniMember {
    fn spawn(number: usize, etcd: u16) -> Self {
        let (directory, port, api_port) = (own_directory(), port::free(), port::free());
        let file = directory.path().join("patroni.yml");
        let settings = settings(number, etcd, port, api_port, &directory);
        fs::write(&file, settings.to_string()).expect("a file");
        let mut command = Command::new(needs::program("patroni"));
        as_account(&mut command).arg(file).current_dir("/");
        let process = Process::spawn(command, &directory.path().join("output.log"));
        Self { process, port, api_port, directory }
    }

    fn is_synchronous_standby(&self) -> bool {
        let mut response = String::new();
        let asked =
            TcpStream::connect((Ipv4Addr::LOCALHOST, self.api_port)).and_then(|mut stream| {
                stream.write_all(b"GET /sync HTTP/1.0\r\n\r\n")?;
                stream.read_to_string(&mut response)
            });
        asked.is_ok() && response.split(' ').nth(1) == Some("200")
    }

    fn query(&self, sql: &str) -> Option<String> {
        try_query(&format!("postgresql://{USER}@127.0.0.1:{}/postgres", self.port), sql)
    }

    /// Kills the server, which Patroni then finds dead.
    fn kill_server(&self) {
        let file: PathBuf = self.directory.path().join("data/postmaster.pid");
        let text = fs::read_to_string(file).unwrap_or_default();
        let pid = text.lines().next().and_then(|pid| Pid::from_raw(pid.trim().parse().ok()?));
        // It may have ended already.
        pid.map(|pid| kill_process(pid, Signal::KILL).ok());
    }
}

/// The server is no child of Patroni, and would stay.
impl Drop for PatroniMember {
    fn drop(&mut self) {
        self.process.kill();
        self.kill_server();
    }
}

/// The configuration of a Patroni, as JSON, which is YAML too.
fn settings(number: usize, etcd: u16, port: u16, api: u16, directory: &TempDir) -> Value {
    let address = format!("127.0.0.1:{port}");
    let file = |name: &str| directory.path().join(name).display().to_string();
    let common = json!({
        // The shortest times that Patroni accepts.
        "ttl": 20, "loop_wait": 1, "retry_timeout": 3,
        "synchronous_mode": true,
        // A primary that died is replaced at once.
        "primary_start_timeout": 0,
        "postgresql": {"use_pg_rewind": true, "parameters": {"max_connections": 300, "shared_buffers": "32MB"}},
    });
    json!({
        "scope": "zot", "name": format!("member{number}"),
        "restapi": {"listen": format!("127.0.0.1:{api}"), "connect_address": format!("127.0.0.1:{api}")},
        "etcd3": {"host": format!("127.0.0.1:{etcd}")},
        "bootstrap": {"dcs": common, "initdb": [{"encoding": "UTF8"}, {"locale": "C"}, "no-sync"]},
        "postgresql": {
            "listen": address, "connect_address": address,
            "data_dir": file("data"), "pgpass": file("pgpass"),
            "bin_dir": programs(),
            "authentication": {
                "superuser": {"username": USER, "password": "unused"},
                "replication": {"username": "standby", "password": "unused"},
            },
            "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
            "parameters": {"unix_socket_directories": ""},
        },
    })
}
