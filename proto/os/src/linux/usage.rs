//! The resource usage of this process, from `/proc`.

use std::{fs, sync::LazyLock};

use crate::ProcessUsage;

/// The start of the process, in seconds since 1970.
static START: LazyLock<Option<f64>> = LazyLock::new(|| {
    let system = fs::read_to_string("/proc/stat").ok()?;
    let booted: f64 =
        system.lines().find_map(|line| line.strip_prefix("btime "))?.trim().parse().ok()?;
    Some(booted + seconds(field(&stat()?, 22)?))
});

pub(super) fn read() -> ProcessUsage {
    let stat = stat().unwrap_or_default();
    let cpu = field(&stat, 14).zip(field(&stat, 15));
    ProcessUsage {
        cpu_seconds: cpu.map(|(user, system)| seconds(user + system)),
        resident_bytes: field(&stat, 24).map(|pages| pages * rustix::param::page_size() as f64),
        virtual_bytes: field(&stat, 23),
        threads: field(&stat, 20),
        open_files: fs::read_dir("/proc/self/fd").ok().map(|files| files.count() as f64),
        start_seconds: *START,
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
