//! One round of the projector. It goes through all marks, repository by repository.

use std::{
    collections::{HashMap, HashSet},
    time::SystemTime,
};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use zot_oci::{Digest, RepositoryName};

use super::{LayoutIndex, Projector, change::contents};
use crate::{
    Result,
    layouts::{IndexStamp, LayoutChange},
    metadata::{
        CommitOutcome, MetadataStore, RowCondition, RowKey, RowRange, Transaction,
        format::forget_pulls, rows::AgreedIndex,
    },
    rebuild::{IndexComparisonDepth, VersionedRepositoryRow},
    wall::unix_ms,
};

/// Marks read, and files of layouts written, at a time. It limits the memory for their content.
const MARKS_AT_A_TIME: usize = 200;

/// The most marks in one round. A round writes the index of a repository once, however many marks
/// it has.
const ROUND_MARKS_MAX: usize = 20_000;

/// Notes on written indexes that are stored at a time: concurrent commits share one sync to disk.
const NOTES_AT_A_TIME: usize = 32;

/// Whether marks are left after a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RemainingMarks {
    Nothing,
    Some,
}

/// A round in progress.
///
/// Readers of a layout find everything that its index lists: content is added before an index lists
/// it, and removed after no index does. Only a full disk needs the space of removed content first.
pub(super) struct ProjectionRound<'a> {
    projector: &'a Projector,
    /// The repository whose marks are being processed.
    current: Option<RepositoryName>,
    /// Its marks, or the error that interrupted it.
    marks: Result<Vec<Mark>>,
    /// Marked digests that the repository no longer has.
    gone: Vec<Digest>,
    done: Vec<Mark>,
    written: Vec<WrittenIndex>,
    /// Whether a repository was postponed to the next round, because another tool had changed its
    /// layout.
    postponed: bool,
    failed: Option<crate::Error>,
}

/// An index that the round wrote.
struct WrittenIndex {
    name: RepositoryName,
    seal: String,
    stamp: Option<IndexStamp>,
}

/// The key of a mark, and its version when its projection began.
type Mark = (RowKey, u64);

impl<'a> ProjectionRound<'a> {
    pub(super) fn new(projector: &'a Projector) -> Self {
        Self {
            projector,
            current: None,
            marks: Ok(Vec::new()),
            gone: Vec::new(),
            done: Vec::new(),
            written: Vec::new(),
            postponed: false,
            failed: None,
        }
    }

    /// Runs the round. If a repository fails, its marks stay and the others continue.
    pub(super) async fn run(mut self) -> Result<RemainingMarks> {
        let mut seen = 0;
        let mut after = None;
        let left = loop {
            let rows = self
                .projector
                .metadata
                .scan(&RowRange::Unprojected(after.take()), MARKS_AT_A_TIME)
                .await?;
            let more = rows.len() == MARKS_AT_A_TIME;
            after = rows
                .last()
                .and_then(|(key, _)| unprojected(key))
                .map(|(name, digest)| (name.clone(), *digest));
            let marks: Vec<Mark> = rows
                .into_iter()
                .map(|(key, row)| (key, row.version))
                .filter(|mark| self.is_mine(mark))
                .collect();
            seen += marks.len();
            for marks in marks.chunk_by(|(one, _), (other, _)| name(one) == name(other)) {
                self.add(marks).await;
            }
            if !more {
                break RemainingMarks::Nothing;
            }
            if seen >= ROUND_MARKS_MAX {
                break RemainingMarks::Some;
            }
        };
        self.finish_repository().await;
        self.projector.layouts.sync().await?;
        let changes = &self.projector.changes;
        let notes =
            stream::iter(self.written).map(|WrittenIndex { name, seal, stamp }| async move {
                changes.agree(&name, AgreedIndex::new(seal, stamp)).await
            });
        notes.buffer_unordered(NOTES_AT_A_TIME).try_collect::<()>().await?;
        remove(self.projector.metadata.as_ref(), self.done).await?;
        self.failed.map_or(Ok(if self.postponed { RemainingMarks::Some } else { left }), Err)
    }

