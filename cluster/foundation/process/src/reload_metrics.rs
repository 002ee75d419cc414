//! Shows whether a process runs with the newest version of its configuration file.

use zot_admin::HealthCheck;
use zot_metrics::Gauges;

use crate::health;

static RELOAD_FAILED: Gauges<1> = Gauges::new(
    "zot_config_reload_failed",
    "Whether the last configuration reload was refused or could not be applied.",
    ["part"],
);

/// Records why a reload has failed, or that it has not. `part` names the settings that apply together.
pub fn record_reload(part: &'static str, failure: Option<&str>) {
    RELOAD_FAILED.set([part], f64::from(u8::from(failure.is_some())));
    let finding = failure.map(|reason| {
        HealthCheck::RELOAD.problem(part, &format!("could not apply the new {part}: {reason}"))
    });
    health::note_findings(part, Vec::from_iter(finding));
}
