//! The content that a manifest refers to.

use zot_oci::{Descriptor, Digest, Manifest, ManifestKind};

/// The content that a manifest refers to.
#[derive(Debug, Clone, Default)]
pub(crate) struct ManifestNeeds {
    /// The manifests of an index. A cache has only those that clients have pulled.
    pub(crate) children: Vec<Digest>,
    /// The config and the layers.
    pub(crate) blobs: Vec<Digest>,
    /// Blobs that a registry may lack: non-distributable layers, and those of BuildKit's cache.
    pub(crate) optional: Vec<Digest>,
    /// The image that this one is a signature or an SBOM of.
    pub(crate) subject: Option<Digest>,
}

impl ManifestNeeds {
    pub(crate) fn of(manifest: &Manifest) -> Self {
        let is_manifest = |child: &&Descriptor| {
            child.media_type.parse().is_ok_and(|found| ManifestKind::of(&found).is_some())
        };
        let digest = |content: &Descriptor| content.digest;
        let others = manifest.children.iter().filter(|child| !is_manifest(child));
        Self {
            children: manifest.children.iter().filter(is_manifest).map(digest).collect(),
            blobs: manifest.blobs.iter().map(digest).collect(),
            optional: manifest.non_distributable.iter().chain(others).map(digest).collect(),
            subject: manifest.subject.as_ref().map(digest),
        }
    }

    /// Returns all blobs, the optional ones last.
    pub(crate) fn all_blobs(&self) -> impl Iterator<Item = &Digest> {
        self.blobs.iter().chain(&self.optional)
    }
}
