//! Keeps acknowledged pushes in memory until an image layout has them, and replays them if the
//! database loses them before: an operator restores a dump under running nodes, or a failover drops
//! the last writes.
//!
//! A push is *lost* if its projection mark is gone although no projector has processed it:
//!
//! - This process has not, because it removes a push from the journal before it removes the mark.
//! - No other process has, because that first raises the time of the index in the repository's row.
//!   A push remembers the last such time that does not cover it.
//!
//! A replay follows the rules for a layout that is newer than the rows. So it never undoes a later
//! push or deletion. While there are no tables to replay them to, [`rescue`] writes them to the layouts.

mod record;
mod rescue;

use std::collections::{BTreeMap, HashSet};

use parking_lot::Mutex;
use zot_oci::{Digest, RepositoryName};
use zot_ports::metadata::TableRow;
use zot_timing::unix_ms;

use super::Projector;
use crate::{
    Result,
    format::complete_version,
    image_layouts::rebuild::{IndexComparisonDepth, JournaledImage},
    tables::{ProjectionMarkTable, RepositoryTable},
};

/// The most memory for the journal, in bytes. Further pushes are not recorded until it has room.
const JOURNAL_BYTES_MAX: usize = 64 << 20;

/// The memory that a push takes besides its content, and that each of its blobs does, in bytes.
const PUSH_BYTES: usize = 2048;
const BLOB_BYTES: usize = 256;

/// Marks read at a time.
const MARKS_AT_A_TIME: usize = 100;

/// Pushes of this process that no image layout has yet.
#[derive(Debug, Default)]
pub(super) struct PushJournal(Mutex<JournaledPushes>);

#[derive(Debug, Default)]
struct JournaledPushes {
    /// The pushes of each repository, by sequence number.
    pushes: BTreeMap<RepositoryName, BTreeMap<u64, JournaledPush>>,
    next: u64,
    bytes: usize,
}

#[derive(Debug, Clone)]
struct JournaledPush {
    digest: Digest,
    image: JournaledImage,
    bytes: usize,
    state: JournaledPushState,
    /// The time of the repository's last index that does not cover this push.
    index_unix_ms: u64,
    /// The earliest time at which garbage collection can have removed the image with its repository.
    collected_from_unix_ms: u64,
    /// Whether the image has to be written to its layout if the rows are gone.
    needs_rescue: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum JournaledPushState {
    Committing,
    Acknowledged,
    Lost,
}

/// A push in the journal whose transaction is in progress. Dropping this removes the push.
pub(crate) struct PendingPush<'a> {
    journal: &'a PushJournal,
    name: &'a RepositoryName,
    number: u64,
}

impl PendingPush<'_> {
    /// Keeps the push in the journal, now that it is committed.
    pub(crate) fn acknowledge(self) {
        self.journal.set_state(self.name, self.number, JournaledPushState::Acknowledged);
    }
}

impl Drop for PendingPush<'_> {
    fn drop(&mut self) {
        let mut journal = self.journal.0.lock();
        let push = journal.pushes.get(self.name).and_then(|pushes| pushes.get(&self.number));
        if push.is_some_and(|push| push.state == JournaledPushState::Committing) {
            journal.remove(self.name, |number, _| number == self.number);
        }
    }
}

impl JournaledPushes {
    fn remove(&mut self, name: &RepositoryName, is_removed: impl Fn(u64, &JournaledPush) -> bool) {
        let Some(pushes) = self.pushes.get_mut(name) else { return };
        pushes.retain(|number, push| {
            let is_removed = is_removed(*number, push);
            self.bytes -= if is_removed { push.bytes } else { 0 };
            !is_removed
        });
        if pushes.is_empty() {
            self.pushes.remove(name);
        }
    }
}

impl PushJournal {
    /// Notes that this process has raised the time of a repository's index. If another process has
    /// raised it since a push, the push keeps its time, and counts as projected once its mark is gone.
    pub(super) fn note_index(&self, name: &RepositoryName, from_unix_ms: u64, to_unix_ms: u64) {
        let mut journal = self.0.lock();
        for push in journal.pushes.get_mut(name).into_iter().flat_map(BTreeMap::values_mut) {
            if from_unix_ms <= push.index_unix_ms {
                push.index_unix_ms = push.index_unix_ms.max(to_unix_ms);
            }
        }
    }

    fn digests(&self, name: &RepositoryName) -> HashSet<Digest> {
        let journal = self.0.lock();
        let pushes = journal.pushes.get(name).into_iter().flat_map(BTreeMap::values);
        pushes.map(|push| push.digest).collect()
    }

    fn set_state(&self, name: &RepositoryName, number: u64, state: JournaledPushState) {
        let mut journal = self.0.lock();
        if let Some(push) = journal.pushes.get_mut(name).and_then(|all| all.get_mut(&number)) {
            push.state = state;
        }
    }

