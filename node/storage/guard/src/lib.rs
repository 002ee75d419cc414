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
//! | `identity.rs` | pairs a bucket with its metadata by their names |
//! | `heartbeat.rs` | the record, and the port to the bucket |
//! | `observer.rs` | the conclusions from the heartbeats of others |
//! | `member.rs` | the loop of this process |
//! | `peers.rs`, `routes.rs` | the comparison of the settings and the routes, which heartbeats carry |
//! | `starts.rs` | notices another database that used the bucket while no process ran |
//! | `layouts.rs` | guards the changes of image layouts |
//! | `exclusive.rs` | access for `zot rebuild` and `zot pair` |

mod exclusive;
mod heartbeat;
mod identity;
mod layouts;
mod member;
mod memory;
mod metrics;
mod observer;
mod peers;
mod routes;
mod starts;
#[cfg(test)]
mod tests;

use std::{
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use tokio::{
    sync::watch,
    task::AbortHandle,
    time::{Instant, timeout},
};
use zot_macros::boxed;
use zot_ports::writers::{SoleWriter, WriterConflict};
use zot_runtime::{fairness::RequestFlow, tasks::spawn};
use zot_storage::{Error, Result};

use member::StoreWriter;
use peers::PeerDirectory;

pub use exclusive::ExclusiveAccess;
pub use heartbeat::{HeartbeatStores, PublishedSettings, StoreRoutes};
pub use identity::{StoreIdentity, StoreMisfit, StorePlaces, has_rows, missing_images};
pub use memory::MemoryHeartbeats;
pub use peers::{PeerProcess, SettingDifferences};
pub use routes::RouteDispute;
pub use starts::StoreStart;

/// The pause between two heartbeats.
const PERIOD: Duration = Duration::from_secs(5);

/// The pause while a question is open. Google Cloud Storage takes one write to an object a second.
const FAST_PERIOD: Duration = Duration::from_secs(1);

/// How long a heartbeat stays the same before its process counts as stopped. It is also how long an
/// observation allows deletion.
const SILENCE: Duration = Duration::from_secs(15);

/// How long a change of settings waits until the row has it.
const ANNOUNCED_WITHIN: Duration = Duration::from_secs(2);

/// What a guard knows at the moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GuardState {
    /// A recent observation found no second writer.
    SoleWriter,
    /// The process is still joining, or a store cannot be read. Deletion waits.
    Unconfirmed,
    /// Another process is in the way.
    Conflict(WriterConflict),
}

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
    /// The last settings that the loop has tried to write.
    announced: Option<PublishedSettings>,
}

impl GuardStatus {
    fn state(&self) -> GuardState {
        match &self.standing {
            WriterStanding::Confirmed(at) if at.elapsed() < SILENCE => GuardState::SoleWriter,
            WriterStanding::Confirmed(_) | WriterStanding::Unconfirmed => GuardState::Unconfirmed,
            WriterStanding::Contested(conflict)
            | WriterStanding::Suspended(conflict)
            | WriterStanding::Refused(conflict) => GuardState::Conflict(conflict.clone()),
        }
    }
}

/// A task that ends when this is dropped.
#[derive(Debug)]
struct HeartbeatTask(AbortHandle);

impl HeartbeatTask {
    fn spawn(task: impl Future<Output = ()> + Send + 'static) -> Self {
        Self(spawn(RequestFlow::EXEMPT.scope(task)).abort_handle())
    }
}

#[boxed]
impl SoleWriter for WriterGuard {
    async fn confirm(&self) -> Result<()> {
        self.expect_sole_writer().await
    }

    async fn release(&self) {
        self.leave().await;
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
    peers: Arc<PeerDirectory>,
    is_start_recorded: AtomicBool,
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
        Ok(Self {
            stores,
            process: writer.process().to_owned(),
            status: writer.subscribe(),
            peers: writer.peers(),
            is_start_recorded: AtomicBool::new(false),
            task: HeartbeatTask::spawn(writer.run()),
        })
    }

    /// Returns the result of the last observation, without waiting.
    pub fn state(&self) -> GuardState {
        self.status.borrow().state()
    }

    /// Describes the database server that this process is connected to.
    pub fn database_server(&self) -> Option<String> {
        self.stores.database_server()
    }

    /// Succeeds if a recent observation found no second writer. Waits while that is undecided.
    #[boxed]
    pub async fn expect_sole_writer(&self) -> Result<()> {
        let decide = |status: &GuardStatus| match status.state() {
            GuardState::SoleWriter => Some(Ok(())),
            GuardState::Unconfirmed => None,
            GuardState::Conflict(conflict) => Some(Err(Error::SecondWriter(conflict))),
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
        self.peers.route_dispute(route)
    }

    /// Returns the disputes about all routes.
    pub fn route_disputes(&self) -> Vec<RouteDispute> {
        self.peers.route_disputes()
    }

    /// Publishes the settings of this process. Waits briefly until other processes can read them.
    #[boxed]
    pub async fn publish(&self, settings: &PublishedSettings) {
        if self.peers.replace_settings(settings) {
            let mut status = self.status.clone();
            let announced = status.wait_for(|status| status.announced.as_ref() == Some(settings));
            drop(timeout(ANNOUNCED_WITHIN, announced).await);
        }
    }

    /// Returns the other live processes that publish settings, as of the last heartbeat at most. It
    /// is the same allocation until one of them changes.
    pub fn peers(&self) -> Arc<[PeerProcess]> {
        self.peers.peers()
    }

    /// Whether the [peers](Self::peers) were read within the last second. The heartbeats do not read
    /// them while the bucket is unavailable.
    pub fn are_peers_recent(&self) -> bool {
        self.peers.is_recent()
    }

    /// Brings the [peers](Self::peers) and the disputes about routes up to date, with one call of the
    /// database.
    #[boxed]
    pub async fn refresh_peers(&self) -> Result<()> {
        let begun = Instant::now();
        let mut rows = self.stores.list_rows().await?;
        rows.remove(&self.process);
        self.peers.note_rows(begun, &rows);
        Ok(())
    }

    /// Returns the sections that this process has published, and a live one has another version of.
    pub fn differences(&self) -> SettingDifferences {
        self.peers.differences()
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
