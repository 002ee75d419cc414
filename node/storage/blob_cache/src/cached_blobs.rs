//! A remote store whose reads go through the blob cache.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use zot_contract::{
    BlobUrl, DigestCheck, DigestCheckError, OpenedSegment, SEGMENT_BYTES, UploadId,
    first_segment_of, read_segments,
};
use zot_macros::boxed;
use zot_metrics::MeasuredCache;
use zot_oci::{ByteRange, RepositoryName};
use zot_ports::{
    BlobAddress, BlobKey, Error, Result,
    blobs::{BlobStore, Opened, SegmentSource, StagedBytes, StagingProperties, StoredFile},
};
use zot_runtime::fairness::RequestFlow;
use zot_timing::ExpiringCache;

use super::{
    BlobCache,
    peers::pieces_of,
    remote::RemoteBlob,
    segment::{BlobSegment, SegmentKey},
};

/// A remote store with a cache in front of it.
#[derive(Debug, Clone)]
pub struct CachedBlobs {
    remote: Arc<dyn BlobStore>,
    pub(super) cache: Arc<BlobCache>,
    store: String,
    /// The checks of blobs with several segments that this process has served alone.
    checks: Arc<Mutex<ExpiringCache<SegmentKey, Arc<DigestCheck>>>>,
    pub(super) background_checks: Arc<Semaphore>,
}

impl CachedBlobs {
    /// Puts `cache` in front of `remote`. Stores that share a cache have different names.
    pub fn new(
        remote: Arc<dyn BlobStore>,
        cache: Arc<BlobCache>,
        store: impl Into<String>,
    ) -> Self {
        let checks = Arc::new(Mutex::new(ExpiringCache::new(DigestCheck::REMEMBERED_MAX)));
        let background_checks = Arc::new(Semaphore::new(DigestCheck::BACKGROUND_MAX));
        Self { remote, cache, store: store.into(), checks, background_checks }
    }

    pub(super) fn key(&self, at: &BlobAddress) -> SegmentKey {
        SegmentKey::of_blob(&self.store, at.as_str())
    }

    fn blob(&self, at: &BlobAddress, size: u64) -> RemoteBlob {
        RemoteBlob { remote: self.remote.clone(), at: at.clone(), size }
    }

    /// Returns the one file with all bytes of a blob, if the cache has it. Older releases wrote such
    /// files for blobs of any size.
    fn unsegmented_file(&self, at: &BlobAddress, size: u64) -> Option<BlobSegment> {
        let span = ByteRange::full(size)?;
        let whole = BlobSegment { key: self.key(at), blob: self.blob(at, size), span };
        self.cache.has(&whole).then_some(whole)
    }

    async fn read_range(
        &self,
        at: &BlobAddress,
        size: u64,
        range: ByteRange,
        source: Option<SegmentSource>,
    ) -> Result<Opened> {
        if range.last() >= size {
            return self.remote.read(at, size, range).await;
        }
        self.cache.wait_until_loaded().await;
        if size > SEGMENT_BYTES
            && let Some(whole) = self.unsegmented_file(at, size)
            && let Some(opened) = self.cache.read_file(&whole, range).await
        {
            MeasuredCache::Disk.read(true);
            return Ok(opened);
        }
        let cache = self.cache.clone();
        let key = self.key(at);
        let blob = self.blob(at, size);
        let flow = RequestFlow::current();
        let open = move |rest| {
            let cache = cache.clone();
            let source = source.clone();
            let segment = BlobSegment::containing(key, &blob, rest);
            let range = first_segment_of(rest);
            flow.scope(async move {
                let pieces = cache.read(&segment, range, source).await?;
                Ok(OpenedSegment { range, pieces })
            })
        };
        read_segments(range, open, |error| Error::Interrupted(error.into())).await
    }

    /// Reads a segment from this cache, from that of another node, or else from the original.
    async fn read_any_copy(
        &self,
        at: &BlobAddress,
        size: u64,
        segment: ByteRange,
        repository: Option<&RepositoryName>,
    ) -> Result<Opened> {
        if let Some(opened) = self.read_cached(at, size, segment).await {
            return Ok(opened);
        }
        if let Some((peers, repository)) = self.cache.peers.get().zip(repository)
            && let Some(body) = peers.read_cached(repository, at.key.digest(), segment).await
        {
            return Ok(pieces_of(body));
        }
        self.remote.read(at, size, segment).await
    }

    /// Returns the check that the reads of a blob share.
    fn check_of(&self, at: &BlobAddress, size: u64) -> Arc<DigestCheck> {
        let key = self.key(at);
        let mut checks = self.checks.lock();
        let known = checks.get(&key).filter(|check| !check.has_failed()).cloned();
        known.unwrap_or_else(|| {
            let check = DigestCheck::new(*at.key.digest(), size);
            checks.insert(key, check.clone(), DigestCheck::VALID_FOR);
            check
        })
    }

