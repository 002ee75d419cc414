//! Lets one of the processes that share a store work on the adoption at a time.
//!
//! The lease saves work and orders the notes. Rows do not depend on it: their writes are conditional.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::sleep;
use uuid::Uuid;
use zot_ports::{
    Error, Result,
    metadata::{MetadataStore, RawValue},
};
use zot_runtime::telemetry::chain;
use zot_storage::{RowLease, tables::AdoptionLeaseTable};

const LEASE: RowLease = RowLease {
    work: "reads Distribution's storage",
    silent_max: Duration::from_secs(20),
    poll_every: Duration::from_millis(250),
};

/// How often the holder renews the lease.
const RENEW_EVERY: Duration = Duration::from_secs(3);

/// Does `work` while this process holds the lease.
pub(super) async fn with_lease<T>(
    metadata: &dyn MetadataStore,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let holder = RawValue(Bytes::copy_from_slice(Uuid::new_v4().as_bytes()));
    LEASE.acquire(metadata, AdoptionLeaseTable::key(), &holder, |_| Ok(false)).await?;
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
