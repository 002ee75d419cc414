//! Collects the listed parts of one repository into its record.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use zot_graph::ManifestNeeds;
use zot_oci::{Descriptor, Digest, Manifest, RepositoryName, Tag};
use zot_ports::{Result, blobs::BlobStore};

use super::{
    part::{FoundBytes, KeptBytes},
    record::{PushOrigin, RepositoryRecord, media_type},
};

/// The parts of a repository that have come so far.
pub(super) struct GatheredRepository {
    pub(super) name: RepositoryName,
    pub(super) blobs_of: Arc<dyn BlobStore>,
    pub(super) manifests: BTreeMap<Digest, (Descriptor, PushOrigin)>,
    pub(super) tags: BTreeMap<Digest, Vec<(Tag, PushOrigin)>>,
    pub(super) blobs: BTreeMap<Digest, Descriptor>,
    /// The content that manifests name, and whether they need it.
    named: HashMap<Digest, bool>,
    /// Whether some manifests are unknown, so that any blob may belong to them.
    has_unknown: bool,
    private_upstream: Option<String>,
}

impl GatheredRepository {
    pub(super) fn new(
        name: RepositoryName,
        blobs_of: Arc<dyn BlobStore>,
        private_upstream: Option<String>,
    ) -> Self {
        let (manifests, tags, blobs) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Self {
            name,
            blobs_of,
            manifests,
            tags,
            blobs,
            named: HashMap::new(),
            has_unknown: false,
            private_upstream,
        }
    }

    /// Notes the content that a manifest names. Larger manifests are not in the list.
    pub(super) fn note_needs(&mut self, content: &Descriptor, bytes: &KeptBytes) -> Result<()> {
        let parsed = match bytes.clone().find(&self.name, &content.digest)? {
            FoundBytes::InMemory(bytes) => {
                Manifest::parse_served(&media_type(content)?, &bytes).ok()
            }
            FoundBytes::Stored(_) => None,
        };
        let Some(needs) = parsed.as_ref().map(ManifestNeeds::of) else {
            self.has_unknown = true;
            return Ok(());
        };
        for other in needs.optional.iter().chain(&needs.children) {
            self.named.entry(other.digest).or_insert(false);
        }
        self.named.extend(needs.blobs.iter().map(|blob| (blob.digest, true)));
        Ok(())
    }

    pub(super) fn names(&self, blob: &Digest) -> bool {
        self.has_unknown || self.named.contains_key(blob)
    }

    pub(super) fn lacks_blobs(&self) -> bool {
        let is_there =
            |digest| self.blobs.contains_key(digest) || self.manifests.contains_key(digest);
        self.named.iter().any(|(digest, is_needed)| *is_needed && !is_there(digest))
    }

    pub(super) fn into_record(mut self) -> (RepositoryName, RepositoryRecord) {
        let mut entries = Vec::with_capacity(self.manifests.len());
        for (digest, (content, pushed)) in self.manifests {
            let tags = self.tags.remove(&digest).unwrap_or_default();
            if tags.is_empty() {
                entries.push(pushed.annotate(&content, None));
            }
            entries.extend(tags.into_iter().map(|(tag, of_tag)| {
                PushOrigin { is_pinned: pushed.is_pinned, ..of_tag }
                    .annotate(&content, Some(tag.as_str()))
            }));
        }
        let mut record = RepositoryRecord::new(entries, self.blobs.into_values().collect());
        record.private_upstream = self.private_upstream;
        (self.name, record)
    }
}
