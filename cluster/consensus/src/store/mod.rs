//! A node's data on disk, in one redb file: its identity, Raft's vote and log, and the newest
//! snapshot.
//!
//! Votes, entries, the commit index and snapshots are synced before Raft learns that they are
//! written.

mod before;
mod disk_thread;
mod log;
mod machine;

use std::{fs, path::Path, sync::Arc};

use openraft::AnyError;
use redb::{
    Database, Durability, ReadTransaction, ReadableDatabase, TableDefinition, WriteTransaction,
};
use serde::{Serialize, de::DeserializeOwned};
use zot_cluster::{ClusterId, NodeId};

use crate::{error::BoxError, random::RandomSource};
pub use before::BeforeWrites;
pub(crate) use disk_thread::DiskThread;
pub(crate) use machine::{AppliedState, ClusterStateMachine, receive};

/// The name of the file in the node's directory.
const FILE: &str = "consensus.redb";

/// The most memory that redb uses to cache pages, in bytes.
const CACHE_BYTES: usize = 4 << 20;

/// The log entries as JSON, by index.
const LOG: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("log");

/// Single values as JSON, by name.
const VALUES: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("values");

/// The names of the single values.
mod name {
    pub(super) const NODE: &str = "node";
    pub(super) const CLUSTER: &str = "cluster";
    pub(super) const FOUNDED: &str = "founded";
    pub(super) const REMOVED: &str = "removed";
    pub(super) const REMOVED_BEFORE: &str = "removed-before";
    pub(super) const VOTE: &str = "vote";
    pub(super) const COMMITTED: &str = "committed";
    pub(super) const PURGED: &str = "purged";
    pub(super) const SNAPSHOT: &str = "snapshot";
    pub(super) const RECEIVED: &str = "received-snapshot";
}

type Result<T> = std::result::Result<T, BoxError>;

/// The open file; clones share it.
#[derive(Debug, Clone)]
pub(crate) struct ConsensusStore {
    database: Arc<Database>,
    waiting: DiskThread,
    before_writes: BeforeWrites,
}

impl ConsensusStore {
    /// Opens the file in a directory and creates both if they are absent. Fails if another process
    /// has the file open.
    pub(crate) fn open(
        directory: &Path,
        waiting: DiskThread,
        before_writes: BeforeWrites,
    ) -> Result<Self> {
        before_writes.prepare();
        fs::create_dir_all(directory)?;
        let path = directory.join(FILE);
        if !path.try_exists()? {
            // Under another name first: redb refuses a file whose creation was interrupted.
            let new = path.with_extension("new");
            if new.try_exists()? {
                fs::remove_file(&new)?;
            }
            drop(Database::create(&new)?);
            fs::rename(&new, &path)?;
        }
        let store = Self::of(
            Database::builder().set_cache_size(CACHE_BYTES).create(path)?,
            waiting,
            before_writes,
        )?;
        // Without this sync, a power cut could lose the new file itself.
        fs::File::open(directory)?.sync_all()?;
        Ok(store)
    }

    fn of(database: Database, waiting: DiskThread, before_writes: BeforeWrites) -> Result<Self> {
        let store = Self { database: Arc::new(database), waiting, before_writes };
        store.commit(Durability::Immediate, |transaction| {
            transaction.open_table(LOG)?;
            transaction.open_table(VALUES)?;
            Ok(())
        })?;
        Ok(store)
    }

    /// Returns the node's identity. Draws one at random at the first start.
    pub(crate) fn node(&self, random: &RandomSource) -> Result<NodeId> {
        if let Some(id) = self.value(name::NODE)? {
            return Ok(id);
        }
        let id = NodeId(random.next());
        self.put(name::NODE, &id, Durability::Immediate)?;
        Ok(id)
    }

    /// Returns the cluster that this node belongs to.
    pub(crate) fn cluster(&self) -> Result<Option<ClusterId>> {
        self.value(name::CLUSTER)
    }

    /// Returns whether this node founded its cluster.
    pub(crate) fn founded(&self) -> Result<bool> {
        Ok(self.value(name::FOUNDED)?.unwrap_or(false))
    }

    /// Records the cluster that this node belongs to.
    pub(crate) async fn set_cluster(&self, cluster: ClusterId, founded: bool) -> Result<()> {
        let write = move |transaction: &WriteTransaction| {
            put(transaction, name::FOUNDED, &founded)?;
            put(transaction, name::REMOVED_BEFORE, &false)?;
            put(transaction, name::CLUSTER, &cluster)
        };
        self.blocking(move |store| store.commit(Durability::Immediate, write)).await
    }

    /// Returns whether this node was removed from its cluster.
    pub(crate) fn removed(&self) -> Result<bool> {
        Ok(self.value(name::REMOVED)?.unwrap_or(false))
    }

    /// Records that this node was removed.
    pub(crate) async fn set_removed(&self) -> Result<()> {
        self.blocking(|store| store.put(name::REMOVED, &true, Durability::Immediate)).await
    }

    /// Gives the node a new identity that belongs to no cluster yet, and deletes the old state.
    /// Only the fact stays that there is a cluster.
    pub(crate) async fn renew(&self, id: NodeId) -> Result<()> {
        let write = move |transaction: &WriteTransaction| {
            transaction.delete_table(LOG)?;
            transaction.delete_table(VALUES)?;
            transaction.open_table(LOG)?;
            put(transaction, name::REMOVED_BEFORE, &true)?;
            put(transaction, name::NODE, &id)
        };
        self.blocking(move |store| store.commit(Durability::Immediate, write)).await
    }

    /// Returns whether the previous identity was removed from a cluster that this node has not
    /// joined again yet.
    pub(crate) fn was_removed_before(&self) -> Result<bool> {
        Ok(self.value(name::REMOVED_BEFORE)?.unwrap_or(false))
    }

    fn value<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        let transaction: ReadTransaction = self.database.begin_read()?;
        let value = transaction.open_table(VALUES)?.get(name)?;
        value.map(|json| Ok(serde_json::from_slice(json.value())?)).transpose()
    }

    fn put<T: Serialize>(&self, name: &str, value: &T, durability: Durability) -> Result<()> {
        self.commit(durability, |transaction| put(transaction, name, value))
    }

    fn commit(
        &self,
        durability: Durability,
        change: impl FnOnce(&WriteTransaction) -> Result<()>,
    ) -> Result<()> {
        self.before_writes.prepare();
        let mut transaction = self.database.begin_write()?;
        transaction.set_durability(durability)?;
        change(&transaction)?;
        Ok(transaction.commit()?)
    }

    /// Runs work that waits for the disk.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let store = self.clone();
        self.waiting.for_disk(move || work(&store)).await
    }
}

fn put<T: Serialize>(transaction: &WriteTransaction, name: &str, value: &T) -> Result<()> {
    transaction.open_table(VALUES)?.insert(name, serde_json::to_vec(value)?.as_slice())?;
    Ok(())
}

/// Converts an error for openraft, with its causes as text.
fn any(error: BoxError) -> AnyError {
    AnyError::error(zot_runtime::telemetry::chain(&*error).to_string())
}

#[cfg(test)]
mod tests;
