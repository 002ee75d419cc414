//! The removals that a dry run of garbage collection plans for a repository.

use std::collections::{HashMap, HashSet, hash_map::Entry};

use zot_oci::{Digest, RepositoryName};

/// Why garbage collection removes content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RemovalReason {
    /// A client deleted the manifest.
    Deleted,
    /// No tag points to the manifest, and no index lists it (`deleteUntagged`).
    Untagged,
    /// The subject of the manifest is gone (`deleteReferrers`).
    SubjectGone,
    /// No manifest needs the blob.
    Unused,
}

/// Content that garbage collection removes from a repository.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedRemoval {
    /// The repository.
    pub repository: RepositoryName,
    /// The manifest or blob.
    pub digest: Digest,
    /// Whether it is a manifest.
    pub is_manifest: bool,
    /// Why it goes.
    pub reason: RemovalReason,
    /// The time from which it may be removed, in milliseconds since the Unix epoch.
    pub due_unix_ms: u64,
    /// The bytes that become free. A blob that several repositories have counts where it goes last,
    /// and not at all if one of them keeps it.
    pub bytes: u64,
}

/// The planned removals of a repository.
#[derive(Default)]
pub(super) struct RepositoryPlan {
    pub(super) removals: Vec<PlannedRemoval>,
    /// The number of each removal, by its digest and whether it is a manifest.
    numbers: HashMap<(Digest, bool), usize>,
    /// The manifests that have tags, if tags are going to be removed. Otherwise, those that have
    /// tags now.
    pub(super) tagged: Option<HashSet<Digest>>,
}

impl RepositoryPlan {
    /// An empty plan for a repository in which only these manifests have tags.
    pub(super) fn with_tagged(manifests: impl IntoIterator<Item = Digest>) -> Self {
        Self { tagged: Some(manifests.into_iter().collect()), ..Self::default() }
    }

    /// Notes that a manifest loses its last tag.
    pub(super) fn untag(&mut self, manifest: &Digest) {
        if let Some(tagged) = &mut self.tagged {
            tagged.remove(manifest);
        }
    }

    /// The time at which a manifest is removed, if the plan removes it.
    pub(super) fn manifest_goes_at(&self, manifest: &Digest) -> Option<u64> {
        self.numbers.get(&(*manifest, true)).map(|number| self.removals[*number].due_unix_ms)
    }

    /// Adds a removal. Content with several candidates goes when the first of them is due.
    pub(super) fn add(&mut self, removal: PlannedRemoval) {
        match self.numbers.entry((removal.digest, removal.is_manifest)) {
            Entry::Occupied(known) => {
                let known = &mut self.removals[*known.get()];
                if removal.due_unix_ms < known.due_unix_ms {
                    *known = removal;
                }
            }
            Entry::Vacant(new) => {
                new.insert(self.removals.len());
                self.removals.push(removal);
            }
        }
    }
}
