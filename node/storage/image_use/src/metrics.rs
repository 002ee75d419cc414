//! Metrics for the sources of images in use.

use zot_contract::UseSource;
use zot_metrics::Gauges;

static SOURCES: Gauges<1> = Gauges::new(
    "zot_use_sources",
    "Sources of images in use, by state: reporting, silent. A silent one pauses retention.",
    ["state"],
);
static MISSING: Gauges<0> = Gauges::new(
    "zot_use_missing_images",
    "Images that are running but no longer pullable, counted once for each source.",
    [],
);

/// Sets the metrics from all sources.
pub(crate) fn observe(sources: &[UseSource]) {
    let silent = sources.iter().filter(|source| source.is_silent).count();
    SOURCES.set(["silent"], silent as f64);
    SOURCES.set(["reporting"], (sources.len() - silent) as f64);
    MISSING.set([], sources.iter().map(|source| source.missing).sum::<u64>() as f64);
}
