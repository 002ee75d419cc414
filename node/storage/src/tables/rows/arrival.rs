//! The times of images that were first pushed to another registry.

use prost::Message;
use zot_contract::OriginalPush;
use zot_oci::Digest;

use super::{ManifestRow, TagRow};

/// The arrival of an image by an import, a restore or replication. Its row has the time of the
/// original push.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct ImageArrival {
    /// Its time, in milliseconds since the Unix epoch. Earlier pulls are unknown.
    #[prost(uint64, tag = "1")]
    pub unix_ms: u64,
    /// Whether the push time is known. If not, it may be as late as the arrival.
    #[prost(bool, tag = "2")]
    pub is_push_time_exact: bool,
}

/// Whether a row knows its push time, in a store that knows those of its own pushes since
/// `tags_since_unix_ms`.
pub fn is_push_time_exact(
    pushed_unix_ms: u64,
    arrival: Option<ImageArrival>,
    tags_since_unix_ms: u64,
) -> bool {
    arrival.map_or(pushed_unix_ms >= tags_since_unix_ms, |arrival| arrival.is_push_time_exact)
}

impl ManifestRow {
    /// Turns the row of a push that happens now into that of the `original` one.
    pub fn backdated(self, original: OriginalPush) -> Self {
        let now = self.pushed_unix_ms;
        let is_push_time_exact = original.is_exact && original.unix_ms <= now;
        Self {
            pushed_unix_ms: original.unix_ms.min(now),
            arrival: Some(ImageArrival { unix_ms: now, is_push_time_exact }),
            is_pinned: original.is_pinned,
            // Its age does not make it garbage at once.
            touched_unix_ms: self.touched_unix_ms.max(now),
            ..self
        }
    }
}

impl TagRow {
    /// The row of a tag that is pushed with the manifest `digest`, which has this `row`.
    pub fn pushed_with(digest: &Digest, row: &ManifestRow) -> Self {
        let ManifestRow { pushed_unix_ms, provenance, arrival, .. } = *row;
        Self {
            digest: digest.into(),
            pushed_unix_ms,
            pushed_by: row.pushed_by.clone(),
            provenance,
            arrival,
        }
    }

    /// Returns the manifest that the tag points to.
    pub fn target(&self) -> crate::Result<Digest> {
        Digest::try_from(&self.digest)
    }

    /// Returns when this store got the tag.
    pub fn stored_unix_ms(&self) -> u64 {
        self.arrival.map_or(self.pushed_unix_ms, |arrival| arrival.unix_ms)
    }
}
