//! Lets one of the processes that share a store work on the adoption at a time.
//!
//! The lease saves work and orders the notes. Rows do not depend on it: their writes are conditional.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::writer::put;
use crate::{
    Error, Result,
    error::chain,
    metadata::{CommitOutcome, MetadataStore, Row, RowCondition, RowKey, Transaction},
};

/// How often the holder renews the lease, and after what silence another process takes it.
const RENEW_EVERY: Duration = Duration::from_secs(3);
const SILENT_MAX: Duration = Duration::from_secs(20);

/// How often a waiting process reads the lease.
const POLL_EVERY: Duration = Duration::from_millis(250);

fn lease_key() -> RowKey {
    RowKey::Progress("distribution/lease".to_owned())
}

/// Does `work` while this process holds the lease.
pub(super) async fn with_lease<T>(
    metadata: &dyn MetadataStore,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let holder = Bytes::copy_from_slice(Uuid::new_v4().as_bytes());
    acquire(metadata, &holder).await?;
    let done = tokio::select! {
        done = work => done,
        () = keep(metadata, &holder) => {
            return Err(Error::remote("adopt Distribution's storage", "another process has taken over"));
        }
    };
    // If this fails, the lease expires.
    if let Ok(Some(row)) = metadata.get(&lease_key()).await
        && row.value == holder
    {
        let mut release = Transaction::new();
        release.delete(lease_key(), RowCondition::Version(row.version));
        metadata.commit(release).await.ok();
    }
    done
}

async fn acquire(metadata: &dyn MetadataStore, holder: &Bytes) -> Result<()> {
    let mut seen: Option<(u64, Instant)> = None;
    loop {
        let row = metadata.get(&lease_key()).await?;
        let is_free = match (&row, seen) {
            (None, _) => true,
            (Some(row), Some((version, since))) if row.version == version => {
                since.elapsed() >= SILENT_MAX
            }
            (Some(row), _) => {
                if seen.replace((row.version, Instant::now())).is_none() {
                    tracing::info!(
                        "waiting for another process, which reads Distribution's storage"
                    );
                }
                false
            }
        };
        if is_free && write(metadata, row.as_ref(), holder).await? == CommitOutcome::Committed {
            return Ok(());
        }
        sleep(POLL_EVERY).await;
    }
}

/// Renews the lease. Returns once another process has it.
async fn keep(metadata: &dyn MetadataStore, holder: &Bytes) {
    loop {
        sleep(RENEW_EVERY).await;
        let renewed = match metadata.get(&lease_key()).await {
            Ok(Some(row)) if row.value == *holder => write(metadata, Some(&row), holder).await,
            Ok(_) => return,
            Err(error) => Err(error),
        };
        if let Err(error) = renewed {
            tracing::warn!(error = %chain(&error), "could not renew the lease for the adoption, trying again");
        }
    }
}

async fn write(
    metadata: &dyn MetadataStore,
    found: Option<&Row>,
    holder: &Bytes,
) -> Result<CommitOutcome> {
    metadata.commit(Transaction::of(vec![put(lease_key(), found, holder.clone())])).await
}
