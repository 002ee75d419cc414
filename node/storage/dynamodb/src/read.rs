//! Reads rows, always with strong consistency (`ConsistentRead`).

use std::collections::{BTreeSet, HashMap};

use aws_sdk_dynamodb::types::{AttributeValue, KeysAndAttributes};
use futures::{StreamExt, TryStreamExt, future::try_join_all, stream};
use zot_ports::{
    Error, Result,
    metadata::{Row, RowKey, RowRange},
};

use crate::{
    DynamoMetadata,
    calls::DynamoOperation,
    failure::{DynamoFailure, DynamoFailureKind},
    item::{self, Item, PARTITION, SORT},
    item_key::{DynamoItemKey, DynamoScanRange},
    tables::DynamoTableNames,
};

/// The most keys in one batch (DynamoDB, `BatchGetItem`).
const BATCH_KEYS_MAX: usize = 100;

/// The number of concurrent batches of one call.
const BATCHES_AT_ONCE: usize = 4;

/// The most rows in one result page of a query. A page also has at most 1 MB.
const PAGE_ROWS_MAX: usize = 1000;

/// Partition and sort key, which together identify a row in all tables.
type Position = (String, String);

impl DynamoMetadata {
    pub(crate) async fn row(&self, key: &RowKey) -> Result<Option<Row>> {
        self.row_at(&DynamoItemKey::of(key)).await
    }

    pub(crate) async fn row_at(&self, place: &DynamoItemKey) -> Result<Option<Row>> {
        let request = self
            .connection
            .client
            .get_item()
            .table_name(self.tables.name(place.table))
            .set_key(Some(item::key(place)));
        let request = request.consistent_read(true);
        let response =
            self.connection.call(DynamoOperation::GetItem, || request.clone().send()).await?;
        response.item.map(item::row).transpose()
    }

    pub(crate) async fn rows(&self, keys: &[RowKey]) -> Result<Vec<Option<Row>>> {
        let places: Vec<DynamoItemKey> = keys.iter().map(DynamoItemKey::of).collect();
        // DynamoDB rejects a batch that names a key twice.
        let mut seen = BTreeSet::new();
        let distinct: Vec<&DynamoItemKey> =
            places.iter().filter(|place| seen.insert((&place.partition, &place.sort))).collect();
        let batches: Vec<_> = distinct
            .chunks(BATCH_KEYS_MAX)
            .map(|batch| self.batch(wanted(&self.tables, batch)))
            .collect();
        let batches =
            stream::iter(batches).buffered(BATCHES_AT_ONCE).try_collect::<Vec<_>>().await?;
        let found: HashMap<Position, Row> = batches.into_iter().flatten().collect();
        Ok(places
            .into_iter()
            .map(|place| found.get(&(place.partition, place.sort)).cloned())
            .collect())
    }

    /// Reads a batch of rows, and requests again those that an overloaded DynamoDB leaves out.
    async fn batch(&self, mut wanted: HashMap<String, Vec<Item>>) -> Result<Vec<(Position, Row)>> {
        let mut found = Vec::with_capacity(BATCH_KEYS_MAX);
        let mut attempts = self.connection.attempts(DynamoOperation::BatchGetItem);
        loop {
            let request = self
                .connection
                .client
                .batch_get_item()
                .set_request_items(Some(consistent(&wanted)?));
            match attempts.make(request.send()).await? {
                Ok(response) => {
                    for item in
                        response.responses.into_iter().flatten().flat_map(|(_, items)| items)
                    {
                        found.push((item::position(&item)?, item::row(item)?));
                    }
                    wanted = response
                        .unprocessed_keys
                        .into_iter()
                        .flatten()
                        .map(|(table, left)| (table, left.keys))
                        .collect();
                    if wanted.is_empty() {
                        return Ok(found);
                    }
                    attempts.wait(DynamoFailureKind::Throttled, DynamoFailure::Unread).await?;
                }
                Err(error) => attempts.failed(error).await?,
            }
        }
    }

