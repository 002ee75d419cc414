//! One round of the projector. It goes through all marks, repository by repository.

use std::{collections::HashSet, time::SystemTime};

use futures::{StreamExt, TryStreamExt, stream};
use zot_oci::{Digest, RepositoryName};
use zot_ports::{
    layouts::{IndexStamp, LayoutChange},
    metadata::RowRange,
};
use zot_timing::unix_ms;

use super::{Projector, change::contents};
use crate::{
    Result,
    format::forget_pulls,
    image_layouts::{index::LayoutIndex, marks::ProjectionMark, rebuild::IndexComparisonDepth},
    tables::{RepositoryTable, projection_mark, rows::AgreedIndex},
};

/// Marks read, and files of layouts written, at a time. It limits the memory for their content.
const MARKS_AT_A_TIME: usize = 200;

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
    marks: Result<Vec<ProjectionMark>>,
    /// Marked digests that the repository no longer has.
    gone: Vec<Digest>,
    done: Vec<ProjectionMark>,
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
    pub(super) async fn run(mut self, enough_marks: usize) -> Result<RemainingMarks> {
        let left = self.add_marked(enough_marks).await?;
        self.finish_repository().await;
        self.projector.layouts.sync().await?;
        let changes = &self.projector.importer;
        let notes =
            stream::iter(self.written).map(|WrittenIndex { name, seal, stamp }| async move {
                changes.agree(&name, AgreedIndex::new(seal, stamp)).await
            });
        notes.buffer_unordered(NOTES_AT_A_TIME).try_collect::<()>().await?;
        ProjectionMark::remove(self.projector.content.metadata.as_ref(), &self.done).await?;
        self.failed.map_or(Ok(if self.postponed { RemainingMarks::Some } else { left }), Err)
    }

    /// Adds marked content to the layouts, up to the end of the repository in which the round
    /// has seen `enough_marks`.
    async fn add_marked(&mut self, enough_marks: usize) -> Result<RemainingMarks> {
        let (projector, mut seen, mut range) = (self.projector, 0, RowRange::Unprojected(None));
        loop {
            let mut marks =
                ProjectionMark::scan(projector.content.metadata.as_ref(), &range, MARKS_AT_A_TIME)
                    .await?;
            let next = marks.get(MARKS_AT_A_TIME - 1).map(ProjectionMark::following);
            marks.retain(|mark| projector.content.is_responsible_for(&mark.name));
            for marks in marks.chunk_by(|one, other| one.name == other.name) {
                let name = &marks[0].name;
                if self.current.as_ref() != Some(name) {
                    if projector.is_obstructed(name).await? {
                        continue;
                    }
                    if seen >= enough_marks {
                        return Ok(RemainingMarks::Some);
                    }
                    self.finish_repository().await;
                    self.current = Some(name.clone());
                }
                self.add(name, marks).await;
                seen += marks.len();
            }
            let Some(next) = next else { return Ok(RemainingMarks::Nothing) };
            range = next;
        }
    }

    /// Adds the content of some marks of the current repository to its layout.
    async fn add(&mut self, name: &RepositoryName, marks: &[ProjectionMark]) {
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

    /// Adds marked content to a layout. Returns the digests that the rows no longer have.
    async fn show(&self, name: &RepositoryName, marks: &[ProjectionMark]) -> Result<Vec<Digest>> {
        let (mut shown, mut gone) = (Vec::with_capacity(marks.len()), Vec::new());
        for ProjectionMark { digest, .. } in marks {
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
        let marks = ProjectionMark::all_of(self.projector.content.metadata.as_ref(), name).await?;
        self.hide(name, &digests(&marks)).await
    }

    /// Writes the index of a repository. Returns `false` if another tool had changed the layout:
    /// its changes are in the rows then, and the next round writes them.
    async fn replace_index(
        &mut self,
        name: &RepositoryName,
        marks: &[ProjectionMark],
        gone: &[Digest],
    ) -> Result<bool> {
        let projector = self.projector;
        let home = if projector.layouts.has_stamps() {
            None
        } else {
            projector.importer.home(name).await?
        };
        let as_of_unix_ms = unix_ms(SystemTime::now())
            .max(home.as_ref().map_or(0, |home| home.as_of_unix_ms()) + 1);
        let mut index = LayoutIndex::read(projector.content.metadata.as_ref(), name).await?;
        let marked = self.show_newer(name, marks).await?;
        let taken =
            projector.importer.take_over(name, IndexComparisonDepth::With(&index, &marked)).await?;
        if taken.any {
            projector.note_taken(taken);
            // Clients may have pulled its images from the other tool.
            forget_pulls(projector.content.metadata.as_ref()).await?;
            return Ok(false);
        }
        if index.is_empty()
            && !projector.content.metadata.exists(RepositoryTable::key(name)).await?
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
            if !projector.importer.note(name, Some(home), agreed).await? {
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
        if projector.content.owner.is_some()
            && LayoutIndex::read(projector.content.metadata.as_ref(), name).await?.seal()
                != index.seal()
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
    async fn show_newer(
        &self,
        name: &RepositoryName,
        marks: &[ProjectionMark],
    ) -> Result<HashSet<Digest>> {
        let mut newer =
            ProjectionMark::all_of(self.projector.content.metadata.as_ref(), name).await?;
        let seen: HashSet<(Digest, u64)> = marks.iter().map(|it| (it.digest, it.version)).collect();
        newer.retain(|mark| !seen.contains(&(mark.digest, mark.version)));
        for marks in newer.chunks(MARKS_AT_A_TIME) {
            self.show(name, marks).await?;
        }
        Ok(marks.iter().chain(&newer).map(|mark| mark.digest).collect())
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
            if self.projector.content.owner.is_some()
                && let Some(contents) = contents(self.projector, name, digest).await?
            {
                self.projector.add(name, contents).await?;
            }
        }
        Ok(())
    }

    /// Writes a mark again, with a new version, so that the next round processes the repository.
    async fn mark_again(&self, marks: &[ProjectionMark]) -> Result<()> {
        let mark = marks.first().map(|mark| projection_mark(&mark.name, &mark.digest));
        self.projector.content.metadata.apply(Vec::from_iter(mark)).await?;
        self.projector.wake();
        Ok(())
    }
}

fn digests(marks: &[ProjectionMark]) -> Vec<Digest> {
    marks.iter().map(|mark| mark.digest).collect()
}

#[cfg(test)]
mod tests {
    use crate::content::ContentStore;

    use bytes::Bytes;
    use zot_ports::metadata::{RowCondition, RowKey, Transaction};

    use std::sync::Arc;

    use zot_ports::{
        blobs::MemoryBlobs,
        layouts::MemoryLayouts,
        metadata::{CommitOutcome, MemoryMetadata, MetadataStore},
    };

    use super::*;
    use crate::image_layouts::marks::READ_AT_A_TIME;

    #[tokio::test]
    async fn a_round_ends_only_between_repositories() {
        let (metadata, many) = (Arc::new(MemoryMetadata::default()), READ_AT_A_TIME + 1);
        let [large, small] = ["a", "b"].map(|name| name.parse::<RepositoryName>().unwrap());
        let mut marks = Transaction::new();
        for (name, count) in [(&large, many), (&small, 1)] {
            for number in 0..count {
                let key = RowKey::Unprojected(name.clone(), Digest::sha256(&number.to_le_bytes()));
                marks.put(key, RowCondition::Anything, Bytes::new());
            }
        }
        assert_eq!(metadata.commit(marks).await.unwrap(), CommitOutcome::Committed);
        assert_eq!(ProjectionMark::all_of(&*metadata, &large).await.unwrap().len(), many);

        let (blobs, layouts) =
            (Arc::new(MemoryBlobs::default()), Arc::new(MemoryLayouts::default()));
        let projector =
            Projector::new(ContentStore::new(metadata.clone(), blobs, true, None), layouts);
        assert_eq!(ProjectionRound::new(&projector).run(1).await.unwrap(), RemainingMarks::Some);
        let left =
            ProjectionMark::scan(&*metadata, &RowRange::Unprojected(None), many).await.unwrap();
        assert_eq!(Vec::from_iter(left.into_iter().map(|mark| mark.name)), [small]);
    }
}
