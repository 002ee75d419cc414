//! Reads the heartbeats of the other processes, and tells from their changes which stores each of
//! them writes to.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::time::{Instant, sleep};
use zot_macros::boxed;
use zot_ports::writers::{DatabaseRival, ProcessAddress, WriterConflict};
use zot_storage::Result;

use super::{FAST_PERIOD, HeartbeatStores, PERIOD, SILENCE, heartbeat::Heartbeat};

/// How long a heartbeat stays unchanged before other processes delete it.
const LEFTOVER_AFTER: Duration = Duration::from_secs(60);

/// Objects read at a time.
const OBJECTS_AT_A_TIME: usize = 16;

/// The conclusion from the heartbeats of the other processes, from harmless to harmful.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum WriterVerdict {
    /// Every process that may be alive has its last heartbeat in both stores.
    Consistent,
    /// One store lacks the last heartbeat of a process. That store may be a restored backup, or
    /// have lost its last writes. The next heartbeat of the process, or its silence, decides.
    Undecided(ProcessAddress),
    Conflict(WriterConflict),
}

/// The last heartbeat of a process in one store.
#[derive(Debug)]
struct HeartbeatSighting {
    heartbeat: Heartbeat,
    /// For how long this process has watched it stay the same.
    silent_for: Duration,
    /// Whether this process has seen it advance.
    has_advanced: bool,
    /// The first of the sequence numbers in a row that the other store lacked.
    unmatched_since: Option<u64>,
}

impl HeartbeatSighting {
    fn may_be_alive(&self) -> bool {
        self.silent_for < SILENCE
    }

    /// Notes whether the other store has `sequence`.
    fn compare(&mut self, sequence: u64, is_matched: bool) {
        self.unmatched_since = (!is_matched).then(|| self.unmatched_since.unwrap_or(sequence));
    }

    /// One heartbeat that the other store lacks proves nothing. The next one does.
    fn verdict(
        &self,
        sequence: u64,
        conflict: impl FnOnce(ProcessAddress) -> WriterConflict,
    ) -> Option<WriterVerdict> {
        let first = self.unmatched_since.filter(|_| self.may_be_alive())?;
        let address = self.heartbeat.address.clone();
        Some(if sequence > first {
            WriterVerdict::Conflict(conflict(address))
        } else {
            WriterVerdict::Undecided(address)
        })
    }
}

/// Another process.
#[derive(Debug, Default)]
struct ObservedWriter {
    row: Option<HeartbeatSighting>,
    object: Option<HeartbeatSighting>,
}

impl ObservedWriter {
    fn sightings(&self) -> impl Iterator<Item = &HeartbeatSighting> {
        self.row.iter().chain(&self.object)
    }

    /// Whether it was seen writing to both stores.
    fn is_peer(&self) -> bool {
        let is_written =
            |seen: &HeartbeatSighting| seen.has_advanced && seen.unmatched_since.is_none();
        [&self.row, &self.object].iter().all(|seen| seen.as_ref().is_some_and(is_written))
    }

    /// Whether it is a peer that has now written `row` too.
    fn continues_with(&self, row: Option<&Heartbeat>) -> bool {
        let rows = self.row.as_ref().zip(row);
        self.is_peer() && rows.is_some_and(|(before, row)| row.sequence > before.heartbeat.sequence)
    }

    /// `stores` are those of this process.
    fn verdicts(&self, stores: &HeartbeatStores) -> impl Iterator<Item = WriterVerdict> {
        let of_object = self.object.as_ref().and_then(|seen| {
            let Heartbeat { sequence, is_exclusive, address, .. } = &seen.heartbeat;
            if *is_exclusive && seen.may_be_alive() {
                return Some(WriterVerdict::Conflict(WriterConflict::Exclusive(address.clone())));
            }
            seen.verdict(*sequence, |address| {
                WriterConflict::OtherDatabase(Box::new(DatabaseRival {
                    address,
                    server: seen.heartbeat.database_server.clone(),
                    own_server: stores.database_server(),
                }))
            })
        });
        let of_row = self
            .row
            .as_ref()
            .and_then(|seen| seen.verdict(seen.heartbeat.published, WriterConflict::OtherBucket));
        of_object.into_iter().chain(of_row)
    }
}

/// Follows the other processes of a store. It only reads.
#[derive(Debug)]
pub(super) struct WriterObserver {
    stores: HeartbeatStores,
    own_process: String,
    here: ProcessAddress,
    writers: BTreeMap<String, ObservedWriter>,
    /// When the last successful observation ended.
    observed: Option<Instant>,
    /// The processes that were there before this one joined, and were never seen as its peers. A
    /// peer can look like a second writer during a failover.
    predecessors: BTreeSet<String>,
    /// Whether this process has joined. From then on, it spares the read of an object whose process
    /// is known to write to both stores.
    pub(super) has_joined: bool,
}

