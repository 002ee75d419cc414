//! Metrics of the snapshot of this process.

use zot_metrics::{Counters, Gauges};

pub(crate) static REVISION: Gauges<0> = Gauges::new(
    "zot_projects_revision",
    "Revision of the projects, roles and robots that this process applies.",
    [],
);

pub(crate) static REFRESH_FAILURES: Counters<0> = Counters::new(
    "zot_projects_refresh_failures_total",
    "Failed attempts to read the current projects, roles and robots.",
    [],
);
