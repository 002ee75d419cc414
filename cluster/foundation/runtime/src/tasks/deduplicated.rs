//! Coalesces identical concurrent calls into one (single flight).

use std::{collections::HashMap, fmt, hash::Hash, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::watch;

use super::BackgroundTasks;
use crate::fairness::JoinedFlows;

/// Background tasks, of which one runs for each key. All callers get its result. It runs to its end
/// even if all of them give up. In a fair queue, it takes the first turn of any of them.
pub struct DeduplicatedTasks<K, T, F = ()> {
    name: &'static str,
    tasks: BackgroundTasks,
    running: RunningByKey<K, T, F>,
}

type RunningByKey<K, T, F> = Arc<Mutex<HashMap<K, SharedTask<T, F>>>>;

/// A task for several callers.
#[derive(Debug, Clone)]
pub struct SharedTask<T, F = ()> {
    /// The value that callers follow until the task ends, if they need more than its result.
    pub followed: F,
    result: watch::Receiver<Option<T>>,
    flows: Arc<JoinedFlows>,
}

impl<T: Clone, F> SharedTask<T, F> {
    /// Waits for the result. There is none if the task panics, or the process stops first.
    pub async fn result(&self) -> Option<T> {
        self.result.clone().wait_for(Option::is_some).await.ok()?.clone()
    }
}

impl<K, T, F> DeduplicatedTasks<K, T, F>
where
    K: Clone + Eq + Hash + Send + 'static,
    T: Clone + Send + Sync + 'static,
    F: Clone + Send + 'static,
{
    /// Runs work among `tasks`, under the name `name`.
    pub fn new(name: &'static str, tasks: BackgroundTasks) -> Self {
        Self { name, tasks, running: Arc::default() }
    }

    /// Returns the task for `key`. If none runs, starts the work that `begin` returns, with what
    /// callers follow.
    pub fn join<W: Future<Output = T> + Send + 'static>(
        &self,
        key: K,
        begin: impl FnOnce() -> (F, W),
    ) -> SharedTask<T, F> {
        let mut running = self.running.lock();
        if let Some(task) = running.get(&key) {
            task.flows.join();
            return task.clone();
        }
        let ((followed, work), (sender, result)) = (begin(), watch::channel(None));
        let task = SharedTask { followed, result, flows: JoinedFlows::new() };
        let work = Arc::clone(&task.flows).share(Box::pin(work));
        running.insert(key.clone(), task.clone());
        drop(running);
        let (stop, entry) =
            (self.tasks.stop(), RunningTaskEntry { key, running: Arc::clone(&self.running) });
        self.tasks.spawn(self.name, async move {
            let done = stop.run_until_cancelled(work).await;
            // Later callers start new work; those that wait get this result.
            drop(entry);
            sender.send_replace(done);
        });
        task
    }

    /// Returns the running tasks whose keys match.
    pub fn running(&self, matches: impl Fn(&K) -> bool) -> Vec<SharedTask<T, F>> {
        let running = self.running.lock();
        running.iter().filter(|(key, _)| matches(key)).map(|(_, task)| task.clone()).collect()
    }
}

impl<K, T> DeduplicatedTasks<K, T>
where
    K: Clone + Eq + Hash + Send + 'static,
    T: Clone + Send + Sync + 'static,
{
    /// Starts `work` unless some for `key` runs already.
    pub fn begin(&self, key: K, work: impl Future<Output = T> + Send + 'static) -> SharedTask<T> {
        self.join(key, || ((), work))
    }

    /// Does the same, and waits for the result.
    pub async fn result(
        &self,
        key: K,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        self.begin(key, work).result().await
    }
}

impl<K, T, F> Clone for DeduplicatedTasks<K, T, F> {
    fn clone(&self) -> Self {
        Self { name: self.name, tasks: self.tasks.clone(), running: Arc::clone(&self.running) }
    }
}

impl<K, T, F> fmt::Debug for DeduplicatedTasks<K, T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DeduplicatedTasks").field("name", &self.name).finish_non_exhaustive()
    }
}

/// An entry in the map of running tasks. Removed however the task ends.
struct RunningTaskEntry<K: Eq + Hash, T, F> {
    key: K,
    running: RunningByKey<K, T, F>,
}

impl<K: Eq + Hash, T, F> Drop for RunningTaskEntry<K, T, F> {
    fn drop(&mut self) {
        self.running.lock().remove(&self.key);
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::atomic::{AtomicUsize, Ordering},
        time::Duration,
    };

    use futures::future::join_all;
    use tokio::{sync::Notify, time::timeout};

    use super::*;

    #[tokio::test]
    async fn what_many_want_is_done_once_also_when_the_first_gives_up() {
        let (together, begun, go) = (
            DeduplicatedTasks::new("test", BackgroundTasks::new()),
            Arc::new(AtomicUsize::new(0)),
            Arc::new(Notify::new()),
        );
        let work = || {
            let (begun, go) = (Arc::clone(&begun), Arc::clone(&go));
            async move {
                begun.fetch_add(1, Ordering::Relaxed);
                go.notified().await;
                7
            }
        };
        assert!(timeout(Duration::from_millis(1), together.result("key", work())).await.is_err());
        let waiting = join_all((0..5).map(|_| together.result("key", work())));
        let (results, ()) = tokio::join!(waiting, async { go.notify_one() });
        assert_eq!((results, begun.load(Ordering::Relaxed)), (vec![Some(7); 5], 1));
        go.notify_one();
        assert_eq!(
            (together.result("key", work()).await, begun.load(Ordering::Relaxed)),
            (Some(7), 2)
        );
    }

    #[tokio::test]
    async fn work_that_panics_or_is_stopped_holds_nobody_up() {
        let tasks = BackgroundTasks::new();
        let together: DeduplicatedTasks<u8, u8> = DeduplicatedTasks::new("test", tasks.clone());
        assert_eq!(together.result(1, async { panic!("as it should") }).await, None);
        assert_eq!(together.result(1, async { 1 }).await, Some(1));
        let (result, unfinished) = tokio::join!(
            together.result(2, std::future::pending()),
            tasks.shutdown(Duration::from_secs(60))
        );
        assert_eq!((result, unfinished), (None, Vec::new()));
    }
}
