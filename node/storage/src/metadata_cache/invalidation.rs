//! Decides which rows are cached, and which changes make them wrong.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use zot_oci::RepositoryName;
use zot_ports::metadata::{RowChange, RowCondition, RowKey, RowWrite, Transaction};

use crate::tables::rows::{BlobRow, BytesLocation, LinkRow, ManifestRow};

/// The effects of a transaction on caches.
#[derive(Debug, Default)]
pub(super) struct CacheInvalidation {
    /// The repositories whose leases must be revoked first, each with the rows that must not be
    /// served any more, even during an outage.
    pub(super) revoked: BTreeMap<RepositoryName, Vec<RowKey>>,
    /// The rows that are written again. Other processes may keep what they have.
    pub(super) rewritten: Vec<RowKey>,
    /// Whether a tag or a manifest is created. A cache has it only if the database has lost it.
    pub(super) creates: bool,
}

impl CacheInvalidation {
    pub(super) fn of(transaction: &Transaction) -> Self {
        let mut found = Self::default();
        // A process fills an empty store, in which nobody can get a lease.
        if transaction.changes.iter().any(|change| change.key == RowKey::Schema) {
            return found;
        }
        for RowChange { key, expect, write } in &transaction.changes {
            found.creates |= *expect == RowCondition::Absent
                && matches!(key, RowKey::Tag(..) | RowKey::Manifest(..));
            // Absent rows are not cached.
            let Some(name) = repository_of(key).filter(|_| *expect != RowCondition::Absent) else {
                continue;
            };
            let stays = match write {
                RowWrite::Put(value) => !matches!(key, RowKey::Tag(..)) && is_cached(key, value),
                RowWrite::Delete => false,
            };
            if !stays {
                found.revoked.entry(name.clone()).or_default().push(key.clone());
                continue;
            }
            // A push may give a manifest without tags another media type. Other writes of a manifest or
            // a link only keep it from garbage collection.
            if matches!(key, RowKey::Manifest(..)) && *expect == RowCondition::Anything {
                found.revoked.entry(name.clone()).or_default();
            }
            found.rewritten.push(key.clone());
        }
        found
    }
}

/// Returns the repository whose lease covers a row. The row of a blob has none: its content never
/// changes, and clients reach it only through a link.
pub(super) fn repository_of(key: &RowKey) -> Option<&RepositoryName> {
    match key {
        RowKey::Tag(name, _) | RowKey::Manifest(name, _) | RowKey::Link(name, _) => Some(name),
        _ => None,
    }
}

/// Whether a row with this value may be cached. Corrupt content may be repaired at any time.
pub(super) fn is_cached(key: &RowKey, value: &Bytes) -> bool {
    let value = value.clone();
    match key {
        RowKey::Tag(..) => true,
        RowKey::Manifest(..) => ManifestRow::decode(value).is_ok_and(|row| !row.damaged),
        RowKey::Link(..) => LinkRow::decode(value).is_ok_and(|row| !row.damaged),
        RowKey::Blob(_) => BlobRow::decode(value)
            .is_ok_and(|row| row.location() == BytesLocation::Inline && !row.damaged),
        _ => false,
    }
}
