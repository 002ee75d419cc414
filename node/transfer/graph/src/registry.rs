//! A repository of any [`Registry`] as the source or the destination of a copy.

use futures::{StreamExt as _, TryStreamExt as _};
use zot_contract::{
    BlobBody, CallContext, PageRequest, Registry, RegistryError, Result, UploadChunk, list_pages,
};
use zot_macros::boxed;
use zot_oci::{Descriptor, Digest, ManifestReference, RepositoryName};

use crate::{
    copy::{DestinationState, GraphDestination},
    needs::{GraphManifest, cosign_tags},
    options::MANIFESTS_MAX,
    walk::GraphSource,
};

/// The most referrers of one result page.
const PAGE_ENTRIES: usize = 1000;

/// A source whose blobs a destination can read as streams.
#[boxed]
pub trait BlobSource: GraphSource {
    /// Opens a blob, if the source has it.
    async fn open_blob(
        &self,
        digest: &Digest,
    ) -> std::result::Result<Option<BlobBody>, Self::Error>;
}

/// One repository of a registry.
#[derive(Debug, Clone)]
pub struct RegistryRepository<'a> {
    /// The registry.
    pub registry: &'a dyn Registry,
    /// The repository.
    pub name: &'a RepositoryName,
    /// The context of all calls.
    pub cx: CallContext,
}

impl<'a> RegistryRepository<'a> {
    /// Accesses a repository with [`CallContext::internal`].
    pub fn new(registry: &'a dyn Registry, name: &'a RepositoryName) -> Self {
        Self { registry, name, cx: CallContext::internal() }
    }

    /// Returns a manifest, if the repository has it. It comes with the tag that `reference` names.
    pub async fn resolve(&self, reference: &ManifestReference) -> Result<Option<GraphManifest>> {
        let stored = self.registry.get_manifest(&self.cx, self.name, reference).await;
        let Some(stored) = found(stored)? else { return Ok(None) };
        let manifest = GraphManifest::try_from(stored)?;
        Ok(Some(match reference {
            ManifestReference::Tag(tag) => manifest.tagged(tag.clone()),
            ManifestReference::Digest(_) => manifest,
        }))
    }

    /// Returns whether the repository has a manifest.
    pub async fn has_manifest(&self, digest: &Digest) -> Result<bool> {
        let info = self.registry.stat_manifest(&self.cx, self.name, &(*digest).into()).await;
        Ok(found(info)?.is_some())
    }

    /// Returns whether the repository has a blob.
    pub async fn has_blob(&self, digest: &Digest) -> Result<bool> {
        Ok(found(self.registry.stat_blob(&self.cx, self.name, digest).await)?.is_some())
    }
}

#[boxed]
impl GraphSource for RegistryRepository<'_> {
    type Error = RegistryError;

    async fn manifest(&self, listed: &Descriptor) -> Result<Option<GraphManifest>> {
        self.resolve(&listed.digest.into()).await
    }

    async fn referrers(&self, subject: &Digest) -> Result<Vec<Descriptor>> {
        let mut pages = list_pages(PageRequest::first(PAGE_ENTRIES), |page| async move {
            self.registry.list_referrers(&self.cx, self.name, subject, &page).await
        });
        let mut all = Vec::new();
        // The walk reports the first referrer beyond its limit.
        while all.len() <= MANIFESTS_MAX
            && let Some(page) = pages.try_next().await?
        {
            all.extend(page);
        }
        Ok(all)
    }

    async fn tagged_attachments(&self, subject: &Digest) -> Result<Vec<GraphManifest>> {
        let mut all = Vec::new();
        for tag in cosign_tags(subject) {
            all.extend(self.resolve(&tag.into()).await?);
        }
        Ok(all)
    }
}

#[boxed]
impl BlobSource for RegistryRepository<'_> {
    async fn open_blob(&self, digest: &Digest) -> Result<Option<BlobBody>> {
        found(self.registry.read_blob(&self.cx, self.name, digest, None).await)
    }
}

#[boxed]
impl<S: BlobSource<Error = RegistryError> + ?Sized> GraphDestination<S> for RegistryRepository<'_> {
    type Error = RegistryError;

    async fn manifest_state(&self, digest: &Digest) -> Result<DestinationState> {
        self.has_manifest(digest).await.map(Into::into)
    }

    async fn blob_state(&self, digest: &Digest) -> Result<DestinationState> {
        self.has_blob(digest).await.map(Into::into)
    }

    async fn copy_blob(&self, source: &S, blob: &Descriptor) -> Result<bool> {
        let Self { registry, name, cx } = self;
        let Some(body) = source.open_blob(&blob.digest).await? else { return Ok(false) };
        let upload = registry.open_upload(cx, name, blob.digest.algorithm()).await?;
        let length = Some(body.size);
        let chunk = UploadChunk { at: None, length, stream: body.in_memory().err_into().boxed() };
        let finished = registry.finish_upload(cx, name, upload, chunk, &blob.digest).await;
        if finished.is_err() {
            // The upload may be gone already.
            registry.cancel_upload(cx, name, upload).await.ok();
        }
        finished.map(|()| true)
    }

    async fn put_manifest(&self, manifest: &GraphManifest) -> Result<()> {
        self.registry.put_manifest(&self.cx, self.name, manifest.to_push()).await.map(drop)
    }
}

/// Turns the errors that mean "absent" into `None`.
fn found<T>(lookup: Result<T>) -> Result<Option<T>> {
    match lookup {
        Err(
            RegistryError::NameUnknown { .. }
            | RegistryError::BlobUnknown { .. }
            | RegistryError::ManifestUnknown { .. },
        ) => Ok(None),
        lookup => lookup.map(Some),
    }
}
