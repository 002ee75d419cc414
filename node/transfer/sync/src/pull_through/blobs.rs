//! The blobs of the cache: those that are here, and those that clients read while they are fetched.

use std::time::Duration;

use tokio::time::timeout;
use zot_contract::{BlobBody, BlobInfo, CallContext, RegistryError, Result};
use zot_oci::{ByteRange, Digest, RepositoryName};
use zot_registry_client::is_absence;

use super::PullThrough;
use crate::failure::UpstreamFailure;

/// How long to wait for the size of an upstream blob.
const SIZE_TIMEOUT: Duration = Duration::from_secs(10);

impl PullThrough {
    /// Starts to fetch a blob that is upstream: the client reads it next, or refers to it in a
    /// push.
    ///
    /// While upstream registries fail, the response is whether the blob is here. Clients also ask
    /// before they push, and give up after an error.
    pub(crate) async fn stat_or_fetch(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<BlobInfo> {
        let refusal = match self.registry.stat_blob(cx, repository, digest).await {
            Err(error) => error,
            here => return here,
        };
        let Some(sources) = self.sources(cx, repository) else { return Err(refusal) };
        if self.images.admit_blob(&sources, repository, digest).await.is_err() {
            return Err(refusal);
        }
        let download = self.images.downloads.begin(repository, digest, &sources);
        match timeout(SIZE_TIMEOUT, download.size()).await {
            Ok(Ok(Some(size))) => Ok(BlobInfo { size }),
            Ok(Ok(None)) => self.registry.stat_blob(cx, repository, digest).await,
            Ok(Err(_)) | Err(_) => Err(refusal),
        }
    }

    /// Counts a blob that a client reads, if the repository has an upstream.
    pub(crate) fn counted(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        body: BlobBody,
    ) -> BlobBody {
        match self.count_served(cx, repository, 0) {
            Some(traffic) => traffic.counting(body),
            None => body,
        }
    }

    /// Counts the bytes that the client reads from the blob store instead.
    pub(crate) async fn count_redirected(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
    ) {
        if !self.copies_of(repository).is_empty()
            && let Ok(BlobInfo { size }) = self.registry.stat_blob(cx, repository, digest).await
        {
            self.count_served(cx, repository, range.map_or(size, ByteRange::length));
        }
    }

    /// Reads a blob while it is fetched from upstream. If no upstream registry has it, returns
    /// `refusal`, the error from here.
    pub(crate) async fn coming(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
        refusal: RegistryError,
    ) -> Result<BlobBody> {
        let Some(sources) = self.sources(cx, repository) else { return Err(refusal) };
        let downloads = &self.images.downloads;
        if is_absence(&refusal)
            && let Err(failure) = self.images.admit_blob(&sources, repository, digest).await
        {
            return Err(failure.into_error(|| refusal));
        }
        if let Some(resumed) =
            downloads.resume(repository, digest, &sources, range).await.transpose()
        {
            return resumed.map_err(|error| UpstreamFailure::from(error).into_error(|| refusal));
        }
        let download = if is_absence(&refusal) {
            downloads.begin(repository, digest, &sources)
        } else {
            downloads.begin_again(repository, digest, &sources)
        };
        match download.read(range).await {
            Ok(Some(body)) => Ok(body),
            Ok(None) => self.registry.read_blob(cx, repository, digest, range).await,
            Err(error) => Err(UpstreamFailure::from(error).into_error(|| refusal)),
        }
    }
}
