//! Keeps a second registry away from the bucket or the database of a running one.
//!
//! A copy of a database has the same names and the same identity as the original, but it lacks the
//! later pushes. A registry on it would delete their bytes as garbage. So every process writes a
//! *heartbeat* with a growing number, to the database first and then to the bucket. A process whose
//! heartbeat keeps changing in one store and does not arrive in the other is a second writer.
//!
//! - A process that starts beside a second writer refuses to, and writes nothing to the bucket.
//! - A process that runs keeps serving, but deletes nothing and writes no image layouts until the
//!   other one has stopped.
//! - One heartbeat that is missing proves nothing: a failover or a restored backup looks the same.
//!   Neither does a store that cannot be read. Only deletion waits for such a question.
//! - Decisions rest on changes that this process has watched by its own monotonic clock.
//!
//! | file | has |
//! |---|---|
//! | `heartbeat.rs` | the record, and the port to the bucket |
//! | `observer.rs` | the conclusions from the heartbeats of others |
//! | `member.rs` | the loop of this process |
//! | `routes.rs` | the comparison of `storage.subPaths`, which heartbeats carry |
//! | `exclusive.rs` | access for `zot rebuild` and `zot pair` |

mod exclusive;
mod heartbeat;
mod layouts;
mod member;
mod memory;
mod observer;
mod routes;
#[cfg(test)]
mod tests;

use std::time::Duration;

use tokio::{
    sync::watch,
    task::AbortHandle,
    time::{Instant, timeout},
};
use zot_macros::boxed;
use zot_ports::writers::WriterConflict;
use zot_runtime::tasks::spawn;

use crate::{Error, Result};
use member::StoreWriter;

pub use exclusive::ExclusiveAccess;
pub use heartbeat::{HeartbeatStores, StoreRoutes};
pub use memory::MemoryHeartbeats;
pub use routes::RouteDispute;

/// The pause between two heartbeats.
const PERIOD: Duration = Duration::from_secs(5);

/// The pause while a question is open. Google Cloud Storage takes one write to an object a second.
const FAST_PERIOD: Duration = Duration::from_secs(1);

/// How long a heartbeat stays the same before its process counts as stopped. It is also how long an
/// observation allows deletion.
const SILENCE: Duration = Duration::from_secs(15);

/// The result of the last observation.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
enum WriterStanding {
    /// A question is open: the process serves, and deletion waits.
    #[default]
    Unconfirmed,
    /// At this time, every live writer used the same bucket and the same database.
    Confirmed(Instant),
    /// A second writer appeared after this process had joined.
    Contested(WriterConflict),
    /// A command is replacing the rows.
    Suspended(WriterConflict),
    /// This process is the second writer, and has to end.
    Refused(WriterConflict),
}

/// The knowledge of the heartbeat loop, for the guard.
#[derive(Debug, Default)]
struct GuardStatus {
    standing: WriterStanding,
    has_joined: bool,
    /// How many observations have failed, and why the last one did.
    failures: (u64, String),
    /// The last heartbeat that both stores acknowledged, and its time.
    published: Option<(u64, Instant)>,
    disputes: routes::RouteDisputes,
}

/// A task that ends when this is dropped.
#[derive(Debug)]
struct HeartbeatTask(AbortHandle);

impl HeartbeatTask {
    fn spawn(task: impl Future<Output = ()> + Send + 'static) -> Self {
        Self(spawn(task).abort_handle())
    }
}

impl Drop for HeartbeatTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Knows whether this process and its peers are the only writers of a store. It writes heartbeats
/// for as long as it lives.
#[derive(Debug)]
pub struct WriterGuard {
    stores: HeartbeatStores,
    process: String,
    status: watch::Receiver<GuardStatus>,
    task: HeartbeatTask,
}

