//! Decides whether the image of a tag is copied, and copies it with its attachments.

mod graph;

use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, atomic::AtomicU64},
    time::{SystemTime, UNIX_EPOCH},
};

use parking_lot::Mutex;
use zot_contract::{CallContext, RegistryError, Result, StoredManifest};
use zot_graph::{
    CopyReport, GraphManifest, GraphOptions, OmissionReason, RegistryRepository, RootWrite,
    copy_attachments, copy_graph, walk_graph,
};
use zot_oci::{Descriptor, Digest, Manifest, ManifestKind, ManifestReference, RepositoryName, Tag};
use zot_registry_client::RequestDeadlines;

use self::graph::UpstreamGraph;
use super::{
    platforms::PlatformFilter, referrer_polling::is_lookup_due, unfinished_copies::UnfinishedCopies,
};
use crate::{
    failure::UpstreamFailure,
    images::{UpstreamImages, signed::has_signature_tag},
    upstream::{Sources, UpstreamRepository},
};

/// The parts of one image that are fetched at a time. Several images are copied at once, and clients
/// need connections too.
const PARTS_AT_A_TIME: usize = 1;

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
    /// here, and the upstream only has a copy of it. Or the tag is immutable here.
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
    /// The image is here, with these manifests. Its own is the last.
    Here(Vec<GraphManifest>),
    ListsReferrers,
    New(Box<StoredManifest>),
    /// The image waits. The one that is here has these manifests.
    Waiting(Vec<GraphManifest>),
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
                let outcome = self.copy_new_attachments(&manifests, tag, checked_at).await?;
                self.copy_optional_blobs(&manifests).await.map(|()| outcome)
            }
            TagComparison::Waiting(manifests) => {
                // Clients still get the image that is here, and may need its new signatures.
                self.copy_new_attachments(&manifests, tag, checked_at).await?;
                Ok(TagCopyOutcome::Waiting)
            }
            TagComparison::New(manifest) if !self.permits(&manifest.info.digest).await? => {
                Ok(TagCopyOutcome::Unsigned)
            }
            TagComparison::New(manifest) => {
                // It has no referrers here yet.
                self.unfinished.begin(self.repository, tag, UNIX_EPOCH);
                let root = GraphManifest::try_from(*manifest)?.tagged(tag.clone());
                self.copy_image(&root, RootWrite::AfterAttachments).await?;
                Ok(TagCopyOutcome::Copied)
            }
        }
    }

    /// Copies an image. Its attachments come along if the copy stores its root.
    async fn copy_image(&self, image: &GraphManifest, root: RootWrite) -> Result<()> {
        let source = UpstreamGraph::new(self, HashMap::new());
        let platforms = self.platforms();
        let options = GraphOptions {
            children: Some(&platforms),
            follows_attachments: root != RootWrite::ByCaller,
            parts_at_a_time: PARTS_AT_A_TIME,
            root,
            repairs_blobs: true,
            ..GraphOptions::default()
        };
        let report = copy_graph(&source, self, image, options).await?;
        self.log_omitted(&report);
        if report.omitted.iter().any(|omitted| omitted.reason != OmissionReason::Filtered) {
            self.unfinished.note_sparse(image.digest);
        }
        source.outcome().map(drop)
    }

    /// Completes an image that a pull or an older release has stored without its optional blobs.
    async fn copy_optional_blobs(&self, manifests: &[GraphManifest]) -> Result<()> {
        let has_optional = manifests.iter().any(|manifest| !manifest.needs.optional.is_empty());
        match manifests.last() {
            Some(root) if has_optional && !self.unfinished.is_sparse(&root.digest) => {
                self.copy_image(root, RootWrite::ByCaller).await
            }
            _ => Ok(()),
        }
    }

    /// Copies cosign's tags of an image that had all its referrers here at `checked_at`, and its
    /// referrers if it is time to look for them.
    async fn copy_new_attachments(
        &self,
        manifests: &[GraphManifest],
        tag: &Tag,
        checked_at: SystemTime,
    ) -> Result<TagCopyOutcome> {
        let arrived = self.arrivals.get(tag).copied();
        let now = SystemTime::now();
        let subjects: Vec<Digest> = manifests.iter().rev().map(|it| it.digest).collect();
        let polled = subjects.iter().map(|it| (*it, is_lookup_due(it, arrived, checked_at, now)));
        let source = UpstreamGraph::new(self, polled.collect());
        let platforms = self.platforms();
        let options = GraphOptions {
            children: Some(&platforms),
            parts_at_a_time: PARTS_AT_A_TIME,
            ..GraphOptions::default()
        };
        self.log_omitted(&copy_attachments(&source, self, &subjects, options).await?);
        source.outcome()
    }

    fn log_omitted(&self, report: &CopyReport) {
        report.log_omitted(self.repository, &self.source.upstream.client.name);
    }

    fn platforms(&self) -> impl Fn(&GraphManifest) -> Vec<Descriptor> + Send + Sync {
        |index| {
            let wanted = self.platforms.of_index(&index.bytes, &index.needs.children);
            wanted.into_iter().cloned().collect()
        }
    }

    /// Returns the repository as it is stored here.
    fn stored(&self) -> RegistryRepository<'_> {
        RegistryRepository::new(self.images.registry.as_ref(), self.repository)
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
            .remote
            .digest(&reference, RequestDeadlines::scheduled())
            .await
            .map_err(|error| to_error(error.into()))?
        {
            Some(digest) => (digest, None),
            None => {
                let manifest = self.fetch(&reference).await?;
                (manifest.info.digest, Some(manifest))
            }
        };
        if here.is_none() && self.is_scheduled {
            let deadlines = RequestDeadlines::scheduled();
            let is_deleted = self.images.is_copy_of_deleted(
                self.source,
                self.repository,
                &reference,
                &digest,
                deadlines,
            );
            if is_deleted.await.map_err(to_error)? {
                return Ok(TagComparison::Pushed);
            }
        }
        let kept = here.as_ref().map(|here| here.info.digest);
        if self.is_fixed_elsewhere(tag, kept, &digest).await? {
            return Ok(TagComparison::Pushed);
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
            // `cooldownServeReplaced` has found an image that is old enough.
            Ok(Some(aged)) if kept != Some(aged.info.digest) => {
                return Ok(TagComparison::New(Box::new(aged)));
            }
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
        Ok(TagComparison::New(Box::new(manifest)))
    }

    /// Whether a tag is immutable here, with another manifest than its upstream has.
    async fn is_fixed_elsewhere(
        &self,
        tag: &Tag,
        kept: Option<Digest>,
        upstream: &Digest,
    ) -> Result<bool> {
        let repository = self.repository;
        let fixed = self.images.deleted.fixed_digest(repository, tag, kept).await?;
        let Some(digest) = fixed.filter(|fixed| fixed != upstream) else { return Ok(false) };
        tracing::warn!(%repository, %tag, %digest, %upstream, "the upstream has moved a tag that is immutable here; the tag stays");
        Ok(true)
    }

    /// Fetches a manifest.
    async fn fetch(&self, reference: &ManifestReference) -> Result<StoredManifest> {
        let upstream = &self.source.upstream;
        if let Some(allowance) =
            upstream.client.allowance().filter(|allowance| self.is_scheduled && allowance.is_low())
        {
            let reason = format!(
                "{} allows {} more requests, which are left to clients",
                upstream.client.name, allowance.left
            );
            return Err(UpstreamFailure::unavailable(reason).into_error(|| self.unknown(reference)));
        }
        let fetched = self.source.manifest(reference, RequestDeadlines::scheduled()).await;
        fetched.map_err(|failure| failure.into_error(|| self.unknown(reference)))
    }

    /// Returns all manifests of an image, if they are here as far as the upstream has them.
    async fn complete_manifests(&self, top: StoredManifest) -> Result<Option<Vec<GraphManifest>>> {
        let is_sparse = self.unfinished.is_sparse(&top.info.digest);
        let platforms = self.platforms();
        let options =
            GraphOptions { children: Some(&platforms), ..GraphOptions::without_attachments() };
        let here = walk_graph(&self.stored(), vec![top.try_into()?], options).await?;
        let is_complete = here.omitted.iter().all(|it| it.reason == OmissionReason::Filtered);
        Ok((is_sparse || is_complete).then_some(here.manifests))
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
            && has_signature_tag(self.source, digest, RequestDeadlines::scheduled())
                .await
                .map_err(unknown)?
        {
            return Ok(true);
        }
        self.source
            .remote
            .lists_signature(digest, RequestDeadlines::scheduled())
            .await
            .map_err(|error| unknown(error.into()))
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
