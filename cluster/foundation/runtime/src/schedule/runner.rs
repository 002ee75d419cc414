//! Runs one job: its pauses, its runs, and its lease.

use std::{panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures::{FutureExt, future::BoxFuture};
use tokio::{
    select,
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;
use zot_timing::{ExponentialBackoff, jitter, random_fraction};

use super::{
    BoxError, Job, JobContext, JobJournal, JobReport, JobScope, JobSlots, JobTiming, JobTrigger,
    ProcessRoles, RenewableLease,
    log::{self, JobPanic},
    metrics,
};
use crate::fairness::RequestFlow;
use crate::telemetry::panic_text;

/// The latest first run after the start.
const FIRST_MAX: Duration = Duration::from_secs(60);

/// The pause after a first failure, and a limit on later pauses. Each further failure doubles the
/// pause, up to this limit or the job's period, whichever is longer.
const AGAIN: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(30));

/// The pause between two attempts to get the lease of a job.
const STANDBY: Duration = Duration::from_secs(5);

/// The longest time for giving a lease back or recording a run. It may delay the end of the
/// process.
const FAREWELL_MAX: Duration = Duration::from_secs(2);

/// A job of any type, so that the code that runs jobs is compiled once.
pub(super) trait AnyJob: Send + Sync {
    fn name(&self) -> &'static str;
    fn scope(&self) -> JobScope;
    fn run_once<'a>(&'a self, cx: &'a JobContext) -> BoxFuture<'a, Result<JobReport, BoxError>>;
}

impl<J: Job> AnyJob for J {
    fn name(&self) -> &'static str {
        J::NAME
    }

    fn scope(&self) -> JobScope {
        J::SCOPE
    }

    fn run_once<'a>(&'a self, cx: &'a JobContext) -> BoxFuture<'a, Result<JobReport, BoxError>> {
        self.run(cx).boxed()
    }
}

pub(super) struct JobRunner {
    pub(super) job: Box<dyn AnyJob>,
    pub(super) every: JobTiming,
    pub(super) trigger: JobTrigger,
    pub(super) roles: Arc<dyn ProcessRoles>,
    pub(super) workers: Arc<JobSlots>,
    pub(super) journal: JobJournal,
    pub(super) stop: CancellationToken,
}

impl JobRunner {
    /// Runs until the tasks are stopped.
    pub(super) async fn run(self) {
        let stop = self.stop.clone();
        match self.job.scope() {
            JobScope::Leader => self.lead().await,
            JobScope::OwnedRepositories | JobScope::EveryNode => {
                stop.run_until_cancelled(self.rounds(None)).await;
            }
        }
        self.journal.stops(self.job.name());
    }

    /// Runs the job whenever this process has its lease.
    async fn lead(&self) {
        while let Some(turn) = self.stop.run_until_cancelled(self.take()).await {
            tracing::debug!(
                job = self.job.name(),
                epoch = turn.epoch(),
                "this node runs {}",
                self.job.name()
            );
            select! {
                () = self.stop.cancelled() => {
                    drop(timeout(FAREWELL_MAX, turn.release()).await);
                    return;
                }
                // The run in progress is dropped with its rounds.
                () = turn.keep() => tracing::info!(job = self.job.name(), epoch = turn.epoch(), "this node lost the lease of {} and stops running it", self.job.name()),
                () = self.rounds(Some(&*turn)) => {}
            }
        }
    }

    async fn take(&self) -> Box<dyn RenewableLease> {
        loop {
            match self.roles.take(self.job.name()).await {
                Ok(Some(turn)) => return turn,
                Ok(None) => {}
                Err(error) => {
                    tracing::debug!(job = self.job.name(), error = %crate::telemetry::chain(&*error), "could not get the lease of {}", self.job.name())
                }
            }
            sleep(jitter(STANDBY)).await;
        }
    }

    /// Repeats the job until it is dropped.
    async fn rounds(&self, turn: Option<&dyn RenewableLease>) {
        let cx = JobContext {
            epoch: turn.map(RenewableLease::epoch),
            roles: Arc::clone(&self.roles),
            stop: self.stop.clone(),
        };
        let mut pause = self.every.period.min(FIRST_MAX).mul_f64(random_fraction());
        let mut failures = 0;
        loop {
            self.journal.pauses(self.job.name(), pause);
            let pausing = metrics::pauses();
            select! {
                () = sleep(pause) => {}
                () = self.trigger.0.notified() => {}
            }
            drop(pausing);
            let ready = metrics::is_ready();
            let place = self.workers.enter().await;
            let begun = Instant::now();
            let running = self.journal.begins(self.job.name());
            let result = self.run_once(&cx).await;
            metrics::ended(self.job.name(), &result, begun.elapsed());
            self.journal.ended(self.job.name(), &result, begun.elapsed());
            drop((place, ready, running));
            match &result {
                Ok(report) => {
                    (failures, pause) = (0, self.every.period);
                    log::done(self.job.name(), cx.epoch(), report, begun.elapsed());
                }
                Err(error) => {
                    pause = again(failures, self.every.period);
                    failures += 1;
                    log::failed(self.job.name(), cx.epoch(), error, failures, pause);
                }
            }
            if let Some(turn) = turn {
                let result =
                    result.map_or_else(|_| "failed".to_owned(), |report| report.to_string());
                drop(timeout(FAREWELL_MAX, turn.record(&result)).await);
            }
        }
    }

    /// Runs the job once. A run that panics or takes too long fails.
    async fn run_once(&self, cx: &JobContext) -> Result<JobReport, BoxError> {
        let run =
            AssertUnwindSafe(RequestFlow::BACKGROUND.scope(self.job.run_once(cx))).catch_unwind();
        match timeout(self.every.run_max, run).await {
            Ok(Ok(result)) => result,
            Ok(Err(panic)) => Err(Box::new(JobPanic(panic_text(&*panic).to_owned()))),
            Err(_) => Err(format!("the run took more than {:?}", self.every.run_max).into()),
        }
    }
}

/// The pause after a failure. `failures` counts the earlier ones.
fn again(failures: u32, period: Duration) -> Duration {
    let (first, last) = AGAIN;
    ExponentialBackoff::new(first, last.max(period)).pause(failures)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_that_fail_are_tried_again_ever_later_up_to_their_period() {
        let seconds = |period: u64| -> Vec<u64> {
            [0, 1, 2, 5, 30, 60]
                .map(|failures| again(failures, Duration::from_secs(period)).as_secs())
                .into()
        };
        assert_eq!(seconds(3600), [5, 10, 20, 160, 3600, 3600]);
        assert_eq!(seconds(1), [5, 10, 20, 30, 30, 30]);
    }
}
