//! One process of a cluster: a gateway or a storage node.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::ExitStatus,
};

use serde_json::Value;
use zot_services::{Process, process::Signal};

use crate::{
    client::{Client, Trust},
    sandbox::{Log, Output, finished, program, program_of, set},
};

/// A process of a cluster. It keeps its identity when it restarts.
pub struct Member {
    name: String,
    binary: &'static str,
    directory: PathBuf,
    config: Value,
    /// Writes the configuration file, if it is not JSON.
    yaml: Option<fn(&Value) -> String>,
    environment: Vec<(String, String)>,
    port: u16,
    trust: Option<Trust>,
    /// The directory with the `zot` of another release, for the next start only.
    other_release: Option<PathBuf>,
    process: Option<Process>,
}

impl Member {
    /// Prepares a process. `port` is a gateway's port for HTTP or a node's port for other members.
    pub(super) fn new(
        binary: &'static str,
        directory: PathBuf,
        config: Value,
        environment: Vec<(String, String)>,
        port: u16,
    ) -> Self {
        let name = directory.file_name().and_then(|name| name.to_str()).expect("a name").to_owned();
        fs::create_dir_all(&directory).expect("a directory");
        Self {
            name,
            binary,
            directory,
            config,
            yaml: None,
            environment,
            port,
            trust: None,
            other_release: None,
            process: None,
        }
    }

    /// Makes the gateway's clients use TLS if there is a `trust`.
    pub(super) fn trusting(self, trust: Option<Trust>) -> Self {
        Self { trust, ..self }
    }

    /// Returns its name, like `gateway-0` or `node-2`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns its address: a gateway's for HTTP, a node's for other members.
    pub fn address(&self) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], self.port))
    }

    /// Returns a client for this gateway alone, with its own connections.
    pub fn client(&self) -> Client {
        match &self.trust {
            Some(trust) => Client::https(&self.url(), trust),
            None => Client::new(&self.url()),
        }
    }

    /// Returns the URL of this gateway, like `http://127.0.0.1:12345`.
    pub fn url(&self) -> String {
        format!("{}://{}", if self.trust.is_some() { "https" } else { "http" }, self.address())
    }

    /// Makes its configuration file a YAML file, whose text `render` writes from its settings.
    pub fn use_yaml(&mut self, render: fn(&Value) -> String) {
        self.yaml = Some(render);
    }

    /// Returns its configuration file.
    pub fn config_file(&self) -> PathBuf {
        self.directory.join(if self.yaml.is_some() { "config.yaml" } else { "config.json" })
    }

    /// Returns its directory. Its storage is in `root` there.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns everything it has printed, including before restarts.
    pub fn logs(&self) -> Log {
        Log::read(&self.log_file())
    }

    /// Changes a setting. It takes effect at the next start.
    pub fn set(&mut self, path: &str, value: impl Into<Value>) {
        set(&mut self.config, path, value.into());
    }

    /// Changes an environment variable. It takes effect at the next start.
    pub fn set_variable(&mut self, name: &str, value: &str) {
        self.environment.push((name.to_owned(), value.to_owned()));
    }

    /// Takes the `zot` binary for the next start from this directory. The start after it is an upgrade.
    pub fn start_once_from(&mut self, programs: &Path) {
        self.other_release = Some(programs.to_owned());
    }

    /// Runs a command of `zot`, like `gc run`, with its configuration file and these arguments
    /// after it, and waits for its end.
    pub fn run(&self, subcommand: &str, arguments: &[&str]) -> Output {
        let mut command = program("zot");
        command.args(subcommand.split(' ')).arg(self.config_file()).args(arguments);
        finished(command.envs(self.environment.iter().map(|(name, value)| (name, value))))
    }

    /// Checks its configuration file with its own program.
    pub fn verify(&self) -> Output {
        let mut command = program(self.binary);
        command.arg("verify").arg(self.config_file());
        finished(command.envs(self.environment.iter().map(|(name, value)| (name, value))))
    }

    /// Starts its process without waiting.
    pub fn spawn(&mut self) {
        let mut config = self.config.clone();
        if self.other_release.is_some()
            && let Some(Value::Object(limits)) = config.pointer_mut("/http/limits")
        {
            // Earlier releases do not know it.
            limits.remove("outageWait");
        }
        let text = self.yaml.unwrap_or(Value::to_string)(&config);
        fs::write(self.config_file(), text).expect("the configuration file");
        let mut command = match self.other_release.take() {
            Some(programs) => program_of(&programs.join("zot"), self.binary),
            None => program(self.binary),
        };
        command
            .arg("serve")
            .arg(self.config_file())
            .envs(self.environment.iter().map(|(name, value)| (name, value)));
        self.process = Some(Process::spawn(command, &self.log_file()));
    }

    /// Returns its process id.
    pub fn pid(&self) -> u32 {
        self.process.as_ref().expect("a running process").pid()
    }

    /// Returns whether its process exists, even if it is stopped.
    pub fn is_running(&mut self) -> bool {
        self.process.as_mut().is_some_and(Process::is_running)
    }

    /// Returns whether its process has ended by itself.
    pub fn has_ended(&mut self) -> bool {
        self.process.as_mut().is_some_and(|process| !process.is_running())
    }

    /// Sends it a signal.
    pub fn signal(&self, signal: Signal) {
        self.process.as_ref().expect("a running process").signal(signal);
    }

    /// Kills it with SIGKILL and waits until it is gone.
    pub fn kill9(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill();
        }
    }

    /// Ends it with SIGTERM and waits.
    pub async fn terminate(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.process.take().expect("a running process").ended().await
    }

    /// Returns its peak memory so far in bytes, if it is running.
    pub fn memory_peak_bytes(&self) -> Option<u64> {
        self.process.as_ref().map(Process::memory_peak_bytes)
    }

    fn log_file(&self) -> PathBuf {
        self.directory.join("log")
    }
}