impl WriterGuard {
    /// Joins the writers of `store`. Waits while the database or the bucket lacks the last heartbeat
    /// of a process that may be alive. `routes` are those of a process that serves clients.
    ///
    /// # Errors
    /// Another registry uses only one of the two stores.
    #[boxed]
    pub async fn start(
        store: String,
        stores: HeartbeatStores,
        routes: Option<StoreRoutes>,
    ) -> std::result::Result<Self, WriterConflict> {
        let mut writer = StoreWriter::new(store, stores.clone(), routes);
        writer.join().await?;
        let (process, status) = (writer.process().to_owned(), writer.subscribe());
        Ok(Self { stores, process, status, task: HeartbeatTask::spawn(writer.run()) })
    }

    /// Succeeds if a recent observation found no second writer. Waits while that is undecided.
    #[boxed]
    pub async fn expect_sole_writer(&self) -> Result<()> {
        let decide = |status: &GuardStatus| match &status.standing {
            WriterStanding::Confirmed(at) if at.elapsed() < SILENCE => Some(Ok(())),
            WriterStanding::Confirmed(_) | WriterStanding::Unconfirmed => None,
            WriterStanding::Contested(conflict)
            | WriterStanding::Suspended(conflict)
            | WriterStanding::Refused(conflict) => Some(Err(conflict.clone().into())),
        };
        let (mut status, mut decision) = (self.status.clone(), None);
        let failures = status.borrow().failures.0;
        let decided = status.wait_for(|status| {
            let (count, why) = &status.failures;
            decision = decide(status).or_else(|| (*count > failures).then(|| unconfirmed(why)));
            decision.is_some()
        });
        drop(timeout(SILENCE * 2, decided).await);
        decision.unwrap_or_else(|| unconfirmed("no process in the bucket has seen this one's row"))
    }

    /// Fails if this process must not serve requests: its rows are being replaced, or are a copy.
    pub fn expect_serving(&self) -> std::result::Result<(), WriterConflict> {
        match &self.status.borrow().standing {
            WriterStanding::Suspended(conflict) | WriterStanding::Refused(conflict) => {
                Err(conflict.clone())
            }
            _ => Ok(()),
        }
    }

    /// Returns the dispute about the route of a repository, if there is one. `route` is only called
    /// while there are disputes.
    pub fn route_dispute(&self, route: impl FnOnce() -> Option<String>) -> Option<RouteDispute> {
        let disputes = &self.status.borrow().disputes;
        if disputes.is_empty() { None } else { disputes.get(&route()?).cloned() }
    }

    /// Returns once this process turns out to be a second writer after its start. That happens if
    /// its database was copied after the last heartbeat of the first.
    #[boxed]
    pub async fn refused(&self) -> WriterConflict {
        let mut status = self.status.clone();
        loop {
            if let WriterStanding::Refused(conflict) = &status.borrow_and_update().standing {
                return conflict.clone();
            }
            if status.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Returns this process and the number of a heartbeat that it has just written to both stores.
    pub fn last_heartbeat(&self) -> Option<(String, u64)> {
        let (sequence, at) = self.status.borrow().published?;
        (at.elapsed() < SILENCE).then(|| (self.process.clone(), sequence))
    }

    /// Whether the bucket has the [last heartbeat](Self::last_heartbeat) of another process. If so,
    /// the heartbeats also tell whether that process has the same database.
    #[boxed]
    pub async fn has_heartbeat(&self, process: &str, sequence: u64) -> Result<bool> {
        let found = self.stores.get_object(process).await?;
        Ok(found.is_some_and(|found| found.sequence >= sequence))
    }

    /// Stops and deletes the heartbeat, so that the next process need not wait for its silence.
    #[boxed]
    pub async fn leave(&self) {
        self.task.0.abort();
        let has_object = self.status.borrow().published.is_some();
        let deleted = if has_object {
            self.stores.delete(&self.process).await
        } else {
            self.stores.delete_row(&self.process).await
        };
        // If it stays, the others take it for a leftover.
        deleted.ok();
    }
}

fn unconfirmed(why: &str) -> Result<()> {
    Err(Error::remote("confirm that no other registry writes to the bucket", why.to_owned()))
}
