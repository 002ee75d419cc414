//! Cache hit and size metrics.

use crate::{Counters, Gauges};

static READS: Counters<2> = Counters::new(
    "zot_cache_reads_total",
    "Cache lookups by result (hit, miss), for the pull-through cache (images), the blob cache (disk), and the metadata cache of nodes (metadata) and gateways (responses).",
    ["cache", "result"],
);

static BYTES: Gauges<1> =
    Gauges::new("zot_cache_bytes", "Size of cached content, for the blob cache (disk).", ["cache"]);

/// A cache.
#[derive(Clone, Copy, Debug)]
pub enum MeasuredCache {
    /// Rows in the memory of a node.
    Metadata,
    /// Manifests and blob sizes in the memory of a gateway.
    Responses,
    /// The pull-through cache.
    Images,
    /// Content of a remote store that is on the local disk too.
    Disk,
}

impl MeasuredCache {
    /// Counts a read.
    pub fn read(self, is_hit: bool) {
        READS.add([self.name(), if is_hit { "hit" } else { "miss" }], 1);
    }

    /// Sets the size of its content.
    pub fn holds(self, bytes: u64) {
        BYTES.set([self.name()], bytes as f64);
    }

    fn name(self) -> &'static str {
        match self {
            Self::Metadata => "metadata",
            Self::Responses => "responses",
            Self::Images => "images",
            Self::Disk => "disk",
        }
    }
}
