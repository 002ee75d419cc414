//! Raises the format of a store when it first gets something that earlier releases do not know: a
//! BLAKE3 digest, or a read lease.
//!
//! Until then, an earlier release can open the store. Afterwards it refuses to, because of the
//! version in [`RowKey::Schema`].

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::SystemTime,
};

use zot_oci::{Digest, DigestAlgorithm, ManifestReference};
use zot_ports::metadata::{
    CommitHook, CommitOutcome, MetadataStore, RowChange, RowKey, TableRow, Transaction,
};
use zot_timing::unix_ms;

use crate::{
    Error, Result,
    tables::{SchemaTable, SweepTable, rows::SchemaRow},
};

/// The version of the rows' schema that this release writes into a new store. It added
/// [`RowKey::Holder`].
pub const SCHEMA_VERSION: u32 = 2;

/// The version of a store with BLAKE3 digests.
pub(crate) const SCHEMA_WITH_BLAKE3: u32 = 3;

/// The version of a store whose writers must revoke read leases.
pub const SCHEMA_WITH_LEASES: u32 = 4;

/// The version of a store whose processes must keep the images in use.
pub const SCHEMA_WITH_IMAGE_USE: u32 = 5;

/// The newest format of the metadata that this release reads and writes.
pub const FORMAT: u32 = SCHEMA_WITH_IMAGE_USE;

/// Fails if a process that uses the rows cannot read a format: see
/// [`SharedStores::format_check`](crate::SharedStores::format_check).
pub type FormatCheck = Arc<dyn Fn(u32) -> Result<()> + Send + Sync>;

/// A store of rows that is upgraded before it gets a BLAKE3 digest.
pub(crate) struct UpgradingMetadata {
    metadata: Arc<dyn MetadataStore>,
    check: Option<FormatCheck>,
    /// One more than the losses of the store for which it was seen to be upgraded; zero if it was
    /// not.
    upgraded_for: AtomicU64,
}

/// Whether a key has a BLAKE3 digest, with which earlier releases cannot decode it.
pub(crate) fn has_blake3(key: &RowKey) -> bool {
    let by_blake3 = |digest: &Digest| digest.algorithm() == DigestAlgorithm::Blake3;
    match key {
        RowKey::Manifest(_, digest)
        | RowKey::Link(_, digest)
        | RowKey::Blob(digest)
        | RowKey::Unprojected(_, digest)
        | RowKey::Holder(digest, _)
        | RowKey::Candidate(_, _, digest)
        | RowKey::Deleted(_, digest)
        | RowKey::Pulls(_, ManifestReference::Digest(digest))
        | RowKey::Damaged(digest)
        | RowKey::Findings(digest) => by_blake3(digest),
        RowKey::Referrer(_, one, other) | RowKey::Reference(_, one, other) => {
            by_blake3(one) || by_blake3(other)
        }
        RowKey::Schema
        | RowKey::Repository(_)
        | RowKey::Tag(..)
        | RowKey::User(_)
        | RowKey::Condemned(_)
        | RowKey::Operation(_)
        | RowKey::PastTag(..)
        | RowKey::Pulls(_, ManifestReference::Tag(_))
        | RowKey::Progress(_)
        | RowKey::Usage(_)
        | RowKey::Event(..)
        | RowKey::Project(_)
        | RowKey::Identity => false,
    }
}

/// Returns the schema's row with a newer version, and the changes that write it over `row`.
pub fn upgrade(
    row: &TableRow<SchemaTable>,
    schema: SchemaRow,
    version: u32,
) -> (SchemaRow, Vec<RowChange>) {
    let lacks_holders = schema.version < SCHEMA_VERSION;
    let upgraded = SchemaRow { version, is_indexed: schema.is_indexed && !lacks_holders, ..schema };
    let mut changes = vec![row.replace(&upgraded)];
    // What was swept before may be incomplete.
    changes.extend(lacks_holders.then(|| SweepTable::key().delete()));
    (upgraded, changes)
}

