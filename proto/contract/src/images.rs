//! The types of the role [`Images`](crate::Images).

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use zot_oci::{Descriptor, Digest, MediaType, Tag};

/// The most earlier values of tags in one response.
pub const PAST_TAGS_MAX: usize = 1000;

/// The most manifests that one call describes.
pub const DESCRIBED_MAX: usize = 100;

/// The largest manifest or config that is described, in bytes.
pub const DESCRIBED_BYTES_MAX: usize = 1 << 20;

/// The most bytes of manifests and configs in one response. Only a single image may exceed it.
pub const DESCRIPTIONS_BYTES_MAX: usize = 4 << 20;

/// The most referrers of one manifest that are described, and the most bytes of one of them. A
/// larger one comes without annotations.
pub const DESCRIBED_REFERRERS_MAX: usize = 500;
/// The most indexes of one manifest that are described.
pub const DESCRIBED_INDEXES_MAX: usize = 100;
/// The most bytes of a described referrer as JSON.
const DESCRIBED_REFERRER_BYTES_MAX: usize = 4 << 10;

/// A tag, with what is known about the image that it points to. Times are milliseconds since the
/// Unix epoch, and zero if they are unknown.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaggedImage {
    /// The tag.
    pub tag: Tag,
    /// The manifest that it points to.
    pub digest: Digest,
    /// When the tag was pointed there.
    pub pushed_unix_ms: u64,
    /// The user who did it; empty if unknown.
    pub pushed_by: String,
    /// How often the manifest was pulled, by any tag or by its digest.
    pub pulls: u64,
    /// When it was pulled last.
    pub pulled_unix_ms: u64,
    /// The user who did it; empty if unknown.
    pub pulled_by: String,
    /// Whether the push time is known, instead of estimated as after a rebuild.
    pub is_push_time_exact: bool,
    /// When an import, a restore or replication stored it here; zero if it was pushed here.
    pub arrived_unix_ms: u64,
    /// Whether the manifest stays without a tag. Only a list of manifests says so.
    pub is_pinned: bool,
}

impl TaggedImage {
    /// Describes a tag of which nothing else is known.
    pub fn new(tag: Tag, digest: Digest) -> Self {
        Self {
            tag,
            digest,
            pushed_unix_ms: 0,
            pushed_by: String::new(),
            pulls: 0,
            pulled_unix_ms: 0,
            pulled_by: String::new(),
            is_push_time_exact: false,
            arrived_unix_ms: 0,
            is_pinned: false,
        }
    }
}

/// An earlier value of a tag.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastTag {
    /// The tag.
    pub tag: Tag,
    /// The manifest that it pointed to.
    pub digest: Digest,
    /// When it was pushed, in milliseconds since the Unix epoch.
    pub pushed_unix_ms: u64,
    /// The user who pushed it; empty if unknown.
    pub pushed_by: String,
    /// When it was replaced or deleted.
    pub replaced_unix_ms: u64,
    /// The user who replaced or deleted it; empty if unknown.
    pub replaced_by: String,
    /// Whether the tag was deleted, instead of pointed to another manifest.
    pub was_deleted: bool,
}

/// The content of a manifest that an index needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedImage {
    /// Its media type.
    pub media_type: MediaType,
    /// Its bytes.
    pub manifest: Bytes,
    /// The bytes of its config; empty if it has none, or if the config is too large or absent.
    pub config: Bytes,
    /// The manifests that have it as their subject, the first one that was pushed first; at most
    /// [`DESCRIBED_REFERRERS_MAX`].
    pub referrers: Vec<Descriptor>,
    /// The indexes of the repository that list it; at most [`DESCRIBED_INDEXES_MAX`].
    pub indexes: Vec<Digest>,
    /// When an index that lists it was deleted last, as far as the registry remembers that;
    /// otherwise zero.
    pub index_deleted_unix_ms: u64,
}

impl DescribedImage {
    /// Returns the size of the description, in bytes.
    pub fn bytes(&self) -> usize {
        let referrers: usize = self.referrers.iter().map(Descriptor::json_bytes).sum();
        self.manifest.len() + self.config.len() + referrers
    }
}

/// Returns a referrer as an index needs it: without annotations if they are long.
pub fn described_referrer(referrer: Descriptor) -> Descriptor {
    if referrer.json_bytes() <= DESCRIBED_REFERRER_BYTES_MAX {
        return referrer;
    }
    Descriptor { annotations: Default::default(), ..referrer }
}
