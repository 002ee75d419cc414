//! Runs CPU-heavy work off the threads that serve requests, and on at most half of the cores.

use std::thread::available_parallelism;

use zot_contract::RegistryError;
use zot_runtime::{
    fairness::{FairLimits, FairSemaphore, RequestFlow},
    tasks::spawn_blocking,
};

use crate::SearchUnavailable;

/// Limits the jobs that run at a time. The others wait, so that cores are left for pulls and pushes.
#[derive(Debug)]
pub(crate) struct SearchWorkers(FairSemaphore);

impl SearchWorkers {
    pub(crate) fn new() -> Self {
        let cores = available_parallelism().map_or(1, usize::from);
        Self(FairSemaphore::new("search", FairLimits::new(cores / 2)))
    }

    /// Runs a job on a blocking thread. Returns nothing if the queue is full or the process ends.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let (flow, turn) = (RequestFlow::current(), self.0.acquire().await.ok()?);
        let done = spawn_blocking(move || {
            // The job goes on if its client disconnects, and counts until it ends.
            let _turn = turn;
            flow.sync_scope(job)
        });
        done.await.ok()
    }

    /// Like [`Self::run`], for callers that fail as the registry does.
    pub(crate) async fn try_run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> zot_contract::Result<T> {
        self.run(job).await.ok_or_else(|| RegistryError::internal(SearchUnavailable::Interrupted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_job_counts_until_it_ends_although_its_client_is_gone() {
        let workers = SearchWorkers::new();
        let ((go, waits), (begin, begun)) =
            (std::sync::mpsc::channel::<()>(), tokio::sync::oneshot::channel());
        let abandoned = workers.run(move || (begin.send(()), waits.recv().is_ok()));
        tokio::select! {
            _ = abandoned => panic!("it waits"),
            done = begun => done.unwrap(),
        }
        assert_eq!(workers.0.used(), 1);
        drop(go);
    }
}
