//! `zot verify-feature`: logs what a feature would do, as zot does, until a time or a signal.

use std::{
    path::PathBuf,
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use clap::Subcommand;
use zot_admin::{AdminEvent, AdminOperation, DecidedTag};
use zot_config::Config;
use zot_process::output;
use zot_runtime::shutdown::ShutdownSignals;
use zot_timing::rfc3339_millis;

/// The features.
#[derive(Debug, Subcommand)]
pub(crate) enum VerifyFeature {
    /// Log which tags the retention policies (`storage.retention`) keep, and which they remove.
    /// Changes nothing.
    Retention {
        /// The configuration file: JSON, YAML or TOML.
        config: PathBuf,
        /// Write the log to this file instead of standard output.
        #[arg(short, long, value_name = "FILE")]
        log_file: Option<PathBuf>,
        /// The interval between passes over all tags, like `30s`; by default `storage.gcInterval`.
        #[arg(short = 'i', long, value_name = "DURATION", value_parser = zot_config::duration)]
        gc_interval: Option<Duration>,
        /// Exit after this time, like `5m`, but not before one complete pass. By default, only a
        /// signal ends the command.
        #[arg(short, long, value_name = "DURATION", value_parser = zot_config::duration)]
        timeout: Option<Duration>,
    },
}

/// Runs the command.
pub(crate) fn run(feature: VerifyFeature) -> ExitCode {
    let VerifyFeature::Retention { config, log_file, gc_interval, timeout } = feature;
    let Some(_logs) = output::logs_in(log_file) else { return ExitCode::FAILURE };
    let verified = Config::load(&config).map_err(anyhow::Error::from).and_then(|loaded| {
        let config = loaded.config;
        ensure!(
            config.storage.stores().any(|(_, store)| store.gc),
            "verify-feature retention requires GC to be enabled: set `storage.gc` to true"
        );
        let runtime = tokio::runtime::Runtime::new().context("start threads")?;
        runtime.block_on(verify(
            &config,
            gc_interval.unwrap_or(config.storage.default.gc_interval),
            timeout.unwrap_or(Duration::MAX),
        ))
    });
    match verified {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => output::failed(&error),
    }
}

/// Logs all decisions, again and again until the time is over or a signal comes.
async fn verify(config: &Config, interval: Duration, timeout: Duration) -> anyhow::Result<()> {
    let mut signals = ShutdownSignals::listen().context("listen for signals")?;
    let (begun, interval) =
        (Instant::now(), if interval.is_zero() { Duration::MAX } else { interval });
    let deciding = async {
        loop {
            let mut take = |response| match response {
                AdminEvent::Item(item) => match serde_json::from_value(item) {
                    Ok(decided) => log(&decided),
                    Err(error) => {
                        tracing::warn!(%error, "the running registry is a different release; restart it")
                    }
                },
                AdminEvent::Remark(remark) => tracing::info!("{remark}"),
                AdminEvent::Progress(_) => {}
            };
            zot_node::admin::send_request(
                config,
                &AdminOperation::PlanRetention { repository: None },
                &mut take,
            )
            .await?;
            let left = timeout.saturating_sub(begun.elapsed());
            tokio::time::sleep(interval.min(left)).await;
            if left <= interval {
                return Ok(());
            }
        }
    };
    tokio::select! {
        outcome = deciding => outcome,
        _ = signals.received() => Ok(()),
    }
}

/// Logs a decision with zot's fields.
fn log(decided: &DecidedTag) {
    let DecidedTag {
        repository, tag, digest, keeps, reason, pushed_unix_ms, pulled_unix_ms, ..
    } = decided;
    let time = |unix_ms: u64| rfc3339_millis(unix_ms).to_string();
    let (pushed, pulled) = (time(*pushed_unix_ms), pulled_unix_ms.map(time));
    let decision = if *keeps { "keep" } else { "delete" };
    let message = if tag.is_some() { "applied policy" } else { "applied untagged policy" };
    tracing::info!(
        module = "retention",
        "dry-run" = true,
        repository,
        tag,
        digest,
        lastPullTimestamp = pulled,
        pushTimestamp = pushed,
        decision,
        reason,
        "{message}"
    );
}
