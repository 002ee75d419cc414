//! Limits the changes of manifests and mounts in progress. They continue if their client leaves, so
//! a backlog has to wait before they begin.

use std::time::Duration;

use tokio::time::timeout;
use zot_contract::{RegistryError, Result};
use zot_runtime::{
    fairness::{FairLimits, FairSemaphore},
    tasks::spawn_admitted,
};

const CHANGES_MAX: usize = 160;
/// The part of them that only small tenants get.
const CHANGES_RESERVED: usize = 32;
/// The longest wait. A gateway waits 30 s for most calls.
const WAIT_MAX: Duration = Duration::from_secs(20);

/// The changes of one store. Clones share the limit.
#[derive(Debug, Clone)]
pub(crate) struct ChangeLimit(FairSemaphore);

impl Default for ChangeLimit {
    fn default() -> Self {
        Self(FairSemaphore::new(
            "changes",
            FairLimits::new(CHANGES_MAX).reserving(CHANGES_RESERVED),
        ))
    }
}

impl ChangeLimit {
    /// Makes a change in its turn. Once it has begun, it runs to its end even if the client
    /// disconnects, because others have to hear of a change that was made.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        change: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        let (changes, change) = (self.0.clone(), Box::pin(zot_traces::carry(change)));
        let admission = async move { timeout(WAIT_MAX, changes.acquire()).await };
        let running = spawn_admitted(admission, |admitted| async move {
            match admitted {
                Ok(Ok(_permit)) => change.await,
                _ => Err(RegistryError::overloaded("too many changes are waiting")),
            }
        });
        running.await.map_err(RegistryError::internal)?
    }
}