    /// Returns the number, repository and manifest of all acknowledged pushes.
    fn acknowledged(&self) -> Vec<(u64, RepositoryName, Digest)> {
        let journal = self.0.lock();
        let all = journal.pushes.iter().flat_map(|(name, pushes)| {
            let pushes =
                pushes.iter().filter(|(_, push)| push.state == JournaledPushState::Acknowledged);
            pushes.map(|(number, push)| (*number, name.clone(), push.digest))
        });
        all.collect()
    }

    /// Decides about pushes whose marks are gone, by the row of their repository: each is either
    /// lost, or another process has projected it.
    fn note_unmarked(
        &self,
        name: &RepositoryName,
        numbers: &HashSet<u64>,
        home: Option<&TableRow<RepositoryTable>>,
    ) {
        let now = unix_ms(std::time::SystemTime::now());
        let is_lost = |push: &JournaledPush| match home {
            Some(home) => home.as_of_unix_ms() <= push.index_unix_ms,
            None => now < push.collected_from_unix_ms,
        };
        self.0.lock().remove(name, |number, push| numbers.contains(&number) && !is_lost(push));
        numbers.iter().for_each(|number| self.set_state(name, *number, JournaledPushState::Lost));
    }

    /// Returns the lost pushes of each repository, the oldest first.
    fn lost(&self) -> Vec<(RepositoryName, Vec<JournaledImage>)> {
        let journal = self.0.lock();
        let all = journal.pushes.iter().filter_map(|(name, pushes)| {
            let lost = pushes.values().filter(|push| push.state == JournaledPushState::Lost);
            let images: Vec<_> = lost.map(|push| push.image.clone()).collect();
            (!images.is_empty()).then(|| (name.clone(), images))
        });
        all.collect()
    }
}

impl Projector {
    /// Finds acknowledged pushes that the database has lost, and writes them again. Must not run
    /// during a round.
    pub(super) async fn replay_lost_pushes(&self) -> Result<()> {
        self.find_lost_pushes().await?;
        let lost = self.journal.lost();
        if lost.is_empty() {
            return Ok(());
        }
        // Rows must not be written into tables that a restore has yet to fill.
        if complete_version(self.content.metadata.as_ref()).await?.is_none() {
            self.rescue_pushes(false).await;
            self.wake();
            return Ok(());
        }
        let mut outcome = Ok(());
        for (name, images) in lost {
            outcome = outcome.and(self.replay(&name, &images).await);
        }
        outcome
    }

    /// Removes pushes from the journal after a round has written the index for these `marked`
    /// digests. Keeps those whose marks are gone: the index may be from rows that had lost them.
    pub(super) async fn forget_projected(
        &self,
        name: &RepositoryName,
        mut marked: Vec<Digest>,
    ) -> Result<()> {
        let journaled = self.journal.digests(name);
        marked.retain(|digest| journaled.contains(digest));
        for digests in marked.chunks(MARKS_AT_A_TIME) {
            let marks = digests.iter().map(|digest| ProjectionMarkTable::key(name, digest));
            let rows = digests.iter().zip(self.content.metadata.read_many(marks).await?);
            let projected: HashSet<_> =
                rows.filter_map(|(digest, row)| row.map(|_| digest)).collect();
            self.journal.0.lock().remove(name, |_, push| {
                push.state != JournaledPushState::Lost && projected.contains(&push.digest)
            });
        }
        Ok(())
    }

    async fn find_lost_pushes(&self) -> Result<()> {
        let acknowledged = self.journal.acknowledged();
        let mut unmarked: BTreeMap<&RepositoryName, HashSet<u64>> = BTreeMap::new();
        for pushes in acknowledged.chunks(MARKS_AT_A_TIME) {
            let marks =
                pushes.iter().map(|(_, name, digest)| ProjectionMarkTable::key(name, digest));
            for ((number, name, _), mark) in
                pushes.iter().zip(self.content.metadata.read_many(marks).await?)
            {
                if mark.is_none() {
                    unmarked.entry(name).or_default().insert(*number);
                }
            }
        }
        for (name, numbers) in unmarked {
            // After the marks: a projector changes this row before it removes them.
            let home = self.importer.home(name).await?;
            self.journal.note_unmarked(name, &numbers, home.as_ref());
        }
        Ok(())
    }

    async fn replay(&self, name: &RepositoryName, images: &[JournaledImage]) -> Result<()> {
        // The layout is older than these pushes, and may be newer than the rows.
        self.note_taken(self.importer.take_over(name, IndexComparisonDepth::Quick).await?);
        let (taken, damaged) = self.importer.replay(name, images).await?;
        self.journal.0.lock().remove(name, |_, push| push.state == JournaledPushState::Lost);
        if taken.newer + damaged > 0 {
            let since = images.first().map_or(0, |image| image.pushed_unix_ms);
            let since = zot_timing::rfc3339_millis(since);
            tracing::warn!(
                repository = %name, pushes = images.len(), damaged, %since,
                "the database lost acknowledged pushes; restored them from memory. Deletions since that time may be undone"
            );
        }
        self.note_taken(taken);
        Ok(())
    }
}
