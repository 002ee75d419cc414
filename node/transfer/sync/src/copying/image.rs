//! Copies one image: its manifests, blobs and referrers.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{SystemTime, UNIX_EPOCH},
};

use parking_lot::Mutex;
use zot_contract::{
    CallContext, ManifestOrigin, ManifestPush, RegistryError, Result, StoredManifest,
};
use zot_oci::{Digest, Manifest, ManifestKind, ManifestReference, RepositoryName, Tag};

use super::{
    platforms::PlatformFilter,
    referrer_polling::is_lookup_due,
    signed::{has_signature_tag, is_signed},
    unfinished_copies::UnfinishedCopies,
};
use crate::{
    failure::UpstreamFailure,
    images::UpstreamImages,
    upstream::{Sources, UpstreamDeadlines, UpstreamRepository},
};

/// The most manifests of one image, and the most referrers.
const MANIFESTS_MAX: usize = 1024;
/// The copies of images of one repository.
pub(super) struct ImageCopies<'a> {
    pub(super) images: &'a Arc<UpstreamImages>,
    pub(super) repository: &'a RepositoryName,
    pub(super) sources: Sources,
    pub(super) source: &'a UpstreamRepository,
    /// The tags of cosign's signatures, attestations and SBOMs, by the image that they belong to.
    pub(super) attached: HashMap<Digest, Vec<Tag>>,
    /// When the tags of the repository were examined before.
    pub(super) checked_at: SystemTime,
    /// When each tag was pointed to its image here, as far as that is known.
    pub(super) arrivals: HashMap<Tag, SystemTime>,
    /// The manifests of images that are here whose referrers this copy has looked for. Several tags
    /// often lead to one image.
    pub(super) seen: Mutex<HashSet<Digest>>,
    /// The platforms of indexes that are copied.
    pub(super) platforms: PlatformFilter,
    /// Whether the schedule asks for the copy. Then it leaves the last requests that the registry
    /// allows to clients, and does not restore what clients deleted here.
    pub(super) is_scheduled: bool,
    pub(super) unfinished: &'a UnfinishedCopies,
    pub(super) bytes: AtomicU64,
}

/// The result for one tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TagCopyOutcome {
    /// The image was copied.
    Copied,
    /// It is here.
    Unchanged,
    /// It is here, and the registry allows so few requests that new referrers were not looked for.
    Postponed,
    /// It is not signed, and only signed ones are copied.
    Unsigned,
    /// A client pushed another image under this tag here, which stays. Or a client deleted the tag
    /// here, and the upstream only has a copy of it.
    Pushed,
    /// The upstream does not have the tag, or no longer.
    Absent,
    /// The tag leads to an index of referrers. This registry lists referrers itself.
    ListsReferrers,
    /// The tag leads to a new image, which waits. The one before stays here.
    Waiting,
}

/// The image of a tag there, compared with the one here.
enum TagComparison {
    Pushed,
    /// The image is here, with these manifests.
    Here(Vec<Digest>),
    ListsReferrers,
    New(StoredManifest),
    /// The image waits. The one that is here has these manifests.
    Waiting(Vec<Digest>),
}

