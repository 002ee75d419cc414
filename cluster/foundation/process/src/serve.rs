//! Runs a server process: reads the configuration, starts logging and threads, runs its part of the
//! registry, and stops on a signal.

use std::{
    path::Path,
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use anyhow::Context as _;
use tempfile::TempDir;
use tokio::sync::{Mutex, Notify, watch};
use zot_cluster::ClaimKeys;
use zot_config::{Config, LoadedConfig, ServerProgram};
use zot_macros::boxed;
use zot_runtime::{
    descriptors,
    file_watch::RELOAD_POLL,
    shutdown::{ShutdownSignal, ShutdownSignals},
    tasks::BackgroundTasks,
    telemetry::{self, AuditLog, LogHandle},
    tls::{TlsFiles, TlsSource},
    version,
};

use crate::{
    claim_keys, health, http_tls_files, log_disks,
    maintenance::MaintenanceMode,
    metrics, open_access, output, plane_tls_files,
    reload::ConfigWatcher,
    reopen,
    shutdown_steps::{ShutdownDeadline, ShutdownStep},
    temporary,
    traces::TraceExporter,
};

/// The maximum number of threads for blocking work. They mostly wait for the disk, so more of them
/// would only cost memory.
const BLOCKING_THREADS_MAX: usize = 64;

/// The common state of all parts of a process that serves.
pub struct ServerProcess {
    /// The configuration.
    pub config: Config,
    /// The logs.
    pub logs: LogHandle,
    /// The audit log, if one is configured.
    pub audit: Option<AuditLog>,
    /// The background tasks.
    pub tasks: BackgroundTasks,
    /// Whether a maintenance file has taken the process out of service.
    pub maintenance: MaintenanceMode,
    /// The limit on open files and connections, if there is one.
    pub descriptors_max: Option<u64>,
    /// The time limit of the shutdown.
    pub ending: Arc<ShutdownDeadline>,
    signals: Mutex<ShutdownSignals>,
    /// Whether the signal to stop has come.
    is_signalled: AtomicBool,
    configurations: watch::Receiver<Arc<Config>>,
    /// The keys of the cluster's secrets; nothing without a cluster.
    claim_keys: Option<ClaimKeys>,
}

/// Starts a process that is a `part` of the registry, and runs `run` in it, which must wait for
/// [`ServerProcess::signal`] and then finish its requests.
pub fn serve(
    part: ServerProgram,
    path: &Path,
    run: impl AsyncFnOnce(&ServerProcess) -> anyhow::Result<()>,
) -> ExitCode {
    let read = ConfigWatcher::state_of(path);
    let Some((mut loaded, logs)) = output::begin(path) else { return ExitCode::FAILURE };
    telemetry::log_panics();
    health::note_start(part);
    let mut failure = "could not serve";
    let served = runtime().and_then(|runtime| {
        let temporary = temporary::provide_for_server(&mut loaded.config)?;
        let reload =
            ConfigWatcher::new(path, &loaded.config, read, temporary.as_ref().map(TempDir::path));
        let (mut left, mut traces) = (Duration::ZERO, None);
        let served = runtime.block_on(async {
            let process = ServerProcess::start(loaded, reload, logs.handle())?;
            metrics::serve(part, &process.config, &process.maintenance, &process.tasks).await?;
            log_disks::measure(&process.config, &process.tasks);
            traces = TraceExporter::start(part, &process.config);
            let served = run(&process).await;
            if process.is_signalled.load(Ordering::Relaxed) {
                failure = "could not shut down cleanly";
            }
            left = process.ending.left_for(ShutdownStep::Storage);
            served
        });
        // It sends the last spans.
        drop(traces);
        // Blocking work cannot be cancelled, and may wait for a disk that never responds.
        runtime.shutdown_timeout(left);
        served
    });
    match served {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => output::fail(&logs, failure, error.as_ref()),
    }
}

fn runtime() -> anyhow::Result<tokio::runtime::Runtime> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        .build();
    runtime.context("start threads")
}

/// Logs the whole configuration, as zot does. On a terminal it appears at level debug only, because
/// it fills the screen.
fn log_settings(config: &Config, logs: &LogHandle) -> anyhow::Result<()> {
    let params = serde_json::to_string(config)?;
    if logs.is_read_by_people() {
        tracing::debug!(params, "configuration settings");
    } else {
        tracing::info!(version = version::full(), params, "configuration settings");
    }
    Ok(())
}

