//! Descriptors: typed, sized pointers to content (image-spec, "OCI Content Descriptors").

use std::{collections::BTreeMap, io};

use serde::{Deserialize, Serialize};

use crate::Digest;

/// Annotations: arbitrary metadata, in a stable order.
pub type Annotations = BTreeMap<String, String>;

/// A content descriptor in an index or a list of referrers.
///
/// It has only the fields that a registry reads or writes. A stored manifest is always returned
/// with the bytes that were pushed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Descriptor {
    /// The media type of the content.
    pub media_type: String,
    /// The digest of the content.
    pub digest: Digest,
    /// The size of the content, in bytes.
    pub size: u64,
    /// The artifact type of the content, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub artifact_type: Option<String>,
    /// Annotations of the content or of the pointer.
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "null_is_empty"
    )]
    pub annotations: Annotations,
}

impl Descriptor {
    /// Returns the size of the descriptor as JSON, in bytes.
    pub fn json_bytes(&self) -> usize {
        let mut counted = ByteCounter(0);
        // Counting cannot fail, and every descriptor can be written as JSON.
        serde_json::to_writer(&mut counted, self).ok();
        counted.0
    }
}

/// Counts what is written to it.
struct ByteCounter(usize);

impl io::Write for ByteCounter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads `null` as an empty collection, because Go's encoder writes it for one.
pub(crate) fn null_is_empty<'de, D: serde::Deserializer<'de>, T: Deserialize<'de> + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    Ok(Option::<T>::deserialize(deserializer)?.unwrap_or_default())
}
