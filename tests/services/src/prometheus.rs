//! Prometheus, which reads metrics and answers questions about them.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpStream},
    path::Path,
    process::{Command, Stdio},
};

use tempfile::TempDir;

use crate::{needs, port, process::Process, wait};

/// A running Prometheus, which reads its targets every second.
pub struct Prometheus {
    _process: Process,
    port: u16,
    _directory: TempDir,
}

impl Prometheus {
    /// Starts it with a file of rules, and waits until it answers queries. It reads the metrics of
    /// `targets` as the job `zot`.
    pub async fn start(targets: &[SocketAddr], rules: &Path) -> Self {
        let (directory, port) = (TempDir::new().expect("a directory"), port::free());
        let targets: Vec<String> = targets.iter().map(|target| format!("'{target}'")).collect();
        let configuration = format!(
            "global: {{scrape_interval: 1s, evaluation_interval: 1s}}\nrule_files: ['{}']\nscrape_configs:\n\
             - {{job_name: zot, static_configs: [{{targets: [{}]}}]}}\n",
            rules.display(),
            targets.join(", ")
        );
        let file = directory.path().join("prometheus.yml");
        fs::write(&file, configuration).expect("the configuration");
        let mut command = Command::new(needs::program("prometheus"));
        command.arg(format!("--config.file={}", file.display()));
        command.arg(format!("--storage.tsdb.path={}", directory.path().join("data").display()));
        command.arg(format!("--web.listen-address=127.0.0.1:{port}"));
        let process = Process::spawn(command, &directory.path().join("output.log"));
        wait::until("Prometheus is ready", async || is_ready(port)).await;
        Self { _process: process, port, _directory: directory }
    }

    /// Returns its URL.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }
}

/// Returns whether Prometheus answers queries. Before that, it listens and answers them with 503.
fn is_ready(port: u16) -> bool {
    let Ok(mut stream) = TcpStream::connect((Ipv4Addr::LOCALHOST, port)) else { return false };
    let mut answer = [0; 12];
    let asked =
        stream.write_all(b"GET /-/ready HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    asked.and_then(|()| stream.read_exact(&mut answer)).is_ok() && &answer == b"HTTP/1.1 200"
}

/// Has `promtool` check the names and the form of metrics. Returns its findings, one a line.
pub fn check(metrics: &str) -> String {
    let mut command = Command::new(needs::program("promtool"));
    command
        .args(["check", "metrics"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut promtool = command.spawn().expect("promtool starts");
    promtool.stdin.take().expect("its input").write_all(metrics.as_bytes()).expect("it reads all");
    let output = promtool.wait_with_output().expect("it ends");
    [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned()).concat()
}
