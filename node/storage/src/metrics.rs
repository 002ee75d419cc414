//! Store metrics.

use zot_metrics::{Counters, Gauges};

/// Uploads in the memory of this process.
pub(crate) static OPEN_UPLOADS: Gauges<0> =
    Gauges::new("zot_uploads_open", "Uploads in progress.", []);

/// Writes that had to end read leases first.
pub(crate) static LEASE_REVOCATIONS: Counters<1> = Counters::new(
    "zot_lease_revocations_total",
    "Writes that ended the read leases on a repository, by result: all holders confirmed, or the write waited until a lease had expired.",
    ["result"],
);
