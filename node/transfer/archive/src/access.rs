//! The calls that an export, an import and a migration make to a registry.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use zot_cluster::{ClaimKeys, ClaimSealer, GrantedActions, GrantedRights};
use zot_contract::{
    BoxError, CallContext, CallSubject, DESCRIBED_MAX, DescribedImage, ManifestOrigin,
    ManifestPush, PAGE_ENTRIES_MAX, PageRequest, PastTag, Registry, RegistryError, RequestId,
    Result, SealedClaim, TaggedImage, UploadChunk, list_all,
};
use zot_graph::GraphManifest;
use zot_oci::{ByteRange, Descriptor, Digest, ManifestReference, RepositoryName, Tag};

/// The most small calls in progress.
pub(crate) const CALLS_AT_A_TIME: usize = 16;

/// How often a call is repeated while the registry is not available, and the pause before each.
/// Another node of a cluster takes over within this time.
const RETRIES_MAX: u32 = 10;
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The name of no upstream registry. A cache that is asked for content of this origin responds with
/// what it stores, and fetches nothing.
const NO_UPSTREAM: &str = "(stored)";

/// A registry, with the permissions of its operator. Clones share it.
#[derive(Debug, Clone)]
pub struct RegistryAccess {
    registry: Arc<dyn Registry>,
    claims: Option<Arc<ClaimSealer>>,
    /// The user in the history of tags and in events.
    user: Arc<str>,
}

impl RegistryAccess {
    /// Uses `registry`. The nodes of a cluster need its `keys`.
    pub fn new(registry: Arc<dyn Registry>, keys: Option<ClaimKeys>) -> Self {
        let claims = keys.map(|keys| Arc::new(ClaimSealer::new(keys)));
        Self { registry, claims, user: "zot export".into() }
    }

    /// Writes as another user.
    #[must_use]
    pub fn as_user(&self, user: &str) -> Self {
        Self { user: user.into(), ..self.clone() }
    }

    /// Makes a context for one call: a signed claim expires before a long import ends.
    fn granted(&self, grants: GrantedRights) -> CallContext {
        let claim = self.claims.as_ref().map(|claims| claims.seal(&*self.user, grants));
        let cx = CallContext::new(CallSubject::of_name(&self.user), RequestId::new("archive"));
        CallContext { claim: claim.map(SealedClaim::new), ..cx.wanted_from(Some(NO_UPSTREAM)) }
    }

    /// Makes the context of a read, which does not count as a pull.
    fn reading(&self, repository: &RepositoryName) -> CallContext {
        let acts = GrantedActions { read: true, ..GrantedActions::default() };
        let grants = GrantedRights::Repository { name: repository.to_string(), acts, from: None };
        CallContext { is_internal: true, ..self.granted(grants) }
    }

    fn writing(&self, repository: &RepositoryName, from: Option<&RepositoryName>) -> CallContext {
        self.granted(GrantedRights::Repository {
            name: repository.to_string(),
            acts: GrantedActions { read: true, create: true, update: true, delete: false },
            from: from.map(ToString::to_string),
        })
    }

    pub(crate) async fn repositories(&self) -> Result<Vec<RepositoryName>> {
        let names = list_all(|page| async move {
            let cx = self.granted(GrantedRights::Catalog);
            patiently(|| self.registry.list_repositories(&cx, &page)).await
        });
        names.await
    }

    /// Returns the tags of a repository, or its manifests `by_digest`; nothing if it does not exist.
    /// A process of an earlier release lists tags in both cases.
    pub async fn images(
        &self,
        name: &RepositoryName,
        by_digest: bool,
    ) -> Result<Option<Vec<TaggedImage>>> {
        let (mut all, mut request) =
            (Vec::new(), PageRequest { by_digest, ..PageRequest::first(PAGE_ENTRIES_MAX) });
        loop {
            let cx = self.reading(name);
            let page = patiently(|| self.registry.list_images(&cx, name, &request)).await;
            let Some(page) = present(page)? else { return Ok(None) };
            request.after = page.entries.last().and_then(|last| match by_digest {
                true => is_manifest(last).then(|| last.digest.to_string().into()),
                false => Some(last.tag.as_str().into()),
            });
            all.extend(page.entries);
            if !page.more || request.after.is_none() {
                return Ok(Some(all));
            }
        }
    }

