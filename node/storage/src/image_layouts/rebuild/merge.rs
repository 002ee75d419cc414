//! Decides which changes in an image layout the rows adopt.
//!
//! Losing an image is worse than keeping one too many. So a layout can always add manifests, add
//! tags and move tags. It can only delete a tag if the other tool clearly started from the last
//! index that this registry wrote. It never deletes manifests: those without tags can still be
//! pulled by digest.

use std::collections::{BTreeMap, BTreeSet};

use zot_oci::{Annotations, Descriptor, Digest, RepositoryName, Tag};
use zot_ports::metadata::MetadataStore;

use super::past_value::PastValue;
use crate::{
    Result,
    image_layouts::{index::REFERENCE_NAME, marks::ProjectionMark},
    tables::{ManifestTable, TagTable},
};

/// Rows read at a time.
const ROWS_AT_A_TIME: usize = 1000;

/// The content of a repository according to its rows.
#[derive(Debug, Default)]
pub(super) struct RecordedContent {
    /// Its tags, with the versions of their rows.
    pub(super) tags: BTreeMap<Tag, (Digest, u64)>,
    /// When each tag was last pushed.
    pushed_unix_ms: BTreeMap<Tag, u64>,
    pub(super) manifests: BTreeSet<Digest>,
    /// Manifests that clients changed after the layout was last written. For these, the rows are
    /// newer than the layout.
    pub(super) marked: BTreeSet<Digest>,
}

/// The origin of a changed index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IndexOrigin {
    /// Another tool changed the last index that this registry wrote.
    Successor,
    /// The index was put in place after this registry wrote its last one.
    Later,
    /// The index may be older than the rows.
    Unknown,
}

/// The changes that the rows take over from a layout.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct LayoutMergePlan {
    /// Manifests that the rows lack.
    pub(super) manifests: Vec<Descriptor>,
    /// Tags to create or to move.
    pub(super) tags: BTreeMap<Tag, Digest>,
    /// Tags to delete.
    pub(super) deleted: Vec<Tag>,
    /// Manifests that the layout lacks, or that lack a tag there.
    pub(super) unshown: Vec<Digest>,
    /// Values that lose against a later push.
    pub(super) past: Vec<PastValue>,
}

/// Compares the entries of an index with the rows.
pub(super) fn merge(
    found: &[Descriptor],
    held: &RecordedContent,
    origin: IndexOrigin,
) -> LayoutMergePlan {
    let listed: BTreeSet<Digest> = found.iter().map(|entry| entry.digest).collect();
    let tags: BTreeMap<Tag, Digest> =
        found.iter().filter_map(|entry| Some((tag(entry)?, entry.digest))).collect();
    let is_new =
        |digest: &Digest| !held.manifests.contains(digest) && !held.marked.contains(digest);
    let manifests = found.iter().filter(|entry| is_new(&entry.digest)).map(without_tag).collect();
    let mut unshown: BTreeSet<Digest> = held
        .manifests
        .difference(&listed)
        .filter(|digest| !held.marked.contains(digest))
        .copied()
        .collect();
    let lost = held
        .tags
        .iter()
        .filter(|(tag, (digest, _))| !tags.contains_key(*tag) && !held.marked.contains(digest));
    let mut deleted = Vec::new();
    for (tag, (digest, _)) in lost {
        if origin == IndexOrigin::Successor {
            deleted.push(tag.clone());
        } else {
            unshown.insert(*digest);
        }
    }
    let tags = tags.into_iter().filter(|(tag, digest)| held.yields(tag, digest, origin)).collect();
    LayoutMergePlan {
        manifests,
        tags,
        deleted,
        unshown: unshown.into_iter().collect(),
        past: Vec::new(),
    }
}

