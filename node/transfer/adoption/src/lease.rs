//! Lets one of the processes that share a store work on the adoption at a time.
//!
//! The lease saves work and orders the notes. Rows do not depend on it: their writes are conditional.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};
use uuid::Uuid;
use zot_ports::{
    Error, Result,
    metadata::{MetadataStore, RawValue, RowCondition},
};
use zot_runtime::telemetry::chain;
use zot_storage::tables::AdoptionLeaseTable;

/// How often the holder renews the lease, and after what silence another process takes it.
const RENEW_EVERY: Duration = Duration::from_secs(3);
const SILENT_MAX: Duration = Duration::from_secs(20);

/// How often a waiting process reads the lease.
const POLL_EVERY: Duration = Duration::from_millis(250);

/// Does `work` while this process holds the lease.
pub(super) async fn with_lease<T>(
    metadata: &dyn MetadataStore,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let holder = RawValue(Bytes::copy_from_slice(Uuid::new_v4().as_bytes()));
    acquire(metadata, &holder).await?;
    let done = tokio::select! {
        done = work => done,
        () = keep(metadata, &holder) => {
            return Err(Error::remote("adopt Distribution's storage", "another process has taken over"));
        }
    };
    // If this fails, the lease expires.
    if let Ok(Some(row)) = metadata.read(AdoptionLeaseTable::key()).await
        && row.value == holder
    {
        metadata.apply([row.delete()]).await.ok();
    }
    done
}

async fn acquire(metadata: &dyn MetadataStore, holder: &RawValue) -> Result<()> {
    let mut seen: Option<(u64, Instant)> = None;
    loop {
        let row = metadata.read(AdoptionLeaseTable::key()).await?;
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
        let unchanged = RowCondition::unchanged(row.map(|row| row.version));
        if is_free && metadata.apply([AdoptionLeaseTable::key().put_if(unchanged, holder)]).await? {
            return Ok(());
        }
        sleep(POLL_EVERY).await;
    }
}

/// Renews the lease. Returns once another process has it.
async fn keep(metadata: &dyn MetadataStore, holder: &RawValue) {
    loop {
        sleep(RENEW_EVERY).await;
        let renewed = match metadata.read(AdoptionLeaseTable::key()).await {
            Ok(Some(row)) if row.value == *holder => metadata.apply([row.replace(holder)]).await,
            Ok(_) => return,
            Err(error) => Err(error),
        };
        if let Err(error) = renewed {
            tracing::warn!(error = %chain(&error), "could not renew the lease for the adoption, trying again");
        }
    }
}