    /// Adds the content of some marks of one repository to its layout.
    async fn add(&mut self, marks: &[Mark]) {
        let Some(name) = marks.first().and_then(|(key, _)| name(key)) else { return };
        if self.current.as_ref() != Some(name) {
            self.finish_repository().await;
            self.current = Some(name.clone());
        }
        let shown = self.show(name, marks).await;
        match (&mut self.marks, shown) {
            (Ok(all), Ok(gone)) => {
                all.extend_from_slice(marks);
                self.gone.extend(gone);
            }
            (Ok(_), Err(error)) => self.marks = Err(error),
            (Err(_), _) => {}
        }
    }

    fn is_mine(&self, (key, _): &Mark) -> bool {
        name(key).is_some_and(|name| self.projector.is_mine(name))
    }

    /// Adds marked content to a layout. Returns the digests that the rows no longer have.
    async fn show(&self, name: &RepositoryName, marks: &[Mark]) -> Result<Vec<Digest>> {
        let (mut shown, mut gone) = (Vec::with_capacity(marks.len()), Vec::new());
        for (_, digest) in marks.iter().filter_map(|(key, _)| unprojected(key)) {
            match contents(self.projector, name, digest).await? {
                Some(contents) => shown.extend(contents),
                None => gone.push(*digest),
            }
        }
        self.projector.add(name, shown).await?;
        Ok(gone)
    }

    /// Writes the index of the current repository, after all of its marks.
    async fn finish_repository(&mut self) {
        let Some(name) = self.current.take() else { return };
        let gone = std::mem::take(&mut self.gone);
        let marks = std::mem::replace(&mut self.marks, Ok(Vec::new()));
        let finished = match marks {
            Ok(marks) => self
                .replace_index(&name, &marks, &gone)
                .await
                .map(|is_written| is_written.then_some(marks)),
            Err(error) => Err(error),
        };
        match finished {
            Ok(Some(marks)) => self.done.extend(marks),
            Ok(None) => self.postponed = true,
            Err(error) => {
                if error.is_full_disk() {
                    // If this fails too, the first failure says more.
                    self.make_room(&name).await.ok();
                }
                self.failed = Some(error);
            }
        }
    }

    /// Removes content that the repository no longer has, before the index is written. The blob
    /// store has removed these files already, but their links in the layout still take the space
    /// that the index needs.
    async fn make_room(&self, name: &RepositoryName) -> Result<()> {
        let marks = self
            .projector
            .metadata
            .keys(&RowRange::UnprojectedOf(name.clone()), ROUND_MARKS_MAX)
            .await?;
        let marked: Vec<Digest> =
            marks.iter().filter_map(unprojected).map(|(_, digest)| *digest).collect();
        self.hide(name, &marked).await
    }

    /// Writes the index of a repository. Returns `false` if another tool had changed the layout:
    /// its changes are in the rows then, and the next round writes them.
    async fn replace_index(
        &mut self,
        name: &RepositoryName,
        marks: &[Mark],
        gone: &[Digest],
    ) -> Result<bool> {
        let projector = self.projector;
        let home = if projector.layouts.has_stamps() {
            None
        } else {
            projector.changes.home(name).await?
        };
        let as_of_unix_ms = unix_ms(SystemTime::now())
            .max(home.as_ref().map_or(0, VersionedRepositoryRow::as_of_unix_ms) + 1);
        let mut index = LayoutIndex::read(projector.metadata.as_ref(), name).await?;
        let marked = self.show_newer(name, marks).await?;
        let taken =
            projector.changes.take_over(name, IndexComparisonDepth::With(&index, &marked)).await?;
        if taken.any {
            projector.note_taken(taken);
            // Clients may have pulled its images from the other tool.
            forget_pulls(projector.metadata.as_ref()).await?;
            return Ok(false);
        }
        if index.is_empty()
            && projector.metadata.get(&RowKey::Repository(name.clone())).await?.is_none()
        {
            // Garbage collection has removed the repository. If it is pushed to again, the next
            // round writes its layout.
            self.hide(name, gone).await?;
            projector.layouts.remove(name).await?;
            return projector.forget_projected(name, digests(marks)).await.map(|()| true);
        }
        if let Some(home) = &home {
            // Before the file is written: then a file that the rows do not know is always newer
            // than the rows.
            index = index.dated(as_of_unix_ms);
            let agreed =
                AgreedIndex { as_of_unix_ms, ..AgreedIndex::new(index.seal().to_owned(), None) };
            if !projector.changes.note(name, Some(home), agreed).await? {
                // Another process projects the repository, perhaps from newer rows.
                return Ok(false);
            }
            projector.note_written(name, as_of_unix_ms);
            projector.journal.note_index(name, home.as_of_unix_ms(), as_of_unix_ms);
        }
        let encoded = index.encode()?;
        projector.layouts.write_index(name, encoded.clone()).await?;
        // If the size differs, another tool wrote the file at this very moment.
        let stamp = projector
            .layouts
            .index_stamp(name)
            .await?
            .filter(|stamp| stamp.bytes == encoded.len() as u64);
        self.hide(name, gone).await?;
        projector.forget_projected(name, digests(marks)).await?;
        if projector.mine.is_some()
            && LayoutIndex::read(projector.metadata.as_ref(), name).await?.seal() != index.seal()
        {
            self.mark_again(marks).await?;
        } else if projector.layouts.has_stamps() {
            self.written.push(WrittenIndex {
                name: name.clone(),
                seal: index.seal().to_owned(),
                stamp,
            });
        }
        Ok(true)
    }