impl ServerProcess {
    fn start(loaded: LoadedConfig, reload: ConfigWatcher, logs: LogHandle) -> anyhow::Result<Self> {
        let LoadedConfig { config, warnings } = loaded;
        let signals = Mutex::new(ShutdownSignals::listen().context("listen for signals")?);
        log_settings(&config, &logs)?;
        output::warn(&warnings);
        health::note_config(&config, &warnings);
        open_access::end_if_restricted(&config);
        let descriptors_max = descriptors::raise_limit();
        let tasks = BackgroundTasks::new();
        let audit = config.log.audit.as_ref().map(AuditLog::open).transpose()?;
        audit.iter().for_each(|audit| logs.audit_to(audit));
        let (configurations, hangup) = (reload.follow(), Arc::new(Notify::new()));
        reopen::on_hangup(&tasks, &logs, audit.clone(), Arc::clone(&hangup))?;
        reload.start(&tasks, hangup, logs.clone());
        let ending = Arc::new(ShutdownDeadline::within(config.http.limits.drain_timeout));
        let claim_keys =
            config.cluster.as_ref().map(|cluster| claim_keys::follow(cluster, &tasks)).transpose();
        let claim_keys = claim_keys.context("read cluster.claimKeyFile")?;
        let maintenance = MaintenanceMode::watch(&config.http.maintenance_files, &tasks);
        Ok(Self {
            config,
            logs,
            audit,
            tasks,
            maintenance,
            descriptors_max,
            ending,
            signals,
            is_signalled: AtomicBool::new(false),
            configurations,
            claim_keys,
        })
    }

    /// Loads the certificate for connections between nodes and gateways, if one is configured, and
    /// keeps it up to date.
    pub fn plane_tls(&self) -> anyhow::Result<Option<Arc<TlsSource>>> {
        let files = self.config.cluster.as_ref().and_then(plane_tls_files);
        self.watch_tls("cluster.tls", "reload-cluster-certificates", files)
    }

    /// Loads the certificate for clients, if one is configured, and keeps it up to date.
    pub fn http_tls(&self) -> anyhow::Result<Option<Arc<TlsSource>>> {
        self.watch_tls("http.tls", "reload-certificates", http_tls_files(&self.config.http))
    }

    fn watch_tls(
        &self,
        setting: &'static str,
        task: &'static str,
        files: Option<TlsFiles>,
    ) -> anyhow::Result<Option<Arc<TlsSource>>> {
        let Some(files) = files else { return Ok(None) };
        let source = Arc::new(TlsSource::load(files)?);
        self.tasks.spawn(task, Arc::clone(&source).watch(RELOAD_POLL, self.tasks.stop()));
        health::note_certificate(setting, Arc::clone(&source));
        Ok(Some(source))
    }

    /// Returns the keys by which the members of the cluster recognise each other, which follow
    /// `cluster.claimKeyFile`.
    pub fn claim_keys(&self) -> anyhow::Result<ClaimKeys> {
        self.claim_keys.clone().context("find `cluster` in the configuration")
    }

    /// Receives the configuration, and every later version of the file. Only settings that need no
    /// restart differ from [`ServerProcess::config`].
    pub fn configurations(&self) -> watch::Receiver<Arc<Config>> {
        self.configurations.clone()
    }

    /// Waits for the signal to stop.
    pub async fn signal(&self) {
        let signal = self.received().await;
        tracing::info!(%signal, "received signal, finishing requests in progress");
    }

    /// Waits for `opening`. If the signal to stop comes first, cancels it and returns `None`.
    pub async fn unless_signalled<T>(&self, opening: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            opened = opening => Some(opened),
            signal = self.received() => {
                tracing::info!(%signal, "received signal while starting, stopping");
                None
            }
        }
    }

    async fn received(&self) -> ShutdownSignal {
        let signal = self.signals.lock().await.received().await;
        self.is_signalled.store(true, Ordering::Relaxed);
        self.ending.begin();
        signal
    }

    /// Stops the background tasks. Returns the names of those that did not stop in time.
    #[boxed]
    pub async fn end_tasks(&self) -> Vec<String> {
        self.tasks.shutdown(self.ending.left_for(ShutdownStep::Tasks)).await
    }
}
