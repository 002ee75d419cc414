//! The job that removes abandoned uploads, which is the last column of the table.

use std::{fmt, time::Duration};

use zot_tests::{Cluster, cluster::Run, wait};

/// The name of the job. Only one node at a time runs it.
const JOB: &str = "reap-uploads";
/// How long an upload may rest before it is removed. The job runs ten times as often.
pub(super) const EXPIRY: &str = "30s";
/// The result of a failed run.
const FAILED: &str = "failed";
/// The longest pause of the job after a failure, plus the time of a run that waits for a store in
/// vain.
const PAUSE_MAX: Duration = Duration::from_secs(30);
const FAILING_RUN: Duration = Duration::from_secs(12);
/// How long the job must be silent to count as resting. It is several times its interval.
const RESTS: Duration = Duration::from_secs(10);
/// The pause before each status command. The job runs every three seconds, and a command costs CPU
/// time that other tests need.
const POLL_PAUSE: Duration = Duration::from_millis(500);

/// The expected behaviour of the job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CleanUp {
    /// The job runs. If its node is lost, another one runs it.
    Runs,
    /// The job fails and retries.
    Fails,
    /// No node may run the job.
    Rests,
}

impl CleanUp {
    /// Waits until the job behaves like this. Returns whether it did.
    pub(super) async fn is_seen(self, cluster: &Cluster) -> bool {
        let mut last = None;
        let answers = wait::within(wait::PATIENCE, async || {
            last = last_run(cluster).await;
            last.is_some()
        });
        let (true, Some(mut last)) = (answers.await, last) else { return false };
        let mut ended = 0;
        let two_runs = 2 * (PAUSE_MAX + FAILING_RUN) + wait::PATIENCE;
        let seen = wait::within(if self == Self::Rests { RESTS } else { two_runs }, async || {
            let Some(run) = last_run(cluster).await.filter(|run| *run != last) else {
                return false;
            };
            let failed = run.result == FAILED;
            last = run;
            ended += 1;
            // The first run that ended may have begun before the fault.
            ended > 1 && failed == (self == Self::Fails) || self == Self::Rests
        });
        seen.await != (self == Self::Rests)
    }
}

/// Formats the behaviour for the table.
impl fmt::Display for CleanUp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Runs => "works",
            Self::Fails => "fails, is retried",
            Self::Rests => "waits",
        })
    }
}

async fn last_run(cluster: &Cluster) -> Option<Run> {
    tokio::time::sleep(POLL_PAUSE).await;
    cluster.status().await?.runs.remove(JOB)
}

/// Waits for the first run of the job.
pub(super) async fn has_run(cluster: &Cluster) {
    wait::until("the job runs", async || {
        last_run(cluster).await.is_some_and(|run| run.result != FAILED)
    })
    .await;
}
