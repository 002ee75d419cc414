//! PostgreSQL servers with standbys, and pgbouncer in front of them.
//!
//! Both refuse to run as root. Then they run as the user `postgres`, which their packages create.

use std::{
    env, fs,
    os::unix::{fs::chown, process::CommandExt as _},
    path::{Path, PathBuf},
    process::Command,
};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::{authority, guardian, needs, port, process::Process, wait};

/// The user with all rights. It needs no password.
pub const USER: &str = "zot";
/// A user who needs [`PASSWORD`], and TLS.
pub const CAREFUL_USER: &str = "careful";
/// The password of [`CAREFUL_USER`].
pub const PASSWORD: &str = "p@ss word/+";

/// The directory of a server with its rows, in its own directory.
const DATA: &str = "data";

/// The logins. Replication is a database of its own. A role `certified` needs a client certificate.
const LOGINS: &str = "\
hostssl all careful 127.0.0.1/32 scram-sha-256
host all careful 127.0.0.1/32 reject
hostssl all certified 127.0.0.1/32 cert
local all all scram-sha-256
host all all 127.0.0.1/32 trust
host replication all 127.0.0.1/32 trust
";

/// A running PostgreSQL server. It has acknowledged changes on its disk.
pub struct Postgres {
    process: Process,
    port: u16,
    directory: TempDir,
}

/// A running pgbouncer. Each transaction may get another connection of the server.
pub struct PgBouncer {
    _process: Process,
    port: u16,
    _directory: TempDir,
}

impl Postgres {
    /// Returns why the server cannot be started here, if it cannot. This is for the benchmark, which
    /// then leaves out a scenario.
    pub fn available() -> Result<(), String> {
        find_programs().map(drop).ok_or_else(|| "PostgreSQL is not installed".to_owned())
    }

    /// Starts a server and waits until it answers. [`Self::authority`] signs its certificate for
    /// 127.0.0.1.
    pub async fn start() -> Self {
        Self::start_in(&env::temp_dir()).await
    }

    /// Starts a server whose files are below a directory.
    pub async fn start_in(parent: &Path) -> Self {
        let mut initdb = command("initdb");
        let directory = own_directory_in(parent);
        initdb.arg("-D").arg(directory.path().join(DATA)).args(["-U", USER, "--auth=trust"]);
        initdb.args(["--no-sync", "--no-instructions", "-E", "UTF8", "--locale=C"]);
        run(initdb);
        fs::write(directory.path().join(DATA).join("pg_hba.conf"), LOGINS).expect("a file");
        let server = Self::serve(directory).await;
        server.query(&format!("CREATE ROLE {CAREFUL_USER} LOGIN PASSWORD '{PASSWORD}'"));
        server
    }

    /// Starts a primary, and a standby that has every acknowledged change. Also returns the URL of
    /// the database `postgres` at either.
    pub async fn start_replicated() -> ([Self; 2], String) {
        let primary = Self::start().await;
        let standby = primary.standby().await;
        primary.wait_for_standbys();
        let ports = [primary.port(), standby.port()];
        let url =
            format!("postgresql://{USER}@127.0.0.1:{},127.0.0.1:{}/postgres", ports[0], ports[1]);
        ([primary, standby], url)
    }

    /// Starts a standby of this server, and waits until it follows.
    pub async fn standby(&self) -> Self {
        let directory = own_directory();
        let mut copy = command("pg_basebackup");
        copy.arg("-D").arg(directory.path().join(DATA)).args(["-d", &self.url("postgres")]);
        copy.args(["--write-recovery-conf", "--checkpoint=fast", "--no-sync"]);
        run(copy);
        let standby = Self::serve(directory).await;
        wait::until("the standby follows", async || {
            self.query("SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'") != "0"
        })
        .await;
        standby
    }

    async fn serve(directory: TempDir) -> Self {
        let port = port::free();
        let process = spawn(&directory, port);
        let mut server = Self { process, port, directory };
        server.answers().await;
        server
    }

    /// Makes every commit wait for the standbys.
    pub fn wait_for_standbys(&self) {
        self.query("ALTER SYSTEM SET synchronous_standby_names = '*'");
        self.query("SELECT pg_reload_conf()");
        // Commits wait only after the checkpointer has read the setting.
        self.query("CHECKPOINT");
    }

