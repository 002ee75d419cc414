//! Deletes all rows that a rebuild can restore from the blob store.
//!
//! A transaction deletes many rows in one call, and needs no other permission than single deletes.
//! `BatchWriteItem` takes fewer rows and a permission of its own.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use aws_sdk_dynamodb::{
    operation::scan::builders::ScanFluentBuilder,
    types::{Delete, TransactWriteItem},
};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use tokio::time::{Instant, sleep};
use zot_macros::boxed;
use zot_ports::{Error, Result, drivers::Progress, metadata::RowKey};

use crate::{
    CHANGES_MAX, DynamoMetadata,
    calls::DynamoOperation,
    failure::DynamoFailureKind,
    item::{self, Item, PARTITION, SORT},
    item_key::{DynamoItemKey, DynamoTable},
    names::{NOTES, USERS},
};

/// The number of concurrent transactions.
const TRANSACTIONS_AT_ONCE: usize = 4;

/// The number of concurrent deletes of single rows, for each transaction that DynamoDB did not
/// take.
const DELETES_AT_ONCE: usize = 4;

/// The longest time for one delete. A scan returns the rows of one partition after the other, and a
/// partition takes a thousand writes a second.
const DELETED_WITHIN: Duration = Duration::from_secs(60);

/// The pause before a throttled delete is tried again.
const AGAIN_AFTER: Duration = Duration::from_millis(100);

/// An erasure in progress.
struct RowErasure<'a> {
    metadata: &'a DynamoMetadata,
    removed: AtomicU64,
    /// How many rows there were at first, as far as DynamoDB knows. It counts them every few hours.
    expected: u64,
    progress: Progress<'a>,
}

impl DynamoMetadata {
    /// Deletes the rows of all tables, except user records and projects, which exist only here. No
    /// other process may use the tables. Returns the number of deleted rows. `progress` gets it too, with
    /// the number of all rows, which is an estimate, or zero if there is none.
    ///
    /// The tables stay, and may get other names afterwards. If it is interrupted, the store is
    /// incomplete; run it again.
    #[boxed]
    pub async fn erase(&self, progress: Progress<'_>) -> Result<u64> {
        let erasure = RowErasure {
            metadata: self,
            removed: AtomicU64::new(0),
            expected: self.estimated_rows().await,
            progress,
        };
        let schema = DynamoItemKey::of(&RowKey::Schema);
        erasure.delete(self.tables.name(DynamoTable::Version), item::key(&schema)).await?;
        for name in self.tables.names() {
            erasure.empty(name).await?;
        }
        Ok(erasure.removed.into_inner())
    }
}

impl RowErasure<'_> {
    /// Deletes all rows of a table but the user records. Reads further rows meanwhile.
    async fn empty(&self, table: &str) -> Result<()> {
        let parts = self.keys(table).map_ok(|keys| {
            let parts: Vec<Vec<Item>> = keys.chunks(CHANGES_MAX).map(<[Item]>::to_vec).collect();
            stream::iter(parts).map(Ok)
        });
        parts
            .try_flatten()
            .try_for_each_concurrent(TRANSACTIONS_AT_ONCE, |keys| self.remove(table, keys))
            .await
    }

    /// Returns the keys of all rows of a table but the user records, a result page at a time.
    fn keys(&self, table: &str) -> impl Stream<Item = Result<Vec<Item>>> {
        stream::try_unfold(Some(None), move |start: Option<Option<Item>>| async move {
            let Some(start) = start else { return Ok(None) };
            let request = self.keys_request(table).set_exclusive_start_key(start);
            let response = self
                .metadata
                .connection
                .call(DynamoOperation::Scan, || request.clone().send())
                .await?;
            let items =
                response.items.unwrap_or_default().into_iter().filter(|item| !is_of_user(item));
            let next = response.last_evaluated_key.filter(|key| !key.is_empty());
            Ok(Some((items.map(item::key_of).collect(), next.map(Some))))
        })
    }

    fn keys_request(&self, table: &str) -> ScanFluentBuilder {
        let request =
            self.metadata.connection.client.scan().table_name(table).consistent_read(true);
        let request = request.projection_expression("#partition, #sort");
        request
            .expression_attribute_names("#partition", PARTITION)
            .expression_attribute_names("#sort", SORT)
    }

    async fn remove(&self, table: &str, keys: Vec<Item>) -> Result<()> {
        let count = keys.len() as u64;
        if let Err(error) = self.delete_together(table, &keys).await {
            // A partition may not take as many writes at once as large rows need.
            tracing::debug!(error = %error, table, "could not delete rows in one transaction: deleting them one by one");
            let deletes = stream::iter(keys)
                .map(Ok)
                .try_for_each_concurrent(DELETES_AT_ONCE, |key| self.delete(table, key));
            deletes.await?;
        }
        let removed = self.removed.fetch_add(count, Ordering::Relaxed) + count;
        let expected = if self.expected == 0 { 0 } else { self.expected.max(removed) };
        (self.progress)(removed as usize, expected as usize);
        Ok(())
    }

    async fn delete_together(&self, table: &str, keys: &[Item]) -> Result<()> {
        let deletes = keys.iter().map(|key| {
            let delete = Delete::builder().table_name(table).set_key(Some(key.clone())).build();
            delete.map(|delete| TransactWriteItem::builder().delete(delete).build())
        });
        let deletes: std::result::Result<Vec<_>, _> = deletes.collect();
        let deletes =
            deletes.map_err(|error| Error::remote("build a DynamoDB transaction", error))?;
        // It may happen twice, so it needs no token.
        let request = self
            .metadata
            .connection
            .client
            .transact_write_items()
            .set_transact_items(Some(deletes));
        let mut attempts = self.metadata.connection.attempts(DynamoOperation::TransactWriteItems);
        loop {
            match attempts.make(request.clone().send()).await? {
                Ok(_) => return Ok(()),
                Err(error) => {
                    attempts.failed_as(DynamoFailureKind::of_transaction(&error), error).await?
                }
            }
        }
    }

    /// Deletes a row. Waits while DynamoDB throttles, longer than a call for a client would.
    async fn delete(&self, table: &str, key: Item) -> Result<()> {
        let request =
            self.metadata.connection.client.delete_item().table_name(table).set_key(Some(key));
        let begun = Instant::now();
        loop {
            match self
                .metadata
                .connection
                .call(DynamoOperation::DeleteItem, || request.clone().send())
                .await
            {
                Err(Error::Unavailable { .. }) if begun.elapsed() < DELETED_WITHIN => {
                    sleep(AGAIN_AFTER).await
                }
                deleted => return deleted.map(drop),
            }
        }
    }
}

/// Returns whether an item is the record of a user, a row of projects, or the name of the table of users.
fn is_of_user(item: &Item) -> bool {
    let note =
        item::position(item).is_ok_and(|(partition, sort)| partition == NOTES && sort == USERS);
    note || item::row_key(item).is_ok_and(|key| key.survives_rebuild())
}
