//! Metrics of fair queues. Work that does not wait touches none of them.

use tokio::time::Instant;
use zot_metrics::{Counters, GaugeGuard, Gauges, Histograms, SECONDS};

use super::flow::FlowClass;

static WAITING: Gauges<1> =
    Gauges::new("zot_queue_waiting", "Calls that are waiting for a resource.", ["resource"]);
static WAITED: Histograms<2> = Histograms::new(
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

/// Measures a wait until it is dropped, however the wait ends.
pub(super) struct MeasuredWait {
    labels: [&'static str; 2],
    since: Instant,
    _counted: GaugeGuard,
}

impl MeasuredWait {
    pub(super) fn begin(resource: &'static str, class: FlowClass) -> Self {
        let _counted = WAITING.count([resource]);
        Self { labels: [resource, class.name()], since: Instant::now(), _counted }
    }
}

impl Drop for MeasuredWait {
    fn drop(&mut self) {
        WAITED.observe(self.labels, self.since.elapsed());
    }
}