    /// Adds content that was pushed after the round read its marks, because the new index lists it.
    /// The marks of that content stay for the next round. Returns everything that is marked.
    async fn show_newer(&self, name: &RepositoryName, marks: &[Mark]) -> Result<HashSet<Digest>> {
        let seen: HashMap<&RowKey, u64> =
            marks.iter().map(|(key, version)| (key, *version)).collect();
        let rows = self
            .projector
            .metadata
            .scan(&RowRange::UnprojectedOf(name.clone()), ROUND_MARKS_MAX)
            .await?;
        let newer = rows
            .into_iter()
            .map(|(key, row)| (key, row.version))
            .filter(|(key, version)| seen.get(key) != Some(version));
        let newer: Vec<Mark> = newer.collect();
        for marks in newer.chunks(MARKS_AT_A_TIME) {
            self.show(name, marks).await?;
        }
        Ok(marks
            .iter()
            .chain(&newer)
            .filter_map(|(key, _)| unprojected(key))
            .map(|(_, digest)| *digest)
            .collect())
    }

    /// Removes content that the index no longer lists.
    async fn hide(&self, name: &RepositoryName, gone: &[Digest]) -> Result<()> {
        for digest in gone {
            if contents(self.projector, name, digest).await?.is_some() {
                continue;
            }
            self.projector.layouts.apply(name, vec![LayoutChange::Remove(*digest)]).await?;
            // If it was pushed again, another projector may have added it just before this removal,
            // so add it again. Content that stays too long does no harm.
            if self.projector.mine.is_some()
                && let Some(contents) = contents(self.projector, name, digest).await?
            {
                self.projector.add(name, contents).await?;
            }
        }
        Ok(())
    }

    /// Writes a mark again, with a new version, so that the next round processes the repository.
    async fn mark_again(&self, marks: &[Mark]) -> Result<()> {
        let mut transaction = Transaction::new();
        marks.iter().take(1).for_each(|(key, _)| {
            transaction.put(key.clone(), RowCondition::Anything, Bytes::new())
        });
        self.projector.metadata.commit(transaction).await?;
        self.projector.wake();
        Ok(())
    }
}

/// Removes marks, except those that were written again meanwhile.
async fn remove(metadata: &dyn MetadataStore, marks: Vec<Mark>) -> Result<()> {
    for marks in marks.chunks(MARKS_AT_A_TIME.min(metadata.changes_max())) {
        if metadata.commit(removal(marks)).await? == CommitOutcome::Conflict {
            let each = marks.chunks(1).map(|mark| metadata.commit(removal(mark)));
            futures::future::try_join_all(each).await?;
        }
    }
    Ok(())
}

fn removal(marks: &[Mark]) -> Transaction {
    let mut transaction = Transaction::new();
    marks.iter().for_each(|(key, version)| {
        transaction.delete(key.clone(), RowCondition::Version(*version))
    });
    transaction
}

fn unprojected(mark: &RowKey) -> Option<(&RepositoryName, &Digest)> {
    match mark {
        RowKey::Unprojected(name, digest) => Some((name, digest)),
        _ => None,
    }
}

fn digests(marks: &[Mark]) -> Vec<Digest> {
    marks.iter().filter_map(|(key, _)| unprojected(key)).map(|(_, digest)| *digest).collect()
}

fn name(mark: &RowKey) -> Option<&RepositoryName> {
    unprojected(mark).map(|(name, _)| name)
}
