//! Event metrics, by sink type.

use zot_metrics::{Counters, Gauges};

static EVENTS: Counters<2> = Counters::new(
    "zot_events_total",
    "Events, by sink type and result: delivered, failed (will be retried), refused, dropped.",
    ["type", "result"],
);
static WAITING: Gauges<1> = Gauges::new(
    "zot_events_waiting",
    "Queued events, by sink type. Counted once a minute.",
    ["type"],
);

/// Counts events with a result.
pub fn count_events(kind: &str, result: &str, count: usize) {
    EVENTS.add([kind, result], count as u64);
}

/// Sets how many events wait.
pub fn set_waiting_events(kind: &str, count: usize) {
    WAITING.set([kind], count as f64);
}
