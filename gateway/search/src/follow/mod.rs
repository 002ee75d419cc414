//! Keeps the index up to date: reads all repositories once, and then those that changed.

mod acknowledged;
mod failures;
mod queue;
mod read;
mod stale_subjects;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use futures::{
    StreamExt as _,
    stream::{BoxStream, FuturesUnordered},
};
use tokio::time::{Instant, sleep_until, timeout};
use zot_contract::{RegistryChanges, RegistryError};
use zot_macros::boxed;
use zot_runtime::{tasks::spawn, telemetry::chain};

pub(crate) use self::acknowledged::AcknowledgedChanges;
use self::{
    queue::{IndexingOutcome, IndexingQueue, IndexingTask},
    read::IndexingTaskResult,
    stale_subjects::StaleSubjects,
};
use crate::ImageSearch;

/// Repositories and users that are read at a time.
const AT_A_TIME: usize = 8;

/// The length of a round, after which things are read again that could not be read.
const ROUND: Duration = Duration::from_secs(5);

/// How often all tags are read again, in case that a report was lost.
const EVERYTHING_EVERY: Duration = Duration::from_secs(60 * 60);

/// A repository that takes long to read is not read again for this many times as long, so that
/// constant pushes to it keep only a part of a core busy. The pause has a limit, and ends when a
/// query waits for the repository.
const PAUSE_FACTOR: u32 = 4;
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The time that counts as long.
const LONG: Duration = Duration::from_millis(50);

impl ImageSearch {
    /// Keeps the index up to date until the future is dropped. `changes` reports what changes in
    /// the registry.
    #[boxed]
    pub async fn follow(self: Arc<Self>, mut changes: BoxStream<'static, RegistryChanges>) {
        let (mut queue, mut reading) = (IndexingQueue::default(), FuturesUnordered::new());
        queue.report(RegistryChanges::of_anything());
        let mut next_listing = Instant::now() + EVERYTHING_EVERY;
        let mut next_round = Instant::now();
        let mut queries = self.acknowledged.waiting_queries();
        loop {
            while reading.len() < AT_A_TIME
                && let Some(mut task) = queue.next()
            {
                if let IndexingTask::Repository(name, subjects) = &mut task {
                    subjects.add(StaleSubjects::These(self.acknowledged.begin_read(name)));
                }
                let (search, leaves_out) = (Arc::clone(&self), queue.is_stuck(&task));
                // In a task of its own, so that several cores work on it.
                reading.push(spawn(async move { (search.run(&task, leaves_out).await, task) }));
            }
            self.note_progress(queue.left());
            tokio::select! {
                Some(report) = changes.next() => queue.report(report),
                Ok(()) = queries.changed() => queue.report(self.acknowledged.unread()),
                Some(Ok((done, task))) = reading.next() => {
                    if let Some(error) = &done.error {
                        log_failure(&queue, &task, error);
                        if !queue.has_failed() {
                            next_round = Instant::now() + ROUND;
                        }
                    }
                    queue.done(task, done.outcome);
                    done.further.into_iter().for_each(|task| queue.add(task));
                }
                () = sleep_until(next_round), if queue.has_failed() => {
                    next_round = Instant::now() + ROUND;
                    queue.try_again();
                }
                () = sleep_until(next_listing) => {
                    next_listing = Instant::now() + EVERYTHING_EVERY;
                    queue.add(IndexingTask::Names(StaleSubjects::none()));
                }
            }
        }
    }

    /// Does a task, and releases the queries that wait for it, also if it fails.
    async fn run(self: &Arc<Self>, task: &IndexingTask, leaves_out: bool) -> IndexingTaskResult {
        let begun = Instant::now();
        let done = self.read(task, leaves_out).await;
        if let IndexingTask::Repository(name, _) = task {
            self.acknowledged.end_read(name);
            if begun.elapsed() > LONG && !matches!(done.outcome, IndexingOutcome::Failed) {
                let pause = (begun.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX);
                timeout(pause, self.acknowledged.until_awaited(name)).await.ok();
            }
        }
        done
    }
}

/// Logs that something could not be read: when the first thing fails, and when searches have to do
/// without a repository or a part of it.
fn log_failure(queue: &IndexingQueue, task: &IndexingTask, error: &RegistryError) {
    let stuck = match task {
        IndexingTask::Repository(name, _) if queue.is_stuck(task) => Some(name),
        _ => None,
    };
    match stuck {
        Some(name) if queue.is_news(name) => {
            tracing::warn!(repository = %name, error = %chain(error), "could not read a repository completely: search results lack part of it until a retry succeeds");
        }
        None if !queue.is_troubled() => {
            tracing::warn!(error = %chain(error), "could not read images for the search index, retrying")
        }
        _ => {}
    }
}
