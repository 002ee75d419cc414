//! The heartbeat loop of one process: it joins the writers of a store, and stays among them.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout, timeout_at},
};
use zot_ports::writers::{ProcessAddress, WriterConflict};
use zot_runtime::telemetry::chain;
use zot_storage::{Error, Result};

use super::{
    FAST_PERIOD, GuardStatus, HeartbeatStores, PERIOD, SILENCE, StoreRoutes, WriterStanding,
    heartbeat::{Heartbeat, PublishedSettings},
    observer::{WriterObserver, WriterVerdict},
    peers::PeerDirectory,
};
use crate::metrics;

/// For how long after its start a process has the fast period, so that nodes which start together
/// confirm each other soon.
const STARTING: Duration = Duration::from_secs(10);

/// The pause between two reports of a conflict that lasts.
const REPORT_EVERY: Duration = Duration::from_secs(60);

/// How far a process has joined.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum JoinStage {
    /// It has written nothing.
    Watching,
    /// It has a row, and waits until a process in the bucket has read it.
    Announced,
    /// It has an object too. Of two processes that got here at the same time, at least one sees the
    /// other next.
    Published,
    /// It found no conflict after that. From now on, a conflict pauses deletion and does not end it.
    Joined,
}

/// This process as a writer of a store.
#[derive(Debug)]
pub(super) struct StoreWriter {
    store: String,
    stores: HeartbeatStores,
    observer: WriterObserver,
    heartbeat: Heartbeat,
    peers: Arc<PeerDirectory>,
    settings: watch::Receiver<Option<PublishedSettings>>,
    stage: JoinStage,
    status: watch::Sender<GuardStatus>,
    /// When the current conflict was last reported.
    reported: Option<Instant>,
    is_failing: bool,
    /// Whether the bucket refused the last heartbeat.
    is_unheard: bool,
    /// A second writer that had the store first. It is probably the original, so its end does not
    /// let this process delete again.
    displaced: Option<ProcessAddress>,
}

impl StoreWriter {
    pub(super) fn new(store: String, stores: HeartbeatStores, routes: Option<StoreRoutes>) -> Self {
        let peers = Arc::new(PeerDirectory::new(store.clone(), routes.clone()));
        let heartbeat = Heartbeat { routes, ..Heartbeat::first() };
        Self {
            store,
            observer: WriterObserver::new(stores.clone(), &heartbeat),
            stores,
            heartbeat,
            settings: peers.settings.subscribe(),
            peers,
            stage: JoinStage::Watching,
            status: watch::Sender::default(),
            reported: None,
            is_failing: false,
            is_unheard: false,
            displaced: None,
        }
    }

