//! The types of the role [`Manifests`](crate::Manifests).

use bytes::Bytes;
use zot_oci::{Digest, Manifest, MediaType, Tag};

use crate::{RegistryError, Result};

/// The longest message of another site, in bytes.
pub const SITE_MESSAGE_BYTES_MAX: u64 = 64 << 10;

/// A manifest that is being pushed.
#[derive(Debug, Clone)]
pub struct ManifestPush {
    /// The digest of `bytes`. The implementation checks it.
    pub digest: Digest,
    /// The tags that will point to the manifest, without repetition. Without tags, the manifest has
    /// only its digest.
    pub tags: Vec<TagPush>,
    /// Its media type.
    pub media_type: MediaType,
    /// Its bytes, which are stored unchanged.
    pub bytes: Bytes,
    /// Its origin. This decides which rules it has to follow.
    pub origin: ManifestOrigin,
    /// Its push at the registry that it comes from, in an import or a restore. No request of a
    /// client has one.
    pub original: Option<OriginalPush>,
}

/// The push of an image at the registry that it comes from. Retention goes by its time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OriginalPush {
    /// Its time, in milliseconds since the Unix epoch. A time in the future is unknown.
    pub unix_ms: u64,
    /// Whether that registry knew the time, instead of estimating it.
    pub is_exact: bool,
    /// Whether clients pin the image by its digest, so that it stays without a tag.
    pub is_pinned: bool,
}

impl ManifestPush {
    /// Reads the manifest by the rules for its origin.
    pub fn parse(&self) -> Result<Manifest> {
        let parse = match self.origin {
            ManifestOrigin::Client => Manifest::parse,
            ManifestOrigin::Registry => Manifest::parse_served,
        };
        parse(&self.media_type, &self.bytes)
            .map_err(|reason| RegistryError::ManifestInvalid { reason })
    }
}

/// The origin of a manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ManifestOrigin {
    /// A client pushes it. It has to follow the specification.
    Client,
    /// An upstream serves it. Its faults are kept: clients pull it there as it is, and its digest
    /// allows no repair.
    Registry,
}

/// A tag that a push writes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TagPush {
    /// The tag.
    pub tag: Tag,
    /// The permitted change to the tag.
    pub rule: TagRule,
}

/// The permitted change to a tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TagRule {
    /// Create or move the tag.
    Any,
    /// Only create the tag. If it exists, the push fails, even if the tag already points to the
    /// same manifest.
    New,
    /// Only move the tag. If it does not exist, the push fails.
    Existing,
}

impl From<Tag> for TagPush {
    fn from(tag: Tag) -> Self {
        Self { tag, rule: TagRule::Any }
    }
}

/// Whether a manifest with more than one tag may be deleted by its digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ManifestCollisionPolicy {
    /// The manifest and all its tags are deleted.
    Accepted,
    /// The deletion fails.
    Refused,
}

/// The result of pushing a manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PushedManifest {
    /// The digest of its subject, if it has one. The registry then lists the manifest as a
    /// referrer.
    pub subject: Option<Digest>,
    /// A remark on the result for the client, as a sentence.
    pub warning: Option<String>,
}

/// The properties of a manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ManifestInfo {
    /// Its digest.
    pub digest: Digest,
    /// Its media type.
    pub media_type: MediaType,
    /// Its size in bytes.
    pub size: u64,
    /// When it was stored here; for a tag, when the tag was pointed to it. In milliseconds since
    /// the Unix epoch, if known. A manifest that is not stored yet has the upstream's time.
    pub modified_unix_ms: Option<u64>,
    /// Whether a client pushed it here, as far as known; for a tag, whether a client pointed it
    /// here. It was not copied from an upstream then.
    pub is_pushed: bool,
    /// An index that lists it, if the manifest comes from an upstream and is not stored yet.
    /// Descriptions name the indexes of stored ones.
    pub listed_by: Option<Digest>,
    /// A remark on the image for the client, as a sentence.
    pub warning: Option<String>,
}

/// A manifest as it was pushed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredManifest {
    /// Its properties.
    pub info: ManifestInfo,
    /// Its bytes.
    pub bytes: Bytes,
}
