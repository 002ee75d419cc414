//! Store metrics.

use zot_metrics::{Counters, Gauges};

/// Uploads in the memory of this process.
pub(crate) static OPEN_UPLOADS: Gauges<0> =
    Gauges::new("zot_uploads_open", "Uploads in progress.", []);

/// Whether this process has found a second writer of a store.
pub(crate) static SECOND_WRITER: Gauges<1> = Gauges::new(
    "zot_store_second_writer",
    "1 while another registry uses only the bucket or only the database of a store, so that deletion is paused; by store.",
    ["store"],
);

/// Writes that had to end read leases first.
pub(crate) static LEASE_REVOCATIONS: Counters<1> = Counters::new(
    "zot_lease_revocations_total",
    "Writes that ended the read leases on a repository, by result: all holders confirmed, or the write waited until a lease had expired.",
    ["result"],
);

/// The processes whose configuration differs from that of this one.
pub(crate) static DIFFERING_PROCESSES: Gauges<2> = Gauges::new(
    "zot_config_differing_nodes",
    "Running nodes that have another version of a configuration section than this one, by store and section.",
    ["store", "section"],
);
