//! The traits of storage drivers: each driver opens one kind of service as the ports that the
//! engine works with.
//!
//! A process uses a driver for its own configuration. [`BucketDriver`] opens content,
//! [`DatabaseDriver`] metadata. `node/src/stores/drivers.rs` lists the drivers.

use std::{
    error::Error as StdError,
    fmt::{self, Debug},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use zot_contract::{BoxError, UploadId};
use zot_macros::boxed;

use crate::{
    Result, backups::BackupFiles, blobs::BlobStore, distribution::DistributionTree,
    layouts::LayoutStore, metadata::MetadataStore, sessions::UploadSessionStore,
    writers::HeartbeatBucket,
};

/// The bucket of a configuration, before it is opened.
#[boxed]
pub trait BucketDriver: Debug + Send + Sync {
    /// Opens the bucket, and checks that it can be used. Changes nothing there.
    async fn open(&self) -> std::result::Result<Arc<dyn ImageBucket>, OpenBucketError>;

    /// Opens the bucket as a place with backups.
    async fn open_backups(&self, access: BackupAccess) -> Result<Arc<dyn BackupFiles>>;
}

/// The purpose for which a bucket with backups is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BackupAccess {
    /// To read backups.
    Read,
    /// To write backups. The bucket has to be empty, or have backups. Fails while another process
    /// writes backups there.
    Write,
}

/// A bucket with the images of a store, which several processes may use: its bytes, its image
/// layouts, and the notes that say to which metadata it belongs.
#[boxed]
pub trait ImageBucket: BlobStore + HeartbeatBucket {
    /// Returns the image layouts.
    fn image_layouts(&self) -> Arc<dyn LayoutStore>;

    /// Returns Distribution's storage under the keys that begin with `prefix`. Sends nothing.
    fn distribution_tree(&self, prefix: String) -> Arc<dyn DistributionTree>;

    /// Removes what uploads left that are older than `age`, have no session and are not open in
    /// this process. Returns the number of uploads. Looks up the session of each upload right
    /// before the removal. Never removes bytes that a row may refer to. For background work only.
    async fn remove_abandoned_uploads(
        &self,
        age: Duration,
        sessions: &dyn UploadSessionStore,
        is_open: &(dyn Fn(UploadId) -> bool + Send + Sync),
    ) -> Result<usize>;

    /// Lists stored bytes that are older than `age` and that a row should refer to: up to `limit`
    /// names, in order, starting after `after`. Also returns the name to continue after, if there
    /// may be more. For background work only.
    async fn list_bytes(
        &self,
        age: Duration,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<ListedBytes>, Option<String>)>;

    /// Reads a note; `None` if there never was one. Returns what was written last, by any process.
    async fn note(&self, note: BucketNote) -> Result<Option<Bytes>>;

    /// Replaces a note.
    async fn set_note(&self, note: BucketNote, content: Bytes) -> Result<()>;

    /// Lists the names of the objects below [`PROJECT_MARKERS`].
    async fn list_project_markers(&self) -> Result<Vec<String>>;

    /// Writes an object below [`PROJECT_MARKERS`].
    async fn put_project_marker(&self, name: &str, content: Bytes) -> Result<()>;

    /// Deletes an object below [`PROJECT_MARKERS`], if it exists.
    async fn delete_project_marker(&self, name: &str) -> Result<()>;

    /// Returns the time by the clock of the service, in milliseconds since the Unix epoch, as far
    /// as it is known. Processes on several hosts compare their notes by it.
    fn unix_ms(&self) -> u64;
}

/// The directory with one marker for each project, below the prefix or the root of a store.
pub const PROJECT_MARKERS: &str = "_zot/projects/";

/// A note that a process leaves in a bucket for others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BucketNote {
    /// The record that the bucket shares with its metadata.
    Identity,
    /// The last heartbeat of a process that has the metadata on its own disk.
    Holder,
    /// Says that the metadata has had projects, which no image layout has.
    Projects,
}

impl BucketNote {
    /// The name of the object below the prefix of the store. It is the same in every service, so
    /// that objects can move from one to another.
    pub fn object(self) -> &'static str {
        match self {
            Self::Identity => "_zot/store.json",
            Self::Holder => "_zot/holder.json",
            Self::Projects => "_zot/has-projects",
        }
    }
}

/// A bucket cannot be opened. Reads like the error of the driver.
#[derive(Debug)]
pub struct OpenBucketError {
    source: BoxError,
    /// The key of `storageDriver` whose value is wrong, if the service says so.
    pub wrong_key: Option<&'static str>,
    /// Whether the bucket may open later: the service could not be reached, or was overloaded.
    pub is_temporary: bool,
}

impl OpenBucketError {
    /// An error that lasts until the configuration or the service is corrected.
    pub fn lasting(source: impl Into<BoxError>) -> Self {
        Self { source: source.into(), wrong_key: None, is_temporary: false }
    }

    /// The service says that the value of a key in `storageDriver` is wrong.
    pub fn wrong_key(key: &'static str, source: impl Into<BoxError>) -> Self {
        Self { wrong_key: Some(key), ..Self::lasting(source) }
    }

    /// An error after which the bucket may open later.
    pub fn temporary(source: impl Into<BoxError>) -> Self {
        Self { is_temporary: true, ..Self::lasting(source) }
    }
}

impl fmt::Display for OpenBucketError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.source, f)
    }
}

impl StdError for OpenBucketError {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.source.source()
    }
}

/// The database of a configuration, before it is opened.
#[boxed]
pub trait DatabaseDriver: Debug + Send + Sync {
    /// Opens the metadata, and creates what is absent, such as tables. Fails with
    /// [`crate::Error::Unavailable`] if another attempt may succeed.
    async fn open(&self) -> Result<Arc<dyn MetadataStore>>;

    /// Opens the metadata for reading. Returns `None` if there are none, and creates nothing.
    async fn open_existing(&self) -> Result<Option<Arc<dyn MetadataStore>>>;

    /// Checks whether the database can be used, without changing anything. Returns a warning if it
    /// may lose metadata.
    async fn check(&self) -> Result<Option<String>>;

    /// Deletes all metadata but the user records, which exist only here. No other process uses
    /// them. `progress` gets the number of deleted rows and of all, or zero if that is unknown.
    async fn delete_rows(&self, progress: Progress<'_>) -> Result<()>;

    /// Accepts metadata that were restored or copied under other names, for a database that
    /// remembers the names of its parts.
    async fn accept_names(&self) -> Result<()> {
        Ok(())
    }

    /// Returns upload sessions in the database, if it can keep them. Processes use them unless
    /// their cluster has a Redis, so that each can continue the uploads of the others. Sessions may
    /// be removed once they were not saved for `expiry`.
    fn upload_sessions(&self, _expiry: Duration) -> Result<Option<Arc<dyn UploadSessionStore>>> {
        Ok(None)
    }

    /// Whether the database may lose acknowledged changes, so that image layouts may know images
    /// that the rows lack.
    fn may_lose_rows(&self) -> bool {
        false
    }
}

/// Old bytes that a remote store lists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedBytes {
    /// Their place, or their key if they have no place.
    pub place: String,
    /// The upload that stored them, if it is known.
    pub upload: Option<UploadId>,
}

/// Reports the progress of long work: the units that are done, and all units.
pub type Progress<'a> = &'a (dyn Fn(usize, usize) + Send + Sync);