impl RecordedContent {
    /// Whether a tag moves to where the index points it.
    fn yields(&self, tag: &Tag, to: &Digest, origin: IndexOrigin) -> bool {
        if self.marked.contains(to) {
            return false;
        }
        match self.tags.get(tag) {
            None => true,
            Some((held, _)) if held == to => false,
            // The rows have never had this manifest, so it was pushed to the other tool, and its
            // tag is newer than the row.
            Some(_) if !self.manifests.contains(to) => true,
            Some((held, _)) => origin != IndexOrigin::Unknown && !self.marked.contains(held),
        }
    }

    /// Whether the rows know nothing of the repository but blobs.
    pub(super) fn is_empty(&self) -> bool {
        self.tags.is_empty() && self.manifests.is_empty() && self.marked.is_empty()
    }

    /// Whether a client has pushed a tag after this time, and the layout does not have that yet.
    pub(super) fn was_pushed_after(&self, tag: &Tag, unix_ms: u64) -> bool {
        let is_marked = self.tags.get(tag).is_some_and(|(digest, _)| self.marked.contains(digest));
        is_marked && self.pushed_unix_ms.get(tag).is_some_and(|pushed| *pushed > unix_ms)
    }

    /// Whether a tag was pushed after this time. If the time is unknown, a projection mark decides.
    pub(super) fn was_pushed_since(&self, tag: &Tag, unix_ms: u64) -> bool {
        if unix_ms == 0 {
            return self.tags.get(tag).is_some_and(|(digest, _)| self.marked.contains(digest));
        }
        self.pushed_unix_ms(tag) >= unix_ms
    }

    /// When a tag was pushed, according to its row.
    pub(super) fn pushed_unix_ms(&self, tag: &Tag) -> u64 {
        self.pushed_unix_ms.get(tag).copied().unwrap_or_default()
    }

    pub(super) async fn read(metadata: &dyn MetadataStore, name: &RepositoryName) -> Result<Self> {
        let mut held = Self::default();
        held.read_marks(metadata, name).await?;
        let mut rows = metadata.rows(TagTable::in_repository(name), ROWS_AT_A_TIME);
        while let Some(((_, tag), row)) = rows.next().await? {
            held.tags.insert(tag.clone(), (row.target()?, row.version));
            held.pushed_unix_ms.insert(tag, row.stored_unix_ms());
        }
        let manifests =
            metadata.ids(ManifestTable::after(name, None), ROWS_AT_A_TIME).all().await?;
        held.manifests.extend(manifests.into_iter().map(|(_, digest)| digest));
        // A client may have deleted an image since the first check, and it must not come back.
        held.read_marks(metadata, name).await?;
        Ok(held)
    }

    async fn read_marks(
        &mut self,
        metadata: &dyn MetadataStore,
        name: &RepositoryName,
    ) -> Result<()> {
        let marks = ProjectionMark::all_of(metadata, name).await?;
        self.marked.extend(marks.iter().map(|mark| mark.digest));
        Ok(())
    }
}