    /// Promotes a standby.
    pub fn promote(&self) {
        self.query("SELECT pg_promote()");
    }

    /// Returns its port of 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the URL of a database for [`USER`].
    pub fn url(&self, database: &str) -> String {
        format!("postgresql://{USER}@127.0.0.1:{}/{database}", self.port)
    }

    /// Creates an empty database, and returns its URL.
    pub fn database(&self, name: &str) -> String {
        self.query(&format!("CREATE DATABASE {name}"));
        self.url(name)
    }

    /// Returns the PEM file of the authority that signed its certificate.
    pub fn authority(&self) -> PathBuf {
        self.directory.path().join(authority::FILE)
    }

    /// Returns the directory with its socket, at which every user needs a password. It also has
    /// `ca.pem`, `server.pem` and `server.key`, which a restart reads again.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Dumps the database `postgres`, and restores a section of the dump at another server:
    /// `pre-data`, `data` or `post-data`.
    pub fn copy_section(&self, section: &str, target: &Self) {
        let file = self.directory.path().join("dump.sql");
        let mut dump = command("pg_dump");
        dump.args(["--no-sync", "--section", section, "-f"]).arg(&file).arg(self.url("postgres"));
        run(dump);
        let mut restore = command("psql");
        restore.args(["--no-psqlrc", "-v", "ON_ERROR_STOP=1", "-f"]).arg(&file);
        restore.arg(target.url("postgres"));
        run(restore);
    }

    /// Replaces this server by another one, which restarts at its port.
    pub async fn replace_by(&mut self, mut other: Self) {
        other.kill();
        other.port = self.port;
        *self = other;
        self.restart().await;
    }

    /// Returns the result of a query in the database `postgres`, without decoration.
    pub fn query(&self, sql: &str) -> String {
        query(&self.url("postgres"), sql)
    }

    /// Sends a signal to all its processes.
    pub fn signal(&self, signal: Signal) {
        self.process.signal(signal);
        let pid = self.process.pid();
        let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"));
        for child in children.expect("the processes of the server").split_whitespace() {
            let child = child.parse().ok().and_then(Pid::from_raw).expect("a process");
            // It may have ended meanwhile.
            kill_process(child, signal).ok();
        }
    }

    /// Kills it. Acknowledged changes stay on its disk.
    pub fn kill(&mut self) {
        self.process.kill();
    }

    /// Restarts it at the same port with the same content.
    pub async fn restart(&mut self) {
        self.process.kill();
        self.process = spawn(&self.directory, self.port);
        self.answers().await;
    }

    /// Waits until it answers. After a kill, the parts that serve connections end a moment later,
    /// and it does not start until then.
    async fn answers(&mut self) {
        wait::until("the PostgreSQL server answers", async || {
            if !self.process.is_running() {
                self.process = spawn(&self.directory, self.port);
            }
            try_query(&self.url("postgres"), "SELECT 1").is_some()
        })
        .await;
    }
}

impl PgBouncer {
    /// Starts one in front of a server.
    pub async fn start(server: &Postgres) -> Self {
        Self::start_with(server, "").await
    }

    /// The same, with further lines for the section `[pgbouncer]`.
    pub async fn start_with(server: &Postgres, more: &str) -> Self {
        let (directory, port) = (own_directory(), port::free());
        let settings = [
            "[databases]".to_owned(),
            format!("* = host=127.0.0.1 port={}", server.port),
            format!("[pgbouncer]\n{more}"),
            format!("listen_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir ="),
            "pool_mode = transaction\nauth_type = trust".to_owned(),
            format!("auth_file = {}", directory.path().join("users").display()),
        ];
        let file = directory.path().join("pgbouncer.ini");
        fs::write(&file, settings.join("\n")).expect("a file");
        fs::write(directory.path().join("users"), format!("\"{USER}\" \"\"")).expect("a file");
        let mut command = Command::new(needs::program("pgbouncer"));
        as_account(&mut command).arg(&file);
        let process = Process::spawn(command, &directory.path().join("output.log"));
        let bouncer = Self { _process: process, port, _directory: directory };
        wait::until("pgbouncer answers", async || {
            try_query(&bouncer.url("postgres"), "SELECT 1").is_some()
        })
        .await;
        bouncer
    }

