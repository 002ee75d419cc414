//! Writes the rows of a rebuild in batches. The store is not complete until the last one is
//! written.

use std::{
    collections::{HashMap, HashSet},
    time::{Duration, Instant, SystemTime},
};

use zot_oci::{Digest, RepositoryName};
use zot_ports::metadata::{
    CommitOutcome, MetadataStore, Row, RowChange, RowCondition, RowWrite, Table, Transaction,
};
use zot_timing::unix_ms;

use crate::{
    Error, Result,
    format::{SCHEMA_VERSION, SCHEMA_WITH_BLAKE3, has_blake3},
    tables::{BlobTable, CondemnedTable, LinkTable, ManifestTable, SchemaTable, rows::SchemaRow},
};

/// Rows written in one transaction.
const ROWS_AT_A_TIME: usize = 1000;

/// The longest time without a write, so that no other process takes this one for dead.
const SILENT_MAX: Duration = Duration::from_secs(10);

/// The lock for filling a shared store: the schema row, in a version that only the holder has
/// written.
///
/// Each transaction writes it again, under the condition that it is unchanged. So a process that
/// was taken for dead and replaced by another can no longer write. Otherwise it could undo newer
/// pushes.
#[derive(Debug)]
pub(crate) struct RebuildClaim {
    pub(crate) value: SchemaRow,
    pub(crate) version: u64,
}

/// Rows that wait to be written.
#[derive(Debug)]
pub(crate) struct RebuildWriter<'a> {
    metadata: &'a dyn MetadataStore,
    claim: Option<RebuildClaim>,
    waiting: Vec<RowChange>,
    written: Instant,
    /// Whether one of them has a BLAKE3 digest.
    has_blake3: bool,
}

impl<'a> RebuildWriter<'a> {
    /// Rows for a store that only this process uses, or for which it has the `claim`.
    pub(crate) fn new(metadata: &'a dyn MetadataStore, claim: Option<RebuildClaim>) -> Self {
        let (waiting, written) = (Vec::new(), Instant::now());
        Self { metadata, claim, waiting, written, has_blake3: false }
    }

    /// Returns those `blobs` that the repository already has, as blobs or as manifests.
    pub(super) async fn known(
        &self,
        name: &RepositoryName,
        blobs: &[Digest],
    ) -> Result<HashSet<Digest>> {
        let keys =
            |digest| [LinkTable::key(name, digest).raw, ManifestTable::key(name, digest).raw];
        let rows = self.metadata.read_set(blobs.iter().flat_map(keys).collect()).await?;
        let is_known = |digest: &Digest| {
            rows.contains(LinkTable::key(name, digest))
                || rows.contains(ManifestTable::key(name, digest))
        };
        Ok(blobs.iter().copied().filter(is_known).collect())
    }

    /// Returns the places of those `blobs` that repositories share, unless cleanup is removing
    /// them. Bytes under their key have no place.
    pub(super) async fn shared_places(
        &self,
        blobs: impl Iterator<Item = &Digest>,
    ) -> Result<HashMap<Digest, String>> {
        let wanted: HashSet<Digest> = blobs.copied().collect();
        let mut rows: Vec<_> = self
            .metadata
            .read_many(wanted.iter().map(BlobTable::key))
            .await?
            .into_iter()
            .flatten()
            .collect();
        for RowChange { key, write, .. } in &self.waiting {
            if let RowWrite::Put(value) = write
                && let Some(digest) = BlobTable::id(key)
                && wanted.contains(&digest)
            {
                rows.push(
                    BlobTable::key(&digest).decode(Row { value: value.clone(), version: 0 })?,
                );
            }
        }
        rows.retain(|blob| !(blob.place.is_empty() || blob.leaving || blob.damaged));
        Ok(rows
            .into_iter()
            .filter_map(|blob| Some((BlobTable::id(&blob.key.raw)?, blob.value.place)))
            .collect())
    }

    /// Keeps cleanup from removing the bytes at a place to which rows are about to refer. Returns
    /// whether that was still possible.
    pub(super) async fn revoke_condemnation(&self, place: &str) -> Result<bool> {
        match self.metadata.read(CondemnedTable::key(place)).await? {
            Some(row) => Ok(!row.removed && self.metadata.apply([row.delete()]).await?),
            None => Ok(true),
        }
    }

    pub(super) async fn put(&mut self, change: RowChange) -> Result<()> {
        self.waiting.push(change);
        self.flush_if_full().await
    }

    pub(super) async fn add(&mut self, transaction: Transaction) -> Result<()> {
        self.waiting.extend(transaction.changes);
        self.flush_if_full().await
    }

    async fn flush_if_full(&mut self) -> Result<()> {
        let is_full = self.waiting.len() >= ROWS_AT_A_TIME || self.written.elapsed() >= SILENT_MAX;
        if is_full { self.flush().await } else { Ok(()) }
    }

    pub(super) async fn flush(&mut self) -> Result<()> {
        let mut waiting = std::mem::take(&mut self.waiting);
        // A transaction may change each row only once, so keep the last change.
        let mut seen = HashSet::new();
        waiting.reverse();
        waiting.retain(|change| seen.insert(change.key.clone()));
        let some = ROWS_AT_A_TIME.min(self.metadata.changes_max().saturating_sub(1)).max(1);
        while !waiting.is_empty() {
            let changes = waiting.split_off(waiting.len().saturating_sub(some));
            self.commit(Transaction::of(changes)).await?;
        }
        Ok(())
    }

    /// Waits for long `work`, and renews the lock meanwhile.
    pub(super) async fn during<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let mut work = std::pin::pin!(work);
        loop {
            match tokio::time::timeout(SILENT_MAX, work.as_mut()).await {
                Ok(done) => return done,
                Err(_) if self.claim.is_some() => self.commit(Transaction::new()).await?,
                Err(_) => {}
            }
        }
    }

    /// Marks the store as complete.
    pub(crate) async fn complete(mut self) -> Result<()> {
        let expect = self
            .claim
            .take()
            .map_or(RowCondition::Anything, |claim| RowCondition::Version(claim.version));
        let now = unix_ms(SystemTime::now());
        let row = SchemaRow {
            version: if self.has_blake3 { SCHEMA_WITH_BLAKE3 } else { SCHEMA_VERSION },
            is_indexed: true,
            pulls_since_unix_ms: now,
            tags_since_unix_ms: now,
            creator_format: crate::format::FORMAT,
            ..Default::default()
        };
        self.commit(Transaction::of(vec![SchemaTable::key().put_if(expect, &row)])).await
    }

    async fn commit(&mut self, mut transaction: Transaction) -> Result<()> {
        if !self.has_blake3 && transaction.changes.iter().any(|change| has_blake3(&change.key)) {
            self.has_blake3 = true;
            if let Some(claim) = &mut self.claim {
                // An earlier release must not finish what this process leaves unfinished.
                claim.value.version = SCHEMA_WITH_BLAKE3;
            }
        }
        if let Some(claim) = &self.claim {
            transaction.push(
                SchemaTable::key().put_if(RowCondition::Version(claim.version), &claim.value),
            );
        }
        self.written = Instant::now();
        if self.metadata.commit(transaction).await? == CommitOutcome::Conflict {
            return Err(taken_over());
        }
        if let Some(claim) = &mut self.claim {
            let row = self
                .metadata
                .read(SchemaTable::key())
                .await?
                .filter(|row| row.value == claim.value);
            claim.version = row.ok_or_else(taken_over)?.version;
        }
        Ok(())
    }
}

fn taken_over() -> Error {
    Error::remote("fill the metadata store", "another process has taken over")
}
