//! The registry of a gateway over real nodes on loopback ports.

mod cluster;
mod contract;
mod failures;
mod moves;
mod own_node;
mod recorded_calls;
mod remembered;

use std::{
    panic::{AssertUnwindSafe, resume_unwind},
    time::Duration,
};

use futures::FutureExt as _;
use zot_services::stall::{self, missed_deadline};

/// The timeout of every test. It is generous, because nothing here measures speed.
const HANG: Duration = Duration::from_secs(60);

/// The shortest pause of this machine after which a healthy node may count as silent. It is less
/// than the half second after which nodes are checked.
const STALL: Duration = Duration::from_millis(400);

/// Repeats a test that misses a deadline during a [`STALL`]. A call that fails as unavailable has
/// missed one, because healthy nodes count as silent then. `SuiteClient` panics with that error.
async fn unless_stalled(mut test: impl AsyncFnMut()) {
    stall::unless_stalled(STALL, async || {
        if let Err(panic) = AssertUnwindSafe(test()).catch_unwind().await {
            match panic.downcast_ref::<String>() {
                Some(message) if message.contains("Unavailable {") => missed_deadline(message),
                _ => resume_unwind(panic),
            }
        }
    })
    .await;
}

/// Awaits `future`, which misses its deadline after `limit`.
async fn within<T>(limit: Duration, what: &str, future: impl Future<Output = T>) -> T {
    let output = tokio::time::timeout(limit, future).await;
    output.unwrap_or_else(|_| missed_deadline(format!("waited {limit:?} in vain until {what}")))
}

/// Waits until a condition holds.
async fn until(condition: impl AsyncFn() -> bool) {
    let holds = async {
        while !condition().await {
            tokio::task::yield_now().await;
        }
    };
    within(HANG, "the condition holds", holds).await;
}
