//! The blobs that manifests list. They are removed from here as they are found.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use zot_graph::ManifestNeeds;
use zot_oci::Digest;

/// The blobs that manifests list and that were not found yet.
#[derive(Debug, Default)]
pub(super) struct ExpectedBlobs(BTreeMap<Digest, ExpectedBlob>);

#[derive(Debug)]
struct ExpectedBlob {
    /// The size according to the manifests; nothing if they disagree.
    size: Option<u64>,
    /// Whether the repository is damaged without the blob. Entries of indexes and non-distributable
    /// layers may be stored elsewhere.
    is_required: bool,
    /// The first image that needs it, for people.
    image: Arc<str>,
}

impl ExpectedBlobs {
    /// Adds what the manifest of an image lists.
    pub(super) fn add(&mut self, needs: &ManifestNeeds, image: &str) {
        let image: Arc<str> = image.into();
        let required = needs.blobs.iter().map(|blob| (blob, true));
        let optional = needs.optional.iter().chain(&needs.children).map(|blob| (blob, false));
        for (blob, is_required) in required.chain(optional) {
            let need = self.0.entry(blob.digest).or_insert_with(|| ExpectedBlob {
                size: Some(blob.size),
                is_required,
                image: image.clone(),
            });
            need.size = need.size.filter(|size| *size == blob.size);
            need.is_required |= is_required;
        }
    }

    pub(super) fn contains(&self, digest: &Digest) -> bool {
        self.0.contains_key(digest)
    }

    pub(super) fn digests(&self) -> impl Iterator<Item = Digest> + '_ {
        self.0.keys().copied()
    }

    /// Removes a found blob. Returns its size according to the manifests, and an image that needs
    /// it.
    pub(super) fn take(&mut self, digest: &Digest) -> (Option<u64>, Arc<str>) {
        self.0.remove(digest).map_or_else(|| (None, "".into()), |need| (need.size, need.image))
    }

    pub(super) fn forget(&mut self, found: &HashSet<Digest>) {
        self.0.retain(|digest, _| !found.contains(digest));
    }

    /// Required blobs that were not found, and an image that needs each.
    pub(super) fn missing(self) -> impl Iterator<Item = (Digest, Arc<str>)> {
        self.0
            .into_iter()
            .filter(|(_, need)| need.is_required)
            .map(|(digest, need)| (digest, need.image))
    }
}
