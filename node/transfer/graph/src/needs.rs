//! The edges of the graph. Nothing here does I/O.

use bytes::Bytes;
use zot_contract::{ManifestOrigin, ManifestPush, StoredManifest};
use zot_oci::{Descriptor, Digest, Manifest, ManifestKind, MediaType, Tag};

use crate::error::GraphError;

/// The content that a manifest refers to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ManifestNeeds {
    /// The manifests that an index lists. A registry may lack some (a sparse index).
    pub children: Vec<Descriptor>,
    /// The config and the layers. A registry accepts the manifest only if it has them.
    pub blobs: Vec<Descriptor>,
    /// Blobs that a registry may lack, and that are copied if it has them: non-distributable layers,
    /// and the blobs that an index lists, as in BuildKit's cache.
    pub optional: Vec<Descriptor>,
    /// The manifest that this one refers to. A copy does not follow this edge.
    pub subject: Option<Digest>,
}

impl ManifestNeeds {
    /// Returns what a manifest needs.
    pub fn of(manifest: &Manifest) -> Self {
        let is_manifest = |entry: &Descriptor| {
            entry.media_type.parse().is_ok_and(|found| ManifestKind::of(&found).is_some())
        };
        let (children, listed_blobs): (Vec<_>, Vec<_>) =
            manifest.children.iter().cloned().partition(is_manifest);
        Self {
            children,
            blobs: manifest.blobs.clone(),
            optional: manifest.non_distributable.iter().cloned().chain(listed_blobs).collect(),
            subject: manifest.subject.as_ref().map(|subject| subject.digest),
        }
    }

    /// Returns all blobs, the optional ones last.
    pub fn all_blobs(&self) -> impl Iterator<Item = &Descriptor> {
        self.blobs.iter().chain(&self.optional)
    }

    /// Returns all blobs and child manifests.
    pub fn all_parts(&self) -> impl Iterator<Item = &Descriptor> {
        self.all_blobs().chain(&self.children)
    }
}

/// Returns the tags under which cosign keeps the signatures, attestations and SBOMs of a manifest.
/// There are none if the digest is too long for a tag.
pub fn cosign_tags(subject: &Digest) -> Vec<Tag> {
    let name = subject.to_string().replace(':', "-");
    ["sig", "att", "sbom"].iter().filter_map(|kind| format!("{name}.{kind}").parse().ok()).collect()
}

/// A manifest whose bytes match its digest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GraphManifest {
    /// Its digest.
    pub digest: Digest,
    /// Its media type.
    pub media_type: MediaType,
    /// Its bytes.
    pub bytes: Bytes,
    /// The content that it refers to.
    pub needs: ManifestNeeds,
    /// The tags that a copy points to it.
    pub tags: Vec<Tag>,
}

impl GraphManifest {
    /// Verifies and parses a manifest, as leniently as one that an upstream serves.
    pub fn new(digest: Digest, media_type: MediaType, bytes: Bytes) -> Result<Self, GraphError> {
        let found = Digest::of(digest.algorithm(), &bytes);
        if found != digest {
            return Err(GraphError::DigestMismatch { expected: digest, found });
        }
        let parsed = Manifest::parse_served(&media_type, &bytes)
            .map_err(|reason| GraphError::InvalidManifest { digest, reason })?;
        Ok(Self { digest, media_type, bytes, needs: ManifestNeeds::of(&parsed), tags: Vec::new() })
    }

    /// Adds a tag that a copy points to the manifest.
    pub fn tagged(mut self, tag: Tag) -> Self {
        self.tags.push(tag);
        self
    }

    /// Returns the push that stores the manifest with its tags.
    pub fn to_push(&self) -> ManifestPush {
        ManifestPush {
            digest: self.digest,
            tags: self.tags.iter().cloned().map(Into::into).collect(),
            media_type: self.media_type.clone(),
            bytes: self.bytes.clone(),
            origin: ManifestOrigin::Registry,
            original: None,
        }
    }
}

impl TryFrom<StoredManifest> for GraphManifest {
    type Error = GraphError;

    fn try_from(StoredManifest { info, bytes }: StoredManifest) -> Result<Self, GraphError> {
        // A copy, because the bytes may keep the whole buffer of a connection in memory.
        Self::new(info.digest, info.media_type, Bytes::copy_from_slice(&bytes))
    }
}
