//! Writes the rows of a rebuild in batches. The store is not complete until the last one is
//! written.

use std::{
    collections::{HashMap, HashSet},
    time::{Duration, Instant, SystemTime},
};

use bytes::Bytes;
use prost::Message;
use zot_oci::{Digest, RepositoryName};
use zot_timing::unix_ms;

use crate::{
    Error, Result,
    metadata::{
        CommitOutcome, MetadataStore, Row, RowChange, RowCondition, RowKey, RowWrite, Transaction,
        format::{SCHEMA_VERSION, SCHEMA_WITH_BLAKE3, has_blake3},
        rows::{BlobRow, CondemnedRow, SchemaRow},
    },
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
    pub(crate) value: Bytes,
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
        let mut known = HashSet::new();
        for some in blobs.chunks(ROWS_AT_A_TIME) {
            for key in [RowKey::Link, RowKey::Manifest] {
                let keys: Vec<RowKey> =
                    some.iter().map(|digest| key(name.clone(), *digest)).collect();
                let rows = self.metadata.get_many(&keys).await?;
                known.extend(
                    some.iter()
                        .zip(rows)
                        .filter(|(_, row)| row.is_some())
                        .map(|(digest, _)| *digest),
                );
            }
        }
        Ok(known)
    }

    /// Returns the places of those `blobs` that repositories share, unless cleanup is removing
    /// them. Bytes under their key have no place.
    pub(super) async fn shared_places(
        &self,
        blobs: impl Iterator<Item = &Digest>,
    ) -> Result<HashMap<Digest, String>> {
        let keys: Vec<RowKey> = blobs.map(|digest| RowKey::Blob(*digest)).collect();
        let mut places = HashMap::new();
        let mut note = |key: &RowKey, blob: BlobRow| {
            if let RowKey::Blob(digest) = key
                && !(blob.place.is_empty() || blob.leaving || blob.damaged)
            {
                places.insert(*digest, blob.place);
            }
        };
        for some in keys.chunks(ROWS_AT_A_TIME) {
            for (key, row) in some.iter().zip(self.metadata.get_many(some).await?) {
                if let Some(row) = row {
                    note(key, row.read(key)?);
                }
            }
        }
        let wanted: HashSet<&RowKey> = keys.iter().collect();
        for RowChange { key, write, .. } in &self.waiting {
            if let RowWrite::Put(value) = write
                && wanted.contains(key)
            {
                note(key, Row { value: value.clone(), version: 0 }.read(key)?);
            }
        }
        Ok(places)
    }

    /// Keeps cleanup from removing the bytes at a place to which rows are about to refer. Returns
    /// whether that was still possible.
    pub(super) async fn pardon(&self, place: &str) -> Result<bool> {
        let key = RowKey::Condemned(place.to_owned());
        let Some(row) = self.metadata.get(&key).await? else { return Ok(true) };
        if row.read::<CondemnedRow>(&key)?.removed {
            return Ok(false);
        }
        let mut pardon = Transaction::new();
        pardon.delete(key, RowCondition::Version(row.version));
        Ok(self.metadata.commit(pardon).await? == CommitOutcome::Committed)
    }

    pub(super) async fn put(&mut self, key: RowKey, value: Vec<u8>) -> Result<()> {
        self.waiting.push(RowChange {
            key,
            expect: RowCondition::Anything,
            write: RowWrite::Put(value.into()),
        });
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
        let mut transaction = Transaction::new();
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
            creator_format: crate::FORMAT,
            ..Default::default()
        };
        transaction.put(RowKey::Schema, expect, row.encode_to_vec());
        self.commit(transaction).await
    }

    async fn commit(&mut self, mut transaction: Transaction) -> Result<()> {
        if !self.has_blake3 && transaction.changes.iter().any(|change| has_blake3(&change.key)) {
            self.has_blake3 = true;
            if let Some(claim) = &mut self.claim {
                // An earlier release must not finish what this process leaves unfinished.
                let row = SchemaRow::decode(claim.value.clone()).unwrap_or_default();
                let row = SchemaRow { version: SCHEMA_WITH_BLAKE3, ..row };
                claim.value = row.encode_to_vec().into();
            }
        }
        if let Some(claim) = &self.claim {
            transaction.put(
                RowKey::Schema,
                RowCondition::Version(claim.version),
                claim.value.clone(),
            );
        }
        self.written = Instant::now();
        if self.metadata.commit(transaction).await? == CommitOutcome::Conflict {
            return Err(taken_over());
        }
        if let Some(claim) = &mut self.claim {
            let row =
                self.metadata.get(&RowKey::Schema).await?.filter(|row| row.value == claim.value);
            claim.version = row.ok_or_else(taken_over)?.version;
        }
        Ok(())
    }
}

fn taken_over() -> Error {
    Error::remote("fill the metadata store", "another process has taken over")
}
