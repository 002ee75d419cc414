//! A tag in the index.

use std::sync::Arc;

use zot_oci::Digest;
use zot_trust::ImageSignature;

/// A tag, with what is known about the image that it points to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct IndexedTag {
    pub(crate) digest: Digest,
    pub(crate) pushed_unix_ms: i64,
    pub(crate) pushed_by: String,
    pub(crate) pulls: u64,
    pub(crate) pulled_unix_ms: i64,
    /// When the image was built, in milliseconds since the Unix epoch.
    pub(crate) built_unix_ms: i64,
    pub(crate) signatures: Arc<[ImageSignature]>,
}
