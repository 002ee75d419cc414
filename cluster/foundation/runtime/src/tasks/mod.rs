//! Background tasks with names: logs show their panics, and a shutdown names those that do not
//! stop.

mod deduplicated;
mod shared_calls;
mod spawn;

use std::any::Any;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{Instrument, Span, info_span};

use crate::telemetry::panic_text;
pub use deduplicated::{DeduplicatedTasks, SharedTask};
pub use shared_calls::{BatchCaller, MakeCall, SharedCalls};
pub use spawn::{BlockingTask, spawn, spawn_admitted, spawn_blocking};

/// The tasks of a process; clones share them.
#[derive(Clone, Default)]
pub struct BackgroundTasks(Arc<SharedTasks>);

#[derive(Default)]
struct SharedTasks {
    tracker: TaskTracker,
    stop: CancellationToken,
    running: Mutex<BTreeMap<u64, RunningTask>>,
    next: AtomicU64,
    panics: AtomicU64,
}

struct RunningTask {
    name: Cow<'static, str>,
    /// Aborts the task. Blocking tasks cannot be aborted.
    abort: Option<AbortHandle>,
}

impl BackgroundTasks {
    /// Returns an empty set.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the token that [`BackgroundTasks::shutdown`] cancels. Every task that does not end
    /// by itself must wait for it.
    pub fn stop(&self) -> CancellationToken {
        self.0.stop.clone()
    }

    /// Runs a future under a name, which its log lines have as `task`. It must be called inside a
    /// runtime.
    pub fn spawn(
        &self,
        name: impl Into<Cow<'static, str>>,
        future: impl Future<Output = ()> + Send + 'static,
    ) {
        // What follows is compiled once, and not for each task.
        self.spawn_boxed(name.into(), future.boxed());
    }

    fn spawn_boxed(&self, name: Cow<'static, str>, future: BoxFuture<'static, ()>) {
        let entry = self.enter(name);
        let (id, span) = (entry.id, entry.span());
        let task = async move {
            if let Err(panic) = AssertUnwindSafe(future).catch_unwind().await {
                entry.panicked(&*panic);
            }
        };
        let handle = self.0.tracker.spawn(task.instrument(span));
        if let Some(running) = self.0.running.lock().get_mut(&id) {
            running.abort = Some(handle.abort_handle());
        }
    }

    /// Runs a blocking function under a name, on a thread for blocking work. It must check
    /// [`BackgroundTasks::stop`] itself.
    pub fn spawn_blocking(
        &self,
        name: impl Into<Cow<'static, str>>,
        function: impl FnOnce() + Send + 'static,
    ) {
        let entry = self.enter(name.into());
        let span = entry.span();
        self.0.tracker.spawn_blocking(move || {
            let _inside = span.enter();
            if let Err(panic) = catch_unwind(AssertUnwindSafe(function)) {
                entry.panicked(&*panic);
            }
        });
    }

    /// Returns the names of the running tasks, the oldest first.
    pub fn running(&self) -> Vec<String> {
        self.0.running.lock().values().map(|running| running.name.to_string()).collect()
    }

    /// Returns how many tasks ended in a panic.
    pub fn panics(&self) -> u64 {
        self.0.panics.load(Ordering::Relaxed)
    }

    /// Signals every task to stop and waits. At the deadline, it aborts the tasks that still run,
    /// and returns their names.
    pub async fn shutdown(&self, deadline: Duration) -> Vec<String> {
        self.0.stop.cancel();
        self.0.tracker.close();
        if tokio::time::timeout(deadline, self.0.tracker.wait()).await.is_ok() {
            return Vec::new();
        }
        let running = self.0.running.lock();
        running.values().filter_map(|running| running.abort.as_ref()).for_each(AbortHandle::abort);
        running.values().map(|running| running.name.to_string()).collect()
    }

    fn enter(&self, name: Cow<'static, str>) -> TaskEntry {
        let id = self.0.next.fetch_add(1, Ordering::Relaxed);
        self.0.running.lock().insert(id, RunningTask { name: name.clone(), abort: None });
        TaskEntry { id, name, shared: Arc::clone(&self.0) }
    }
}

/// A task's entry among the running ones. It is removed when the task ends in any way.
struct TaskEntry {
    id: u64,
    name: Cow<'static, str>,
    shared: Arc<SharedTasks>,
}

impl TaskEntry {
    fn span(&self) -> Span {
        info_span!("task", task = %self.name)
    }

    fn panicked(&self, panic: &(dyn Any + Send)) {
        self.shared.panics.fetch_add(1, Ordering::Relaxed);
        tracing::error!(error = panic_text(panic), "task {} panicked", self.name);
    }
}

impl Drop for TaskEntry {
    fn drop(&mut self) {
        self.shared.running.lock().remove(&self.id);
    }
}

#[cfg(test)]
mod tests;
