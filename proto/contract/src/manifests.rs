//! The role that stores manifests.

use bytes::Bytes;
use zot_oci::{Digest, Manifest, ManifestReference, MediaType, RepositoryName, Tag};

use crate::{CallContext, RegistryError, Result};

/// The longest message of another site, in bytes.
pub const SITE_MESSAGE_BYTES_MAX: u64 = 64 << 10;

/// Stores, returns and deletes manifests and the tags that point to them.
///
/// # Contract
/// - A manifest, its tags and its entry in the list of referrers appear together or not at all.
/// - When a manifest is accepted, its config and layers are in the repository. The children of an
///   index may be absent.
/// - A manifest is returned with exactly the bytes that were pushed.
/// - A pushed manifest follows the specification and states the right size of each blob. One of an
///   upstream need not: see [`ManifestOrigin`].
/// - A tag is remembered as pushed by a client or copied from an upstream, according to
///   [`CallContext::is_internal`]. A copy leaves tags that a client pushed as they are, also if the
///   push comes while the copy is stored.
/// - Pushes to one tag happen one after another. Of concurrent pushes, the last one stays.
/// - The rule for a tag is checked in the same step that writes the tag. If concurrent pushes may
///   create a tag but not move it, exactly one of them creates it.
#[async_trait::async_trait]
pub trait Manifests: Send + Sync {
    /// Returns the properties of a manifest without its bytes.
    async fn stat_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<ManifestInfo>;

    /// Returns a manifest.
    async fn get_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<StoredManifest>;

    /// Stores a manifest and points its tags to it. If the rule of one tag forbids that, no tag is
    /// written, and the response is [`crate::RegistryError::TagExists`] or
    /// [`crate::RegistryError::TagUnknown`].
    async fn put_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        push: ManifestPush,
    ) -> Result<PushedManifest>;

    /// Deletes a tag or a manifest. A tag as reference removes only this tag. A digest removes the
    /// manifest with all its tags.
    ///
    /// Returns [`crate::RegistryError::ManifestReferenced`] while an index of the repository lists
    /// the manifest. Returns [`crate::RegistryError::ManifestTagged`] if the manifest has more than
    /// one tag and `collisions` is [`ManifestCollisionPolicy::Refused`].
    async fn delete_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
        collisions: ManifestCollisionPolicy,
    ) -> Result<()>;

    /// Responds to a message of another site about the changes of a repository. Only the nodes of
    /// sites read these messages. Returns nothing if this registry is not a site.
    async fn answer_site(
        &self,
        _cx: &CallContext,
        _repository: &RepositoryName,
        _message: Bytes,
    ) -> Result<Option<Bytes>> {
        Ok(None)
    }

    /// Lets clients have a new upstream image that would wait (`cooldown`), under all tags of the
    /// repository.
    ///
    /// Returns [`crate::RegistryError::NameUnknown`] if no upstream has the repository, which is
    /// always so without a pull-through cache.
    async fn accept_image(
        &self,
        _cx: &CallContext,
        repository: &RepositoryName,
        _digest: &Digest,
    ) -> Result<()> {
        Err(crate::RegistryError::NameUnknown { repository: repository.clone() })
    }
}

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
