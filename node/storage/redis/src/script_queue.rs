//! Keeps a backlog of scripts in this process, where tenants take turns. Redis runs them in the order
//! of arrival, so a backlog there would delay every pull and lease, until a timeout breaks the link.

use std::time::Duration;

use tokio::time::timeout;
use zot_ports::{Error, Result};
use zot_runtime::{
    fairness::{FairLimits, FairSemaphore},
    tasks::spawn_admitted,
};

use crate::failure::RETRY_AFTER;

/// The most scripts without a response. With a round trip of 1 ms, that allows 64,000 a second.
const SCRIPTS_MAX: usize = 64;
/// The longest wait for a turn.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Limits the scripts in progress on one connection.
#[derive(Debug)]
pub(crate) struct ScriptQueue(FairSemaphore);

impl ScriptQueue {
    pub(crate) fn new() -> Self {
        let limits = FairLimits::new(SCRIPTS_MAX).reserving(SCRIPTS_MAX / 8).lending_reserve();
        Self(FairSemaphore::new("database", limits))
    }

    /// Runs a call in its turn. Once it is sent, it counts until its end, even without a caller.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        call: impl Future<Output = T> + Send + 'static,
    ) -> Result<T> {
        let (turns, call) = (self.0.clone(), Box::pin(zot_traces::carry(call)));
        let admission = async move { timeout(WAIT_MAX, turns.acquire()).await };
        let task = spawn_admitted(admission, move |admitted| async move {
            let Ok(Ok(_turn)) = admitted else {
                let reason = "too many calls are waiting for Redis";
                return Err(Error::unavailable("capacity", RETRY_AFTER, reason));
            };
            Ok(call.await)
        });
        task.await.map_err(|stopped| Error::unavailable("metadata", RETRY_AFTER, stopped))?
    }
}
