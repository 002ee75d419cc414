//! Leases of the jobs that run on one node of the cluster at a time.
//!
//! No two nodes hold the same lease at the same time, as long as the speeds of their clocks differ
//! by less than a tenth: the holder counts from before its request, and the others from after the
//! grant was agreed on, and a tenth longer. But a process that was paused may wake up after its
//! lease ended and not know it yet. So the store must refuse a job's change if a change with a
//! newer epoch came before it. [`JobLease::epoch`] grows with each grant.

use std::time::Duration;

use tokio::time::Instant;
use zot_macros::boxed;
use zot_timing::{milliseconds, now_unix_ms};

use crate::{
    consensus::Consensus,
    error::ConsensusError,
    node::ConsensusNode,
    state::{JobRecord, LeaseHolder, RaftCommand, RaftCommandOutcome},
    wire::{ConsensusResponse, LeaderRequest},
};

/// The others wait this part of a lease longer, in case their clocks run faster than the holder's.
const CLOCK_DRIFT_PARTS: u32 = 10;

/// A lease: the exclusive right to run a job for a limited time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobLease {
    /// The name of the job.
    pub job: String,
    /// Greater than the epoch of every earlier lease of the job.
    pub epoch: u64,
    /// The end of the lease. The job may not begin anything after it.
    pub until: Instant,
    length: Duration,
    holder: LeaseHolder,
}

impl JobLease {
    /// Returns whether the lease has not ended yet.
    pub fn is_valid(&self) -> bool {
        Instant::now() < self.until
    }
}

impl Consensus {
    /// Requests the lease of a job. Returns `None` if another node has it.
    ///
    /// # Errors
    /// The cluster cannot agree. The lease may have been granted all the same; it ends by itself.
    #[boxed]
    pub async fn lease(
        &self,
        job: &str,
        length: Duration,
    ) -> Result<Option<JobLease>, ConsensusError> {
        let holder = LeaseHolder {
            node: self.0.id,
            incarnation: self.0.incarnation,
            token: self.0.random.next(),
        };
        let length_ms = milliseconds(length);
        let until = Instant::now() + length;
        let request =
            LeaderRequest::Lease { job: job.to_owned(), holder: holder.clone(), length_ms };
        let epoch = match self.0.request(request).await? {
            ConsensusResponse::Leased(epoch) => epoch,
            _ => None,
        };
        let lease =
            epoch.map(|epoch| JobLease { job: job.to_owned(), epoch, until, length, holder });
        Ok(lease.filter(JobLease::is_valid))
    }

    /// Extends a lease by its length, with the same epoch. Returns `None` if another node has the
    /// lease by now.
    ///
    /// # Errors
    /// The cluster cannot agree. The lease is valid until its end, and the caller may try again.
    #[boxed]
    pub async fn renew(&self, lease: &JobLease) -> Result<Option<JobLease>, ConsensusError> {
        let until = Instant::now() + lease.length;
        let (job, holder) = (lease.job.clone(), lease.holder.clone());
        let held = self.0.request(LeaderRequest::Renew { job, epoch: lease.epoch, holder }).await?;
        Ok(matches!(held, ConsensusResponse::Held(true))
            .then(|| JobLease { until, ..lease.clone() }))
    }

    /// Returns a lease, so that another node need not wait for its end. The job may do nothing more
    /// under it.
    ///
    /// # Errors
    /// The cluster cannot agree. The lease ends by itself.
    #[boxed]
    pub async fn release(&self, lease: JobLease) -> Result<(), ConsensusError> {
        let JobLease { job, epoch, holder, .. } = lease;
        self.0.request(LeaderRequest::Release { job, epoch, holder }).await.map(drop)
    }

    /// Records for [`Consensus::status`] that a job ran to its end. Returns `false` if a newer
    /// epoch exists, and then records nothing.
    ///
    /// # Errors
    /// The cluster cannot agree.
    #[boxed]
    pub async fn record_run(
        &self,
        job: &str,
        epoch: u64,
        result: &str,
    ) -> Result<bool, ConsensusError> {
        let request = LeaderRequest::RecordRun {
            job: job.to_owned(),
            epoch,
            at_unix_ms: now_unix_ms(),
            result: result.to_owned(),
        };
        Ok(matches!(self.0.request(request).await?, ConsensusResponse::Held(true)))
    }
}

impl ConsensusNode {
    /// Grants a job if it is free. The leader's clock decides whether the previous lease has ended.
    /// The command fails when it is applied if the lease changed in the meantime.
    pub(crate) async fn grant(
        &self,
        job: String,
        holder: LeaseHolder,
        length_ms: u64,
    ) -> Result<ConsensusResponse, ConsensusError> {
        let known = self.applied.with(|agreed| agreed.jobs.get(&job).cloned()).unwrap_or_default();
        if known.is_held(known.turn.epoch, &holder) {
            // It is the same request again, because the first response was lost.
            return Ok(ConsensusResponse::Leased(Some(known.turn.epoch)));
        }
        if !self.is_free(&job, &known, &holder) {
            return Ok(ConsensusResponse::Leased(None));
        }
        match self.write(RaftCommand::Grant { job, turn: known.turn, holder, length_ms }).await? {
            RaftCommandOutcome::Granted(epoch) => Ok(ConsensusResponse::Leased(Some(epoch))),
            _ => Ok(ConsensusResponse::Leased(None)),
        }
    }

    fn is_free(&self, name: &str, job: &JobRecord, asking: &LeaseHolder) -> bool {
        let Some(holder) = &job.holder else { return true };
        // Only one process at a time can open a node's directory: the run that held the lease has
        // ended.
        let ended_with_its_process =
            holder.node == asking.node && holder.incarnation != asking.incarnation;
        let length = Duration::from_millis(job.length_ms);
        ended_with_its_process
            || self
                .applied
                .since_renewal(name)
                .is_some_and(|since| since > length + length / CLOCK_DRIFT_PARTS)
    }
}
