//! Checks the units with systemd.

use std::{fs, process::Command};

use tempfile::TempDir;
use zot_services::needs;

use super::{path, run, text};

const UNITS: [&str; 3] = ["zot.service", "zot-gateway.service", "zot-node.service"];

/// The highest exposure of a unit, of 100, by systemd's measure.
const EXPOSURE_MAX: u32 = 15;

/// Returns a directory with the units and their programs, as systemd expects them.
fn installed() -> TempDir {
    let directory = TempDir::new().unwrap();
    for unit in UNITS {
        let program = directory.path().join(unit.strip_suffix(".service").unwrap());
        fs::copy("/bin/true", &program).unwrap();
        let here = text(&format!("systemd/{unit}"))
            .replace("=/usr/bin/zot", &format!("={}/zot", directory.path().display()));
        fs::write(directory.path().join(unit), here).unwrap();
    }
    directory
}

#[test]
#[ignore = "needs systemd-analyze"]
fn systemd_takes_every_unit_without_a_warning() {
    let analyze = needs::program("systemd-analyze");
    let units = installed();
    let mut command = Command::new(analyze);
    command.arg("verify").args(UNITS.map(|unit| units.path().join(unit)));
    let output = command.output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    let ours: Vec<&str> = said.lines().filter(|line| line.contains("zot")).collect();
    assert!(output.status.success() && ours.is_empty(), "{said}");
}

#[test]
#[ignore = "needs systemd-analyze"]
fn units_may_do_little() {
    let analyze = needs::program("systemd-analyze");
    for unit in UNITS {
        let threshold = format!("--threshold={EXPOSURE_MAX}");
        run(Command::new(&analyze)
            .args(["security", "--no-pager", "--offline=true", &threshold])
            .arg(path("systemd").join(unit)));
    }
}
