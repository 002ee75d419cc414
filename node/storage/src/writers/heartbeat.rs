//! The heartbeat of a process, and its two places: a row in the database and an object in the
//! bucket.

use std::{collections::BTreeMap, fmt, sync::Arc};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use zot_macros::boxed;

use super::process_address::ProcessAddress;
use crate::{
    Result,
    metadata::{MetadataStore, RowCondition, RowKey, RowRange, Transaction, format::is_complete},
};

/// The prefix of the rows. They are of the same kind as those of background jobs, which other
/// releases neither read nor change.
const ROWS: &str = "writer/";

/// Rows read at a time.
const ROWS_PAGE: usize = 1000;

/// The stores of `storage.subPaths`: the place of each, by its route.
pub type StoreRoutes = BTreeMap<String, String>;

/// The port for the heartbeats in a bucket: one small object for each process.
#[boxed]
pub trait HeartbeatBucket: fmt::Debug + Send + Sync {
    /// Lists the processes that have a heartbeat.
    async fn list_heartbeats(&self) -> Result<Vec<String>>;

    /// Reads the last heartbeat of a process, if it has one.
    async fn get_heartbeat(&self, process: &str) -> Result<Option<Bytes>>;

    /// Replaces the heartbeat of a process.
    async fn put_heartbeat(&self, process: &str, heartbeat: Bytes) -> Result<()>;

    /// Deletes the heartbeat of a process, if it has one.
    async fn delete_heartbeat(&self, process: &str) -> Result<()>;
}

/// One heartbeat of a process. A process writes it to the database first, and then to the bucket.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Heartbeat {
    /// Identifies one run of a process.
    pub(super) process: String,
    pub(super) address: ProcessAddress,
    /// Grows with every heartbeat.
    pub(super) sequence: u64,
    /// The last `sequence` that the bucket acknowledged; zero before the first.
    pub(super) published: u64,
    /// Whether the process needs the store for itself, as `zot rebuild` does. Such a heartbeat is
    /// in the bucket only.
    pub(super) is_exclusive: bool,
    /// The routes with which the process serves clients. Commands have none.
    pub(super) routes: Option<StoreRoutes>,
    /// Processes that have a row and no object yet. One that finds itself here, in its own bucket,
    /// has the proof that it shares both stores with this process.
    pub(super) newcomers: Vec<String>,
}

impl Heartbeat {
    /// Returns the state of this process before its first heartbeat.
    pub(super) fn first() -> Self {
        let process = Uuid::new_v4().simple().to_string();
        Self { process, address: ProcessAddress::current(), ..Self::default() }
    }

    fn encode(&self) -> Bytes {
        // A struct of texts and numbers can always be written.
        serde_json::to_vec(self).unwrap_or_default().into()
    }

    /// A record that cannot be read counts as a heartbeat that does not change, so that it ends as a
    /// leftover. A live process replaces it before then.
    fn decode(process: &str, bytes: &[u8]) -> Self {
        Self { process: process.to_owned(), ..serde_json::from_slice(bytes).unwrap_or_default() }
    }
}

/// The bucket and the database in which the processes of a store keep their heartbeats.
#[derive(Debug, Clone)]
pub struct HeartbeatStores {
    /// The bucket.
    pub bucket: Arc<dyn HeartbeatBucket>,
    /// The database. Without one, no process has a row.
    pub metadata: Option<Arc<dyn MetadataStore>>,
}

impl HeartbeatStores {
    /// Reads the heartbeats in the database, by their processes.
    pub(super) async fn list_rows(&self) -> Result<BTreeMap<String, Heartbeat>> {
        let mut heartbeats = BTreeMap::new();
        let Some(metadata) = &self.metadata else { return Ok(heartbeats) };
        let mut rows = metadata.scan_all(RowRange::Progress(ROWS.to_owned(), None), ROWS_PAGE);
        while let Some((key, row)) = rows.next().await? {
            let RowKey::Progress(name) = key else { continue };
            let heartbeat = Heartbeat::decode(name.trim_start_matches(ROWS), &row.value);
            heartbeats.insert(heartbeat.process.clone(), heartbeat);
        }
        Ok(heartbeats)
    }

    pub(super) async fn get_object(&self, process: &str) -> Result<Option<Heartbeat>> {
        let bytes = self.bucket.get_heartbeat(process).await?;
        Ok(bytes.map(|bytes| Heartbeat::decode(process, &bytes)))
    }

    /// Whether the database has all its rows, and is not being rebuilt.
    pub(super) async fn has_complete_rows(&self) -> Result<bool> {
        let Some(metadata) = &self.metadata else { return Ok(false) };
        metadata.get(&RowKey::Schema).await?.map_or(Ok(false), |row| is_complete(&row))
    }

    pub(super) async fn put_row(&self, heartbeat: &Heartbeat) -> Result<()> {
        let mut transaction = Transaction::new();
        transaction.put(row_key(&heartbeat.process), RowCondition::Anything, heartbeat.encode());
        self.commit(transaction).await
    }

    pub(super) async fn put_object(&self, heartbeat: &Heartbeat) -> Result<()> {
        self.bucket.put_heartbeat(&heartbeat.process, heartbeat.encode()).await
    }

    pub(super) async fn delete_row(&self, process: &str) -> Result<()> {
        let mut transaction = Transaction::new();
        transaction.delete(row_key(process), RowCondition::Anything);
        self.commit(transaction).await
    }

    /// Deletes the heartbeat of a process from both places.
    pub(super) async fn delete(&self, process: &str) -> Result<()> {
        let (row, object) =
            tokio::join!(self.delete_row(process), self.bucket.delete_heartbeat(process));
        row.and(object)
    }

    async fn commit(&self, transaction: Transaction) -> Result<()> {
        match &self.metadata {
            Some(metadata) => metadata.commit(transaction).await.map(drop),
            None => Ok(()),
        }
    }
}

fn row_key(process: &str) -> RowKey {
    RowKey::Progress(format!("{ROWS}{process}"))
}
