//! Lets concurrent equal reads share one call.
//!
//! Unlike with `DeduplicatedTasks`, a read never takes the value from a call that began before it:
//! a write may have been acknowledged in between. So the reads that arrive during a call form a
//! *batch*, which shares the next one. A read that is alone makes its own call, and nobody takes
//! its result.

use std::{collections::HashMap, hash::Hash, mem, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::{
    sync::{oneshot, watch},
    time::timeout,
};

use crate::fairness::JoinedFlows;

/// How long the first read of a batch waits for the end of an earlier call. A slow call delays no
/// other read for longer.
const GATHERED_FOR: Duration = Duration::from_millis(10);

/// Makes the call, for one read and for so many others.
pub type MakeCall<'a, T, E> = dyn Fn(u32) -> BoxFuture<'a, Result<T, E>> + Send + Sync + 'a;

type BatchResult<T, E> = Option<Result<T, E>>;

/// Who makes the call for a batch. All reads of one [`SharedCalls`] must choose alike.
#[derive(Clone, Copy)]
pub enum BatchCaller<'a> {
    /// Its first read, once an earlier call has ended or after 10 ms. Every read must be polled
    /// until it ends or is dropped, because others wait for it.
    FirstRead,
    /// A task, so that no read depends on another one being polled. The function spawns
    /// [`SharedCalls::call_for_batches`].
    Task(&'a (dyn Fn() + Sync)),
}

/// The calls in progress, by key. There are no more than reads in progress.
pub struct SharedCalls<K, T, E> {
    running: Mutex<HashMap<K, EqualCalls<T, E>>>,
    duplicate_error: fn(&E) -> Option<E>,
}

struct EqualCalls<T, E> {
    /// The reads that make a call, or are about to.
    callers: usize,
    has_task: bool,
    /// The batch that further reads join.
    open: Option<watch::Sender<BatchResult<T, E>>>,
    /// Dropped to tell the first read of that batch that an earlier call has ended.
    due: Option<oneshot::Sender<()>>,
    /// The flows that wait for the open batch.
    flows: Option<Arc<JoinedFlows>>,
    /// The flows that wait for the task's current call, which include those of the open batch.
    task_flows: Option<Arc<JoinedFlows>>,
}

/// The part that a read takes.
enum BatchRole<T, E> {
    /// No equal call is in progress.
    Alone,
    /// It calls for a new batch, once that is due.
    Caller(oneshot::Receiver<()>, Arc<JoinedFlows>),
    /// It waits for the result of a batch. The flag says whether it has to start the task.
    Member(watch::Receiver<BatchResult<T, E>>, bool),
}

/// A read that makes a call. It counts until it is dropped.
struct CountedCaller<'a, K: Clone + Eq + Hash, T: Clone, E> {
    shared: &'a SharedCalls<K, T, E>,
    key: &'a K,
    /// Whether the open batch is its own.
    is_gathering: bool,
}

impl<K: Clone + Eq + Hash, T: Clone, E> SharedCalls<K, T, E> {
    /// Creates an empty set. After an error that `duplicate_error` does not copy, each read of the
    /// batch makes its own call.
    pub fn new(duplicate_error: fn(&E) -> Option<E>) -> Self {
        Self { running: Mutex::default(), duplicate_error }
    }

    /// Returns the value from a call that begins after this one, made for this read or an equal one.
    pub async fn run(
        &self,
        key: &K,
        caller: BatchCaller<'_>,
        call: &MakeCall<'_, T, E>,
    ) -> Result<T, E> {
        match self.join(key, caller) {
            BatchRole::Alone => {
                let _counted = CountedCaller { shared: self, key, is_gathering: false };
                call(0).await
            }
            BatchRole::Caller(due, flows) => {
                let mut counted = CountedCaller { shared: self, key, is_gathering: true };
                timeout(GATHERED_FOR, due).await.ok();
                let batch = counted.close();
                let members = batch.as_ref().map_or(0, watch::Sender::receiver_count);
                let calling = call(u32::try_from(members).unwrap_or(u32::MAX));
                let result = flows.merged().scope(calling).await;
                if let Some(batch) = batch.filter(|_| members > 0) {
                    batch.send_replace(self.duplicate(&result));
                }
                result
            }
            BatchRole::Member(mut batch, starts_task) => {
                if starts_task && let BatchCaller::Task(start) = caller {
                    start();
                }
                // It ends without a result if its caller was dropped.
                batch.changed().await.ok();
                let shared = batch.borrow().as_ref().and_then(|result| self.duplicate(result));
                match shared {
                    Some(result) => result,
                    None => call(0).await,
                }
            }
        }
    }

