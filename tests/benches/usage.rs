//! The resources that processes use, read from `/proc`.

use std::{fs, time::Duration};

use anyhow::Context as _;
use rustix::time::{ClockId, clock_gettime};

/// The unit of times in `/proc`. Linux always shows 100 per second to programs.
const TICK: Duration = Duration::from_millis(10);

/// The resources of some processes together.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ResourceUsage {
    /// User and system time of all threads since the start, including those that have ended.
    pub(crate) cpu: Duration,
    /// The bytes read from a disk and written to one since the start.
    pub(crate) read: u64,
    pub(crate) written: u64,
    /// The current memory, and its peak since [`forget_peak`].
    pub(crate) resident: u64,
    pub(crate) peak: u64,
}

impl ResourceUsage {
    pub(crate) fn of(processes: impl Iterator<Item = u32>) -> anyhow::Result<Self> {
        let mut usage = Self::default();
        for process in processes {
            let [stat, io, status] =
                ["stat", "io", "status"].map(|file| read(&format!("/proc/{process}/{file}")));
            let (io, status) = (io?, status?);
            usage.cpu += TICK * ticks(&stat?).context("read the times of a process")?;
            usage.read += number(&io, "read_bytes:");
            usage.written += number(&io, "write_bytes:");
            usage.resident += number(&status, "VmRSS:") << 10;
            usage.peak += number(&status, "VmHWM:") << 10;
        }
        Ok(usage)
    }
}

/// Resets the peak memory of a process to its current memory.
pub(crate) fn forget_peak(process: u32) -> anyhow::Result<()> {
    fs::write(format!("/proc/{process}/clear_refs"), "5").context("reset the peak of memory")
}

/// Empties the machine's page cache, which only root may do.
pub(crate) fn empty_page_cache() -> anyhow::Result<()> {
    rustix::fs::sync();
    fs::write("/proc/sys/vm/drop_caches", "3").context("empty the page cache")
}

/// Returns the processor time of this process or thread.
pub(crate) fn own_cpu(clock: ClockId) -> Duration {
    let time = clock_gettime(clock);
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec.unsigned_abs() as u32)
}

/// Returns the processor time that this machine has spent, or that its host denied it: all columns
/// of the first line except idle (4) and waiting for a disk (5). User time includes that of guests.
pub(crate) fn machine_cpu() -> anyhow::Result<Duration> {
    let stat = read("/proc/stat")?;
    let columns = stat.lines().next().unwrap_or_default().split_whitespace().skip(1).take(8);
    let ticks = columns.enumerate().filter(|(column, _)| ![3, 4].contains(column));
    Ok(TICK * ticks.filter_map(|(_, ticks)| ticks.parse::<u32>().ok()).sum())
}

/// Returns the user and system time: fields 14 and 15, counted after the name, which may contain
/// any character.
fn ticks(stat: &str) -> Option<u32> {
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    Some(fields.next()?.parse::<u32>().ok()? + fields.next()?.parse::<u32>().ok()?)
}

fn number(text: &str, key: &str) -> u64 {
    let line = text.lines().find_map(|line| line.strip_prefix(key)).unwrap_or_default();
    line.split_whitespace().next().and_then(|number| number.parse().ok()).unwrap_or_default()
}

fn read(path: &str) -> anyhow::Result<String> {
    fs::read_to_string(path).with_context(|| format!("read {path}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_found_behind_a_name_with_spaces() {
        assert_eq!(ticks("7 (a b) c) S 1 2 3 4 5 6 7 8 9 10 11 12 0 0 20 0"), Some(23));
        let usage = ResourceUsage::of([std::process::id()].into_iter()).unwrap();
        assert!(usage.resident > 0 && usage.peak >= usage.resident);
    }
}