    pub(crate) async fn first_rows(
        &self,
        scan: &RowRange,
        limit: usize,
    ) -> Result<Vec<(RowKey, Row)>> {
        let range = DynamoScanRange::of(scan);
        let partitions =
            range.partitions.iter().map(|partition| self.query(&range, partition, limit));
        let mut found = try_join_all(partitions).await?.concat();
        if range.partitions.len() > 1 {
            found.sort_by(|one, other| sort(one).cmp(&sort(other)));
            found.truncate(limit);
        }
        found.into_iter().map(|item| Ok((item::row_key(&item)?, item::row(item)?))).collect()
    }

    /// Returns the first items of a partition within a range.
    async fn query(
        &self,
        range: &DynamoScanRange,
        partition: &str,
        limit: usize,
    ) -> Result<Vec<Item>> {
        let mut found = Vec::new();
        let mut start = None;
        while found.len() < limit {
            let page = (limit - found.len()).min(PAGE_ROWS_MAX);
            let (items, next) = self.page(range, partition, start, page).await?;
            // `BETWEEN` includes the row after which the range starts.
            found.extend(items.into_iter().filter(|item| sort(item) != range.after.as_deref()));
            if next.is_none() {
                break;
            }
            start = next;
        }
        Ok(found)
    }

    /// Returns one result page of a query, and the key to start the next page from, if there is
    /// one.
    async fn page(
        &self,
        range: &DynamoScanRange,
        partition: &str,
        start: Option<Item>,
        rows: usize,
    ) -> Result<(Vec<Item>, Option<Item>)> {
        let condition = match (&range.after, &range.before) {
            (None, None) => "#partition = :partition",
            (Some(_), None) => "#partition = :partition AND #sort > :after",
            (None, Some(_)) => "#partition = :partition AND #sort < :before",
            (Some(_), Some(_)) => "#partition = :partition AND #sort BETWEEN :after AND :before",
        };
        let mut request = self
            .connection
            .client
            .query()
            .table_name(self.tables.name(range.table))
            .consistent_read(true);
        request = request
            .key_condition_expression(condition)
            .expression_attribute_names("#partition", PARTITION);
        request = request
            .expression_attribute_values(":partition", AttributeValue::S(partition.to_owned()));
        for (name, end) in [(":after", &range.after), (":before", &range.before)] {
            let Some(end) = end else { continue };
            request = request
                .expression_attribute_names("#sort", SORT)
                .expression_attribute_values(name, AttributeValue::S(end.clone()));
        }
        let request =
            request.limit(i32::try_from(rows).unwrap_or(i32::MAX)).set_exclusive_start_key(start);
        let response =
            self.connection.call(DynamoOperation::Query, || request.clone().send()).await?;
        Ok((
            response.items.unwrap_or_default(),
            response.last_evaluated_key.filter(|key| !key.is_empty()),
        ))
    }
}

/// Returns the keys of places by table.
fn wanted(tables: &DynamoTableNames, places: &[&DynamoItemKey]) -> HashMap<String, Vec<Item>> {
    let mut wanted: HashMap<String, Vec<Item>> = HashMap::new();
    for place in places {
        wanted.entry(tables.name(place.table).to_owned()).or_default().push(item::key(place));
    }
    wanted
}

fn consistent(wanted: &HashMap<String, Vec<Item>>) -> Result<HashMap<String, KeysAndAttributes>> {
    let keys = |keys: &Vec<Item>| {
        KeysAndAttributes::builder().set_keys(Some(keys.clone())).consistent_read(true).build()
    };
    let built = wanted
        .iter()
        .map(|(table, wanted)| Ok((table.clone(), keys(wanted)?)))
        .collect::<std::result::Result<_, _>>();
    built.map_err(|error: aws_sdk_dynamodb::error::BuildError| {
        Error::remote("build a DynamoDB batch", error)
    })
}

fn sort(item: &Item) -> Option<&str> {
    item.get(SORT)?.as_s().ok().map(String::as_str)
}
