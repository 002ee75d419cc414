//! Upstream metrics, by the host of the upstream's URL.

use std::collections::BTreeMap;

use zot_metrics::{Counters, Gauges};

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

/// Adds to the repositories whose copies fail, or subtracts from them.
pub(crate) fn fails_to_copy(registry: &str, more: f64) {
    NOT_COPIED.add([registry], more);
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