    /// Returns the most recent earlier values of the tags of a repository.
    pub async fn past_tags(&self, name: &RepositoryName) -> Result<Vec<PastTag>> {
        let cx = self.reading(name);
        patiently(|| self.registry.list_past_tags(&cx, name, None)).await
    }

    /// Passes the description of each manifest to `take`. Unlike a request by digest, this does not
    /// postpone its garbage collection.
    pub(crate) async fn describe(
        &self,
        name: &RepositoryName,
        mut digests: &[Digest],
        mut take: impl FnMut(Digest, Option<DescribedImage>),
    ) -> Result<()> {
        while !digests.is_empty() {
            let (cx, asked) = (self.reading(name), &digests[..digests.len().min(DESCRIBED_MAX)]);
            let described = patiently(|| self.registry.describe_images(&cx, name, asked)).await?;
            if described.is_empty() {
                return Err(RegistryError::internal("the registry describes no image"));
            }
            digests = &digests[described.len().min(asked.len())..];
            asked.iter().zip(described).for_each(|(digest, image)| take(*digest, image));
        }
        Ok(())
    }

    pub(crate) async fn referrers(
        &self,
        name: &RepositoryName,
        of: &Digest,
    ) -> Result<Vec<Descriptor>> {
        let referrers = list_all(|page| async move {
            let cx = self.reading(name);
            patiently(|| self.registry.list_referrers(&cx, name, of, &page)).await
        });
        referrers.await
    }

    /// Returns a manifest, if the repository has it.
    pub async fn manifest(
        &self,
        name: &RepositoryName,
        digest: Digest,
    ) -> Result<Option<GraphManifest>> {
        let (cx, reference) = (self.reading(name), digest.into());
        let stored =
            present(patiently(|| self.registry.get_manifest(&cx, name, &reference)).await)?;
        Ok(stored.map(GraphManifest::try_from).transpose()?)
    }

    /// Returns the digest of a manifest, if the repository has it.
    pub async fn resolve(
        &self,
        name: &RepositoryName,
        reference: ManifestReference,
    ) -> Result<Option<Digest>> {
        let cx = self.reading(name);
        let found = patiently(|| self.registry.stat_manifest(&cx, name, &reference)).await;
        present(found.map(|info| info.digest))
    }

    /// Returns the size of a blob, if the repository has it.
    pub async fn blob_size(&self, name: &RepositoryName, digest: &Digest) -> Result<Option<u64>> {
        let cx = self.reading(name);
        let found = patiently(|| self.registry.stat_blob(&cx, name, digest)).await;
        present(found.map(|info| info.size))
    }

