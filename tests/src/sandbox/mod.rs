//! A registry for one test: the real binary with its configuration, directories and log. Everything
//! is removed when the test ends.

mod binary;
mod builder;
mod log;
mod starting;

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
    thread,
};

use serde_json::Value;
use tempfile::TempDir;
use zot_services::Process;

use crate::{
    client::{Client, Trust},
    wait,
};

pub use self::{
    binary::{Output, command, run},
    builder::Builder,
    log::{Log, OUTAGE},
};
pub(crate) use self::{
    binary::{finished, program, program_of},
    builder::set,
};
pub use zot_services::process::Signal;

/// A running registry. Dropping it kills its process, and fails the test if an unexpected error was
/// logged.
pub struct Sandbox {
    directory: TempDir,
    root: PathBuf,
    config: Value,
    /// Writes the configuration file, if it is not JSON.
    yaml: Option<fn(&Value) -> String>,
    environment: Vec<(String, String)>,
    trust: Option<Trust>,
    descriptors_max: Option<u32>,
    port: u16,
    process: Option<Process>,
    tolerated: Vec<String>,
    /// The user id of its process, if it differs from that of the tests.
    user: Option<u32>,
}

impl Sandbox {
    /// Starts a registry with defaults: its own root directory, a free port, and log level info.
    /// Garbage collection first runs at a random time within a minute.
    pub async fn start() -> Self {
        Self::builder().start().await
    }

    /// Prepares a registry.
    pub fn builder() -> Builder {
        Builder::new()
    }

    /// Returns its URL, like `http://127.0.0.1:12345`. It keeps its port when it restarts.
    pub fn url(&self) -> String {
        let scheme = if self.trust.is_some() { "https" } else { "http" };
        format!("{scheme}://{}", self.address())
    }

    /// Returns its address.
    pub fn address(&self) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], self.port))
    }

    /// Returns a client for it, with its own connections.
    pub fn client(&self) -> Client {
        match &self.trust {
            Some(trust) => Client::https(&self.url(), trust),
            None => Client::new(&self.url()),
        }
    }

    /// Returns the root directory of its default store.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns a directory for the test's own files.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Makes its configuration file a YAML file, whose text `render` writes from its settings.
    pub fn use_yaml(&mut self, render: fn(&Value) -> String) {
        self.yaml = Some(render);
    }

    /// Returns its configuration file.
    pub fn config_file(&self) -> PathBuf {
        self.directory.path().join(if self.yaml.is_some() { "config.yaml" } else { "config.json" })
    }

    /// Returns its process id.
    pub fn pid(&self) -> u32 {
        self.process.as_ref().expect("a running registry").pid()
    }

    /// Returns everything it has printed, including before restarts.
    pub fn logs(&self) -> Log {
        Log::read(&self.log_file())
    }

    /// Returns its peak memory so far, in bytes (`VmHWM`).
    pub fn memory_peak_bytes(&self) -> u64 {
        self.process.as_ref().expect("a running registry").memory_peak_bytes()
    }

    /// Accepts logged errors that contain `text`.
    pub fn tolerate_errors(&mut self, text: &str) {
        self.tolerated.push(text.to_owned());
    }

    /// Changes the setting at a path like `/storage/dedupe`. It takes effect at the next start.
    pub fn set(&mut self, path: &str, value: impl Into<Value>) {
        builder::set(&mut self.config, path, value.into());
    }

    /// Returns the text at a path like `/storage/rootDirectory` of its configuration.
    pub fn setting(&self, path: &str) -> &str {
        self.config
            .pointer(path)
            .and_then(Value::as_str)
            .unwrap_or_else(|| panic!("no text at {path}"))
    }

    /// Sends a signal to its process.
    pub fn signal(&self, signal: Signal) {
        self.process.as_ref().expect("a running registry").signal(signal);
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
        self.ended().await
    }

    /// Waits until it ends by itself.
    pub async fn ended(&mut self) -> ExitStatus {
        let mut process = self.process.take().expect("a running registry");
        process.ended().await
    }

    /// Restarts it and waits until it is ready. Kills it first if it is still running.
    pub async fn restart(&mut self) {
        self.kill9();
        self.spawn();
        self.ready().await;
    }

    /// Runs another command, like `rebuild`, with its configuration file and environment, and waits
    /// for its end.
    pub fn run(&self, subcommand: &str) -> Output {
        self.run_with(subcommand, &[])
    }

    /// Does the same with more arguments after the file. The subcommand may have several words,
    /// like `gc run`.
    pub fn run_with(&self, subcommand: &str, arguments: &[&str]) -> Output {
        let mut command = command();
        self.arrange(&mut command, subcommand);
        finished(command.args(arguments))
    }

    fn arrange(&self, command: &mut Command, subcommand: &str) {
        // A running registry watches the file, and would find it empty during the write.
        let (file, config) =
            (self.config_file(), self.yaml.unwrap_or(Value::to_string)(&self.config));
        if !fs::read_to_string(&file).is_ok_and(|text| text == config) {
            fs::write(file, config).expect("the configuration file");
        }
        command
            .args(subcommand.split(' '))
            .arg(self.config_file())
            .envs(self.environment.iter().map(|(name, value)| (name, value)));
    }

    /// Starts its process without waiting.
    pub fn spawn(&mut self) {
        let mut command = match self.user {
            Some(user) => binary::command_as(user, self.directory()),
            None => self.descriptors_max.map_or_else(command, binary::command_within),
        };
        self.arrange(&mut command, "serve");
        self.process = Some(Process::spawn(command, &self.log_file()));
    }

    /// Waits until it is ready. Fails the test with its log if it ends or takes too long.
    pub async fn ready(&mut self) {
        let client = self.client();
        let mut process = self.process.take().expect("a running registry");
        let ready = wait::within(wait::PATIENCE, async || {
            assert!(
                process.is_running(),
                "the registry ended while starting; its log:\n{}",
                self.logs()
            );
            client.get("/readyz").try_send().await.is_ok_and(|reply| reply.status == 200)
        });
        assert!(ready.await, "the registry does not become ready; its log:\n{}", self.logs());
        self.process = Some(process);
    }

    fn log_file(&self) -> PathBuf {
        self.directory.path().join("zot.log")
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        self.kill9();
        if thread::panicking() {
            return eprint_log(&self.logs());
        }
        let logs = self.logs();
        let unexpected = logs.errors_without(&self.tolerated);
        assert!(unexpected.is_empty(), "the registry logged errors:\n{}", unexpected.join("\n"));
    }
}

#[expect(clippy::print_stderr, reason = "shown by the test harness when the test fails")]
fn eprint_log(log: &Log) {
    eprintln!("the registry's log ended:\n{}", log.tail());
}