    /// Compares all pieces of a blob with its digest. After a mismatch, discards its segments.
    fn checked(&self, at: &BlobAddress, size: u64, pieces: Opened) -> Opened {
        let cache = self.cache.clone();
        let key = self.key(at);
        let blob = at.as_str().to_owned();
        self.check_of(at, size).apply(pieces, move |error| async move {
            if matches!(error, DigestCheckError::Mismatch) {
                tracing::warn!(
                    blob,
                    "the bytes of a blob do not match its digest: discarding its cached segments"
                );
                cache.forget(key).await;
            }
            Error::damaged(format!("blob {blob}"), error)
        })
    }

    /// Counts the pieces of a range, so that `all` of the blob is checked in the background.
    fn counted(&self, at: &BlobAddress, all: ByteRange, pieces: Opened) -> Opened {
        let check = self.check_of(at, all.length());
        let tasks = self.background_checks.clone();
        let blobs = self.clone();
        let at = at.clone();
        check.count_range(pieces, tasks, move || {
            let blobs = blobs.clone();
            let at = at.clone();
            async move { blobs.read(&at, all.length(), all).await }.boxed()
        })
    }
}

#[deny(clippy::missing_trait_methods)]
#[boxed]
impl BlobStore for CachedBlobs {
    fn staging(&self) -> StagingProperties {
        self.remote.staging()
    }

    async fn stage(&self, upload: UploadId) -> Result<Box<dyn StagedBytes>> {
        self.remote.stage(upload).await
    }

    async fn resume(
        &self,
        upload: UploadId,
        size: u64,
        state: &[u8],
    ) -> Result<Option<Box<dyn StagedBytes>>> {
        self.remote.resume(upload, size, state).await
    }

    async fn put(&self, key: &BlobKey, bytes: Bytes) -> Result<()> {
        self.remote.put(key, bytes).await
    }

    async fn sync(&self) -> Result<bool> {
        self.remote.sync().await
    }

    async fn read(&self, at: &BlobAddress, size: u64, range: ByteRange) -> Result<Opened> {
        let pieces = self.read_range(at, size, range, None).await?;
        Ok(match ByteRange::full(size).filter(|_| size > SEGMENT_BYTES) {
            Some(all) if range == all => self.checked(at, size, pieces),
            Some(all) => self.counted(at, all, pieces),
            None => pieces,
        })
    }

    fn is_cached(&self) -> bool {
        true
    }

    async fn read_replica(
        &self,
        at: &BlobAddress,
        size: u64,
        range: ByteRange,
        source: SegmentSource,
    ) -> Result<Opened> {
        self.read_range(at, size, range, Some(source).filter(|it| !it.nodes.is_empty())).await
    }

    async fn read_original(&self, at: &BlobAddress, size: u64) -> Result<Opened> {
        self.remote.read_original(at, size).await
    }

    async fn read_cached(&self, at: &BlobAddress, size: u64, range: ByteRange) -> Option<Opened> {
        if range.last() >= size || range != first_segment_of(range) {
            return None;
        }
        let own = BlobSegment::containing(self.key(at), &self.blob(at, size), range);
        let segment =
            self.unsegmented_file(at, size).or_else(|| self.cache.has(&own).then_some(own))?;
        self.cache.read_file(&segment, range).await
    }

    async fn read_copy(
        &self,
        at: &BlobAddress,
        size: u64,
        repository: Option<&RepositoryName>,
    ) -> Result<Option<Opened>> {
        if self.cache.state.lock().shelf.segments_of(self.key(at)).is_empty() {
            return Ok(None);
        }
        let blobs = self.clone();
        let at = at.clone();
        let repository = repository.cloned();
        let starts = (0..size).step_by(SEGMENT_BYTES as usize);
        let rests = starts.filter_map(move |first| ByteRange::new(first, size - 1));
        let segments = stream::iter(rests.map(first_segment_of)).then(move |range| {
            let blobs = blobs.clone();
            let at = at.clone();
            let repository = repository.clone();
            async move { blobs.read_any_copy(&at, size, range, repository.as_ref()).await }
        });
        Ok(Some(segments.try_flatten().boxed()))
    }

    async fn discard_copy(&self, at: &BlobAddress) {
        self.cache.forget(self.key(at)).await;
    }

    async fn url(
        &self,
        at: &BlobAddress,
        size: u64,
        valid_for: Duration,
    ) -> Result<Option<BlobUrl>> {
        let segments = self.cache.state.lock().shelf.segments_of(self.key(at)).len() as u64;
        if segments >= size.div_ceil(SEGMENT_BYTES) || self.unsegmented_file(at, size).is_some() {
            Ok(None)
        } else {
            self.remote.url(at, size, valid_for).await
        }
    }

    async fn size(&self, at: &BlobAddress) -> Result<Option<u64>> {
        self.remote.size(at).await
    }

    async fn delete(&self, at: &BlobAddress) -> Result<()> {
        self.remote.delete(at).await?;
        self.discard_copy(at).await;
        Ok(())
    }

    async fn folders(&self) -> Result<Vec<String>> {
        self.remote.folders().await
    }

    async fn files(&self, folder: &str) -> Result<Vec<StoredFile>> {
        self.remote.files(folder).await
    }

    async fn staged(&self) -> Result<Vec<UploadId>> {
        self.remote.staged().await
    }

    async fn discard(&self, upload: UploadId, state: &[u8]) -> Result<Vec<String>> {
        self.remote.discard(upload, state).await
    }
}
