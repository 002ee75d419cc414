//! Logs one line for each run.

use std::time::Duration;

use super::{BoxError, JobReport};
use crate::telemetry::chain;

/// A run that panicked.
#[derive(Debug, thiserror::Error)]
#[error("the run panicked: {0}")]
pub(super) struct JobPanic(pub(super) String);

/// Logs a successful run, at level debug if it had nothing to do.
pub(super) fn done(job: &'static str, epoch: Option<u64>, report: &JobReport, took: Duration) {
    let took_ms = took.as_millis();
    match report.what() {
        Some(what) => tracing::info!(job, epoch, took_ms, "{job}: {what}"),
        None => tracing::debug!(job, epoch, took_ms, "{job}: nothing to do"),
    }
}

/// Logs a failed run: a first failure as a warning, because the next run may succeed, and later
/// ones and panics as errors.
pub(super) fn failed(
    job: &'static str,
    epoch: Option<u64>,
    error: &BoxError,
    failures: u32,
    again: Duration,
) {
    let (text, again_ms) = (chain(&**error), again.as_millis());
    if failures == 1 && !error.is::<JobPanic>() {
        tracing::warn!(job, epoch, error = %text, again_ms, "{job} failed");
    } else {
        tracing::error!(job, epoch, error = %text, again_ms, failures, "{job} failed");
    }
}
