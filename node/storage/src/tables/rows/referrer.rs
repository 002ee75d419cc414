//! A manifest's entry in the list of referrers of its subject. It is JSON, as in the list.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use zot_contract::BoxError;
use zot_oci::{Annotations, Descriptor};
use zot_ports::metadata::RowValue;

/// The most bytes of an entry in a row. DynamoDB accepts rows of 400 KB, and a result page of the
/// list reads many rows; annotations can be as large as a whole manifest.
const ROW_BYTES_MAX: usize = 64 << 10;

/// An entry in the list of referrers, as it is stored.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReferrerRow {
    #[serde(flatten)]
    pub entry: Descriptor,
    /// Whether the entry was too large for the row, so that the manifest has to be read for the
    /// rest.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub abridged: bool,
}

impl From<Descriptor> for ReferrerRow {
    fn from(entry: Descriptor) -> Self {
        if entry.json_bytes() <= ROW_BYTES_MAX {
            return Self { entry, abridged: false };
        }
        let entry =
            Descriptor { artifact_type: None, annotations: Annotations::default(), ..entry };
        Self { entry, abridged: true }
    }
}

impl RowValue for ReferrerRow {
    fn to_row(&self) -> Bytes {
        // Texts and numbers can always be written.
        serde_json::to_vec(self).unwrap_or_default().into()
    }

    fn from_row(bytes: Bytes) -> Result<Self, BoxError> {
        Ok(serde_json::from_slice(&bytes)?)
    }
}