/// The reason for raising the format of a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FormatNeed {
    /// Rows or bytes need this format from now on. The text names them for the log.
    Content(u32, &'static str),
    /// Processes hold read leases. [`lower_format`] undoes this.
    Leases,
    /// Processes enforce the rules of projects. [`lower_format`] undoes this.
    Projects,
    /// Processes keep the images in use. [`lower_format`] undoes this.
    ImageUse,
}

/// Raises the format of a store if `check` allows that, unless it was done before. Returns `false`
/// for a store that is not complete: the process that fills it sets the format.
pub async fn raise_format(
    metadata: &dyn MetadataStore,
    check: Option<&FormatCheck>,
    need: FormatNeed,
) -> Result<bool> {
    loop {
        let Some(row) = metadata.read(SchemaTable::key()).await? else { return Ok(false) };
        let schema = row.value.clone();
        if !schema.filler.is_empty() {
            return Ok(false);
        }
        let before = schema.version_of_content();
        let (needed, content, reason) = match need {
            FormatNeed::Content(needed, reason) => (needed, before.max(needed), reason),
            FormatNeed::Leases => (SCHEMA_WITH_LEASES, before, "read leases"),
            FormatNeed::Projects => (SCHEMA_WITH_LEASES, before, "projects"),
            FormatNeed::ImageUse => (SCHEMA_WITH_IMAGE_USE, before, "images in use"),
        };
        if schema.version >= needed && content == before {
            return Ok(true);
        }
        if let Some(check) = check {
            check(needed)?;
        }
        let version = schema.version.max(needed);
        let version_without_leases =
            if content < version { content.max(SCHEMA_VERSION) } else { 0 };
        let (_, upgrade) = upgrade(&row, SchemaRow { version_without_leases, ..schema }, version);
        // After a conflict, another process may have upgraded it.
        if metadata.apply(upgrade).await? {
            tracing::info!(
                "upgraded the metadata to format version {needed} for {reason}: earlier releases cannot open this store"
            );
        }
    }
}

/// Whether processes that cannot read `format` may be using a store: they can open it, and no later
/// release has created it.
pub async fn may_have_older_users(metadata: &dyn MetadataStore, format: u32) -> Result<bool> {
    let Some(row) = metadata.read(SchemaTable::key()).await? else { return Ok(false) };
    Ok(row.value.version.max(row.creator_format) < format)
}

/// Gives a store the oldest format that its content allows, and returns it; nothing if the store is
/// empty. No other process may use the store.
pub async fn lower_format(metadata: &dyn MetadataStore) -> Result<Option<u32>> {
    loop {
        let Some(row) = metadata.read(SchemaTable::key()).await? else { return Ok(None) };
        is_complete(&row)?;
        let schema = row.value.clone();
        let version = schema.version_of_content();
        if version == schema.version && schema.creator_format == 0 {
            return Ok(Some(version));
        }
        let lowered = SchemaRow { version, version_without_leases: 0, creator_format: 0, ..schema };
        metadata.apply([row.replace(&lowered)]).await?;
    }
}

impl SchemaRow {
    /// The format that the rows and bytes need.
    fn version_of_content(&self) -> u32 {
        if self.version_without_leases == 0 { self.version } else { self.version_without_leases }
    }
}

impl UpgradingMetadata {
    pub(crate) fn new(metadata: Arc<dyn MetadataStore>, check: Option<FormatCheck>) -> Self {
        Self { metadata, check, upgraded_for: AtomicU64::new(0) }
    }

    async fn upgrade(&self) -> Result<()> {
        let losses = self.metadata.losses();
        let need = FormatNeed::Content(SCHEMA_WITH_BLAKE3, "the first BLAKE3 digest");
        if raise_format(self.metadata.as_ref(), self.check.as_ref(), need).await? {
            self.upgraded_for.store(losses + 1, Ordering::Relaxed);
        }
        Ok(())
    }
}

impl CommitHook for UpgradingMetadata {
    fn wrapped(&self) -> &dyn MetadataStore {
        self.metadata.as_ref()
    }

    async fn on_commit(&self, transaction: Transaction) -> Result<CommitOutcome> {
        if transaction.changes.iter().any(|change| has_blake3(&change.key))
            && self.upgraded_for.load(Ordering::Relaxed) != self.metadata.losses() + 1
        {
            self.upgrade().await?;
        }
        self.metadata.commit(transaction).await
    }
}

