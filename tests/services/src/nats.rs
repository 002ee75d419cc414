//! A server of NATS, as Debian packages it, and a client that listens to it.

use std::{
    fs,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{Ipv4Addr, TcpStream},
    path::PathBuf,
    process::Command,
    sync::{Arc, Mutex},
    thread,
};

use serde_json::Value;
use tempfile::TempDir;

use crate::{
    authority, needs, port,
    process::{Process, Signal},
    wait,
};

/// A running server. It keeps its port if it is started again.
pub struct Nats {
    process: Process,
    port: u16,
    directory: TempDir,
}

/// Messages on all subjects, since the client subscribed.
pub struct Subscription(Arc<Mutex<Vec<(String, Value)>>>);

impl Nats {
    /// Starts a server that anyone may use.
    pub async fn start() -> Self {
        Self::configured("").await
    }

    /// Starts a server with more lines in its configuration file. `{directory}` in them stands for
    /// a directory with a certificate.
    pub async fn configured(lines: &str) -> Self {
        let (directory, port) = (TempDir::new().expect("a directory"), port::free());
        authority::issue(directory.path());
        configure(&directory, port, lines);
        let server = Self { process: spawn(&directory), port, directory };
        server.ready().await;
        server
    }

    /// Replaces these lines while it runs.
    pub fn reconfigure(&self, lines: &str) {
        configure(&self.directory, self.port, lines);
        self.process.signal(Signal::HUP);
    }

    /// Kills it.
    pub fn kill(&mut self) {
        self.process.kill();
    }

    /// Starts it again, with other lines in its configuration file.
    pub async fn restart(&mut self, lines: &str) {
        configure(&self.directory, self.port, lines);
        self.process = spawn(&self.directory);
        self.ready().await;
    }

    /// Returns its URL.
    pub fn url(&self) -> String {
        format!("nats://127.0.0.1:{}", self.port)
    }

    /// Returns the certificate of the authority that signed the one in its directory.
    pub fn authority(&self) -> PathBuf {
        self.directory.path().join(authority::FILE)
    }

    /// Subscribes to all subjects, with these fields of a login.
    pub fn subscribe(&self, login: &Value) -> Subscription {
        let stream =
            TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).expect("the server listens");
        let mut reader = BufReader::new(stream);
        assert!(next_line(&mut reader).expect("a greeting").starts_with("INFO "));
        write!(reader.get_mut(), "CONNECT {login}\r\nSUB > 1\r\nPING\r\n").expect("a connection");
        while next_line(&mut reader).expect("a connection") != "PONG" {}
        let messages = Arc::<Mutex<Vec<_>>>::default();
        let heard = Arc::clone(&messages);
        thread::spawn(move || {
            // MSG <subject> <subscription> <bytes>
            while let Some(line) = next_line(&mut reader) {
                let words: Vec<&str> = line.split(' ').collect();
                let ["MSG", subject, _, length] = words[..] else { continue };
                let mut message = vec![0; length.parse::<usize>().expect("a number") + 2];
                reader.read_exact(&mut message).expect("a message");
                let message = serde_json::from_slice(&message).expect("a message in JSON");
                heard.lock().expect("the messages").push((subject.to_owned(), message));
            }
        });
        Subscription(messages)
    }

    async fn ready(&self) {
        wait::until("nats-server listens", async || {
            TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).is_ok()
        })
        .await;
    }
}

impl Subscription {
    /// Returns the subjects and contents of all messages so far.
    pub fn messages(&self) -> Vec<(String, Value)> {
        self.0.lock().expect("the messages").clone()
    }
}

/// Returns the next line, or nothing at the end of the connection.
fn next_line(reader: &mut BufReader<TcpStream>) -> Option<String> {
    let mut line = String::new();
    reader.read_line(&mut line).ok().filter(|read| *read > 0).map(|_| line.trim_end().to_owned())
}

fn configure(directory: &TempDir, port: u16, lines: &str) {
    let lines = lines.replace("{directory}", directory.path().to_str().expect("a path in UTF-8"));
    fs::write(
        directory.path().join("nats.conf"),
        format!("listen: \"127.0.0.1:{port}\"\n{lines}\n"),
    )
    .expect("the configuration");
}

fn spawn(directory: &TempDir) -> Process {
    let mut command = Command::new(needs::program("nats-server"));
    command.arg("--config").arg(directory.path().join("nats.conf"));
    Process::spawn(command, &directory.path().join("output.log"))
}