impl WriterObserver {
    pub(super) fn new(stores: HeartbeatStores, own: &Heartbeat) -> Self {
        Self {
            stores,
            own_process: own.process.clone(),
            here: own.address.clone(),
            writers: BTreeMap::new(),
            observed: None,
            predecessors: BTreeSet::new(),
            has_joined: false,
        }
    }

    /// Reads both stores. If that fails, nothing is concluded.
    pub(super) async fn observe(&mut self) -> Result<WriterVerdict> {
        // An outage or a pause of this process is no silence of the others.
        let watched = self.observed.map_or(Duration::ZERO, |last| last.elapsed().min(PERIOD));
        // A row names an object that was written before it, and an object a row. So each is read
        // before the store that has to confirm it.
        let mut rows = self.stores.list_rows().await?;
        let mut listed = self.stores.bucket.list_heartbeats().await?;
        // In some services, listings lag behind.
        listed.extend(rows.values().filter(|row| row.published > 0).map(|row| row.process.clone()));
        let (peers, others): (BTreeSet<String>, BTreeSet<String>) = listed
            .into_iter()
            .filter(|process| *process != self.own_process)
            .partition(|process| {
                let known = self.writers.get(process).filter(|_| self.has_joined);
                known.is_some_and(|writer| writer.continues_with(rows.get(process)))
            });
        let mut objects = self.get_objects(others).await?;
        let is_unknown =
            |(process, object): (&String, &Heartbeat)| !has(rows.get(process), object.sequence);
        let later_rows = if objects.iter().any(is_unknown) {
            self.stores.list_rows().await?
        } else {
            rows.clone()
        };

        rows.remove(&self.own_process);
        let processes: BTreeSet<String> = rows.keys().chain(objects.keys()).cloned().collect();
        if !self.has_joined {
            self.predecessors.extend(processes.iter().cloned());
        }
        let mut before = std::mem::take(&mut self.writers);
        for process in processes {
            let ObservedWriter { row, object } = before.remove(&process).unwrap_or_default();
            let mut row = self.follow(row, rows.remove(&process), watched);
            let object = if peers.contains(&process) {
                object.map(|seen| HeartbeatSighting { silent_for: Duration::ZERO, ..seen })
            } else {
                let mut object = self.follow(object, objects.remove(&process), watched);
                if let Some(seen) = &mut object {
                    let sequence = seen.heartbeat.sequence;
                    seen.compare(sequence, has(later_rows.get(&process), sequence));
                }
                if let Some(seen) = &mut row {
                    let (published, found) = (seen.heartbeat.published, object.as_ref());
                    seen.compare(published, has(found.map(|found| &found.heartbeat), published));
                }
                object
            };
            let writer = ObservedWriter { row, object };
            if writer.is_peer() {
                self.predecessors.remove(&process);
            }
            self.writers.insert(process, writer);
        }
        self.observed = Some(Instant::now());
        let severity = |verdict: &WriterVerdict| matches!(verdict, WriterVerdict::Conflict(_));
        let verdicts = self.writers.values().flat_map(|writer| writer.verdicts(&self.stores));
        Ok(verdicts.max_by_key(severity).unwrap_or(WriterVerdict::Consistent))
    }

    async fn get_objects(
        &self,
        processes: BTreeSet<String>,
    ) -> Result<BTreeMap<String, Heartbeat>> {
        let reading = stream::iter(processes).map(|process| async move {
            let object = self.stores.get_object(&process).await?;
            Ok(object.map(|object| (process, object)))
        });
        let read = reading.buffer_unordered(OBJECTS_AT_A_TIME);
        read.try_filter_map(|object| std::future::ready(Ok(object))).try_collect().await
    }

    /// Compares what a store has now with what it had.
    fn follow(
        &self,
        before: Option<HeartbeatSighting>,
        found: Option<Heartbeat>,
        watched: Duration,
    ) -> Option<HeartbeatSighting> {
        let heartbeat = found?;
        let mut seen = match before {
            Some(before) if heartbeat.sequence > before.heartbeat.sequence => {
                let silent_for = Duration::ZERO;
                return Some(HeartbeatSighting {
                    heartbeat,
                    silent_for,
                    has_advanced: true,
                    ..before
                });
            }
            Some(before) => {
                HeartbeatSighting { heartbeat, silent_for: before.silent_for + watched, ..before }
            }
            None => HeartbeatSighting {
                heartbeat,
                silent_for: Duration::ZERO,
                has_advanced: false,
                unmatched_since: None,
            },
        };
        if !seen.has_advanced && seen.heartbeat.address.has_exited(&self.here) {
            seen.silent_for = LEFTOVER_AFTER;
        }
        Some(seen)
    }

