//! Tokio's `spawn` and `spawn_blocking`, with the type of the work erased. Tokio compiles hundreds
//! of functions for each type of task, and every future and closure has its own type.

use std::{
    any::Any,
    marker::PhantomData,
    pin::Pin,
    task::{Context, Poll},
};

use futures::{FutureExt as _, future::BoxFuture};
use tokio::{
    sync::oneshot,
    task::{JoinError, JoinHandle},
};

use crate::fairness::{JoinedFlows, RequestFlow};

type AnyOutput = Box<dyn Any + Send>;

/// Runs a future as a task of the current flow, which continues if its handle is dropped.
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    spawn_boxed(future.boxed())
}

fn spawn_boxed<T: Send + 'static>(mut future: BoxFuture<'static, T>) -> JoinHandle<T> {
    if let Some(joined) = JoinedFlows::current() {
        future = joined.share(future);
    }
    tokio::spawn(RequestFlow::current().scope(future))
}

/// Waits for `admission` and then does `work`, both in a task, so that a caller that is not polled
/// holds no permit. If the caller is dropped, the wait ends, but work that has begun continues.
pub fn spawn_admitted<P: Send, W: Future<Output: Send + 'static> + Send>(
    admission: impl Future<Output = P> + Send + 'static,
    work: impl FnOnce(P) -> W + Send + 'static,
) -> impl Future<Output = Result<W::Output, JoinError>> + Send {
    let (caller, dropped) = oneshot::channel::<()>();
    let task = spawn(async move {
        let admitted = tokio::select! {
            biased;
            admitted = admission => admitted,
            _ = dropped => return None,
        };
        Some(work(admitted).await)
    });
    task.map(move |ended| {
        drop(caller);
        Ok(ended?.unwrap_or_else(|| unreachable!("the caller was not dropped")))
    })
}

/// Runs a function on a thread for blocking work. It starts at once, and cannot be cancelled.
pub fn spawn_blocking<T: Send + 'static>(
    function: impl FnOnce() -> T + Send + 'static,
) -> BlockingTask<T> {
    BlockingTask { handle: spawn_erased(Box::new(|| Box::new(function()))), output: PhantomData }
}

fn spawn_erased(function: Box<dyn FnOnce() -> AnyOutput + Send>) -> JoinHandle<AnyOutput> {
    tokio::task::spawn_blocking(function)
}

/// The result of [`spawn_blocking`]: what the function returned, or its panic.
#[derive(Debug)]
pub struct BlockingTask<T> {
    handle: JoinHandle<AnyOutput>,
    output: PhantomData<fn() -> T>,
}

impl<T> BlockingTask<T> {
    /// Returns whether the function has ended.
    pub fn is_finished(&self) -> bool {
        self.handle.is_finished()
    }
}

impl<T: 'static> Future for BlockingTask<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Poll::Ready(match std::task::ready!(self.handle.poll_unpin(cx)) {
            Ok(output) => match output.downcast() {
                Ok(output) => Ok(*output),
                Err(_) => unreachable!("`spawn_blocking` boxed a value of this type"),
            },
            Err(error) => Err(error),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_blocking_task_runs_without_being_polled_and_returns_its_output_or_panic() {
        let (sender, started) = tokio::sync::oneshot::channel();
        let task = spawn_blocking(move || sender.send(()).map(|()| "output"));
        started.await.unwrap();
        assert_eq!(task.await.unwrap(), Ok("output"));
        assert!(spawn_blocking::<()>(|| panic!("on purpose")).await.unwrap_err().is_panic());
    }
}