    /// Does the work of a [`BatchCaller::Task`]: calls for one batch after the other, until none waits.
    pub async fn call_for_batches<F: Future<Output = Result<T, E>> + Send>(
        &self,
        key: &K,
        call: impl Fn() -> F,
    ) {
        let close_or_end = |calls: &mut EqualCalls<T, E>| {
            calls.has_task = calls.open.is_some();
            calls.task_flows = calls.flows.take();
            calls.open.take().zip(calls.task_flows.clone())
        };
        while let Some((batch, flows)) = self.update(key, close_or_end) {
            let result = flows.first.sync_scope(|| flows.share(Box::pin(call()))).await;
            // An error is never outdated, and another attempt would double the next batch's wait.
            if result.is_err()
                && let Some(next) = self.update(key, |calls| calls.open.take())
            {
                next.send_replace(self.duplicate(&result));
            }
            batch.send_replace(Some(result));
        }
    }

    fn join(&self, key: &K, caller: BatchCaller<'_>) -> BatchRole<T, E> {
        let mut running = self.running.lock();
        let idle = EqualCalls {
            callers: 0,
            has_task: false,
            open: None,
            due: None,
            flows: None,
            task_flows: None,
        };
        let calls = running.entry(key.clone()).or_insert(idle);
        if calls.callers == 0 && !calls.has_task {
            calls.callers = 1;
            return BatchRole::Alone;
        }
        if calls.open.is_none() {
            calls.flows = None;
        }
        let flows = calls.flows.get_or_insert_with(JoinedFlows::new);
        calls.task_flows.iter().chain([&*flows]).for_each(|flows| flows.join());
        if let Some(batch) = &calls.open {
            return BatchRole::Member(batch.subscribe(), false);
        }
        let batch = calls.open.insert(watch::Sender::new(None));
        if let BatchCaller::Task(_) = caller {
            return BatchRole::Member(batch.subscribe(), !mem::replace(&mut calls.has_task, true));
        }
        let (sender, due) = oneshot::channel();
        calls.due = Some(sender);
        calls.callers += 1;
        BatchRole::Caller(due, Arc::clone(flows))
    }

    /// Changes the calls for a key, and forgets the key if none is left.
    fn update<R>(
        &self,
        key: &K,
        change: impl FnOnce(&mut EqualCalls<T, E>) -> Option<R>,
    ) -> Option<R> {
        let mut running = self.running.lock();
        let calls = running.get_mut(key)?;
        let changed = change(calls);
        if calls.callers == 0 && !calls.has_task {
            running.remove(key);
        }
        changed
    }

    fn duplicate(&self, result: &Result<T, E>) -> BatchResult<T, E> {
        match result {
            Ok(value) => Some(Ok(value.clone())),
            Err(error) => (self.duplicate_error)(error).map(Err),
        }
    }
}

impl<K: Clone + Eq + Hash, T: Clone, E> CountedCaller<'_, K, T, E> {
    /// Closes its batch to further reads. Returns the channel to the members.
    fn close(&mut self) -> Option<watch::Sender<BatchResult<T, E>>> {
        self.is_gathering = false;
        self.shared.update(self.key, |calls| calls.open.take())
    }
}

