//! Keeps a second process away from a bucket whose metadata is on the disk of a running one.
//!
//! Such a disk is locked, but another disk knows nothing of the lock. So the process periodically
//! writes a *heartbeat* to the bucket. A process with another disk starts only once the heartbeat
//! is stale, or says that the process has stopped. If both run all the same, because the first was
//! paused for too long, the first one notices that the heartbeat is not its own, and removes
//! nothing any more: it does not know what the other one has stored.
//!
//! Unlike with a `RowLease`, a holder that is alive is an error, and no write is conditional.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use uuid::Uuid;
use zot_config::storage::StoreConfig;
use zot_contract::BoxError;
use zot_ports::drivers::{BucketNote, ImageBucket};
use zot_runtime::telemetry::chain;
use zot_storage::Error;

use super::locked_directory::LockedDirectory;

/// The pause between two heartbeats.
const HEARTBEAT_EVERY: Duration = Duration::from_secs(15);

/// How long a process waits for the next heartbeat of another one until that counts as ended. Two
/// heartbeats may fail in between.
const SILENT_MAX: Duration = Duration::from_secs(45);

/// The age of a heartbeat whose process has certainly ended, whatever the clocks of the two hosts
/// say: S3 refuses requests whose time is more than 15 minutes off.
const OLD: Duration = Duration::from_secs(60 * 60);

/// How often a process that waits polls for a new heartbeat.
const POLL_EVERY: Duration = Duration::from_secs(1);

/// The file with the identifier of the last process that used a directory.
const FILE: &str = "holder";

/// A heartbeat in a bucket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct HolderHeartbeat {
    /// Identifies a run of a process.
    process: String,
    /// The name of its host.
    host: String,
    /// When it was written, by the clock of the service.
    at_unix_ms: u64,
    /// Whether the process has ended.
    has_ended: bool,
}

/// Another process uses the bucket.
#[derive(Debug, thiserror::Error)]
#[error(
    "the registry on the host `{host}` uses this bucket, and has its metadata on its own disk: stop it first, or give this one another bucket or \
     `rootdirectory`"
)]
pub(super) struct HeldBucket {
    host: String,
}

/// The lease of this process on a bucket whose metadata it has on its disk.
#[derive(Debug)]
pub(crate) struct BucketLease {
    bucket: Arc<dyn ImageBucket>,
    process: String,
    host: String,
    is_replaced: AtomicBool,
}

/// Makes sure that no other process has the metadata of a bucket on its disk. Returns the bucket's
/// lease if this process has the metadata there.
pub(super) async fn hold(
    store: &StoreConfig,
    disk: Option<&LockedDirectory>,
    bucket: &Arc<dyn ImageBucket>,
) -> Result<Option<Arc<BucketLease>>, BoxError> {
    Ok(match store.database() {
        None => {
            Some(Arc::new(BucketLease::take(bucket, LockedDirectory::wanted(disk)?.path()).await?))
        }
        Some(_) => expect_free(&**bucket, None).await.map(|()| None)?,
    })
}

impl BucketLease {
    /// Takes a bucket for a process with this directory. Waits if it cannot tell yet whether
    /// another process has ended.
    ///
    /// # Errors
    /// Another process uses the bucket, or the bucket cannot be read or written.
    async fn take(bucket: &Arc<dyn ImageBucket>, directory: &Path) -> Result<Self, BoxError> {
        let file = directory.join(FILE);
        expect_free(&**bucket, Some(&file)).await?;
        let process = Uuid::new_v4().to_string();
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let holder =
            Self { bucket: bucket.clone(), process, host, is_replaced: AtomicBool::new(false) };
        // Before the heartbeat: this process may end between the two.
        fs::write(&file, &holder.process)?;
        holder.write_heartbeat(false).await?;
        Ok(holder)
    }

