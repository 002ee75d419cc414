//! The memory of this machine or container.

use std::{fs, path::Path};

/// Returns the bytes of memory that this process and its children can use.
pub(super) fn available() -> u64 {
    let system = rustix::system::sysinfo();
    // Services may be unable to read this file. Some containers see their own memory only there.
    let shown = fs::read_to_string("/proc/meminfo").unwrap_or_default().lines().find_map(kibibytes);
    let machine = system
        .totalram
        .saturating_mul(system.mem_unit.into())
        .min(shown.map_or(u64::MAX, |kibibytes| kibibytes << 10));
    within_groups(machine, Path::new("/"))
}

/// Reads the line with the memory of the machine.
fn kibibytes(line: &str) -> Option<u64> {
    line.strip_prefix("MemTotal:")?.strip_suffix("kB")?.trim().parse().ok()
}

/// Applies the limits of this process's control groups to the bytes of the machine. The groups are
/// described in `/proc` and `/sys` below `root`.
fn within_groups(machine: u64, root: &Path) -> u64 {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    groups.lines().flat_map(|group| limits(root, group)).fold(machine, u64::min)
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

    /// The available memory, in MiB, on a machine with so many GiB and these files.
    fn on(machine: u64, files: &[(&str, &str)]) -> u64 {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        within_groups(machine << 30, root.path()) >> 20
    }

    #[test]
    fn the_lowest_limit_of_the_machine_and_the_control_groups_counts() {
        assert_eq!([on(4, &[]), on(64, &[])], [4096, 65_536]);
        let container =
            [("proc/self/cgroup", "0::/\n"), ("sys/fs/cgroup/memory.max", "2147483648\n")];
        assert_eq!(on(64, &container), 2048);
        let service = [
            ("proc/self/cgroup", "0::/system.slice/zot.service\n"),
            ("sys/fs/cgroup/system.slice/memory.max", "1073741824\n"),
            ("sys/fs/cgroup/system.slice/zot.service/memory.max", "max\n"),
        ];
        assert_eq!(on(4, &service), 1024);
        let first_version = [
            ("proc/self/cgroup", "5:cpu,memory:/docker/12ab\n1:name=systemd:/docker/12ab\n"),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "1073741824\n"),
        ];
        assert_eq!(on(4, &first_version), 1024);
    }
}
