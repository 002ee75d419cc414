//! Tells the scheduler which jobs this node may run.

use std::{fmt, time::Duration};

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until, timeout_at};
use zot_macros::boxed;
use zot_runtime::schedule::{BoxError, ProcessRoles, RenewableLease};

use crate::{Consensus, JobLease};

/// How long a lease lasts without renewal, and so how long a job waits after its node died.
const LENGTH: Duration = Duration::from_secs(10);

/// How often a lease is renewed within its length. One renewal may fail without harm.
const RENEWALS_PER_LENGTH: u32 = 3;

/// The jobs that this node may run: those whose leases it holds, and those for the repositories
/// that it owns.
pub struct ClusterRoles {
    consensus: Consensus,
    owns: Box<dyn Fn(&str) -> bool + Send + Sync>,
}

/// A lease that is renewed.
#[derive(Debug)]
struct ClusterLease {
    consensus: Consensus,
    lease: Mutex<JobLease>,
}

impl ClusterRoles {
    /// Returns the roles of a node. `owns` returns whether the node owns a repository at the
    /// moment.
    pub fn new(consensus: Consensus, owns: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        Self { consensus, owns: Box::new(owns) }
    }
}

#[boxed]
impl ProcessRoles for ClusterRoles {
    async fn take(&self, job: &str) -> Result<Option<Box<dyn RenewableLease>>, BoxError> {
        let lease = self.consensus.lease(job, LENGTH).await?;
        let kept = |lease| {
            Box::new(ClusterLease { consensus: self.consensus.clone(), lease: Mutex::new(lease) })
                as Box<dyn RenewableLease>
        };
        Ok(lease.map(kept))
    }

    fn owns(&self, repository: &str) -> bool {
        (self.owns)(repository)
    }

    fn format(&self) -> u32 {
        self.consensus.format()
    }
}

impl ClusterLease {
    fn lease(&self) -> JobLease {
        self.lease.lock().clone()
    }
}

#[boxed]
impl RenewableLease for ClusterLease {
    fn epoch(&self) -> u64 {
        self.lease.lock().epoch
    }

    async fn keep(&self) {
        loop {
            let lease = self.lease();
            sleep_until(lease.until.min(Instant::now() + LENGTH / RENEWALS_PER_LENGTH)).await;
            match timeout_at(lease.until, self.consensus.renew(&lease)).await {
                Ok(Ok(Some(renewed))) if renewed.is_valid() => *self.lease.lock() = renewed,
                Ok(Err(error)) if lease.is_valid() => {
                    tracing::debug!(job = lease.job, %error, "could not renew the lease of {}, trying again", lease.job)
                }
                _ => return,
            }
        }
    }

    async fn record(&self, result: &str) {
        let lease = self.lease();
        if let Err(error) = self.consensus.record_run(&lease.job, lease.epoch, result).await {
            tracing::debug!(job = lease.job, %error, "could not record the run of {}", lease.job);
        }
    }

    async fn release(&self) {
        let lease = self.lease();
        let job = lease.job.clone();
        if let Err(error) = self.consensus.release(lease).await {
            tracing::debug!(job, %error, "could not release the lease of {job}");
        }
    }
}

impl fmt::Debug for ClusterRoles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterRoles").field("consensus", &self.consensus).finish_non_exhaustive()
    }
}