    /// Returns the URL of a database for [`USER`].
    pub fn url(&self, database: &str) -> String {
        format!("postgresql://{USER}@127.0.0.1:{}/{database}", self.port)
    }
}

/// Returns the result of a query, without decoration.
pub fn query(url: &str, sql: &str) -> String {
    try_query(url, sql).unwrap_or_else(|| panic!("{sql} fails"))
}

pub(crate) fn try_query(url: &str, sql: &str) -> Option<String> {
    let output = command("psql")
        .args([url, "--no-psqlrc", "-v", "ON_ERROR_STOP=1", "-Atc", sql])
        .output()
        .expect("psql runs");
    let text = String::from_utf8_lossy(&output.stdout);
    output.status.success().then(|| text.trim().to_owned())
}

/// Returns the directory of the newest version's programs.
pub fn programs() -> PathBuf {
    needs::tools();
    find_programs().unwrap_or_else(|| needs::missing("PostgreSQL is not installed"))
}

/// Debian keeps the programs out of the search path.
fn find_programs() -> Option<PathBuf> {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let installed = versions.map(|version| version.path().join("bin"));
    let newest = installed.filter(|programs| programs.join("initdb").is_file()).max();
    newest.or_else(|| needs::find_program("initdb")?.parent().map(Path::to_owned))
}

/// Returns user and group to run as, if this process runs as root.
fn account() -> Option<(u32, u32)> {
    if !rustix::process::geteuid().is_root() {
        return None;
    }
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let line = users.lines().find(|line| line.starts_with("postgres:"));
    let mut ids = line.into_iter().flat_map(|line| line.split(':').skip(2)).map(str::parse);
    match (ids.next(), ids.next()) {
        (Some(Ok(user)), Some(Ok(group))) => Some((user, group)),
        _ => needs::missing("there is no user `postgres`, and root may not run PostgreSQL"),
    }
}

/// Creates a directory that belongs to the user who runs the server, with a certificate.
pub(crate) fn own_directory() -> TempDir {
    own_directory_in(&env::temp_dir())
}

fn own_directory_in(parent: &Path) -> TempDir {
    let directory = TempDir::new_in(parent).expect("a directory");
    guardian::remove(directory.path());
    authority::issue(directory.path());
    let key = directory.path().join(authority::KEY);
    fs::set_permissions(&key, std::os::unix::fs::PermissionsExt::from_mode(0o600))
        .expect("the key is ours");
    if let Some((user, group)) = account() {
        for path in [directory.path(), &key] {
            chown(path, Some(user), Some(group)).expect("root may do this");
        }
    }
    directory
}

fn command(program: &str) -> Command {
    let mut command = Command::new(programs().join(program));
    as_account(&mut command);
    command
}

pub(crate) fn as_account(command: &mut Command) -> &mut Command {
    if let Some((user, group)) = account() {
        command.uid(user).gid(group);
    }
    // The account may not enter the directory of the tests.
    command.current_dir("/")
}

fn run(mut command: Command) {
    let output = command.output().expect("the program starts");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}

fn spawn(directory: &TempDir, port: u16) -> Process {
    let file = |name: &str| directory.path().join(name).display().to_string();
    let mut command = command("postgres");
    command.args(["-D", &file(DATA), "-p", &port.to_string()]);
    let settings = [
        "listen_addresses=127.0.0.1".to_owned(),
        format!("unix_socket_directories={}", directory.path().display()),
        format!("ssl_ca_file={}", file(authority::FILE)),
        "max_connections=600".to_owned(),
        "shared_buffers=32MB".to_owned(),
        "wal_retrieve_retry_interval=100ms".to_owned(),
        "ssl=on".to_owned(),
        format!("ssl_cert_file={}", file(authority::CERTIFICATE)),
        format!("ssl_key_file={}", file(authority::KEY)),
    ];
    for setting in settings {
        command.args(["-c", &setting]);
    }
    Process::spawn(command, &directory.path().join("output.log"))
}
