//! Decides which jobs and repositories belong to this process.

use std::{fmt::Debug, future::pending};

use zot_macros::boxed;

use super::BoxError;

/// Decides which jobs and repositories belong to this process.
#[boxed]
pub trait ProcessRoles: Send + Sync + Debug {
    /// Takes the lease of a job that one process of the cluster runs at a time. Returns `None` if
    /// another process has it.
    async fn take(&self, job: &str) -> Result<Option<Box<dyn RenewableLease>>, BoxError>;

    /// Whether this process currently owns a repository.
    fn owns(&self, repository: &str) -> bool;

    /// The newest format of the stores that all processes of the cluster read and write.
    fn format(&self) -> u32;
}

/// The lease of a job: permission to run it, as long as it is kept.
#[boxed]
pub trait RenewableLease: Send + Sync + Debug {
    /// The epoch of the lease, greater than that of all earlier leases of the job.
    fn epoch(&self) -> u64;

    /// Renews the lease while it is polled, and returns when the lease is lost. The job must stop
    /// then.
    async fn keep(&self);

    /// Records the result of a run for the status of the cluster.
    async fn record(&self, result: &str);

    /// Gives the lease back.
    async fn release(&self);
}

/// The roles of a process outside a cluster, which runs all jobs and owns all repositories.
#[derive(Clone, Copy, Debug, Default)]
pub struct StandaloneRoles;

#[boxed]
impl ProcessRoles for StandaloneRoles {
    async fn take(&self, _: &str) -> Result<Option<Box<dyn RenewableLease>>, BoxError> {
        Ok(Some(Box::new(Self)))
    }

    fn owns(&self, _: &str) -> bool {
        true
    }

    fn format(&self) -> u32 {
        u32::MAX
    }
}

#[boxed]
impl RenewableLease for StandaloneRoles {
    fn epoch(&self) -> u64 {
        0
    }

    async fn keep(&self) {
        pending().await
    }

    async fn record(&self, _: &str) {}

    async fn release(&self) {}
}
