//! Process metrics, under Prometheus's standard names.

use std::fmt::Write as _;

use rustix::process::{Resource, getrlimit};

/// Appends the metrics that the system reports.
pub(crate) fn write(text: &mut String) {
    let usage = zot_os::current().usage();
    let metrics = [
        (
            "process_cpu_seconds_total",
            "counter",
            "Total user and system CPU time, in seconds.",
            usage.cpu_seconds,
        ),
        (
            "process_resident_memory_bytes",
            "gauge",
            "Resident memory size, in bytes.",
            usage.resident_bytes,
        ),
        (
            "process_virtual_memory_bytes",
            "gauge",
            "Virtual memory size, in bytes.",
            usage.virtual_bytes,
        ),
        ("process_threads", "gauge", "Threads.", usage.threads),
        ("process_open_fds", "gauge", "Number of open file descriptors.", usage.open_files),
        (
            "process_max_fds",
            "gauge",
            "Maximum number of open file descriptors.",
            getrlimit(Resource::Nofile).current.map(|most| most as f64),
        ),
        (
            "process_start_time_seconds",
            "gauge",
            "Start time of the process, in seconds since the Unix epoch.",
            usage.start_seconds,
        ),
    ];
    for (name, kind, help, value) in metrics {
        if let Some(value) = value {
            // Writing to a string cannot fail.
            write!(text, "# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}\n").ok();
        }
    }
}
