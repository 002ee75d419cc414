//! `storage.metadataCache`: the metadata of pulled images in the memory of nodes and gateways.

use std::time::Duration;

use crate::setting::section::section;
use crate::setting::size::ByteSize;

section! {
    /// The cache for metadata that is in a database.
    pub struct MetadataCacheConfig {
        /// Serves hot repositories from memory, under read leases; on in a cluster if absent.
        "leases" => leases: Option<bool> = None;
        /// Memory for the cache: in a gateway, and in a node for each store.
        "size" => size: ByteSize = ByteSize::of_bytes(64 << 20);
        /// Time after its last pull for which content is served by digest while the database is
        /// unreachable; 0 turns that off.
        "staleFor" => stale_for: Duration = Duration::from_secs(60 * 60);
        /// Also serves tags while the database is unreachable; they may be outdated.
        "staleTags" => stale_tags: bool = false;
    }
}

impl MetadataCacheConfig {
    /// Returns the size in bytes.
    #[must_use]
    pub fn bytes_max(&self) -> usize {
        usize::try_from(self.size.bytes()).unwrap_or(usize::MAX)
    }
}
