//! A manifest's entry in the list of referrers of its subject. A row stores it. If it is too large
//! for that, it is read from the manifest.

use serde::{Deserialize, Serialize};
use zot_oci::{Annotations, Descriptor, RepositoryName};

use crate::{
    Error, Result,
    engine::Engine,
    metadata::{Row, RowKey},
};

/// The most bytes of an entry in a row. DynamoDB accepts rows of 400 KB, and a result page of the
/// list reads many rows; annotations can be as large as a whole manifest.
const ROW_BYTES_MAX: usize = 64 << 10;

/// An entry in the list of referrers, as it is stored.
#[derive(Debug, Serialize, Deserialize)]
struct ReferrerRow {
    #[serde(flatten)]
    entry: Descriptor,
    /// Whether the entry was too large for the row, so that the manifest has to be read for the
    /// rest.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    abridged: bool,
}

/// Encodes an entry as a row. If it is too large, leaves out what the manifest has.
pub(super) fn row(entry: &Descriptor) -> Result<Vec<u8>> {
    if entry.json_bytes() <= ROW_BYTES_MAX {
        return serde_json::to_vec(entry).map_err(Error::metadata("encode"));
    }
    let entry =
        Descriptor { artifact_type: None, annotations: Annotations::default(), ..entry.clone() };
    serde_json::to_vec(&ReferrerRow { entry, abridged: true }).map_err(Error::metadata("encode"))
}

impl Engine {
    /// Returns the entry of a row; nothing if its manifest was deleted meanwhile.
    pub(in crate::engine) async fn referrer(
        &self,
        repository: &RepositoryName,
        key: &RowKey,
        row: &Row,
    ) -> Result<Option<Descriptor>> {
        let damaged = |error| Error::damaged(format!("row of {key:?}"), error);
        let ReferrerRow { entry: kept, abridged } =
            serde_json::from_slice(&row.value).map_err(damaged)?;
        if !abridged {
            return Ok(Some(kept));
        }
        let Some((row, _)) = self.content.manifest_row(repository, &kept.digest).await? else {
            return Ok(None);
        };
        let manifest = self.content.parsed_manifest(repository, &kept.digest, &row).await?;
        Ok(Some(manifest.referrer_entry(kept.digest, &row.media_type, row.size)))
    }
}
