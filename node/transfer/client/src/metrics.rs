//! Metrics of requests to other registries, by the host of their URL.

use http::StatusCode;
use zot_metrics::{Counters, Gauges};

static RESPONSES: Counters<2> = Counters::new(
    "zot_upstream_requests_total",
    "Requests to upstream registries, by host and status; the status is `none` if there was no response.",
    ["registry", "code"],
);
pub(crate) static FETCHED_BYTES: Counters<1> = Counters::new(
    "zot_upstream_bytes_total",
    "Bytes of manifests and blobs downloaded from an upstream.",
    ["registry"],
);
pub(crate) static SERVED_BYTES: Counters<1> = Counters::new(
    "zot_upstream_served_bytes_total",
    "Bytes of manifests and blobs sent to clients from the repositories of an upstream.",
    ["registry"],
);
pub(crate) static SERVED_REQUESTS: Counters<1> = Counters::new(
    "zot_upstream_served_requests_total",
    "Client requests served from the repositories of an upstream.",
    ["registry"],
);
static LEFT: Gauges<1> = Gauges::new(
    "zot_upstream_requests_left",
    "Remaining pulls under an upstream's rate limit, if it reports one.",
    ["registry"],
);
static LIMIT: Gauges<1> = Gauges::new(
    "zot_upstream_requests_limit",
    "Total pulls per period under an upstream's rate limit, if it reports one.",
    ["registry"],
);

/// Counts a request, by the status of its response.
pub(crate) fn count_response(registry: &str, status: Option<StatusCode>) {
    RESPONSES.add([registry, status.as_ref().map_or("none", StatusCode::as_str)], 1);
}

/// Sets what a registry allows.
pub(crate) fn set_allowance(registry: &str, left: u64, limit: u64) {
    LEFT.set([registry], left as f64);
    LIMIT.set([registry], limit as f64);
}
