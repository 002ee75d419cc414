//! The metrics of the guard.

use zot_metrics::Gauges;

/// Whether this process has found a second writer of a store.
pub(crate) static SECOND_WRITER: Gauges<1> = Gauges::new(
    "zot_store_second_writer",
    "1 while another registry uses only the bucket or only the database of a store, so that deletion is paused; by store.",
    ["store"],
);

/// The processes whose configuration differs from that of this one.
pub(crate) static DIFFERING_PROCESSES: Gauges<2> = Gauges::new(
    "zot_config_differing_nodes",
    "Running nodes that have another version of a configuration section than this one, by store and section.",
    ["store", "section"],
);