impl LayoutMergePlan {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

pub(super) fn tag(entry: &Descriptor) -> Option<Tag> {
    entry.annotations.get(REFERENCE_NAME)?.parse().ok()
}

pub(super) fn without_tag(entry: &Descriptor) -> Descriptor {
    Descriptor { annotations: Annotations::new(), ..entry.clone() }
}

/// The changes that a plan made.
#[derive(Debug, Clone, Copy)]
pub(super) struct LayoutMergeResult {
    pub(super) manifests: usize,
    pub(super) tags: usize,
    pub(super) deleted_tags: usize,
    pub(super) blobs: usize,
    pub(super) damaged: usize,
    /// Whether the projector has to add something to the layout.
    pub(super) marked: bool,
}

impl LayoutMergeResult {
    pub(super) fn changed_rows(&self) -> bool {
        self.manifests + self.tags + self.deleted_tags > 0
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    impl RecordedContent {
        /// Notes when a tag was pushed.
        pub(in crate::image_layouts::rebuild) fn push_at(&mut self, tag: &str, unix_ms: u64) {
            self.pushed_unix_ms.insert(tag.parse().unwrap(), unix_ms);
        }
    }

    const ALL: [IndexOrigin; 3] =
        [IndexOrigin::Successor, IndexOrigin::Later, IndexOrigin::Unknown];

    pub(in crate::image_layouts::rebuild) fn digest(name: &str) -> Digest {
        Digest::sha256(name.as_bytes())
    }

    /// An index of `tag=manifest`, or of a manifest without a tag.
    pub(in crate::image_layouts::rebuild) fn index(entries: &[&str]) -> Vec<Descriptor> {
        let entry = |entry: &&str| {
            let (tag, manifest) = entry.rsplit_once('=').unwrap_or(("", entry));
            let annotations =
                (!tag.is_empty()).then(|| (REFERENCE_NAME.to_owned(), tag.to_owned()));
            let annotations = annotations.into_iter().collect();
            Descriptor {
                media_type: String::new(),
                digest: digest(manifest),
                size: 1,
                artifact_type: None,
                annotations,
            }
        };
        entries.iter().map(entry).collect()
    }

    /// Rows with these entries. Clients have changed the `marked` manifests since.
    pub(in crate::image_layouts::rebuild) fn held(
        entries: &[&str],
        marked: &[&str],
    ) -> RecordedContent {
        let index = index(entries);
        let tags =
            index.iter().filter_map(|entry| Some((tag(entry)?, (entry.digest, 1)))).collect();
        let manifests = index.iter().map(|entry| entry.digest).collect();
        RecordedContent {
            tags,
            manifests,
            marked: marked.iter().map(|name| digest(name)).collect(),
            ..RecordedContent::default()
        }
    }

    pub(in crate::image_layouts::rebuild) fn tags(plan: &LayoutMergePlan) -> Vec<(&str, Digest)> {
        plan.tags.iter().map(|(tag, digest)| (tag.as_str(), *digest)).collect()
    }

    #[test]
    fn an_index_that_rows_agree_with_changes_nothing() {
        for origin in ALL {
            assert!(
                merge(&index(&["v1=a", "v2=a", "b"]), &held(&["b", "v2=a", "v1=a"], &[]), origin)
                    .is_empty()
            );
        }
    }

    #[test]
    fn new_manifests_and_tags_are_taken_over() {
        for origin in ALL {
            let plan = merge(
                &index(&["v1=a", "new=b", "moved=b"]),
                &held(&["v1=a", "moved=a"], &[]),
                origin,
            );
            assert_eq!(
                plan.manifests.iter().map(|entry| entry.digest).collect::<Vec<_>>(),
                [digest("b"); 2]
            );
            assert_eq!(tags(&plan), [("moved", digest("b")), ("new", digest("b"))]);
        }
    }

    #[test]
    fn a_tag_that_is_missing_is_deleted_only_if_the_other_program_deleted_it() {
        for origin in ALL {
            let plan = merge(&index(&["v1=a"]), &held(&["v1=a", "v2=b"], &[]), origin);
            assert_eq!(plan.deleted.len(), usize::from(origin == IndexOrigin::Successor));
            assert_eq!(plan.unshown, [digest("b")]);
        }
    }

    #[test]
    fn what_clients_changed_last_is_not_undone() {
        for origin in ALL {
            // A tag was deleted, another was moved from `b` to `c`, and a third was pushed.
            let rows = held(&["moved=c", "b", "pushed=d"], &["a", "c", "d"]);
            assert!(merge(&index(&["deleted=a", "moved=b", "b"]), &rows, origin).is_empty());
        }
    }

    #[test]
    fn an_index_that_may_be_old_moves_no_tag_back() {
        for origin in ALL {
            let plan = merge(&index(&["v1=a", "b"]), &held(&["v1=b", "a"], &[]), origin);
            assert_eq!(plan.tags.len(), usize::from(origin != IndexOrigin::Unknown));
        }
    }
}
