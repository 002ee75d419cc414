//! The port to an object storage service. Everything else in this crate is the same for all
//! services.

use std::{
    fmt::Debug,
    pin::Pin,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use http_body::Body;
use zot_macros::boxed;
use zot_oci::ByteRange;
use zot_ports::Result;

use crate::{BoxError, RequestCounts, ResendableBody};

/// The body of a request or of a response.
pub type BoxedBody = Pin<Box<dyn Body<Data = Bytes, Error = BoxError> + Send>>;

/// The number of keys that a result page of [`ObjectStore::page`] has at most.
const PAGE_KEYS: usize = 1000;

/// One bucket, and all requests that the registry sends to it.
///
/// # Contract
/// - An object has all bytes of one [`put`](Self::put) or of one completed multipart upload, or it
///   does not exist.
/// - After a response, every later request and list shows the change.
/// - A listing is complete, or it fails. A short or empty page of the service does not end it.
/// - A request that fails for a temporary reason is sent again a few times. After that it fails
///   with [`zot_ports::Error::Unavailable`].
/// - A part of a multipart upload has an identifier that is derived from its bytes. A completed
///   object has the parts with the given identifiers, or the completion fails.
/// - A completion never replaces an object that an earlier one made.
///
/// No implementation needs conditional writes, renames or copies of objects: the metadata rows
/// decide which objects count.
#[boxed]
pub trait ObjectStore: Debug + Send + Sync {
    /// Stores an object.
    async fn put(&self, key: &str, body: ResendableBody) -> Result<()>;

    /// Returns an object's size, or `None` if it does not exist.
    async fn size(&self, key: &str) -> Result<Option<u64>>;

    /// Starts to read an object. Returns `None` if the object does not exist or the range lies
    /// outside it.
    async fn get(&self, key: &str, range: Option<ByteRange>) -> Result<Option<ObjectResponse>>;

    /// Removes an object if it exists.
    async fn delete(&self, key: &str) -> Result<()>;

    /// Returns a URL with which any client can read an object until `valid_for` has passed or the
    /// credentials expire. Returns `None` if the credentials cannot sign one.
    async fn signed_url(&self, key: &str, valid_for: Duration) -> Result<Option<String>>;

    /// Calls `visit` for every object whose key begins with `prefix`, in the order of their keys.
    async fn visit(
        &self,
        prefix: &str,
        visit: &mut (dyn FnMut(BucketListEntry<String>) + Send),
    ) -> Result<()>;

    /// Returns up to `limit` objects whose keys begin with `prefix`, in order, starting after the
    /// key `after`. If the result page is full, there may be more; otherwise there are none.
    async fn page(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<BucketListEntry<String>>>;

    /// Starts a multipart upload.
    async fn create_multipart(&self, key: String) -> Result<MultipartUpload>;

    /// Uploads the part at `index`, counted from 0. Returns the identifier of these bytes.
    async fn upload_part(
        &self,
        to: &MultipartUpload,
        index: usize,
        body: ResendableBody,
    ) -> Result<String>;

    /// Makes the parts with these identifiers an object.
    async fn complete_multipart(
        &self,
        to: &MultipartUpload,
        parts: Vec<String>,
    ) -> Result<MultipartCompletion>;

    /// Removes the parts, unless the upload was completed or aborted before.
    async fn abort_multipart(&self, to: &MultipartUpload) -> Result<()>;

    /// Returns a result page of unfinished multipart uploads whose keys begin with `prefix`,
    /// starting after `after`. A service that removes abandoned ones by itself returns none.
    async fn multiparts_page(
        &self,
        prefix: &str,
        after: Option<MultipartUpload>,
    ) -> Result<MultipartsPage>;

    /// Returns the time by the clock of the service. This machine's clock may be wrong.
    fn now(&self) -> SystemTime;

    /// Returns the number of requests so far.
    fn requests(&self) -> RequestCounts;
}

/// An object that is being read: its size and the requested bytes.
pub struct ObjectResponse {
    /// The size of the whole object.
    pub size: u64,
    /// The requested bytes.
    pub body: BoxedBody,
}

/// An entry of a list.
#[derive(Debug)]
pub struct BucketListEntry<T> {
    /// The key of an object, or a multipart upload.
    pub what: T,
    /// When it was written or started, if the service says so.
    pub since: Option<SystemTime>,
    /// Its size in bytes, if it has one.
    pub size: u64,
}

/// An object that is being uploaded in parts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MultipartUpload {
    /// The key of the object.
    pub key: String,
    /// The service's identifier of the upload.
    pub id: String,
}

/// A result page of multipart uploads, and the last one on it if there are more pages.
#[derive(Debug, Default)]
pub struct MultipartsPage {
    /// The uploads.
    pub listed: Vec<BucketListEntry<MultipartUpload>>,
    /// The last of them, if there are more pages.
    pub next: Option<MultipartUpload>,
}

/// The result of completing a multipart upload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MultipartCompletion {
    /// The parts are the object at the key.
    Done,
    /// The multipart upload no longer exists. An earlier request without a response may have
    /// completed it, or another process has.
    Unsure,
}

impl<T> BucketListEntry<T> {
    /// Returns whether the entry was at least `age` old at the time `at`. Take that time before the
    /// request: the process may be paused afterwards.
    pub(crate) fn is_older_than(&self, age: Duration, at: SystemTime) -> bool {
        self.since.is_some_and(|since| at.duration_since(since).is_ok_and(|found| found >= age))
    }
}

impl dyn ObjectStore {
    /// Stores an object from memory.
    pub(crate) async fn put_bytes(&self, key: &str, bytes: Bytes) -> Result<()> {
        self.put(key, ResendableBody::from(bytes)).await
    }

    /// Returns the objects whose keys begin with `prefix`, in the order of their keys.
    pub(crate) async fn list(&self, prefix: &str) -> Result<Vec<BucketListEntry<String>>> {
        let mut listed = Vec::new();
        self.visit(prefix, &mut |object| listed.push(object)).await?;
        Ok(listed)
    }

    /// Like [`ObjectStore::visit`], but leaves out the keys between two others. Lists them only as
    /// far as they share a result page with the rest.
    pub(crate) async fn visit_around(
        &self,
        prefix: &str,
        (from, to): (&str, &str),
        mut visit: impl FnMut(BucketListEntry<String>) + Send,
    ) -> Result<()> {
        let mut after = None;
        loop {
            let page = self.page(prefix, after.as_deref(), PAGE_KEYS).await?;
            let is_last = page.len() < PAGE_KEYS;
            after = page.last().map(|last| {
                if (from..to).contains(&last.what.as_str()) {
                    to.to_owned()
                } else {
                    last.what.clone()
                }
            });
            page.into_iter()
                .filter(|object| !(from..to).contains(&object.what.as_str()))
                .for_each(&mut visit);
            if is_last {
                return Ok(());
            }
        }
    }

    /// Returns the unfinished multipart uploads whose keys begin with `prefix`.
    pub(crate) async fn list_multiparts(
        &self,
        prefix: &str,
    ) -> Result<Vec<BucketListEntry<MultipartUpload>>> {
        let (mut listed, mut after) = (Vec::new(), None);
        loop {
            let page = self.multiparts_page(prefix, after).await?;
            listed.extend(page.listed);
            after = page.next;
            if after.is_none() {
                return Ok(listed);
            }
        }
    }
}
