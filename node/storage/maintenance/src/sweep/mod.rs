//! A slow sweep over all rows and files, which finds what garbage collection has no candidate for.
//!
//! That is content that was left when a process died, while garbage collection was off, or by an
//! older release. The sweep only adds candidates; [collection](super::collect) decides about them.
//! It reads one result page at a time and saves its position, so that another process can continue.
//!
//! # Upgrade from format version 1
//!
//! Stores of version 1 lack holders of shared blobs, and references to non-distributable layers.
//! The first sweep adds them. Processes of older releases do not write these rows, so the sweep
//! first sets version 2, which they refuse to open, and only once none of them is running. Until
//! the sweep is complete, no blob is removed.

mod files;
mod operations;

use std::{collections::HashSet, sync::Arc, time::Duration};

use bytes::Bytes;
use zot_macros::boxed;
use zot_oci::{Digest, Manifest, RepositoryName};
use zot_ports::{
    Error, Result,
    metadata::{Row, RowChange, RowCursor, RowKey, RowKind},
};
use zot_runtime::telemetry::AUDITED;
use zot_storage::{
    ContentStore, Engine, ImageLayouts,
    format::{FORMAT, SCHEMA_VERSION, upgrade},
    tables::{
        CandidateTable, HolderTable, ReferenceTable, RepositoryTable, SchemaTable, SweepTable,
        rows::{BytesLocation, DeletedRow, LinkRow, ManifestRow, SchemaRow},
    },
};
use zot_timing::milliseconds;

use crate::{
    garbage::tagged_manifests,
    hold::CollectionHold,
    reaper::{BytesReaper, BytesRemovalOutcome},
};

/// The steps of a sweep, in order.
const STEPS: [RowKind; 4] = [RowKind::Links, RowKind::Manifests, RowKind::Deleted, RowKind::Blobs];

/// The result of a sweep.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct SweepResult {
    /// Rows and files that were examined.
    pub seen: usize,
    /// Content that collection should examine.
    pub candidates: usize,
}

/// The manifests to which the tags of the last repository point. A walk mostly returns the rows of
/// one repository together.
#[derive(Default)]
struct TaggedManifests {
    repository: Option<RepositoryName>,
    manifests: HashSet<Digest>,
}

/// Finds what crashes and earlier releases have left in a store.
#[derive(Debug, Clone)]
pub struct Sweeper {
    content: ContentStore,
    layouts: Arc<ImageLayouts>,
    reaper: BytesReaper,
}

impl Sweeper {
    /// Works on the store of an engine that has all its options.
    pub fn new(engine: &Engine) -> Self {
        Self {
            content: engine.content.clone(),
            layouts: engine.layouts.clone(),
            reaper: BytesReaper::new(engine),
        }
    }

    /// Examines everything that is stored, at most once in `every`. An interrupted sweep is
    /// continued. `format` is the newest that all processes which use the stores read and write.
    #[boxed]
    pub async fn sweep(&self, every: Duration, format: u32) -> Result<SweepResult> {
        let mut swept = SweepResult::default();
        self.layouts.compare_layouts().await?;
        if CollectionHold::exists(&self.content).await? {
            return Ok(swept);
        }
        let Some(schema) = self.swept_schema(format).await? else { return Ok(swept) };
        let mut progress =
            self.content.metadata.value(SweepTable::key()).await?.unwrap_or_default();
        let is_over = progress.cursor.is_empty() && progress.step == 0;
        let since_ms = self.content.wall.unix_ms().saturating_sub(progress.ended_unix_ms);
        if schema.is_indexed && is_over && u128::from(since_ms) < every.as_millis() {
            return Ok(swept);
        }
        if is_over {
            progress.begun_unix_ms = self.content.wall.unix_ms();
        }
        let mut tagged = TaggedManifests::default();
        while let Some(kind) = STEPS.get(progress.step as usize) {
            let after =
                (!progress.cursor.is_empty()).then(|| RowCursor::new(progress.cursor.clone()));
            let (rows, next) = self.content.metadata.walk(*kind, after.as_ref()).await?;
            swept.seen += rows.len();
            swept.candidates +=
                self.sweep_rows(*kind, rows, schema.is_indexed, &mut tagged).await?;
            match next {
                Some(next) => progress.cursor = Bytes::copy_from_slice(next.as_bytes()),
                None => (progress.cursor, progress.step) = (Bytes::new(), progress.step + 1),
            }
            self.content.metadata.apply([SweepTable::key().put(&progress)]).await?;
        }
        let has_newer = self.sweep_files(&mut swept).await?;
        if !schema.is_indexed {
            self.complete_index(&schema).await?;
        }
        // Files that are too new are examined again when they are old enough.
        let pause = if has_newer {
            every.saturating_sub(self.content.kept_for.unwrap_or_default())
        } else {
            Duration::ZERO
        };
        let pause_ms = milliseconds(pause);
        (progress.step, progress.ended_unix_ms) =
            (0, self.content.wall.unix_ms().saturating_sub(pause_ms));
        self.content.metadata.apply([SweepTable::key().put(&progress)]).await?;
        Ok(swept)
    }