    /// Reads a blob. If the stream breaks, continues where it broke.
    pub(crate) fn read_blob(
        &self,
        name: &RepositoryName,
        digest: Digest,
        size: u64,
    ) -> BoxStream<'static, Result<Bytes>> {
        let (access, name) = (self.clone(), name.clone());
        let read = BlobRead { access, name, digest, size, offset: 0, open: None };
        stream::try_unfold(read, BlobRead::next).boxed()
    }

    /// Stores a blob. The registry checks its digest.
    pub async fn upload(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        size: u64,
        stream: BoxStream<'static, std::result::Result<Bytes, BoxError>>,
    ) -> Result<()> {
        let cx = self.writing(name, None);
        let upload = patiently(|| self.registry.open_upload(&cx, name, digest.algorithm())).await?;
        let chunk = UploadChunk { at: None, length: Some(size), stream };
        let finished = self.registry.finish_upload(&cx, name, upload, chunk, digest).await;
        if finished.is_err() {
            // The upload may be gone already, and otherwise expires.
            self.registry.cancel_upload(&self.writing(name, None), name, upload).await.ok();
        }
        finished
    }

    /// Gives a repository a blob of another one.
    pub async fn share_blob(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        from: &RepositoryName,
    ) -> Result<()> {
        let cx = self.writing(name, Some(from));
        if patiently(|| self.registry.mount_blob(&cx, name, digest, Some(from))).await? {
            return Ok(());
        }
        // The two repositories are in different stores, or on the disks of different nodes.
        let unknown = || RegistryError::BlobUnknown { repository: from.clone(), digest: *digest };
        let size = self.blob_size(from, digest).await?.ok_or_else(unknown)?;
        let bytes = self.read_blob(from, *digest, size).map_err(BoxError::from);
        self.upload(name, digest, size, bytes.boxed()).await
    }

    /// Stores a manifest as a client would. One that a cache took with its faults keeps them.
    pub async fn push(&self, name: &RepositoryName, push: &ManifestPush) -> Result<()> {
        let cx = self.writing(name, None);
        let put =
            |origin| self.registry.put_manifest(&cx, name, ManifestPush { origin, ..push.clone() });
        match patiently(|| put(ManifestOrigin::Client)).await {
            Err(RegistryError::ManifestInvalid { .. }) => {
                patiently(|| put(ManifestOrigin::Registry)).await.map(drop)
            }
            pushed => pushed.map(drop),
        }
    }
}

/// Returns whether an entry comes from a list of manifests.
pub(crate) fn is_manifest(image: &TaggedImage) -> bool {
    image.tag == Tag::of_digest(&image.digest)
}

/// A blob that is being read.
struct BlobRead {
    access: RegistryAccess,
    name: RepositoryName,
    digest: Digest,
    size: u64,
    offset: u64,
    open: Option<BoxStream<'static, Result<Bytes>>>,
}

impl BlobRead {
    async fn next(mut self) -> Result<Option<(Bytes, Self)>> {
        let mut retries = 0;
        while self.offset < self.size {
            match self.piece().await {
                Ok(bytes) => {
                    self.offset += bytes.len() as u64;
                    return Ok(Some((bytes, self)));
                }
                Err(RegistryError::Unavailable { .. }) if retries < RETRIES_MAX => retries += 1,
                Err(error) => return Err(error),
            }
            tokio::time::sleep(RETRY_AFTER).await;
        }
        // The stream ends by itself, so that its connection can be used again.
        if let Some(mut open) = self.open {
            open.try_next().await?;
        }
        Ok(None)
    }

    async fn piece(&mut self) -> Result<Bytes> {
        let mut open = match self.open.take() {
            Some(open) => open,
            None => {
                let rest = ByteRange::new(self.offset, self.size - 1).filter(|_| self.offset > 0);
                let cx = self.access.reading(&self.name);
                self.access
                    .registry
                    .read_blob(&cx, &self.name, &self.digest, rest)
                    .await?
                    .in_memory()
            }
        };
        let bytes = open.try_next().await?;
        self.open = Some(open);
        bytes.ok_or_else(|| RegistryError::internal("the blob ends before its size"))
    }
}

/// Repeats a call while the registry is not available.
async fn patiently<T, F: Future<Output = Result<T>>>(call: impl Fn() -> F) -> Result<T> {
    for _ in 0..RETRIES_MAX {
        match call().await {
            Err(RegistryError::Unavailable { .. }) => tokio::time::sleep(RETRY_AFTER).await,
            answer => return answer,
        }
    }
    call().await
}

/// Turns "not found" into nothing. A failure stays one.
fn present<T>(response: Result<T>) -> Result<Option<T>> {
    match response {
        Ok(found) => Ok(Some(found)),
        Err(
            RegistryError::NameUnknown { .. }
            | RegistryError::ManifestUnknown { .. }
            | RegistryError::BlobUnknown { .. },
        ) => Ok(None),
        Err(error) => Err(error),
    }
}
