//! Remembers the last run of each job, for administrators.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, SystemTime},
};

use parking_lot::Mutex;

use super::{BoxError, JobReport};
use crate::telemetry::chain;

/// The last run of each job of a process. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct JobJournal(Arc<Mutex<BTreeMap<&'static str, JobRuns>>>);

/// The runs of a job since the process started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobRuns {
    /// Whether it runs now.
    pub is_running: bool,
    /// The last run that ended.
    pub last: Option<LastRun>,
    /// When the first of the failed runs ended, if the last one failed.
    pub failing_since: Option<SystemTime>,
    /// When the next run begins, if that is known.
    pub next: Option<SystemTime>,
}

/// A run that ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastRun {
    /// When it ended.
    pub at: SystemTime,
    /// How long it took.
    pub took: Duration,
    /// A few words about the work, or the reason for the failure.
    pub result: Result<String, String>,
}

impl JobJournal {
    /// Returns the runs of each job that has begun one, by name.
    pub fn runs(&self) -> BTreeMap<&'static str, JobRuns> {
        self.0.lock().clone()
    }

    /// Notes that a job runs, until the result is dropped.
    pub(super) fn begins(&self, job: &'static str) -> RunningJob {
        self.0.lock().entry(job).or_default().is_running = true;
        RunningJob { journal: self.clone(), job }
    }

    pub(super) fn ended(
        &self,
        job: &'static str,
        result: &Result<JobReport, BoxError>,
        took: Duration,
    ) {
        let result =
            result.as_ref().map(ToString::to_string).map_err(|error| chain(&**error).to_string());
        let (mut runs, at) = (self.0.lock(), SystemTime::now());
        let run = runs.entry(job).or_default();
        run.failing_since = result.is_err().then(|| run.failing_since.unwrap_or(at));
        run.last = Some(LastRun { at, took, result });
    }

    /// Notes the pause before the next run of a job.
    pub(super) fn pauses(&self, job: &'static str, pause: Duration) {
        self.0.lock().entry(job).or_default().next = SystemTime::now().checked_add(pause);
    }

    /// Notes that a job has no next run, and so no longer fails.
    pub(super) fn stops(&self, job: &'static str) {
        let mut runs = self.0.lock();
        let Some(run) = runs.get_mut(job) else { return };
        run.next = None;
        if run.failing_since.take().is_some() {
            run.last = None;
        }
    }

    /// Notes the state of work that has no runs, because it goes on all the time: whether there is
    /// something to do, and a few words about it.
    pub fn note(&self, job: &'static str, is_running: bool, state: String) {
        let last = LastRun { at: SystemTime::now(), took: Duration::ZERO, result: Ok(state) };
        let runs = JobRuns { is_running, last: Some(last), ..JobRuns::default() };
        self.0.lock().insert(job, runs);
    }
}

/// A run in progress.
pub(super) struct RunningJob {
    journal: JobJournal,
    job: &'static str,
}

impl Drop for RunningJob {
    fn drop(&mut self) {
        self.journal.0.lock().entry(self.job).or_default().is_running = false;
    }
}
