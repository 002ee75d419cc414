//! The port [`BackupFiles`] over a bucket: a file is an object below `rootdirectory`.
//!
//! A bucket has no locks. So a process that writes backups stores an object with a time, which it
//! renews, and no other one begins before that time.

use std::{
    env,
    path::PathBuf,
    sync::Arc,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use tokio::task::JoinHandle;
use uuid::Uuid;
use zot_macros::boxed;
use zot_oci::ByteRange;
use zot_ports::{
    Error, Result,
    backups::{BackupFiles, begin_backups, has_backups},
    blobs::Pieces,
    drivers::{BackupAccess, OpenBucketError},
};

use crate::{
    BucketBlobs, BucketListEntry, MultipartCompletion, ObjectStore, buffer::UploadBuffer,
    keys::prefix_of, parts::part_bytes, read, store::BucketStore,
};

/// The object that says which process writes backups.
const LOCK: &str = "backup.lock";

/// More than an object can have. Servers misread the end of a range that does not fit into a signed
/// number.
const OBJECT_BYTES_MAX: u64 = 1 << 50;

/// How long a process that writes backups keeps others away after it was killed, and how often it
/// renews that.
const LOCKED_FOR: Duration = Duration::from_secs(60);
const RENEW_EVERY: Duration = Duration::from_secs(15);

/// Backups in a bucket.
#[derive(Debug)]
pub struct BucketBackups {
    store: Arc<BucketStore>,
    /// The prefix of all keys.
    prefix: String,
    place: String,
    /// Renews the lock, if this process may write.
    lock: Option<JoinHandle<()>>,
}

impl BucketBackups {
    /// Reads the backups below a root directory of a bucket. `place` names it in errors.
    #[must_use]
    pub fn new(bucket: &BucketBlobs, root_directory: &str, place: String) -> Self {
        let (store, prefix) = (Arc::clone(bucket.store()), prefix_of(root_directory));
        Self { store, prefix, place, lock: None }
    }

    /// Opens the backups below a root directory, from a driver's attempt to open their bucket.
    ///
    /// # Errors
    /// The bucket could not be opened, or [`Self::to_write`] failed.
    #[boxed]
    pub async fn open(
        bucket: std::result::Result<BucketBlobs, OpenBucketError>,
        root_directory: &str,
        place: String,
        access: BackupAccess,
    ) -> Result<Arc<dyn BackupFiles>> {
        let bucket = bucket.map_err(|error| Error::backups(&place, error))?;
        let backups = Self::new(&bucket, root_directory, place);
        let files: Arc<dyn BackupFiles> = match access {
            BackupAccess::Read => Arc::new(backups),
            BackupAccess::Write => Arc::new(backups.to_write().await?),
        };
        Ok(files)
    }

    /// Prepares to write backups. The root directory has to be empty, or have backups.
    ///
    /// # Errors
    /// [`Error::Backups`] while another process writes backups there, and up to a minute after it
    /// was killed.
    #[boxed]
    pub async fn to_write(mut self) -> Result<Self> {
        let is_marked = has_backups(&self).await?;
        if !is_marked && !self.bucket().page(&self.prefix, None, 1).await?.is_empty() {
            return Err(Error::backups(
                &self.place,
                "it has objects that are not backups; choose another `rootdirectory` or bucket",
            ));
        }
        self.lock().await?;
        if !is_marked {
            begin_backups(&self).await?;
        }
        Ok(self)
    }

    fn bucket(&self) -> &Arc<dyn ObjectStore> {
        &self.store.bucket
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Keeps other processes from writing backups.
    async fn lock(&mut self) -> Result<()> {
        let (bucket, key, me) =
            (Arc::clone(self.bucket()), self.key(LOCK), Uuid::new_v4().to_string());
        let refused = || {
            Error::backups(
                &self.place,
                "another backup is being written there, or was killed less than a minute ago",
            )
        };
        if let Some(found) = self.read(LOCK).await?
            && let Some((_, until)) =
                std::str::from_utf8(&found).ok().and_then(|found| found.split_once(' '))
            && until.parse().is_ok_and(|until: u64| until > seconds(bucket.now()))
        {
            return Err(refused());
        }
        let renewed = move |me: &str, now| {
            Bytes::from(format!("{me} {}", seconds(now) + LOCKED_FOR.as_secs()))
        };
        bucket.put_bytes(&key, renewed(&me, bucket.now())).await?;
        // Of several that began at the same time, the last one stays.
        tokio::time::sleep(Duration::from_secs(1)).await;
        if !self.read(LOCK).await?.is_some_and(|found| found.starts_with(me.as_bytes())) {
            return Err(refused());
        }
        self.lock = Some(tokio::spawn(async move {
            loop {
                tokio::time::sleep(RENEW_EVERY).await;
                if let Err(error) = bucket.put_bytes(&key, renewed(&me, bucket.now())).await {
                    tracing::warn!(
                        error = &error as &dyn std::error::Error,
                        "could not renew the backup lock, trying again"
                    );
                }
            }
        }));
        Ok(())
    }

    /// Uploads content in parts, of which the first one is given.
    async fn write_parts(
        &self,
        key: String,
        mut buffer: UploadBuffer,
        content: &mut Pieces,
    ) -> Result<()> {
        let upload = self.bucket().create_multipart(key.clone()).await?;
        let sending = async {
            let (mut etags, mut has_more) = (Vec::new(), true);
            while has_more {
                etags.push(self.bucket().upload_part(&upload, etags.len(), buffer.from(0)).await?);
                buffer = UploadBuffer::default();
                has_more =
                    gather(&mut buffer, content, part_bytes(self.store.part_bytes, etags.len()))
                        .await?
                        || !buffer.is_empty();
            }
            match self.bucket().complete_multipart(&upload, etags).await? {
                MultipartCompletion::Done => Ok(()),
                // An earlier request without a response may have completed it.
                MultipartCompletion::Unsure if self.bucket().size(&key).await?.is_some() => Ok(()),
                MultipartCompletion::Unsure => {
                    Err(Error::remote(format!("complete object {key}"), "its parts are gone"))
                }
            }
        };
        let sent = sending.await;
        if sent.is_err() {
            // If this fails too, the bucket keeps the parts until a rule for incomplete uploads
            // removes them.
            self.bucket().abort_multipart(&upload).await.ok();
        }
        sent
    }
}

impl Drop for BucketBackups {
    fn drop(&mut self) {
        self.lock.iter().for_each(JoinHandle::abort);
    }
}

fn seconds(time: SystemTime) -> u64 {
    zot_timing::since_epoch(time).as_secs()
}

/// Gathers at least so many bytes. Returns whether there may be more.
async fn gather(buffer: &mut UploadBuffer, content: &mut Pieces, bytes: u64) -> Result<bool> {
    while buffer.len() < bytes {
        match content.next().await.transpose()? {
            Some(piece) => buffer.push(piece),
            None => return Ok(false),
        }
    }
    Ok(true)
}

#[boxed]
impl BackupFiles for BucketBackups {
    async fn list(&self, folder: &str) -> Result<Vec<(String, u64)>> {
        let (prefix, mut files) = (self.key(&format!("{folder}/")), Vec::new());
        let mut add = |listed: BucketListEntry<String>| {
            files.extend(
                listed.what.strip_prefix(&prefix).map(|name| (name.to_owned(), listed.size)),
            );
        };
        self.bucket().visit(&prefix, &mut add).await?;
        Ok(files)
    }

    async fn read(&self, name: &str) -> Result<Option<Bytes>> {
        let Some(content) = self.open(name).await? else { return Ok(None) };
        let pieces: Vec<Bytes> = content.try_collect().await?;
        Ok(Some(pieces.concat().into()))
    }

    async fn open(&self, name: &str) -> Result<Option<Pieces>> {
        let Some(whole) = ByteRange::full(OBJECT_BYTES_MAX) else { return Ok(None) };
        Ok(read::open_within(&self.store, self.key(name), whole).await?.map(|(_, pieces)| pieces))
    }

    async fn write(&self, name: &str, content: Pieces) -> Result<()> {
        let (key, mut buffer, mut content) =
            (self.key(name), UploadBuffer::default(), content.fuse().boxed());
        if gather(&mut buffer, &mut content, self.store.part_bytes).await? {
            self.write_parts(key, buffer, &mut content).await
        } else {
            self.bucket().put(&key, buffer.from(0)).await
        }
    }

    async fn sync(&self) -> Result<()> {
        // Each object is durable once it was stored.
        Ok(())
    }

    async fn remove(&self, name: &str) -> Result<()> {
        self.bucket().delete(&self.key(name)).await
    }

    async fn room(&self) -> Result<Option<u64>> {
        Ok(None)
    }

    fn location(&self) -> String {
        self.place.clone()
    }

    fn scratch(&self) -> PathBuf {
        env::temp_dir()
    }

    async fn close(&self) -> Result<()> {
        match &self.lock {
            Some(renewing) => {
                renewing.abort();
                self.remove(LOCK).await
            }
            None => Ok(()),
        }
    }
}
