//! The memory limit of a scanner: a fraction of the available memory, so that only the scan fails
//! if it needs more. If a container runs out of memory, the kernel kills the registry too.

use std::{fs, path::Path};

/// The most memory of a scanner, in bytes.
const BYTES_MAX: u64 = 8 << 30;

/// A scanner may use one part in this many.
const PARTS: u64 = 2;

/// Returns the bytes of memory that a scanner may use.
pub(crate) fn for_scanner() -> u64 {
    let system = rustix::system::sysinfo();
    // Services may be unable to read this file. Some containers see their own memory only there.
    let shown = fs::read_to_string("/proc/meminfo").unwrap_or_default().lines().find_map(kibibytes);
    let machine = system
        .totalram
        .saturating_mul(system.mem_unit.into())
        .min(shown.map_or(u64::MAX, |kibibytes| kibibytes << 10));
    part_of(machine, Path::new("/"))
}

/// Reads the line with the memory of the machine.
fn kibibytes(line: &str) -> Option<u64> {
    line.strip_prefix("MemTotal:")?.strip_suffix("kB")?.trim().parse().ok()
}

/// Returns the part for a scanner on a machine with so many bytes. Its control groups are described
/// in `/proc` and `/sys` below `root`.
fn part_of(machine: u64, root: &Path) -> u64 {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let limits = groups.lines().flat_map(|group| limits(root, group));
    BYTES_MAX.min(limits.fold(machine, u64::min) / PARTS)
}

/// Returns the limits of a control group and of those around it. `group` is a line like
/// `0::/system.slice/zot.service`, or `5:memory:/docker/12ab` in the first version of control
/// groups.
fn limits(root: &Path, group: &str) -> Vec<u64> {
    let mut fields = group.splitn(3, ':').skip(1);
    let (Some(controllers), Some(path)) = (fields.next(), fields.next()) else { return Vec::new() };
    let (top, file) = match controllers {
        "" => ("sys/fs/cgroup", "memory.max"),
        _ if controllers.split(',').any(|name| name == "memory") => {
            ("sys/fs/cgroup/memory", "memory.limit_in_bytes")
        }
        _ => return Vec::new(),
    };
    // A container may see its own group at the top, and the path that the host knows.
    let top = root.join(top);
    let group = top.join(path.trim_start_matches('/'));
    let around = group.ancestors().take_while(|around| around.starts_with(&top));
    // Without a limit, there is a word or a huge number.
    around
        .filter_map(|around| fs::read_to_string(around.join(file)).ok()?.trim().parse().ok())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The memory of a scanner, in MiB, on a machine with so many GiB and these files.
    fn on(machine: u64, files: &[(&str, &str)]) -> u64 {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        part_of(machine << 30, root.path()) >> 20
    }

    #[test]
    fn a_scanner_may_use_half_of_what_the_machine_or_its_container_has() {
        assert_eq!([on(4, &[]), on(64, &[])], [2048, 8192]);
        let container =
            [("proc/self/cgroup", "0::/\n"), ("sys/fs/cgroup/memory.max", "2147483648\n")];
        assert_eq!(on(64, &container), 1024);
        let service = [
            ("proc/self/cgroup", "0::/system.slice/zot.service\n"),
            ("sys/fs/cgroup/system.slice/memory.max", "1073741824\n"),
            ("sys/fs/cgroup/system.slice/zot.service/memory.max", "max\n"),
        ];
        assert_eq!(on(4, &service), 512);
        let first_version = [
            ("proc/self/cgroup", "5:cpu,memory:/docker/12ab\n1:name=systemd:/docker/12ab\n"),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "1073741824\n"),
        ];
        assert_eq!(on(4, &first_version), 512);
    }
}
