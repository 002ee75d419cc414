//! The port [`BlobStore`] over a bucket.

use std::{
    collections::{BTreeSet, HashSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures::future::try_join_all;
use zot_contract::{BlobUrl, UploadId};
use zot_macros::boxed;
use zot_oci::ByteRange;
use zot_ports::{
    BlobAddress, BlobKey, Error, Result,
    blobs::{self, BlobStore, Opened, StagedBytes, StagingProperties},
    sessions::UploadSessionStore,
};

use crate::{
    BucketLimits, BucketListEntry, MultipartUpload, ObjectStore, RequestCounts, distribution,
    keys::{self, BucketKeys},
    read,
    staged::{StageState, StagedUpload},
    store::BucketStore,
};

/// The number of names processed at a time.
const NAMES_PAGE: usize = 1_000;

/// Blobs in a bucket. Clones share the store.
#[derive(Debug, Clone)]
pub struct BucketBlobs {
    store: Arc<BucketStore>,
}

/// Stored bytes that a row should refer to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacedBlob {
    /// Their place or their key, as in [`BlobAddress::as_str`].
    pub place: String,
    /// The upload that stored them, if one did.
    pub upload: Option<UploadId>,
    /// Their size.
    pub size: u64,
}

impl BucketBlobs {
    /// Keeps blobs in a bucket, under keys that begin with `prefix`. An upload's first parts have
    /// `part_bytes`.
    #[must_use]
    pub fn new(
        bucket: Arc<dyn ObjectStore>,
        prefix: String,
        part_bytes: u64,
        limits: BucketLimits,
    ) -> Self {
        let store = BucketStore::new(bucket, BucketKeys::new(prefix), part_bytes, limits);
        Self { store: Arc::new(store) }
    }

    pub(crate) fn store(&self) -> &Arc<BucketStore> {
        &self.store
    }

    /// Returns the number of requests sent to the service since the bucket was opened.
    #[must_use]
    pub fn calls(&self) -> RequestCounts {
        self.store.bucket.requests()
    }

    /// Waits until the background removals of finished uploads have ended.
    pub async fn swept(&self) {
        self.store.swept().await;
    }

    /// Removes the parts and tails of uploads that are older than `age`, have no session and are
    /// not open in this process. Returns the number of uploads. Lists the bucket, so call it from
    /// background work only.
    ///
    /// A service removes an object on request, however old the list is that named it, and even if
    /// another process has become the leader since. So each upload's session is looked up right
    /// before the removal. A session may still be saved for the first time between the two. Its
    /// upload then had no session for all of `age`, because sessions were lost or unreachable. Such
    /// an upload starts over.
    ///
    /// No blob can be removed: a completed object is no longer a multipart upload, and no row
    /// refers to a tail.
    ///
    /// Memory holds one result page of names, and 16 bytes for each upload that was removed.
    pub async fn reap(
        &self,
        age: Duration,
        sessions: &dyn UploadSessionStore,
        is_open: impl Fn(UploadId) -> bool + Send + Sync,
    ) -> Result<usize> {
        let BucketStore { bucket, keys, .. } = self.store.as_ref();
        let abandoned = async |key: &str| match keys.upload(key) {
            Some(upload) if !is_open(upload) => {
                Ok::<_, Error>(sessions.load(upload).await?.is_none().then_some(upload))
            }
            _ => Ok(None),
        };
        let (uploaded, tails) = (keys.uploaded(), keys.tails());
        let (mut reaped, mut after) = (HashSet::new(), None);
        loop {
            let (before, page) = (bucket.now(), bucket.multiparts_page(&uploaded, after).await?);
            for listed in page.listed.iter().filter(|listed| listed.is_older_than(age, before)) {
                if let Some(upload) = abandoned(&listed.what.key).await? {
                    bucket.abort_multipart(&listed.what).await?;
                    reaped.insert(upload);
                }
            }
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        let mut after = None::<String>;
        loop {
            let (before, page) =
                (bucket.now(), bucket.page(&tails, after.as_deref(), NAMES_PAGE).await?);
            for listed in page.iter().filter(|listed| listed.is_older_than(age, before)) {
                if let Some(upload) = abandoned(&listed.what).await? {
                    bucket.delete(&listed.what).await?;
                    reaped.insert(upload);
                }
            }
            if page.len() < NAMES_PAGE {
                return Ok(reaped.len());
            }
            after = page.last().map(|last| last.what.clone());
        }
    }

    /// Returns stored bytes that are older than `age`, at places and under keys that belong to one
    /// repository. Examines up to `limit` names, in order, starting after `after`. Also returns the
    /// name to continue after, if there may be more.
    ///
    /// If no row refers to such bytes, their process died before it committed the row, or it lost
    /// the upload to another process, or the row was deleted. Lists the bucket, so call it from
    /// background work only.
    #[boxed]
    pub async fn placed(
        &self,
        age: Duration,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<PlacedBlob>, Option<String>)> {
        let BucketStore { bucket, keys, .. } = self.store.as_ref();
        let (before, after, mut page) =
            (bucket.now(), after.map(|after| keys.of(after)), Vec::new());
        for prefix in [keys.own(), keys.uploaded()] {
            let within = after.as_deref().filter(|after| after.starts_with(&prefix));
            let is_past = within.is_none() && after.as_ref().is_some_and(|after| *after > prefix);
            if !is_past && page.len() < limit {
                page.extend(bucket.page(&prefix, within, limit - page.len()).await?);
            }
        }
        let next = page
            .last()
            .filter(|_| page.len() == limit)
            .and_then(|last| keys.name(&last.what))
            .map(str::to_owned);
        let old = page.into_iter().filter(|listed| listed.is_older_than(age, before));
        let placed = old.filter_map(|listed| {
            let (place, upload) = (keys.name(&listed.what)?.to_owned(), keys.upload(&listed.what));
            (upload.is_some() || keys::is_own(&place)).then_some(PlacedBlob {
                place,
                upload,
                size: listed.size,
            })
        });
        Ok((placed.collect(), next))
    }

    async fn leftovers(
        &self,
    ) -> Result<(Vec<BucketListEntry<MultipartUpload>>, Vec<BucketListEntry<String>>)> {
        let BucketStore { bucket, keys, .. } = self.store.as_ref();
        let (uploaded, tails) = (keys.uploaded(), keys.tails());
        futures::try_join!(bucket.list_multiparts(&uploaded), bucket.list(&tails))
    }

    /// Removes the parts and tails that a state names. Objects at places stay, because rows may
    /// refer to them. Returns these places.
    async fn drop_known(&self, state: StageState) -> Result<Vec<String>> {
        let BucketStore { bucket, keys, .. } = self.store.as_ref();
        let (mut places, tails): (Vec<String>, Vec<String>) = state
            .fragments
            .into_iter()
            .map(|fragment| fragment.name)
            .partition(|name| keys::is_place(name));
        if state.completed > 0 {
            places.push(state.place);
        } else if !state.place.is_empty() {
            bucket
                .abort_multipart(&MultipartUpload {
                    key: keys.of(&state.place),
                    id: state.multipart,
                })
                .await?;
        }
        let tails: Vec<String> = tails.iter().map(|name| keys.of(name)).collect();
        try_join_all(tails.iter().map(|name| bucket.delete(name))).await?;
        Ok(places)
    }

    async fn drop_listed(&self, upload: UploadId) -> Result<()> {
        let BucketStore { bucket, keys, .. } = self.store.as_ref();
        let [tails, places] = keys::of_upload(upload);
        for listed in bucket.list_multiparts(&keys.of(&places)).await? {
            bucket.abort_multipart(&listed.what).await?;
        }
        for listed in bucket.list(&keys.of(&tails)).await? {
            bucket.delete(&listed.what).await?;
        }
        Ok(())
    }
}

#[boxed]
impl BlobStore for BucketBlobs {
    fn staging(&self) -> StagingProperties {
        // The pieces are copied at once, which frees the buffers they came in.
        StagingProperties {
            durable_when_flushed: true,
            durable_when_committed: true,
            gathered_bytes: 64 << 10,
            reuses_names: false,
        }
    }

    async fn stage(&self, upload: UploadId) -> Result<Box<dyn StagedBytes>> {
        Ok(Box::new(StagedUpload::new(self.store.clone(), upload)))
    }

    async fn resume(
        &self,
        upload: UploadId,
        size: u64,
        state: &[u8],
    ) -> Result<Option<Box<dyn StagedBytes>>> {
        let Some(state) = StageState::read(state) else { return Ok(None) };
        let resumed = StagedUpload::resume(self.store.clone(), upload, size, state).await?;
        Ok(resumed.map(|staged| Box::new(staged) as Box<dyn StagedBytes>))
    }

    async fn put(&self, key: &BlobKey, bytes: Bytes) -> Result<()> {
        self.store.bucket.put_bytes(&self.store.keys.blob(key), bytes).await
    }

    async fn read(&self, at: &BlobAddress, size: u64, range: ByteRange) -> Result<Opened> {
        let object = read::open(&self.store, self.store.keys.at(at), range).await?;
        let (found, pieces) = object
            .ok_or_else(|| damaged(at, format!("it is missing, or has fewer than {size} bytes")))?;
        if found == size {
            Ok(blobs::opened(pieces))
        } else {
            Err(damaged(at, format!("it has {found} bytes, {size} were stored")))
        }
    }

    async fn url(
        &self,
        at: &BlobAddress,
        size: u64,
        valid_for: Duration,
    ) -> Result<Option<BlobUrl>> {
        let (bucket, key) = (&self.store.bucket, self.store.keys.at(at));
        match bucket.size(&key).await? {
            Some(found) if found == size => {}
            Some(found) => {
                return Err(damaged(at, format!("it has {found} bytes, {size} were stored")));
            }
            None => return Err(damaged(at, "it is missing".to_owned())),
        }
        let Some(url) = bucket.signed_url(&key, valid_for).await? else { return Ok(None) };
        Ok(url
            .parse()
            .inspect_err(|error| tracing::warn!(key, %error, "the presigned URL is invalid: sending the blob through the registry"))
            .ok())
    }

    async fn size(&self, at: &BlobAddress) -> Result<Option<u64>> {
        self.store.bucket.size(&self.store.keys.at(at)).await
    }

    async fn delete(&self, at: &BlobAddress) -> Result<()> {
        // The object is the way back to Distribution. The release removes it.
        if keys::is_adopted(at.as_str()) && !distribution::is_released(&self.store).await? {
            return Ok(());
        }
        self.store.bucket.delete(&self.store.keys.at(at)).await?;
        // Content of a layout that zot wrote has a mark, so that the layout does not lose it.
        match keys::kept(at.as_str()) {
            Some(mark) => self.store.bucket.delete(&self.store.keys.of(&mark)).await,
            None => Ok(()),
        }
    }

    async fn staged(&self) -> Result<Vec<UploadId>> {
        self.store.swept().await;
        let (multiparts, tails) = self.leftovers().await?;
        let keys = multiparts
            .into_iter()
            .map(|listed| listed.what.key)
            .chain(tails.into_iter().map(|listed| listed.what));
        let uploads = keys.filter_map(|key| self.store.keys.upload(&key));
        let once: BTreeSet<String> = uploads.map(|upload| upload.to_string()).collect();
        Ok(once.iter().filter_map(|upload| upload.parse().ok()).collect())
    }

    async fn discard(&self, upload: UploadId, state: &[u8]) -> Result<Vec<String>> {
        match StageState::read(state) {
            Some(state) => self.drop_known(state).await,
            // Only the cleanup of abandoned uploads calls this without a state.
            None => self.drop_listed(upload).await.map(|()| Vec::new()),
        }
    }
}

fn damaged(at: &BlobAddress, reason: String) -> Error {
    Error::damaged(format!("object {}", at.as_str()), reason)
}