    /// Writes heartbeats until the future is dropped, and notices when another process has taken
    /// the bucket.
    pub(crate) async fn keep(&self) {
        loop {
            sleep(HEARTBEAT_EVERY).await;
            match self.renew().await {
                Ok(None) => {}
                Ok(Some(host)) => tracing::error!(
                    host,
                    "another registry, on the host `{host}`, has taken over the bucket of this one: until one of them is stopped, clients miss images, \
                     and this registry removes nothing"
                ),
                Err(error) => {
                    tracing::warn!(error = %chain(&*error), "could not write a heartbeat to the bucket, trying again")
                }
            }
        }
    }

    /// Writes another heartbeat. Returns the host of a process that has taken the bucket.
    async fn renew(&self) -> Result<Option<String>, BoxError> {
        let other = read_heartbeat(&*self.bucket)
            .await?
            .filter(|heartbeat| heartbeat.process != self.process && !heartbeat.has_ended);
        self.is_replaced.store(other.is_some(), Ordering::Relaxed);
        match other {
            Some(other) => Ok(Some(other.host)),
            None => self.write_heartbeat(false).await.map(|()| None),
        }
    }

    /// Whether another process has taken the bucket, so that this one must not remove anything.
    pub(crate) fn is_replaced(&self) -> bool {
        self.is_replaced.load(Ordering::Relaxed)
    }

    /// Lets the next process start at once.
    pub(crate) async fn release(&self) {
        if !self.is_replaced()
            && let Err(error) = self.write_heartbeat(true).await
        {
            let seconds = SILENT_MAX.as_secs();
            tracing::warn!(error = %chain(&*error), "could not release the bucket: a registry with another disk has to wait for {seconds} s");
        }
    }

    async fn write_heartbeat(&self, has_ended: bool) -> Result<(), BoxError> {
        let heartbeat = HolderHeartbeat {
            process: self.process.clone(),
            host: self.host.clone(),
            at_unix_ms: self.bucket.unix_ms(),
            has_ended,
        };
        Ok(self.bucket.set_note(BucketNote::Holder, serde_json::to_vec(&heartbeat)?.into()).await?)
    }
}

/// Waits until no other process has the metadata of a bucket on its disk. `own` is the file with
/// the last process of this directory, which has ended.
///
/// # Errors
/// Such a process runs, or the bucket cannot be read.
async fn expect_free(bucket: &dyn ImageBucket, own: Option<&PathBuf>) -> Result<(), BoxError> {
    let before = own.and_then(|file| fs::read_to_string(file).ok());
    let mut first: Option<(HolderHeartbeat, Instant)> = None;
    loop {
        let Some(heartbeat) = read_heartbeat(bucket).await? else { return Ok(()) };
        let age_ms = bucket.unix_ms().saturating_sub(heartbeat.at_unix_ms);
        if heartbeat.has_ended
            || before.as_ref() == Some(&heartbeat.process)
            || u128::from(age_ms) > OLD.as_millis()
        {
            return Ok(());
        }
        match &first {
            Some((first, _)) if *first != heartbeat => {
                return Err(HeldBucket { host: heartbeat.host }.into());
            }
            Some((_, since)) if since.elapsed() > SILENT_MAX => return Ok(()),
            Some(_) => {}
            None => {
                let host = &heartbeat.host;
                tracing::info!(
                    host,
                    "waiting up to {} s to see whether the registry on the host `{host}`, which used this bucket, has stopped",
                    SILENT_MAX.as_secs()
                );
                first = Some((heartbeat, Instant::now()));
            }
        }
        sleep(POLL_EVERY).await;
    }
}

async fn read_heartbeat(bucket: &dyn ImageBucket) -> Result<Option<HolderHeartbeat>, BoxError> {
    let Some(bytes) = bucket.note(BucketNote::Holder).await? else { return Ok(None) };
    let heartbeat = serde_json::from_slice(&bytes)
        .map_err(|error| Error::damaged("heartbeat in the bucket", error))?;
    Ok(Some(heartbeat))
}