impl<K: Clone + Eq + Hash, T: Clone, E> Drop for CountedCaller<'_, K, T, E> {
    fn drop(&mut self) {
        self.shared.update(self.key, |calls| {
            calls.callers -= 1;
            if self.is_gathering {
                calls.open = None;
            }
            calls.due.take()
        });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures::{FutureExt as _, future::join_all};
    use tokio::time::{Instant, sleep};

    use super::*;
    use crate::tasks::spawn;

    const CALL: Duration = Duration::from_secs(1);

    #[derive(Debug, Clone, Copy, PartialEq)]
    enum Failure {
        Shared,
        NotShared,
    }

    /// A server whose responses are the numbers of its calls.
    struct SlowServer {
        calls: SharedCalls<u8, usize, Failure>,
        /// For how many others each call was made.
        shared_with: Mutex<Vec<u32>>,
        failure: Option<Failure>,
    }

    impl SlowServer {
        fn new(failure: Option<Failure>) -> Arc<Self> {
            let calls =
                SharedCalls::new(|error: &Failure| (*error == Failure::Shared).then_some(*error));
            Arc::new(Self { calls, shared_with: Mutex::default(), failure })
        }

        async fn respond(&self, others: u32) -> Result<usize, Failure> {
            self.shared_with.lock().push(others);
            let number = self.shared_with.lock().len();
            sleep(CALL).await;
            self.failure.map_or(Ok(number), Err)
        }

        async fn read(&self, delay_ms: u64) -> Result<usize, Failure> {
            sleep(Duration::from_millis(delay_ms)).await;
            self.calls.run(&0, BatchCaller::FirstRead, &|others| self.respond(others).boxed()).await
        }

        async fn read_by_task(self: &Arc<Self>, delay_ms: u64) -> Result<usize, Failure> {
            sleep(Duration::from_millis(delay_ms)).await;
            let start = || {
                let server = Arc::clone(self);
                spawn(async move { server.calls.call_for_batches(&0, || server.respond(0)).await });
            };
            self.calls.run(&0, BatchCaller::Task(&start), &|_| self.respond(0).boxed()).await
        }
    }

    #[tokio::test(start_paused = true)]
    async fn reads_share_a_call_that_begins_after_they_arrived() {
        let server = SlowServer::new(None);
        let begun = Instant::now();
        let calls = join_all([0, 1, 2, 3, 100, 101].map(|delay| server.read(delay))).await;
        assert_eq!(calls, [1, 2, 2, 2, 3, 3].map(Ok));
        assert_eq!(*server.shared_with.lock(), [0, 2, 1]);
        assert_eq!(begun.elapsed(), Duration::from_millis(100) + GATHERED_FOR + CALL);
        assert!(server.calls.running.lock().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_is_due_when_the_earlier_call_ends() {
        let server = SlowServer::new(None);
        let begun = Instant::now();
        let calls = join_all([0, 995, 996].map(|delay| server.read(delay))).await;
        assert_eq!(calls, [1, 2, 2].map(Ok));
        assert_eq!(begun.elapsed(), 2 * CALL);
    }

    #[tokio::test(start_paused = true)]
    async fn members_call_again_only_after_an_error_that_is_not_shared() {
        for (failure, calls) in [(Failure::Shared, 2), (Failure::NotShared, 5)] {
            let server = SlowServer::new(Some(failure));
            assert_eq!(join_all((0..5).map(|_| server.read(0))).await, [Err(failure); 5]);
            assert_eq!(server.shared_with.lock()[..2], [0, 3]);
            assert_eq!(server.shared_with.lock().len(), calls);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn members_call_by_themselves_if_their_caller_goes_away() {
        for limit in [GATHERED_FOR / 2, CALL / 2] {
            let server = SlowServer::new(None);
            let (first, gone, member) =
                tokio::join!(server.read(0), timeout(limit, server.read(1)), server.read(2));
            assert!(first.is_ok() && gone.is_err() && member.unwrap() > 1);
            assert!(server.calls.running.lock().is_empty());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_calls_for_one_batch_after_the_other_although_reads_are_not_polled() {
        let server = SlowServer::new(None);
        let mut stalled = Box::pin(join_all([0, 1].map(|delay| server.read_by_task(delay))));
        assert!(timeout(GATHERED_FOR, &mut stalled).await.is_err());
        let later = join_all([0, 500].map(|delay| server.read_by_task(delay))).await;
        assert_eq!(later, [Ok(3), Ok(3)]);
        assert_eq!(stalled.await, [Ok(1), Ok(2)]);
        assert!(server.calls.running.lock().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn the_error_of_a_task_also_ends_the_next_batch() {
        let server = SlowServer::new(Some(Failure::Shared));
        let reads = join_all([0, 1, 500].map(|delay| server.read_by_task(delay))).await;
        assert_eq!(reads, [Err(Failure::Shared); 3]);
        assert_eq!(server.shared_with.lock().len(), 2);
    }
}
