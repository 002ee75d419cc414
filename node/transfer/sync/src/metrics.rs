//! Upstream metrics, by the host of the upstream's URL.

use std::collections::BTreeMap;

use http::StatusCode;
use zot_metrics::{Counters, Gauges};

use crate::upstream::RequestAllowance;

static ANSWERS: Counters<2> = Counters::new(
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
static NOT_COPIED: Gauges<1> = Gauges::new(
    "zot_copies_failing",
    "Repositories whose last scheduled sync failed, by upstream.",
    ["registry"],
);
static HELD_BACK: Counters<2> = Counters::new(
    "zot_cooldown_images_total",
    "New upstream images that `cooldown` delayed, or would have delayed in a dry run.",
    ["registry", "dry_run"],
);
static WAITING: Gauges<1> = Gauges::new(
    "zot_cooldown_waiting",
    "Tags whose new image is in cooldown, by upstream.",
    ["registry"],
);

/// Counts a request, by the status of its response.
pub(crate) fn count_response(registry: &str, status: Option<StatusCode>) {
    ANSWERS.add([registry, status.as_ref().map_or("none", StatusCode::as_str)], 1);
}

/// Adds to the repositories whose copies fail, or subtracts from them.
pub(crate) fn fails_to_copy(registry: &str, more: f64) {
    NOT_COPIED.add([registry], more);
}

/// Sets what a registry allows.
pub(crate) fn allows(registry: &str, allowance: RequestAllowance) {
    LEFT.set([registry], allowance.left as f64);
    LIMIT.set([registry], allowance.limit as f64);
}

/// Counts an image that clients do not get at once.
pub(crate) fn held_back(registry: &str, is_dry_run: bool) {
    HELD_BACK.add([registry, if is_dry_run { "true" } else { "false" }], 1);
}

/// Sets how many tags of each registry have an image that waits.
pub(crate) fn waiting(tags: &BTreeMap<&str, usize>) {
    WAITING.clear();
    tags.iter().for_each(|(registry, tags)| WAITING.set([registry], *tags as f64));
}
