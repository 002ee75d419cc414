//! Compares an `index.json` that this registry wrote to a bucket with the rows: whether they know
//! it, and whether they explain its entries.

use std::collections::HashSet;

use zot_oci::{Descriptor, Digest};
use zot_ports::metadata::TableRow;

use crate::{
    image_layouts::index::{LayoutIndex, digest_and_tag},
    tables::RepositoryTable,
};

/// How closely an index is compared with the rows, if this registry wrote it into a bucket.
#[derive(Debug, Clone, Copy)]
pub(crate) enum IndexComparisonDepth<'a> {
    /// The rows have everything in an index that they know.
    Quick,
    /// Each entry is looked for. A copy of the metadata that was made while clients pushed may know
    /// an index and lack its images.
    Thorough,
    /// The same, with what was just read from the rows. So it costs nothing if they explain
    /// everything.
    With(&'a LayoutIndex, &'a HashSet<Digest>),
}

/// An index that another tool may have changed.
#[derive(Debug, Default)]
pub(super) struct ChangedIndex {
    pub(super) manifests: Vec<Descriptor>,
    /// The number of entries that are not descriptors.
    pub(super) unusable: usize,
    pub(super) seal: String,
    pub(super) as_of_unix_ms: u64,
    /// The host of the private upstream from which the repository has content.
    pub(super) private_upstream: Option<String>,
    /// Whether the file is an index at all.
    pub(super) is_readable: bool,
}

/// How new an index in a bucket is, compared with the rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IndexFreshness {
    /// A process wrote it that had paused, or one died before it wrote the next.
    Older,
    /// It is the last one that the rows know.
    Last,
    /// The repository was removed since, and perhaps created again. Or the rows are older than the
    /// repository.
    Removed,
    /// The rows do not know it: they are older, or an older release wrote it.
    Newer,
}

impl ChangedIndex {
    /// Whether another tool wrote the index, and it lists nothing.
    pub(super) fn is_without_manifests(&self) -> bool {
        self.is_readable && self.seal.is_empty() && self.manifests.is_empty() && self.unusable == 0
    }
}

impl IndexFreshness {
    pub(super) fn compare(found: &ChangedIndex, home: Option<&TableRow<RepositoryTable>>) -> Self {
        let Some(home) = home else { return Self::Removed };
        match &home.index {
            None if found.as_of_unix_ms <= home.created_unix_ms => Self::Removed,
            None => Self::Newer,
            Some(agreed) if agreed.seal == found.seal => Self::Last,
            Some(agreed)
                if found.as_of_unix_ms > 0 && found.as_of_unix_ms < agreed.as_of_unix_ms =>
            {
                Self::Older
            }
            Some(_) => Self::Newer,
        }
    }
}

impl IndexComparisonDepth<'_> {
    /// Whether the rows explain everything in the last index that they know.
    pub(super) fn explains(self, found: &[Descriptor]) -> bool {
        let (index, marked) = match self {
            Self::Quick => return true,
            Self::Thorough => return false,
            Self::With(index, marked) => (index, marked),
        };
        let entries: HashSet<_> = index.entries().collect();
        let mut lacking = found
            .iter()
            .map(digest_and_tag)
            .filter(|(digest, tag)| !entries.contains(&(*digest, *tag)) && !marked.contains(digest))
            .peekable();
        if lacking.peek().is_none() {
            return true;
        }
        // A tag that was moved has a mark for the manifest to which it points now. A manifest
        // without tags may have got one.
        let moved: HashSet<_> = entries
            .iter()
            .filter(|(digest, _)| marked.contains(digest))
            .filter_map(|(_, tag)| *tag)
            .collect();
        let there: HashSet<_> = entries.iter().map(|(digest, _)| *digest).collect();
        lacking.all(|(digest, tag)| {
            there.contains(&digest) && tag.is_none_or(|tag| moved.contains(tag))
        })
    }
}
