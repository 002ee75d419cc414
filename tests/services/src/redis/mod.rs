//! Redis in all forms: a single server, also with a password or TLS; sentinels with a primary and a
//! replica; a cluster.

mod cluster;
mod sentinels;

use std::{
    fs,
    io::{Read, Write},
    net::{Ipv4Addr, TcpStream},
    path::{Path, PathBuf},
    process::Command,
};

use tempfile::TempDir;

use crate::{
    authority::{self, issue},
    guardian, needs, port,
    process::Process,
    wait,
};
pub use cluster::RedisCluster;
pub use sentinels::{MASTER_NAME, RedisSentinels};

/// The password of servers that require one.
pub const PASSWORD: &str = "p@ss word/+";

/// The socket of a server without a password, in the server's directory.
const SOCKET: &str = "redis.sock";

/// The options with which a server uses the files of [`issue`].
const TLS: [&str; 10] = [
    "--port",
    "0",
    "--tls-cert-file",
    authority::CERTIFICATE,
    "--tls-key-file",
    authority::KEY,
    "--tls-ca-cert-file",
    authority::FILE,
    "--tls-auth-clients",
    "no",
];

/// A running Redis server.
pub struct Redis {
    process: Process,
    port: u16,
    mode: Mode,
    directory: TempDir,
}

/// How clients connect to a server, and whether it stores anything on disk.
#[derive(Clone, Copy, PartialEq)]
enum Mode {
    Plain,
    Durable,
    Password,
    Tls,
}

impl Redis {
    /// Returns why the server cannot be started here, if it cannot. This is for the benchmark, which
    /// then leaves out a scenario.
    pub fn available() -> Result<(), String> {
        needs::find_program("redis-server")
            .map(drop)
            .ok_or_else(|| "redis-server is not installed".to_owned())
    }

    /// Starts a server and waits until it answers.
    pub async fn start() -> Self {
        Self::start_as(Mode::Plain).await
    }

    /// Starts a server that has every acknowledged write on disk. It keeps its content when it is
    /// killed and restarted.
    pub async fn start_durable() -> Self {
        Self::start_as(Mode::Durable).await
    }

    /// Starts a server that requires [`PASSWORD`].
    pub async fn start_with_password() -> Self {
        Self::start_as(Mode::Password).await
    }

    /// Starts a server that accepts only TLS. [`Self::authority`] signs its certificate for
    /// 127.0.0.1.
    pub async fn start_with_tls() -> Self {
        Self::start_as(Mode::Tls).await
    }

    async fn start_as(mode: Mode) -> Self {
        let directory = TempDir::new().expect("a directory");
        guardian::remove(directory.path());
        if mode == Mode::Tls {
            issue(directory.path());
        }
        let port = port::free();
        let process = mode.spawn(directory.path(), port);
        let server = Self { process, port, mode, directory };
        server.answers().await;
        server
    }

    /// Returns its URL, with the password.
    pub fn url(&self) -> String {
        match self.mode {
            Mode::Plain | Mode::Durable => format!("redis://127.0.0.1:{}", self.port),
            Mode::Password => format!("redis://:p%40ss%20word%2F%2B@127.0.0.1:{}", self.port),
            Mode::Tls => format!("rediss://127.0.0.1:{}", self.port),
        }
    }

    /// Returns the URL of the socket that a server without a password also listens on.
    pub fn socket_url(&self) -> String {
        format!("unix://{}", self.directory.path().join(SOCKET).display())
    }

    /// Returns its port of 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the PEM file of the authority that signed its certificate, if it uses TLS.
    pub fn authority(&self) -> PathBuf {
        self.directory.path().join(authority::FILE)
    }

    /// Returns its process, to stop and continue it.
    pub fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// Returns the answer of a server without a password to a command.
    pub fn query(&self, command: &[&str]) -> String {
        query(self.port, command)
    }

    /// Returns all keys of a server without a password.
    pub fn keys(&self) -> Vec<String> {
        self.query(&["KEYS", "*"]).split_whitespace().map(str::to_owned).collect()
    }

    /// Makes a server without a password a replica of the one at a port. It then rejects writes.
    /// Connections stay open.
    pub fn follow(&self, primary: u16) {
        query(self.port, &["REPLICAOF", "127.0.0.1", &primary.to_string()]);
    }

    /// Kills it. This deletes its content, unless it is durable.
    pub fn kill(&mut self) {
        self.process.kill();
    }

    /// Restarts it at the same port, without its content, unless it is durable.
    pub async fn restart(&mut self) {
        self.process.kill();
        self.process = self.mode.spawn(self.directory.path(), self.port);
        self.answers().await;
    }

    async fn answers(&self) {
        let answers =
            async || if self.mode == Mode::Tls { listens(self.port) } else { pongs(self.port) };
        wait::until("the Redis server answers", answers).await;
    }
}

impl Mode {
    fn spawn(self, directory: &Path, port: u16) -> Process {
        match self {
            Self::Plain => spawn(directory, port, &["--unixsocket", SOCKET]),
            Self::Durable => {
                spawn(directory, port, &["--appendonly", "yes", "--appendfsync", "always"])
            }
            Self::Password => spawn(directory, port, &["--requirepass", PASSWORD]),
            Self::Tls => spawn(directory, port, &TLS),
        }
    }
}

/// Spawns a server with `directory` as its working directory.
fn spawn(directory: &Path, port: u16, options: &[&str]) -> Process {
    let mut command = Command::new(needs::program("redis-server"));
    command.current_dir(directory).args([
        "--bind",
        "127.0.0.1",
        "--save",
        "",
        "--appendonly",
        "no",
    ]);
    let listen = if options.contains(&"--tls-cert-file") { "--tls-port" } else { "--port" };
    command.arg(listen).arg(port.to_string()).arg("--dir").arg(directory).args(options);
    Process::spawn(command, &directory.join("output.log"))
}

/// Creates the directory of one of several servers.
fn room(directory: &TempDir, port: u16) -> PathBuf {
    let room = directory.path().join(port.to_string());
    fs::create_dir_all(&room).expect("a directory");
    room
}

fn listens(port: u16) -> bool {
    TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok()
}

/// Returns whether the server answers, even if it asks for a password.
fn pongs(port: u16) -> bool {
    let Ok(mut stream) = TcpStream::connect((Ipv4Addr::LOCALHOST, port)) else { return false };
    let mut answer = [0; 5];
    let answered =
        stream.write_all(b"PING\r\n").and_then(|()| stream.read_exact(&mut answer)).is_ok();
    answered && matches!(&answer, b"+PONG" | b"-NOAU")
}

/// Returns a server's answer to a command.
fn query(port: u16, command: &[&str]) -> String {
    let output = Command::new(needs::program("redis-cli"))
        .arg("-p")
        .arg(port.to_string())
        .args(command)
        .output()
        .expect("redis-cli runs");
    String::from_utf8_lossy(&output.stdout).into_owned()
}
