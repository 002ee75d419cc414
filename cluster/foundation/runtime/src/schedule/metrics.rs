//! Metrics of jobs. Those that begin with `zot_scheduler` have the names of zot, where a job is a
//! generator of tasks, and a run is a task.

use std::time::Duration;

use zot_metrics::{Counters, GaugeGuard, Gauges, Histograms, SECONDS};
use zot_timing::now_since_epoch;

use super::{BoxError, JobReport};

/// All jobs have the same priority.
const PRIORITY: &str = "medium";

static RUNS: Counters<2> = Counters::new(
    "zot_job_runs_total",
    "Background job runs, by result: done, nothing, failed.",
    ["name", "result"],
);
static LAST: Gauges<2> = Gauges::new(
    "zot_job_last_run_timestamp_seconds",
    "End time of the last run of a background job, by result: done, nothing, failed.",
    ["name", "result"],
);
static DURATION: Histograms<1> = Histograms::new(
    "zot_scheduler_workers_tasks_duration_seconds",
    "Duration of runs, by background job.",
    ["name"],
    SECONDS,
);
static JOBS: Counters<0> =
    Counters::new("zot_scheduler_generators_total", "Background jobs that were started.", []);
static STATES: Gauges<2> = Gauges::new(
    "zot_scheduler_generators_status",
    "Background jobs that are idle (waiting), and that are running or due (ready).",
    ["priority", "state"],
);
static WORKERS: Gauges<0> =
    Gauges::new("zot_scheduler_workers_total", "Maximum number of concurrent background jobs.", []);
static WORKERS_NOW: Gauges<1> = Gauges::new(
    "zot_scheduler_workers",
    "Background job workers, by state: working, idle.",
    ["state"],
);
static QUEUE: Gauges<1> = Gauges::new(
    "zot_scheduler_tasksqueue_length",
    "Background jobs that are waiting for a free worker.",
    ["priority"],
);

/// Counts a job that was started.
pub(super) fn started() {
    JOBS.add([], 1);
}

/// Counts a job that pauses, until the result is dropped.
pub(super) fn pauses() -> GaugeGuard {
    STATES.count([PRIORITY, "waiting"])
}

/// Counts a job that runs or wants to, until the result is dropped.
pub(super) fn is_ready() -> GaugeGuard {
    STATES.count([PRIORITY, "ready"])
}

/// Counts a job that waits for others to end, until the result is dropped.
pub(super) fn is_queued() -> GaugeGuard {
    QUEUE.count([PRIORITY])
}

/// Sets how many jobs run, and how many more could.
pub(super) fn workers(working: usize, idle: usize) {
    WORKERS.set([], (working + idle) as f64);
    WORKERS_NOW.set(["working"], working as f64);
    WORKERS_NOW.set(["idle"], idle as f64);
}

/// Counts a run.
pub(super) fn ended(job: &str, result: &Result<JobReport, BoxError>, took: Duration) {
    let result = match result {
        Ok(report) if report.what().is_some() => "done",
        Ok(_) => "nothing",
        Err(_) => "failed",
    };
    RUNS.add([job, result], 1);
    // A counter that appears with the first failure would hide it from alerts, which compare two
    // values.
    RUNS.add([job, "failed"], 0);
    DURATION.observe([job], took);
    LAST.set([job, result], now_since_epoch().as_secs_f64());
}