    /// Returns the schema's row if the store may be swept. Begins the upgrade of a store of
    /// version 1.
    async fn swept_schema(&self, format: u32) -> Result<Option<SchemaRow>> {
        let Some(row) = self.content.metadata.read(SchemaTable::key()).await? else {
            return Ok(None);
        };
        let schema = row.value.clone();
        // While a process fills the store, the rows do not refer to everything.
        if !schema.filler.is_empty() || schema.version > FORMAT {
            return Ok(None);
        }
        if schema.version >= SCHEMA_VERSION {
            return Ok(Some(schema));
        }
        if format < SCHEMA_VERSION {
            return Ok(None);
        }
        let (upgraded, upgrade) = upgrade(&row, schema, SCHEMA_VERSION);
        Ok(self.content.metadata.apply(upgrade).await?.then_some(upgraded))
    }

    async fn complete_index(&self, schema: &SchemaRow) -> Result<()> {
        let row = self.content.metadata.read(SchemaTable::key()).await?;
        if let Some(row) = row.filter(|row| row.value == *schema) {
            // Earlier releases did not count pulls, and none of their processes is running any
            // more.
            let indexed = SchemaRow {
                is_indexed: true,
                pulls_since_unix_ms: self.content.wall.unix_ms(),
                ..schema.clone()
            };
            self.content.metadata.apply([row.replace(&indexed)]).await?;
            tracing::info!("upgraded the metadata to format version {}", schema.version);
        }
        Ok(())
    }

    /// Adds missing rows and candidates for some rows of a kind. Returns the number of candidates.
    async fn sweep_rows(
        &self,
        kind: RowKind,
        rows: Vec<(RowKey, Row)>,
        is_indexed: bool,
        tagged: &mut TaggedManifests,
    ) -> Result<usize> {
        let (mut index, mut candidates) = (Vec::new(), Vec::new());
        let mut unneeded = |since: u64, name: &RepositoryName, digest: &Digest| {
            candidates.push(CandidateTable::key(&since, name, digest).put(&()));
        };
        for (key, row) in rows {
            match (kind, &key) {
                (RowKind::Links, RowKey::Link(name, digest)) => {
                    let link: LinkRow = row.read(&key)?;
                    if !is_indexed && link.location() != BytesLocation::Own {
                        index.push(HolderTable::key(digest, name).put(&()));
                    }
                    if !self.content.is_fresh(link.touched_unix_ms)
                        && self.content.needs(name, digest).await?.is_none()
                    {
                        unneeded(link.touched_unix_ms, name, digest);
                    }
                }
                (RowKind::Manifests, RowKey::Manifest(name, digest)) => {
                    let manifest: ManifestRow = row.read(&key)?;
                    if !is_indexed {
                        self.index_layers(&mut index, name, digest, &manifest).await?;
                    }
                    if !self.is_tagged(tagged, name, digest).await?
                        && !self.is_attached(name, &manifest).await?
                        && self.content.needs(name, digest).await?.is_none()
                    {
                        // It is unknown when it lost its last tag.
                        unneeded(self.content.wall.unix_ms(), name, digest);
                    }
                }
                (RowKind::Deleted, RowKey::Deleted(name, digest)) => {
                    unneeded(row.read::<DeletedRow>(&key)?.deleted_unix_ms, name, digest)
                }
                (RowKind::Blobs, RowKey::Blob(digest)) if is_indexed => {
                    if let BytesRemovalOutcome::Freed(bytes) =
                        self.reaper.release_shared(digest).await?
                    {
                        tracing::info!(target: AUDITED, module = "gc", %digest, bytes, "removed a blob that no repository has");
                    }
                }
                _ => {}
            }
        }
        let count = if self.content.kept_for.is_some() { candidates.len() } else { 0 };
        self.content.metadata.apply_each(index).await?;
        if count > 0 {
            self.content.metadata.apply_each(candidates).await?;
        }
        Ok(count)
    }

    /// Adds references to non-distributable layers, which version 1 lacks.
    async fn index_layers(
        &self,
        index: &mut Vec<RowChange>,
        name: &RepositoryName,
        digest: &Digest,
        row: &ManifestRow,
    ) -> Result<()> {
        let bytes = match self.content.manifest_bytes(name, digest, row).await {
            // A push that repairs it adds them.
            Err(Error::Damaged { .. }) => return Ok(()),
            bytes => bytes?,
        };
        let Ok(manifest) = Manifest::parse_served(&row.info(*digest)?.media_type, &bytes) else {
            return Ok(());
        };
        for layer in manifest.non_distributable {
            index.push(ReferenceTable::key(name, &layer.digest, digest).put(&()));
        }
        Ok(())
    }

    async fn is_tagged(
        &self,
        tagged: &mut TaggedManifests,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool> {
        if tagged.repository.as_ref() != Some(name) {
            self.content
                .metadata
                .update(RepositoryTable::key(name), |row| row.is_none().then(Default::default))
                .await?;
            *tagged = TaggedManifests {
                repository: Some(name.clone()),
                manifests: tagged_manifests(&self.content, name).await?,
            };
        }
        Ok(tagged.manifests.contains(digest))
    }

    /// Whether a manifest is attached to one that the repository has, as the signature of an image
    /// is. It stays with that.
    async fn is_attached(&self, name: &RepositoryName, row: &ManifestRow) -> Result<bool> {
        let Some(subject) = &row.subject else { return Ok(false) };
        Ok(self.content.manifest_row(name, &subject.try_into()?).await?.is_some())
    }
}
