//! Metrics of fair queues. Work that does not wait touches none of them.

use zot_metrics::{Counters, Gauges, Histograms, SECONDS};

pub(super) static WAITING: Gauges<1> =
    Gauges::new("zot_queue_waiting", "Calls that are waiting for a resource.", ["resource"]);
pub(super) static WAITED: Histograms<2> = Histograms::new(
    "zot_queue_wait_seconds",
    "Waiting time of the calls that had to wait for a resource, by class.",
    ["resource", "class"],
    SECONDS,
);
pub(super) static REJECTED: Counters<1> = Counters::new(
    "zot_queue_rejected_total",
    "Calls that were rejected because the queue for a resource was full.",
    ["resource"],
);
