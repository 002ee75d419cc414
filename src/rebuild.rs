//! `zot rebuild`: builds the metadata from the image layouts.

use std::{
    collections::BTreeMap,
    path::Path,
    process::ExitCode,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use indicatif::{ProgressBar, ProgressStyle};
use zot_config::Config;
use zot_node::{RebuildResult, RebuildStep, admin::check_owners};
use zot_process::output;

use crate::{progress::StepTime, readable};

/// Deletes the metadata and builds them again. Shows the progress as a bar on a terminal, and as
/// log lines elsewhere.
pub(crate) fn rebuild(path: &Path) -> ExitCode {
    let Some((loaded, logs)) = output::begin(path) else { return ExitCode::FAILURE };
    output::warn(&loaded.warnings);
    match run(loaded.config) {
        Ok(stores) => {
            for (root, RebuildResult { repositories, manifests, tags, blobs, damaged }) in stores {
                tracing::info!(
                    root,
                    repositories,
                    manifests,
                    tags,
                    blobs,
                    damaged,
                    "rebuilt the metadata"
                );
            }
            ExitCode::SUCCESS
        }
        Err(error) => output::fail(&logs, "could not rebuild the metadata", error.as_ref()),
    }
}

fn run(mut config: Config) -> anyhow::Result<BTreeMap<String, RebuildResult>> {
    check_owners(&config)?;
    let _temporary = zot_process::provide_temporary_directory(&mut config)?;
    let (steps, runtime) = (RebuildProgressBar::new(), tokio::runtime::Runtime::new()?);
    let rebuilt = runtime
        .block_on(zot_node::rebuild(&config, &|step, done, all| steps.show(step, done, all)));
    steps.end(rebuilt.is_ok());
    Ok(rebuilt?)
}

/// Shows the steps of a rebuild.
struct RebuildProgressBar {
    bar: ProgressBar,
    current: Mutex<Option<CurrentStep>>,
}

/// How far the current step is.
struct CurrentStep {
    step: RebuildStep,
    time: StepTime,
    done: usize,
}

impl RebuildProgressBar {
    /// The bar is drawn on a terminal only.
    fn new() -> Self {
        Self { bar: ProgressBar::new(0), current: Mutex::new(None) }
    }

    /// Shows how much of a step is done. The whole is zero if it is unknown.
    fn show(&self, step: RebuildStep, done: usize, all: usize) {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if current.as_ref().is_none_or(|current| current.step != step) {
            self.finished(current.take());
            self.bar.set_message(step.to_string());
            self.bar.reset();
            self.bar.enable_steady_tick(Duration::from_millis(100));
        }
        let current =
            current.get_or_insert_with(|| CurrentStep { step, time: StepTime::begin(), done });
        current.done = done;
        self.bar.set_style(style(step, all > 0));
        self.bar.set_length(all as u64);
        self.bar.set_position(done as u64);
        if self.bar.is_hidden() && current.time.is_due() {
            match current.time.left(done as u64, all as u64).map(readable::duration) {
                Some(left) => tracing::info!(done, all, left, "{step}"),
                None => tracing::info!(done, "{step}"),
            }
        }
    }

    /// Says how long a step took.
    fn finished(&self, step: Option<CurrentStep>) {
        let Some(CurrentStep { step, time, done }) = step else { return };
        let took = readable::duration(time.took());
        self.bar.suspend(|| tracing::info!(done, took, "finished {step}"));
    }

    /// Removes the bar. Says how long the last step took, if it succeeded.
    fn end(&self, is_success: bool) {
        let last = self.current.lock().unwrap_or_else(PoisonError::into_inner).take();
        self.finished(last.filter(|_| is_success));
        self.bar.finish_and_clear();
    }
}

/// The style of the bar. Without a known total, it is a spinner.
fn style(step: RebuildStep, is_total_known: bool) -> ProgressStyle {
    let template = match (is_total_known, step.things()) {
        (true, things) => format!("{{bar:40}} {{msg}}: {{pos}} of {{len}} {things}, {{eta}} left"),
        (false, "") => "{spinner} {msg}".to_owned(),
        (false, things) => format!("{{spinner}} {{msg}}: {{pos}} {things}"),
    };
    ProgressStyle::with_template(&template).unwrap_or_else(|_| ProgressStyle::default_bar())
}
