//! The upstream as the source of a copy, and the repository here as its destination.

use std::{collections::HashMap, sync::atomic::Ordering};

use parking_lot::Mutex;
use zot_contract::{CallContext, RegistryError, Result};
use zot_graph::{DestinationState, GraphDestination, GraphManifest, GraphSource};
use zot_macros::boxed;
use zot_oci::{Descriptor, Digest};
use zot_registry_client::RequestDeadlines;

use super::{ImageCopies, TagComparison, TagCopyOutcome};
use crate::failure::UpstreamFailure;

/// One image at the upstream. Manifests that are stored here cost no request.
pub(super) struct UpstreamGraph<'a> {
    copies: &'a ImageCopies<'a>,
    /// The manifests of an image that is here, and whether it is time to list the referrers of each.
    polled: HashMap<Digest, bool>,
    /// The reason why no more referrers are listed. Cosign's tags are still copied then.
    interruption: Mutex<Option<Result<TagCopyOutcome>>>,
}

impl<'a> UpstreamGraph<'a> {
    pub(super) fn new(copies: &'a ImageCopies<'a>, polled: HashMap<Digest, bool>) -> Self {
        Self { copies, polled, interruption: Mutex::default() }
    }

    /// Returns whether all referrers were listed, or why not.
    pub(super) fn outcome(&self) -> Result<TagCopyOutcome> {
        self.interruption.lock().take().unwrap_or(Ok(TagCopyOutcome::Unchanged))
    }

    fn should_list_referrers(&self, subject: &Digest) -> bool {
        let copies = self.copies;
        let mut interruption = self.interruption.lock();
        let is_low = || copies.source.upstream.client.allowance().is_some_and(|left| left.is_low());
        match self.polled.get(subject) {
            _ if interruption.is_some() => false,
            None => true,
            Some(false) => false,
            Some(true) if copies.is_scheduled && is_low() => {
                *interruption = Some(Ok(TagCopyOutcome::Postponed));
                false
            }
            Some(true) => copies.seen.lock().insert(*subject),
        }
    }
}

#[boxed]
impl GraphSource for UpstreamGraph<'_> {
    type Error = RegistryError;

    async fn manifest(&self, listed: &Descriptor) -> Result<Option<GraphManifest>> {
        let reference = listed.digest.into();
        if let Some(here) = self.copies.stored().resolve(&reference).await? {
            return Ok(Some(here));
        }
        match self.copies.fetch(&reference).await {
            Err(RegistryError::ManifestUnknown { .. }) => Ok(None),
            fetched => Ok(Some(fetched?.try_into()?)),
        }
    }

    async fn referrers(&self, subject: &Digest) -> Result<Vec<Descriptor>> {
        if !self.should_list_referrers(subject) {
            return Ok(Vec::new());
        }
        let copies = self.copies;
        let deadlines = RequestDeadlines::scheduled();
        let listed = if copies.is_scheduled {
            copies.images.referrers(copies.source, copies.repository, subject, deadlines).await
        } else {
            copies.source.remote.referrers(subject, deadlines).await.map_err(Into::into)
        };
        match listed {
            Ok(listed) => return Ok(listed),
            Err(UpstreamFailure::Absent) => {}
            Err(failure) => {
                let error = failure.into_error(|| copies.unknown(&(*subject).into()));
                *self.interruption.lock() = Some(Err(error));
            }
        }
        Ok(Vec::new())
    }

    /// Returns only the tags that have changed.
    async fn tagged_attachments(&self, subject: &Digest) -> Result<Vec<GraphManifest>> {
        let copies = self.copies;
        let mut changed = Vec::new();
        for tag in copies.attached.get(subject).map_or(&[][..], Vec::as_slice) {
            match copies.find(tag).await {
                // An ordinary image is no signature, whatever its tag.
                Ok(TagComparison::New(found)) if copies.may_be_attached(&found, tag).await? => {
                    changed.push(GraphManifest::try_from(*found)?.tagged(tag.clone()));
                }
                Ok(_) | Err(RegistryError::ManifestUnknown { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(changed)
    }
}

#[boxed]
impl<S: GraphSource<Error = RegistryError>> GraphDestination<S> for ImageCopies<'_> {
    type Error = RegistryError;

    async fn manifest_state(&self, digest: &Digest) -> Result<DestinationState> {
        self.stored().has_manifest(digest).await.map(Into::into)
    }

    /// A blob that cannot be read here is fetched again.
    async fn blob_state(&self, digest: &Digest) -> Result<DestinationState> {
        Ok(self.stored().has_blob(digest).await.map_or(DestinationState::Unknown, Into::into))
    }

    /// Shares the download with the clients that pull the blob meanwhile.
    async fn copy_blob(&self, _: &S, blob: &Descriptor) -> Result<bool> {
        match self.images.ensure_blob(self.repository, &blob.digest, &self.sources).await {
            Err(RegistryError::BlobUnknown { .. }) => return Ok(false),
            stored => stored?,
        }
        self.bytes.fetch_add(blob.size, Ordering::Relaxed);
        Ok(true)
    }

    async fn put_manifest(&self, manifest: &GraphManifest) -> Result<()> {
        let images = self.images;
        let cx = CallContext::internal();
        for tag in &manifest.tags {
            images.moves(self.repository, tag, &self.source.upstream.client.name, manifest.digest);
        }
        let stored = images.registry.put_manifest(&cx, self.repository, manifest.to_push()).await;
        stored.inspect_err(|error| images.downloads.room.note_refusal(error)).map(drop)
    }
}
