//! The sources and their images in backups, under the keys `SOURCE` and `SOURCE#REPOSITORY`.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_ports::{
    Error, Result,
    metadata::{MetadataStore, RawValue, RowValue},
};
use zot_storage::tables::{
    ImageUseTable, UseEpochTable, UseSourceTable, UsedRepositoryTable, rows::ImageUseRow,
};

use crate::{LARGE_ROWS, UseTracker, random_id, record::UseSourceRow, writer::SourceWriter};

/// Returns the rows that a backup keeps, for [`UseTracker::import_rows`].
pub fn export_rows(rows: &dyn MetadataStore) -> BoxStream<'_, Result<(String, Bytes)>> {
    let sources = rows.rows(UseSourceTable::starting_with("", None), LARGE_ROWS);
    let sources = stream::try_unfold(sources, |mut rows| async move {
        let Some((name, row)) = rows.next().await? else { return Ok(None) };
        // Without epochs and times, a restored source is silent. Without its groups, it keeps its
        // scope, because its grants may not be restored yet.
        let row = UseSourceRow::decode(&row)?;
        let removed_unix_ms = row.retired_unix_ms();
        let UseSourceRow { reporter, scope, images, workloads, .. } = row;
        let silent = UseSourceRow {
            reporter,
            scope,
            images,
            workloads,
            removed_unix_ms,
            ..UseSourceRow::default()
        };
        Ok(Some(((name, silent.encode().0), rows)))
    });
    let images = rows.rows(ImageUseTable::starting_with("", None), LARGE_ROWS);
    let images = stream::try_unfold(images, |mut rows| async move {
        let Some(((name, source), row)) = rows.next().await? else { return Ok(None) };
        Ok(Some(((format!("{source}#{name}"), row.value.to_row()), rows)))
    });
    sources.chain(images).boxed()
}

impl UseTracker {
    /// Whether this metadata has ever had a source.
    pub async fn has_had_sources(&self) -> Result<bool> {
        self.rows().exists(UseEpochTable::key()).await
    }

    /// Adds the sources of a backup that the registry lacks, and returns how many.
    #[boxed]
    pub async fn import_rows(
        &self,
        rows: &BTreeMap<String, Bytes>,
        is_dry_run: bool,
    ) -> zot_contract::Result<usize> {
        let damaged = |key: &str, error| Error::damaged(format!("`{key}` in the backup"), error);
        let mut added = 0;
        for (source, value) in rows {
            let key = UseSourceTable::key(source);
            if source.contains('#') || self.rows().exists(key.clone()).await? {
                continue;
            }
            added += 1;
            let row = UseSourceRow::decode(&RawValue(value.clone()))?;
            let (prefix, mut changes) = (format!("{source}#"), Vec::new());
            for (key, value) in rows.range(prefix.clone()..) {
                let Some(name) = key.strip_prefix(&prefix) else { break };
                let name = name.parse::<RepositoryName>().map_err(|it| damaged(key, it.into()))?;
                let images = ImageUseRow::from_row(value.clone()).map_err(|it| damaged(key, it))?;
                changes.push(UsedRepositoryTable::key(source, &name).put(&()));
                changes.push(ImageUseTable::key(&name, source).put(&images));
            }
            if is_dry_run {
                continue;
            }
            self.require_format().await?;
            self.advance_epoch().await?;
            let writer = SourceWriter { rows: self.rows(), source, attempt: random_id() };
            if self
                .rows()
                .apply([key.create(&UseSourceRow { attempt: writer.attempt, ..row }.encode())])
                .await?
            {
                match writer.write(changes).await {
                    // The source has reported meanwhile.
                    Err(zot_contract::RegistryError::ReportRefused { .. }) => {}
                    written => written?,
                }
            }
        }
        Ok(added)
    }
}
