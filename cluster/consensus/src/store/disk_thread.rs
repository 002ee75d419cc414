//! How a node waits for its disk: simulations do it differently.
use zot_runtime::tasks::spawn_blocking;

use super::Result;

/// The thread on which a node waits for its disk.
#[derive(Debug, Clone, Copy)]
pub(crate) enum DiskThread {
    /// A thread for blocking work.
    Apart,
    /// The calling thread, in a simulation: the seed cannot decide when another thread is done.
    OnTheSpot,
}

impl DiskThread {
    /// Returns how a node with this seed waits. Only simulations have one.
    pub(crate) fn of(seed: Option<u64>) -> Self {
        if seed.is_some() { Self::OnTheSpot } else { Self::Apart }
    }

    /// Runs work that waits for the disk.
    pub(crate) async fn for_disk<T: Send + 'static>(
        self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        match self {
            Self::Apart => spawn_blocking(work).await?,
            Self::OnTheSpot => {
                // Lets other tasks run first, as they would during real disk work.
                tokio::task::yield_now().await;
                work()
            }
        }
    }
}
