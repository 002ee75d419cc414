//! Shows whether a process runs with the newest version of its configuration file.

use zot_metrics::Gauges;

static RELOAD_FAILED: Gauges<1> = Gauges::new(
    "zot_config_reload_failed",
    "Whether the last configuration reload was refused or could not be applied.",
    ["part"],
);

/// Records the result of a reload. `part` names the settings that apply together.
pub fn record_reload(part: &'static str, has_failed: bool) {
    RELOAD_FAILED.set([part], f64::from(u8::from(has_failed)));
}
