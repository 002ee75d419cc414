//! Background jobs: run periodically or on a trigger, one run of a job at a time, in this process
//! or in the whole cluster.

mod journal;
mod log;
mod metrics;
mod roles;
mod runner;
mod workers;

use std::{error::Error, fmt, future::Future, sync::Arc, time::Duration};

use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::tasks::BackgroundTasks;
pub use journal::{JobJournal, JobRuns, LastRun};
pub use roles::{ProcessRoles, RenewableLease, StandaloneRoles};
use runner::JobRunner;
use workers::JobSlots;

/// The cause of a failed run.
pub type BoxError = Box<dyn Error + Send + Sync>;

/// The nodes on which a job runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobScope {
    /// One node of the cluster, which keeps a lease between runs.
    Leader,
    /// Every node, for the repositories that it owns: see [`JobContext::owns`].
    OwnedRepositories,
    /// Every node, for its own data.
    EveryNode,
}

/// Work that is repeated in the background.
///
/// # Contract
/// - A run takes no input and may be repeated: it finds out what is missing, and does that.
/// - It does not retry. The next run does.
/// - It may be dropped at any `await`: when the process stops, when the run takes too long, or when
///   its lease is lost.
/// - Under [`JobScope::Leader`], a paused process may continue a run after it has lost the lease,
///   and stores do not check leases. So every change names the versions of the rows and sessions on
///   which it is based, and the store refuses it if they have changed.
/// - Under [`JobScope::OwnedRepositories`], a run calls [`JobContext::owns`] for each repository
///   right before it handles it, because owners may change during a run. Two nodes may still work
///   on one repository until both have heard of the change.
pub trait Job: Send + Sync + 'static {
    /// The name of the job in logs, in the status of the cluster, and among the tasks.
    const NAME: &'static str;
    /// The nodes on which it runs.
    const SCOPE: JobScope;

    /// Runs once.
    fn run(&self, cx: &JobContext) -> impl Future<Output = Result<JobReport, BoxError>> + Send;
}

/// The result of a successful run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobReport(Option<String>);

impl JobReport {
    /// A run that had nothing to do.
    pub fn nothing() -> Self {
        Self(None)
    }

    /// A run that did something, described in a few words in the past tense.
    pub fn did(what: impl Into<String>) -> Self {
        Self(Some(what.into()))
    }

    /// The description, if the run did anything.
    pub fn what(&self) -> Option<&str> {
        self.0.as_deref()
    }
}

impl fmt::Display for JobReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.what().unwrap_or("nothing to do"))
    }
}

/// The context of a run.
#[derive(Clone, Debug)]
pub struct JobContext {
    epoch: Option<u64>,
    roles: Arc<dyn ProcessRoles>,
    stop: CancellationToken,
}

impl JobContext {
    /// The epoch of the lease, which identifies the run in logs and in the status of the cluster.
    /// `None` without [`JobScope::Leader`].
    pub fn epoch(&self) -> Option<u64> {
        self.epoch
    }

    /// Whether this process currently owns a repository.
    pub fn owns(&self, repository: &str) -> bool {
        self.roles.owns(repository)
    }

    /// The newest format of the stores that all processes read and write. A job may upgrade the
    /// stores to it.
    pub fn format(&self) -> u32 {
        self.roles.format()
    }

    /// The token that is cancelled when the process stops. Work on other threads needs it, because
    /// it is not dropped with the run.
    pub fn stop(&self) -> &CancellationToken {
        &self.stop
    }
}

/// The times of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JobTiming {
    /// The pause between two runs.
    pub period: Duration,
    /// The longest time for a run. One that takes longer fails.
    pub run_max: Duration,
}

/// Starts a run before its time.
#[derive(Clone, Debug, Default)]
pub struct JobTrigger(Arc<Notify>);

impl JobTrigger {
    /// Starts a run at once, or after the current one.
    pub fn now(&self) {
        self.0.notify_one();
    }
}

/// Starts jobs.
#[derive(Clone)]
pub struct Scheduler {
    tasks: BackgroundTasks,
    roles: Arc<dyn ProcessRoles>,
    workers: Arc<JobSlots>,
    journal: JobJournal,
}

impl Scheduler {
    /// Runs jobs as some of `tasks`, until these stop. Up to `jobs_max` of them run at the same
    /// time; the others wait.
    pub fn new(tasks: BackgroundTasks, roles: Arc<dyn ProcessRoles>, jobs_max: usize) -> Self {
        Self { tasks, roles, workers: JobSlots::new(jobs_max), journal: JobJournal::default() }
    }

    /// Writes the runs of its jobs into a journal.
    #[must_use]
    pub fn writing(self, journal: JobJournal) -> Self {
        Self { journal, ..self }
    }

    /// Returns a scheduler with the same workers and journal, whose jobs end with other `tasks`.
    #[must_use]
    pub fn among(&self, tasks: BackgroundTasks) -> Self {
        Self { tasks, ..self.clone() }
    }

    /// Starts a job. Its first run comes after a random part of its period, so that the nodes do
    /// not run it all at once.
    pub fn start<J: Job>(&self, job: J, every: JobTiming) -> JobTrigger {
        let trigger = JobTrigger::default();
        let runner = JobRunner {
            job: Box::new(job),
            every,
            trigger: trigger.clone(),
            roles: Arc::clone(&self.roles),
            workers: Arc::clone(&self.workers),
            journal: self.journal.clone(),
            stop: self.tasks.stop(),
        };
        metrics::started();
        self.tasks.spawn(J::NAME, runner.run());
        trigger
    }
}

impl fmt::Debug for Scheduler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scheduler").field("roles", &self.roles).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
