//! Replication metrics, by site or target.

use zot_metrics::{Counters, Gauges};

static CHANGES: Counters<2> = Counters::new(
    "zot_replication_changes_total",
    "Tag and manifest changes, by site or target and result: sent, applied, conflict, refused, failed (will be retried).",
    ["site", "result"],
);
static WAITING: Gauges<1> =
    Gauges::new("zot_replication_waiting", "Changes queued for a site or target.", ["site"]);
static WAITING_SECONDS: Gauges<1> = Gauges::new(
    "zot_replication_waiting_seconds",
    "Replication lag: age of the oldest change queued for a site or target.",
    ["site"],
);
static FAILING: Gauges<1> = Gauges::new(
    "zot_replication_failing",
    "1 while a site or target is unreachable, or a repository fails to replicate.",
    ["site"],
);
static CLOCK: Gauges<1> = Gauges::new(
    "zot_replication_clock_ahead_seconds",
    "Clock skew: how far a site's clock is ahead of this machine's.",
    ["site"],
);

/// Counts a change with a result.
pub(super) fn changed(site: &str, result: &str) {
    CHANGES.add([site, result], 1);
}

/// Counts changes that a site or a target has taken.
pub(super) fn sent(site: &str, count: usize) {
    CHANGES.add([site, "sent"], count as u64);
}

/// Sets how many changes wait for a site or a target, for how long, and whether something fails.
pub(super) fn wait(site: &str, count: u64, waited_ms: u64, is_failing: bool) {
    WAITING.set([site], count as f64);
    WAITING_SECONDS.set([site], waited_ms as f64 / 1000.0);
    FAILING.set([site], f64::from(u8::from(is_failing)));
}

/// Sets how far the clock of a site is ahead.
pub(super) fn clock(site: &str, ahead_ms: i64) {
    CLOCK.set([site], ahead_ms as f64 / 1000.0);
}