impl std::fmt::Debug for UpgradingMetadata {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("UpgradingMetadata").field(&self.metadata).finish()
    }
}

/// Whether a store with this schema row is complete. Fails if a newer release wrote it.
pub fn is_complete(SchemaRow { version, filler, .. }: &SchemaRow) -> Result<bool> {
    if *version > FORMAT {
        return Err(Error::metadata("read")(format!(
            "a newer release wrote it: its schema has version {version}, this release reads up to {FORMAT}"
        )));
    }
    Ok(filler.is_empty())
}

/// Returns the version of the schema's row, if the store is complete.
pub async fn complete_version(metadata: &dyn MetadataStore) -> Result<Option<u64>> {
    let Some(row) = metadata.read(SchemaTable::key()).await? else { return Ok(None) };
    Ok(is_complete(&row)?.then_some(row.version))
}

/// Notes that earlier pulls do not show when an image was last used, because another tool served
/// the directory meanwhile, or none did. Otherwise, retention would remove images that clients pull
/// every day.
pub async fn forget_pulls(metadata: &dyn MetadataStore) -> Result<()> {
    let Some(row) = metadata.read(SchemaTable::key()).await? else { return Ok(()) };
    let schema = SchemaRow { pulls_since_unix_ms: unix_ms(SystemTime::now()), ..row.value.clone() };
    metadata.apply([row.replace(&schema)]).await.map(drop)
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use zot_ports::metadata::{MemoryMetadata, RowCondition};

    use super::*;
    use crate::Error;

    async fn schema(metadata: &dyn MetadataStore) -> SchemaRow {
        metadata.get(&RowKey::Schema).await.unwrap().unwrap().read(&RowKey::Schema).unwrap()
    }

    async fn store(metadata: &dyn MetadataStore, digest: Digest) -> Result<CommitOutcome> {
        let mut transaction = Transaction::new();
        transaction.put(RowKey::Blob(digest), RowCondition::Anything, Vec::new());
        metadata.commit(transaction).await
    }

    #[tokio::test]
    async fn the_first_blake3_digest_upgrades_a_store_if_all_members_can_read_it() {
        let by_blake3 = |bytes| Digest::of(DigestAlgorithm::Blake3, bytes);
        for version in [1, SCHEMA_VERSION] {
            let rows: Arc<dyn MetadataStore> = Arc::<MemoryMetadata>::default();
            let before = SchemaRow {
                version,
                is_indexed: version > 1,
                tags_since_unix_ms: 7,
                ..Default::default()
            };
            let mut begin = Transaction::new();
            begin.put(RowKey::Schema, RowCondition::Absent, before.encode_to_vec());
            begin.put(SweepTable::key().raw, RowCondition::Absent, Vec::new());
            rows.commit(begin).await.unwrap();

            let refuse: FormatCheck =
                Arc::new(|_| Err(Error::OlderMember { member: "node2".to_owned() }));
            let refusing = UpgradingMetadata::new(rows.clone(), Some(refuse));
            store(&refusing, Digest::sha256(b"")).await.unwrap();
            let refused = store(&refusing, by_blake3(b"")).await;
            assert!(matches!(refused, Err(Error::OlderMember { .. })), "{refused:?}");
            assert_eq!(rows.get(&RowKey::Blob(by_blake3(b""))).await.unwrap(), None);
            assert_eq!(schema(&*rows).await, before);

            let allowing = UpgradingMetadata::new(rows.clone(), None);
            for bytes in [b"1", b"2"] {
                store(&allowing, by_blake3(bytes)).await.unwrap();
                let upgraded = SchemaRow { version: SCHEMA_WITH_BLAKE3, ..before.clone() };
                assert_eq!(schema(&*rows).await, upgraded);
            }
            // A store without the rows of version 2 has to be swept from the beginning.
            let swept = rows.get(&SweepTable::key().raw).await.unwrap();
            assert_eq!(swept.is_some(), version > 1);
            // A member that could not store it finds the store upgraded.
            store(&refusing, by_blake3(b"3")).await.unwrap();
        }
    }
}
