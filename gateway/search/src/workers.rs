//! Runs CPU-heavy work off the threads that serve requests, and on at most half of the cores.

use std::thread::available_parallelism;

use zot_contract::RegistryError;
use zot_runtime::{
    fairness::{FairLimits, FairPermit, FairSemaphore, RequestFlow},
    tasks::spawn_blocking,
};

use crate::SearchUnavailable;

/// Waits for a permit. A full queue is overload, and no internal error.
pub(crate) async fn take_turn(turns: &FairSemaphore) -> zot_contract::Result<FairPermit> {
    turns.acquire().await.map_err(RegistryError::overloaded)
}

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
        self.try_run(job).await.ok()
    }

    /// Like [`Self::run`], for callers that fail as the registry does.
    pub(crate) async fn try_run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> zot_contract::Result<T> {
        let (flow, turn) = (RequestFlow::current(), take_turn(&self.0).await?);
        let done = spawn_blocking(move || {
            // The job goes on if its client disconnects, and counts until it ends.
            let _turn = turn;
            flow.sync_scope(job)
        });
        done.await.map_err(|_| RegistryError::internal(SearchUnavailable::Interrupted))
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

    #[tokio::test]
    async fn tenants_take_turns_and_a_full_queue_rejects_the_largest() {
        let workers = SearchWorkers(FairSemaphore::new("search", FairLimits::new(1).queuing(4)));
        let running = workers.0.acquire().await.unwrap();
        let [noisy, quiet] = [1, 2].map(|host| RequestFlow::of_address([192, 0, 2, host].into()));
        let (sender, served) = std::sync::mpsc::channel();
        let jobs = [noisy, noisy, noisy, noisy, quiet].map(|flow| {
            let sender = sender.clone();
            flow.scope(workers.try_run(move || sender.send(RequestFlow::current())))
        });
        let (results, ()) =
            futures::join!(futures::future::join_all(jobs), async { drop(running) });
        assert_eq!(Vec::from_iter(served.try_iter()), [noisy, quiet, noisy, noisy]);
        assert!(matches!(results[3], Err(RegistryError::Unavailable { what: "capacity", .. })));
    }
}
