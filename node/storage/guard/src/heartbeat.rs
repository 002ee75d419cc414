//! The heartbeat of a process, and its two places: a row in the database and an object in the
//! bucket.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;
use zot_ports::{
    metadata::{MetadataStore, RawValue, RowChange},
    writers::{HeartbeatBucket, ProcessAddress},
};
use zot_storage::{Result, format::complete_version, tables::HeartbeatTable};

/// Rows read at a time.
const ROWS_PAGE: usize = 1000;

/// The name of the last start's record. It is stored beside the heartbeats, so that a replication of
/// the bucket leaves out both, but it is no process.
pub(super) const LAST_START: &str = "last-start.json";

/// The stores of `storage.subPaths`: the place of each, by its route.
pub type StoreRoutes = BTreeMap<String, String>;

/// The settings of a process that protect or delete, by their keys in the configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PublishedSettings {
    /// A digest of each section.
    pub digests: BTreeMap<String, String>,
    /// The sections that other processes have to respect, in full.
    pub rules: BTreeMap<String, Value>,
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
    /// The database server that the process is connected to.
    pub(super) database_server: Option<String>,
    /// The settings of a process that serves clients, unless it is of an older release. Only its row
    /// has them.
    pub(super) settings: Option<PublishedSettings>,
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
    /// Describes the database server that this process is connected to.
    pub(super) fn database_server(&self) -> Option<String> {
        self.metadata.as_ref()?.server()
    }

    /// Reads the heartbeats in the database, by their processes.
    pub(super) async fn list_rows(&self) -> Result<BTreeMap<String, Heartbeat>> {
        let mut heartbeats = BTreeMap::new();
        let Some(metadata) = &self.metadata else { return Ok(heartbeats) };
        let mut rows = metadata.rows(HeartbeatTable::starting_with("", None), ROWS_PAGE);
        while let Some((process, row)) = rows.next().await? {
            let heartbeat = Heartbeat::decode(&process, &row.0);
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
        Ok(complete_version(metadata.as_ref()).await?.is_some())
    }

    pub(super) async fn put_row(&self, heartbeat: &Heartbeat) -> Result<()> {
        self.apply(HeartbeatTable::key(&heartbeat.process).put(&RawValue(heartbeat.encode()))).await
    }

    pub(super) async fn put_object(&self, heartbeat: &Heartbeat) -> Result<()> {
        let object = Heartbeat { settings: None, ..heartbeat.clone() }.encode();
        self.bucket.put_heartbeat(&heartbeat.process, object).await
    }

    pub(super) async fn delete_row(&self, process: &str) -> Result<()> {
        self.apply(HeartbeatTable::key(process).delete()).await
    }

    /// Deletes the heartbeat of a process from both places.
    pub(super) async fn delete(&self, process: &str) -> Result<()> {
        let (row, object) =
            tokio::join!(self.delete_row(process), self.bucket.delete_heartbeat(process));
        row.and(object)
    }

    async fn apply(&self, change: RowChange) -> Result<()> {
        match &self.metadata {
            Some(metadata) => metadata.apply([change]).await.map(drop),
            None => Ok(()),
        }
    }
}