    fn live(&self) -> impl Iterator<Item = &HeartbeatSighting> {
        self.writers.values().flat_map(ObservedWriter::sightings).filter(|seen| seen.may_be_alive())
    }

    /// Returns the rows of the processes that may be alive.
    pub(super) fn live_rows(&self) -> impl Iterator<Item = &Heartbeat> {
        let rows = self.writers.values().filter_map(|writer| writer.row.as_ref());
        rows.filter(|seen| seen.may_be_alive()).map(|seen| &seen.heartbeat)
    }

    /// Returns the rows of the processes that count as stopped.
    pub(super) fn silent_rows(&self) -> impl Iterator<Item = &Heartbeat> {
        let rows = self.writers.values().filter_map(|writer| writer.row.as_ref());
        rows.filter(|seen| !seen.may_be_alive()).map(|seen| &seen.heartbeat)
    }

    /// Returns a process that may be alive, and whether that is certain.
    pub(super) fn running(&self) -> Option<(ProcessAddress, bool)> {
        let seen = self.live().max_by_key(|seen| seen.has_advanced)?;
        Some((seen.heartbeat.address.clone(), seen.has_advanced))
    }

    /// Whether this process may join those in the bucket: none is alive, or one has read its row.
    /// That the database has their heartbeats is not enough, because a fresh copy has them too.
    pub(super) fn is_welcome(&self) -> bool {
        let objects = self.writers.values().filter_map(|writer| writer.object.as_ref());
        let live: Vec<_> = objects.filter(|seen| seen.may_be_alive()).collect();
        live.is_empty()
            || live.iter().any(|seen| seen.heartbeat.newcomers.contains(&self.own_process))
    }

    /// Returns a second writer that was there before this process joined.
    pub(super) fn earlier_rival(&self) -> Option<ProcessAddress> {
        let earlier =
            self.writers.iter().filter(|(process, _)| self.predecessors.contains(*process));
        let mut verdicts = earlier.flat_map(|(_, writer)| writer.verdicts(&self.stores));
        verdicts.find_map(|verdict| match verdict {
            WriterVerdict::Conflict(WriterConflict::OtherDatabase(rival)) => Some(rival.address),
            WriterVerdict::Conflict(WriterConflict::OtherBucket(rival)) => Some(rival),
            _ => None,
        })
    }

    /// Returns an object whose process is neither known to have exited, nor to write to this
    /// database.
    pub(super) fn stranger(&self) -> Option<&Heartbeat> {
        let is_writing = |row: &HeartbeatSighting| row.has_advanced && row.may_be_alive();
        let others = self.writers.values().filter(|it| !it.row.as_ref().is_some_and(is_writing));
        let mut objects = others.filter_map(|it| it.object.as_ref()).map(|seen| &seen.heartbeat);
        objects.find(|object| !object.address.has_exited(&self.here))
    }

    /// Returns the processes that ended without deleting their heartbeats.
    pub(super) fn leftovers(&self) -> Vec<String> {
        let is_over = |seen: &HeartbeatSighting| seen.silent_for >= LEFTOVER_AFTER;
        let over = self.writers.iter().filter(|(_, writer)| writer.sightings().all(is_over));
        over.map(|(process, _)| process.clone()).collect()
    }
}

/// Whether a store that has `found` has received the heartbeat with this number.
fn has(found: Option<&Heartbeat>, sequence: u64) -> bool {
    found.map_or(0, |found| found.sequence) >= sequence
}

impl HeartbeatStores {
    /// Returns the conflict that would keep a process from starting on these stores. Writes nothing,
    /// and waits for one heartbeat of a process at most.
    #[boxed]
    pub async fn find_conflict(&self) -> Result<Option<WriterConflict>> {
        let mut observer = WriterObserver::new(self.clone(), &Heartbeat::first());
        let begun = Instant::now();
        loop {
            match observer.observe().await? {
                WriterVerdict::Conflict(conflict) => return Ok(Some(conflict)),
                WriterVerdict::Undecided(_) if begun.elapsed() < PERIOD + FAST_PERIOD => {
                    sleep(FAST_PERIOD).await;
                }
                WriterVerdict::Undecided(_) | WriterVerdict::Consistent => return Ok(None),
            }
        }
    }
}
