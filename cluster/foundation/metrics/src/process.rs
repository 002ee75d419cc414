//! Process metrics, under Prometheus's standard names.

use std::{fmt::Write as _, fs, sync::LazyLock};

use rustix::process::{Resource, getrlimit};

/// The start of the process, in seconds since 1970.
static START: LazyLock<Option<f64>> = LazyLock::new(|| {
    let system = fs::read_to_string("/proc/stat").ok()?;
    let booted: f64 =
        system.lines().find_map(|line| line.strip_prefix("btime "))?.trim().parse().ok()?;
    Some(booted + seconds(field(&stat()?, 22)?))
});

/// Appends the metrics that the system reports.
pub(crate) fn write(text: &mut String) {
    let stat = stat().unwrap_or_default();
    let cpu = field(&stat, 14).zip(field(&stat, 15)).map(|(user, system)| seconds(user + system));
    let page = rustix::param::page_size() as f64;
    let open = fs::read_dir("/proc/self/fd").ok().map(|files| files.count() as f64);
    let metrics = [
        (
            "process_cpu_seconds_total",
            "counter",
            "Total user and system CPU time, in seconds.",
            cpu,
        ),
        (
            "process_resident_memory_bytes",
            "gauge",
            "Resident memory size, in bytes.",
            field(&stat, 24).map(|pages| pages * page),
        ),
        (
            "process_virtual_memory_bytes",
            "gauge",
            "Virtual memory size, in bytes.",
            field(&stat, 23),
        ),
        ("process_threads", "gauge", "Threads.", field(&stat, 20)),
        ("process_open_fds", "gauge", "Number of open file descriptors.", open),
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
            *START,
        ),
    ];
    for (name, kind, help, value) in metrics {
        if let Some(value) = value {
            // Writing to a string cannot fail.
            write!(text, "# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}\n").ok();
        }
    }
}

/// The fields of `/proc/self/stat` from the fourth on. The name of the process before them may have
/// spaces.
fn stat() -> Option<Vec<f64>> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    let (_, numbers) = stat.rsplit_once(") ")?;
    Some(
        numbers.split_ascii_whitespace().skip(1).filter_map(|number| number.parse().ok()).collect(),
    )
}

/// A field by its number in proc(5).
fn field(stat: &[f64], number: usize) -> Option<f64> {
    stat.get(number.checked_sub(4)?).copied()
}

fn seconds(ticks: f64) -> f64 {
    ticks / rustix::param::clock_ticks_per_second() as f64
}