    pub(super) fn process(&self) -> &str {
        &self.heartbeat.process
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<GuardStatus> {
        self.status.subscribe()
    }

    pub(super) fn peers(&self) -> Arc<PeerDirectory> {
        Arc::clone(&self.peers)
    }

    /// Waits until nothing speaks against serving. A store that fails does not: it proves nothing.
    pub(super) async fn join(&mut self) -> std::result::Result<(), WriterConflict> {
        let mut awaited = None;
        loop {
            let before = self.stage;
            let waits_for = match self.step().await {
                // What the others wrote before they could see this process is read once more.
                Some(WriterVerdict::Consistent)
                    if self.stage != before && self.stage != JoinStage::Joined =>
                {
                    continue;
                }
                Some(WriterVerdict::Consistent) | None => return Ok(()),
                Some(
                    WriterVerdict::Undecided(other)
                    | WriterVerdict::Conflict(WriterConflict::Exclusive(other)),
                ) => other,
                Some(WriterVerdict::Conflict(conflict)) => {
                    self.withdraw().await;
                    return Err(conflict);
                }
            };
            if awaited.as_ref() != Some(&waits_for) {
                log_waiting(&self.store, &waits_for);
                awaited = Some(waits_for);
            }
            sleep(FAST_PERIOD).await;
        }
    }

    /// Writes heartbeats and follows the others, until this process is refused.
    pub(super) async fn run(mut self) {
        let begun = Instant::now();
        loop {
            let is_unconfirmed = self.status.borrow().standing == WriterStanding::Unconfirmed;
            let is_urgent = !self.is_failing && (is_unconfirmed || begun.elapsed() < STARTING);
            let due = Instant::now() + if is_urgent { FAST_PERIOD } else { PERIOD };
            while matches!(timeout_at(due, self.settings.changed()).await, Ok(Ok(()))) {
                self.announce_settings().await;
            }
            self.step().await;
            if matches!(self.status.borrow().standing, WriterStanding::Refused(_)) {
                return;
            }
        }
    }

    /// Writes new settings to the row at once, without another heartbeat.
    async fn announce_settings(&mut self) {
        self.heartbeat.settings = Option::clone(&self.settings.borrow_and_update());
        if self.stage != JoinStage::Watching {
            // The next heartbeat tries again.
            in_time(self.stores.put_row(&self.heartbeat)).await.ok();
        }
        self.status.send_modify(|status| status.announced.clone_from(&self.heartbeat.settings));
    }

    /// Reads the heartbeats of the others and writes its own. Returns nothing if it cannot read.
    async fn step(&mut self) -> Option<WriterVerdict> {
        let begun = Instant::now();
        let verdict = match in_time(self.observer.observe()).await {
            Ok(verdict) => verdict,
            Err(error) => {
                self.fail(chain(&error).to_string());
                self.note_outcome(Err(error));
                return None;
            }
        };
        self.advance(&verdict);
        let standing = self.judge(&verdict, begun).await;
        let is_confirmed = matches!(standing, WriterStanding::Confirmed(_));
        self.conclude(standing, begun);
        if !matches!(self.status.borrow().standing, WriterStanding::Refused(_)) {
            // Deletion does not depend on this: it is how a full bucket gets room again.
            let written = in_time(self.beat()).await;
            self.note_outcome(written);
        }
        if is_confirmed {
            for process in self.observer.leftovers() {
                // The next step tries again.
                in_time(self.stores.delete(&process)).await.ok();
            }
        }
        Some(verdict)
    }

    fn advance(&mut self, verdict: &WriterVerdict) {
        if *verdict != WriterVerdict::Consistent {
            return;
        }
        self.stage = match self.stage {
            JoinStage::Published | JoinStage::Joined => JoinStage::Joined,
            _ if self.observer.is_welcome() => JoinStage::Published,
            _ => JoinStage::Announced,
        };
        self.observer.has_joined = self.stage == JoinStage::Joined;
    }

    /// Decides what the verdict of an observation that began at `observed` means for this process.
    async fn judge(&mut self, verdict: &WriterVerdict, observed: Instant) -> WriterStanding {
        let has_joined = self.stage == JoinStage::Joined;
        if has_joined && let Some(command) = self.unfinished_rebuild(verdict).await {
            return WriterStanding::Suspended(WriterConflict::Unfinished(command));
        }
        match verdict {
            WriterVerdict::Consistent if has_joined => self.confirm(observed),
            WriterVerdict::Consistent | WriterVerdict::Undecided(_) => WriterStanding::Unconfirmed,
            // The command may work on another database, or only change the identity.
            WriterVerdict::Conflict(conflict @ WriterConflict::Exclusive(_)) => {
                match in_time(self.stores.has_complete_rows()).await {
                    Ok(true) if has_joined => WriterStanding::Contested(conflict.clone()),
                    Ok(true) => WriterStanding::Unconfirmed,
                    Ok(false) | Err(_) => WriterStanding::Suspended(conflict.clone()),
                }
            }
            WriterVerdict::Conflict(conflict) if has_joined => {
                self.displaced = self.displaced.take().or_else(|| self.observer.earlier_rival());
                WriterStanding::Contested(conflict.clone())
            }
            WriterVerdict::Conflict(conflict) => WriterStanding::Refused(conflict.clone()),
        }
    }

    /// Returns the command that has suspended this process, if it has ended and left incomplete rows.
    async fn unfinished_rebuild(&self, verdict: &WriterVerdict) -> Option<ProcessAddress> {
        use WriterConflict::{Exclusive, Unfinished};
        let command = match (&self.status.borrow().standing, verdict) {
            (_, WriterVerdict::Conflict(Exclusive(_))) => return None,
            (WriterStanding::Suspended(Exclusive(command) | Unfinished(command)), _) => {
                command.clone()
            }
            _ => return None,
        };
        let is_complete = in_time(self.stores.has_complete_rows()).await.unwrap_or(false);
        (!is_complete).then_some(command)
    }

    /// Allows deletion after an observation that found no conflict, unless that proves nothing.
    fn confirm(&self, observed: Instant) -> WriterStanding {
        if let Some(earlier) = &self.displaced {
            return WriterStanding::Contested(WriterConflict::Displaced(earlier.clone()));
        }
        match self.observer.stranger().filter(|_| self.is_unheard) {
            Some(Heartbeat { process, address, .. }) => {
                self.fail(format!(
                    "the bucket refuses heartbeats, so {address} may still be running. If it has stopped, delete `_zot/writers/{process}`"
                ));
                WriterStanding::Unconfirmed
            }
            None => WriterStanding::Confirmed(observed),
        }
    }

    /// Gives those who wait for a confirmation the reason why there is none.
    fn fail(&self, why: String) {
        self.status.send_modify(|status| status.failures = (status.failures.0 + 1, why));
    }

    /// Passes the results of an observation that began at `observed` on to the guard.
    fn conclude(&mut self, standing: WriterStanding, observed: Instant) {
        let has_joined = self.stage == JoinStage::Joined;
        self.report(&standing);
        self.peers.note_observation(observed, &self.observer);
        self.status.send_modify(|status| {
            (status.standing, status.has_joined) = (standing, has_joined);
        });
    }

    fn report(&mut self, standing: &WriterStanding) {
        let store = self.store.as_str();
        match standing {
            WriterStanding::Contested(conflict)
                if self.reported.is_none_or(|last| last.elapsed() >= REPORT_EVERY) =>
            {
                self.reported = Some(Instant::now());
                tracing::error!(
                    store,
                    "{conflict}. Until then, this registry deletes nothing and writes no image layouts"
                );
            }
            WriterStanding::Confirmed(_) if self.reported.is_some() => {
                self.reported = None;
                tracing::info!(store, "the other registry has stopped: garbage collection resumes");
            }
            _ => {}
        }
        metrics::SECOND_WRITER.set([store], f64::from(self.reported.is_some()));
    }

    /// Writes a heartbeat, as far as the stage allows.
    async fn beat(&mut self) -> Result<()> {
        if self.stage == JoinStage::Watching {
            return Ok(());
        }
        let newcomers = self.observer.live_rows().filter(|row| row.published == 0);
        self.heartbeat.newcomers = newcomers.map(|row| row.process.clone()).collect();
        self.heartbeat.sequence += 1;
        self.heartbeat.database_server = self.stores.database_server();
        self.stores.put_row(&self.heartbeat).await?;
        if self.stage == JoinStage::Announced {
            return Ok(());
        }
        let begun = Instant::now();
        self.is_unheard = true;
        self.stores.put_object(&self.heartbeat).await?;
        self.is_unheard = false;
        let is_first = self.heartbeat.published == 0;
        self.heartbeat.published = self.heartbeat.sequence;
        self.status.send_modify(|status| status.published = Some((self.heartbeat.sequence, begun)));
        if is_first {
            // A process that starts now with another bucket has to miss this object.
            self.stores.put_row(&self.heartbeat).await?;
        }
        Ok(())
    }

    /// Deletes what this process has written.
    async fn withdraw(&self) {
        let deleted = match self.stage {
            JoinStage::Watching => Ok(()),
            JoinStage::Announced => in_time(self.stores.delete_row(self.process())).await,
            _ => in_time(self.stores.delete(self.process())).await,
        };
        // If it stays, the others take it for a leftover.
        deleted.ok();
    }

    /// Logs the first failure of an outage.
    fn note_outcome(&mut self, outcome: Result<()>) {
        let was_failing = std::mem::replace(&mut self.is_failing, outcome.is_err());
        if let Some(error) = outcome.err().filter(|_| !was_failing) {
            tracing::warn!(store = self.store, error = %chain(&error), "could not exchange heartbeats through the bucket and the database, trying again");
        }
    }
}

pub(super) fn log_waiting(store: &str, other: &ProcessAddress) {
    tracing::info!(
        store,
        "waiting for {other}, which may still use this store; it counts as stopped after {} s without a heartbeat",
        SILENCE.as_secs()
    );
}

/// Gives up on a store that hangs, so that the next heartbeat is tried.
async fn in_time<T>(call: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(SILENCE, call).await.unwrap_or_else(|late| Err(Error::remote("reach the store", late)))
}
