//! The manifests that name a digest, as a blob or as another manifest.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
};

use zot_oci::Digest;

use crate::manifest_facts::ManifestFacts;

/// For each digest, the manifests that name it. All images on one base name its layers, so a list
/// can be as long as the index.
#[derive(Debug, Default)]
pub(super) struct ManifestsByDigest {
    lists: BTreeMap<Digest, Vec<Arc<ManifestFacts>>>,
    /// The entries of lists that removals visited.
    #[cfg(test)]
    pub(super) visited: usize,
}

impl ManifestsByDigest {
    /// Adds a manifest to the lists of all digests that it names.
    pub(super) fn add(&mut self, manifest: &Arc<ManifestFacts>) {
        for named in manifest.names() {
            // Most blobs belong to one manifest, for which a list of one entry suffices.
            self.lists
                .entry(named)
                .or_insert_with(|| Vec::with_capacity(1))
                .push(Arc::clone(manifest));
        }
    }

    /// Removes manifests. Each list is scanned once for all of them.
    pub(super) fn remove(&mut self, manifests: &[Arc<ManifestFacts>]) {
        let named: BTreeSet<Digest> =
            manifests.iter().flat_map(|manifest| manifest.names()).collect();
        // Their addresses, because a comparison of digests would read every manifest in the lists.
        let gone: HashSet<*const ManifestFacts> = manifests.iter().map(Arc::as_ptr).collect();
        for digest in named {
            let Some(list) = self.lists.get_mut(&digest) else { continue };
            #[cfg(test)]
            {
                self.visited += list.len();
            }
            list.retain(|manifest| !gone.contains(&Arc::as_ptr(manifest)));
            if list.is_empty() {
                self.lists.remove(&digest);
            }
        }
    }

    /// The manifests that name a digest.
    pub(super) fn of(&self, digest: &Digest) -> &[Arc<ManifestFacts>] {
        self.lists.get(digest).map_or(&[], Vec::as_slice)
    }

    /// All digests that are named, in order.
    pub(super) fn digests(&self) -> impl Iterator<Item = &Digest> {
        self.lists.keys()
    }

    /// The digests that are named, in order, from `first` on.
    pub(super) fn digests_from(&self, first: Digest) -> impl Iterator<Item = &Digest> {
        self.lists.range(first..).map(|(digest, _)| digest)
    }
}
