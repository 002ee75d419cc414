//! Lets one of the processes that share a store do some work at a time.
//!
//! The holder keeps writing a row. Others watch the row's version, so no clocks are compared.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use zot_ports::metadata::{MetadataStore, RowCondition, TableKey, Writable};

use crate::Result;

/// The terms of a lease in a row.
#[derive(Debug, Clone, Copy)]
pub struct RowLease {
    /// What the holder does, for the log of a process that waits.
    pub work: &'static str,
    /// How long the row may stay unchanged before its holder counts as dead.
    pub silent_max: Duration,
    /// How often a process that waits reads the row.
    pub poll_every: Duration,
}

impl RowLease {
    /// Writes `holder` to the row once no live process holds it. Returns `false` instead if the row
    /// says that the work `is_done`.
    pub async fn acquire<T: Writable>(
        self,
        metadata: &dyn MetadataStore,
        key: TableKey<T>,
        holder: &T::Value,
        is_done: fn(&T::Value) -> Result<bool>,
    ) -> Result<bool> {
        let mut seen = None;
        let mut since = Instant::now();
        loop {
            let row = metadata.read(key.clone()).await?;
            let version = row.as_ref().map(|row| row.version);
            if let Some(row) = row {
                if is_done(&row.value)? {
                    return Ok(false);
                }
                if seen.is_none() {
                    tracing::info!("waiting for another process, which {}", self.work);
                }
                if seen.replace(row.version) != version {
                    since = Instant::now();
                }
                if since.elapsed() < self.silent_max {
                    sleep(self.poll_every).await;
                    continue;
                }
            }
            let unchanged = RowCondition::unchanged(version);
            if metadata.apply([key.clone().put_if(unchanged, holder)]).await? {
                return Ok(true);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use zot_ports::metadata::{MemoryMetadata, RawValue};

    use super::*;
    use crate::tables::AdoptionLeaseTable;

    const SECOND: Duration = Duration::from_secs(1);
    const LEASE: RowLease =
        RowLease { work: "is tested", silent_max: Duration::from_secs(10), poll_every: SECOND };

    fn value(text: &'static str) -> RawValue {
        RawValue(Bytes::from(text))
    }

    async fn acquire(metadata: &dyn MetadataStore, holder: &'static str) -> bool {
        let key = AdoptionLeaseTable::key();
        LEASE.acquire(metadata, key, &value(holder), |row| Ok(*row == value("done"))).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_silent_holder_is_replaced_and_only_while_work_is_left() {
        let metadata: &dyn MetadataStore = &MemoryMetadata::default();
        let begun = Instant::now();
        assert!(acquire(metadata, "first").await);
        assert_eq!(begun.elapsed(), Duration::ZERO);

        let renewals = async {
            for _ in 0..5 {
                sleep(6 * SECOND).await;
                let row = metadata.read(AdoptionLeaseTable::key()).await.unwrap().unwrap();
                assert!(metadata.apply([row.replace(&value("first"))]).await.unwrap());
            }
        };
        let (is_acquired, ()) = tokio::join!(acquire(metadata, "second"), renewals);
        assert!(is_acquired && (40..=41).contains(&begun.elapsed().as_secs()));
        assert_eq!(metadata.value(AdoptionLeaseTable::key()).await.unwrap(), Some(value("second")));

        metadata.apply([AdoptionLeaseTable::key().put(&value("done"))]).await.unwrap();
        assert!(!acquire(metadata, "third").await);
    }
}