impl ImageCopies<'_> {
    /// Copies the image of a tag with its referrers, unless it is here.
    pub(super) async fn copy(&self, tag: &Tag) -> Result<TagCopyOutcome> {
        let checked_at = self.unfinished.begin(self.repository, tag, self.checked_at);
        let outcome = self.copy_since(tag, checked_at).await?;
        if outcome != TagCopyOutcome::Postponed {
            self.unfinished.end(self.repository, tag);
        }
        Ok(outcome)
    }

    /// Copies the image of a tag. If it is here, it had all its referrers at `checked_at`.
    async fn copy_since(&self, tag: &Tag, checked_at: SystemTime) -> Result<TagCopyOutcome> {
        let found = match self.find(tag).await {
            Err(RegistryError::ManifestUnknown { .. }) => return Ok(TagCopyOutcome::Absent),
            found => found?,
        };
        match found {
            TagComparison::Pushed => Ok(TagCopyOutcome::Pushed),
            TagComparison::ListsReferrers => Ok(TagCopyOutcome::ListsReferrers),
            TagComparison::Here(manifests) => {
                self.copy_attached(&manifests).await?;
                self.copy_new_referrers(&manifests, tag, checked_at).await
            }
            TagComparison::Waiting(manifests) => {
                // Clients still get the image that is here, and may need its new signatures.
                self.copy_attached(&manifests).await?;
                self.copy_new_referrers(&manifests, tag, checked_at).await?;
                Ok(TagCopyOutcome::Waiting)
            }
            TagComparison::New(manifest) if !self.permits(&manifest.info.digest).await? => {
                Ok(TagCopyOutcome::Unsigned)
            }
            TagComparison::New(manifest) => {
                // It has no referrers here yet.
                self.unfinished.begin(self.repository, tag, UNIX_EPOCH);
                let manifests = self.copy_dependencies(&manifest).await?;
                // Before the tag, so that clients who verify signatures find them.
                let attached = self.copy_everything_attached(&manifests).await;
                self.put(manifest, Some(tag)).await?;
                attached.map(|()| TagCopyOutcome::Copied)
            }
        }
    }

    async fn find(&self, tag: &Tag) -> Result<TagComparison> {
        let reference = ManifestReference::Tag(tag.clone());
        let here = match self
            .images
            .registry
            .get_manifest(&CallContext::internal(), self.repository, &reference)
            .await
        {
            Ok(here) if here.info.is_pushed => return Ok(TagComparison::Pushed),
            Ok(here) => Some(here),
            Err(RegistryError::ManifestUnknown { .. } | RegistryError::NameUnknown { .. }) => None,
            Err(error) => return Err(error),
        };
        let to_error = |failure: UpstreamFailure| failure.into_error(|| self.unknown(&reference));
        let (digest, fetched) = match self
            .source
            .digest(&reference, UpstreamDeadlines::scheduled())
            .await
            .map_err(to_error)?
        {
            Some(digest) => (digest, None),
            None => {
                let manifest = self.fetch(&reference).await?;
                (manifest.info.digest, Some(manifest))
            }
        };
        if here.is_none() && self.is_scheduled {
            let patience = UpstreamDeadlines::scheduled();
            let is_deleted = self.images.is_copy_of_deleted(
                self.source,
                self.repository,
                &reference,
                &digest,
                patience,
            );
            if is_deleted.await.map_err(to_error)? {
                return Ok(TagComparison::Pushed);
            }
        }
        if let Some(here) = here.filter(|here| here.info.digest == digest)
            && let Some(manifests) = self.complete_manifests(here).await?
        {
            return Ok(TagComparison::Here(manifests));
        }
        if self.unfinished.lists_referrers(&digest) {
            return Ok(TagComparison::ListsReferrers);
        }
        match self.images.hold_back(self.source, self.repository, tag, &digest).await {
            Ok(None) => {}
            Ok(Some(former)) => {
                let manifests = self.complete_manifests(former).await?;
                return Ok(TagComparison::Waiting(manifests.unwrap_or_default()));
            }
            Err(UpstreamFailure::TooNew { .. }) => return Ok(TagComparison::Waiting(Vec::new())),
            Err(failure) => return Err(to_error(failure)),
        }
        let manifest = match fetched {
            Some(manifest) => manifest,
            None => self.fetch(&digest.into()).await?,
        };
        if may_list_referrers(tag)
            && parse(&manifest).is_ok_and(|parsed| is_list_of_referrers(&parsed, &digest, tag))
        {
            self.unfinished.note_list_of_referrers(digest);
            return Ok(TagComparison::ListsReferrers);
        }
        Ok(TagComparison::New(manifest))
    }

    /// Fetches a manifest.
    async fn fetch(&self, reference: &ManifestReference) -> Result<StoredManifest> {
        let upstream = &self.source.upstream;
        if let Some(allowance) =
            upstream.allowance().filter(|allowance| self.is_scheduled && allowance.is_low())
        {
            let reason = format!(
                "{} allows {} more requests, which are left to clients",
                upstream.name, allowance.left
            );
            return Err(UpstreamFailure::unavailable(reason).into_error(|| self.unknown(reference)));
        }
        let fetched = self.source.manifest(reference, UpstreamDeadlines::scheduled()).await;
        fetched.map_err(|failure| failure.into_error(|| self.unknown(reference)))
    }

    /// Returns the digests of all manifests of an image, if it is here as far as the upstream has
    /// it.
    async fn complete_manifests(&self, top: StoredManifest) -> Result<Option<Vec<Digest>>> {
        let is_sparse = self.unfinished.is_sparse(&top.info.digest);
        let (mut all, mut left) = (Vec::new(), vec![top]);
        while let Some(manifest) = left.pop() {
            all.push(manifest.info.digest);
            for child in self.children(&manifest)? {
                match self.stored(&child).await? {
                    Some(child) => left.push(child),
                    None if is_sparse => {}
                    None => return Ok(None),
                }
            }
        }
        Ok(Some(all))
    }

    /// The manifests that an index lists and that are copied. Indexes of build tools list blobs
    /// too.
    fn children(&self, manifest: &StoredManifest) -> Result<Vec<Digest>> {
        let is_manifest = |media_type: &str| {
            media_type.parse().is_ok_and(|media_type| ManifestKind::of(&media_type).is_some())
        };
        let children = parse(manifest)?.children;
        let wanted = self.platforms.of_index(&manifest.bytes, &children).into_iter();
        Ok(wanted
            .filter(|child| is_manifest(&child.media_type))
            .map(|child| child.digest)
            .collect())
    }

    async fn stored(&self, digest: &Digest) -> Result<Option<StoredManifest>> {
        match self
            .images
            .registry
            .get_manifest(&CallContext::internal(), self.repository, &(*digest).into())
            .await
        {
            Ok(stored) => Ok(Some(stored)),
            Err(RegistryError::ManifestUnknown { .. } | RegistryError::NameUnknown { .. }) => {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Stores everything that a manifest needs, but not the manifest itself. Returns the digests of
    /// all manifests, its own too.
    async fn copy_dependencies(&self, top: &StoredManifest) -> Result<Vec<Digest>> {
        let (mut new, mut all, mut next) =
            (Vec::new(), vec![top.info.digest], VecDeque::from([(top.clone(), false)]));
        while let Some((manifest, is_here)) = next.pop_front() {
            for child in self
                .children(&manifest)?
                .into_iter()
                .filter(|child| !all.contains(child))
                .collect::<Vec<_>>()
            {
                if all.len() >= MANIFESTS_MAX {
                    return Err(UpstreamFailure::unavailable(format!(
                        "the image has more than {MANIFESTS_MAX} manifests"
                    ))
                    .into_error(|| self.unknown(&child.into())));
                }
                let found = match self.stored(&child).await? {
                    Some(stored) => (stored, true),
                    None => match self.fetch(&child.into()).await {
                        Ok(fetched) => (fetched, false),
                        // A registry need not have every platform of an index.
                        Err(RegistryError::ManifestUnknown { .. }) => {
                            self.unfinished.note_sparse(top.info.digest);
                            continue;
                        }
                        Err(error) => return Err(error),
                    },
                };
                all.push(child);
                next.push_back(found);
            }
            if !is_here {
                new.push(manifest);
            }
        }
        // All blobs come first: garbage collection soon removes a manifest that no tag leads to,
        // and the blobs of the others may take hours.
        for manifest in &new {
            self.copy_blobs(manifest).await?;
        }
        // Children go first, so that an index is never here without them.
        while let Some(manifest) = new.pop() {
            if !new.is_empty() {
                self.put(manifest, None).await?;
            }
        }
        Ok(all)
    }

    async fn copy_blobs(&self, manifest: &StoredManifest) -> Result<()> {
        for blob in parse(manifest)?.blobs {
            if self
                .images
                .registry
                .stat_blob(&CallContext::internal(), self.repository, &blob.digest)
                .await
                .is_err()
            {
                self.images.ensure_blob(self.repository, &blob.digest, &self.sources).await?;
                self.bytes.fetch_add(blob.size, Ordering::Relaxed);
            }
        }
        Ok(())
    }

    async fn put(&self, manifest: StoredManifest, tag: Option<&Tag>) -> Result<()> {
        let StoredManifest { info, bytes } = manifest;
        if let Some(tag) = tag {
            self.images.moves(self.repository, tag, &self.source.upstream.name, info.digest);
        }
        let tags = tag.cloned().map(Into::into).into_iter().collect();
        let push = ManifestPush {
            digest: info.digest,
            tags,
            media_type: info.media_type,
            bytes,
            origin: ManifestOrigin::Registry,
            original: None,
        };
        let stored = self
            .images
            .registry
            .put_manifest(&CallContext::internal(), self.repository, push)
            .await;
        stored.inspect_err(|error| self.images.flights.room.note_refusal(error)).map(drop)
    }

    /// Copies signatures, SBOMs and whatever else refers to the manifests of a new image.
    async fn copy_everything_attached(&self, manifests: &[Digest]) -> Result<()> {
        self.copy_attached(manifests).await?;
        for digest in manifests {
            self.copy_referrers(*digest).await?;
        }
        Ok(())
    }

    /// Copies what refers to an image that is here since `checked_at`, if it is time to look for
    /// that.
    async fn copy_new_referrers(
        &self,
        manifests: &[Digest],
        tag: &Tag,
        checked_at: SystemTime,
    ) -> Result<TagCopyOutcome> {
        let (arrived, now) = (self.arrivals.get(tag).copied(), SystemTime::now());
        for digest in manifests {
            if !is_lookup_due(digest, arrived, checked_at, now) {
                continue;
            }
            if self.is_scheduled
                && self.source.upstream.allowance().is_some_and(|allowance| allowance.is_low())
            {
                return Ok(TagCopyOutcome::Postponed);
            }
            if self.seen.lock().insert(*digest) {
                self.copy_referrers(*digest).await?;
            }
        }
        Ok(TagCopyOutcome::Unchanged)
    }

    /// Copies what cosign keeps under tags with the digests of these manifests.
    async fn copy_attached(&self, manifests: &[Digest]) -> Result<()> {
        let attached: Vec<&Tag> =
            manifests.iter().filter_map(|digest| self.attached.get(digest)).flatten().collect();
        for tag in attached {
            match self.find(tag).await {
                // An ordinary image is no signature, whatever its tag.
                Ok(TagComparison::New(manifest))
                    if self.may_be_attached(&manifest, tag).await? =>
                {
                    self.copy_dependencies(&manifest).await?;
                    self.put(manifest, Some(tag)).await?;
                }
                Ok(_) | Err(RegistryError::ManifestUnknown { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Copies the referrers of a manifest, and theirs.
    async fn copy_referrers(&self, subject: Digest) -> Result<()> {
        let (mut seen, mut next) = (HashSet::from([subject]), vec![subject]);
        while let Some(subject) = next.pop() {
            let patience = UpstreamDeadlines::scheduled();
            let listed = if self.is_scheduled {
                self.images.referrers(self.source, self.repository, &subject, patience).await
            } else {
                self.source.referrers(&subject, patience).await
            };
            let listed = match listed {
                Err(UpstreamFailure::Absent) => Vec::new(),
                listed => listed
                    .map_err(|failure| failure.into_error(|| self.unknown(&subject.into())))?,
            };
            for referrer in listed {
                if seen.len() >= MANIFESTS_MAX || !seen.insert(referrer.digest) {
                    continue;
                }
                next.push(referrer.digest);
                if self.stored(&referrer.digest).await?.is_none() {
                    match self.fetch(&referrer.digest.into()).await {
                        Ok(manifest) => {
                            self.copy_dependencies(&manifest).await?;
                            self.put(manifest, None).await?;
                        }
                        Err(RegistryError::ManifestUnknown { .. }) => {}
                        Err(error) => return Err(error),
                    }
                }
            }
        }
        Ok(())
    }

    /// Whether an image may be copied: all may, unless only signed ones are wanted.
    async fn permits(&self, digest: &Digest) -> Result<bool> {
        if !self.source.upstream.only_signed {
            return Ok(true);
        }
        let unknown =
            |failure: UpstreamFailure| failure.into_error(|| self.unknown(&(*digest).into()));
        // The list of tags shows whether to check.
        if self.attached.contains_key(digest)
            && has_signature_tag(self.source, digest, UpstreamDeadlines::scheduled())
                .await
                .map_err(unknown)?
        {
            return Ok(true);
        }
        is_signed(self.source, digest, UpstreamDeadlines::scheduled()).await.map_err(unknown)
    }

    /// Whether a manifest under a tag of cosign may be copied: if only signed images are wanted, it
    /// belongs to another one or is signed itself.
    async fn may_be_attached(&self, manifest: &StoredManifest, tag: &Tag) -> Result<bool> {
        let digest = &manifest.info.digest;
        Ok(parse(manifest)?.attached_to(digest, tag).is_some() || self.permits(digest).await?)
    }

    fn unknown(&self, reference: &ManifestReference) -> RegistryError {
        RegistryError::ManifestUnknown {
            repository: self.repository.clone(),
            reference: reference.clone(),
        }
    }
}

fn parse(manifest: &StoredManifest) -> Result<Manifest> {
    Manifest::parse_served(&manifest.info.media_type, &manifest.bytes)
        .map_err(|reason| RegistryError::ManifestInvalid { reason })
}

/// Whether a manifest is an index of the referrers of another one.
fn is_list_of_referrers(manifest: &Manifest, digest: &Digest, tag: &Tag) -> bool {
    manifest.kind == ManifestKind::Index
        && (manifest.attached_to(digest, tag).is_some()
            || is_shortened(tag) && manifest.is_attachment())
}

/// Whether clients may keep a list of referrers under a tag.
fn may_list_referrers(tag: &Tag) -> bool {
    tag.digest_in_name().is_some() || is_shortened(tag)
}

/// Whether a tag is the beginning of a SHA-512 digest. The whole digest is too long for a tag.
fn is_shortened(tag: &Tag) -> bool {
    let value = tag.as_str().strip_prefix("sha512-");
    value.is_some_and(|value| {
        value.len() == 64 && value.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}
