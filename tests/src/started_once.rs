//! A static server or cluster that the first test starts for all tests of a binary.

use std::{any::Any, panic::AssertUnwindSafe};

use futures::FutureExt as _;
use tokio::sync::OnceCell;

/// The result of the only attempt to start a `T`: the value, or the message of the panic.
pub(crate) struct StartedOnce<T>(OnceCell<Result<T, String>>);

impl<T> StartedOnce<T> {
    pub(crate) const fn new() -> Self {
        Self(OnceCell::const_new())
    }

    /// Returns the value, which the first caller starts. If that start panics, all callers panic
    /// with the same message: they do not wait as long again, and a missing tool skips them all.
    pub(crate) async fn get(&self, start: impl Future<Output = T>) -> &T {
        let attempt = || AssertUnwindSafe(start).catch_unwind().map(|done| done.map_err(message));
        self.0.get_or_init(attempt).await.as_ref().unwrap_or_else(|message| panic!("{message}"))
    }
}

fn message(panic: Box<dyn Any + Send>) -> String {
    match panic.downcast::<String>() {
        Ok(message) => *message,
        Err(panic) => panic.downcast_ref::<&str>().map_or("the start failed", |text| text).into(),
    }
}
