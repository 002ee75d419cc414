//! Runs each simulation in its own process. The random numbers that libraries draw depend on what
//! the process did before: only a fresh process can repeat a seed.

use std::{
    env,
    process::{Command, Stdio},
    thread,
};

use crate::{simulation, stores::Broken};

/// The variable with the seed of a simulation. `chance.c` reads it too.
const SEED: &str = "ZOT_SIMULATION_SEED";
/// The variable with the promise that is broken on purpose.
const BROKEN: &str = "ZOT_SIMULATION_BROKEN";
/// The beginning of the line with the result.
const REPORT: &str = "the simulation went like this: ";

/// The result of a simulation.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Course {
    pub(crate) events: Vec<String>,
    pub(crate) violations: Vec<String>,
    /// The number of pushed images.
    pub(crate) images: usize,
}

/// Simulates a cluster from a seed, in a new process.
pub(crate) fn run(seed: u64, broken: Broken) -> Course {
    let mut process = Command::new(env::current_exe().unwrap());
    process.args(["--exact", "process::a_simulation_that_was_asked_for_is_run", "--nocapture"]);
    process.env(SEED, seed.to_string()).env(BROKEN, format!("{broken:?}")).stderr(Stdio::inherit());
    // Every simulation draws the same names for temporary directories. If other simulations had
    // them already, it would draw further random numbers, and take another course. The disks are in
    // memory where there is such a place, because nothing here tests the disk.
    let disks = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
    let output = process.env("TMPDIR", disks.path()).output().unwrap();
    let said = String::from_utf8(output.stdout).unwrap();
    let report = said.lines().find_map(|line| line.split_once(REPORT)).map(|(_, report)| report);
    let report = report.unwrap_or_else(|| {
        panic!("seed {seed} with {broken:?} did not come to an end: {}\n{said}", output.status)
    });
    let (events, violations, images) = serde_json::from_str(report).unwrap();
    Course { events, violations, images }
}

/// [`run`] starts this test again with [`BROKEN`] set, and reads its report.
#[test]
fn a_simulation_that_was_asked_for_is_run() {
    match env::var(BROKEN) {
        Ok(broken) => simulate(env::var(SEED).unwrap().parse().unwrap(), &broken),
        Err(_) => assert!(!run(1, Broken::Nothing).events.is_empty()),
    }
}

/// The other end of [`run`].
fn simulate(seed: u64, broken: &str) {
    let broken = Broken::ALL.into_iter().find(|one| format!("{one:?}") == broken).unwrap();
    // On a new thread, because the first thread of a process has drawn true random numbers already.
    let history = thread::spawn(move || simulation::run(seed, broken)).join().unwrap();
    let course = (history.events(), history.violations(), history.images().len());
    println!("{REPORT}{}", serde_json::to_string(&course).unwrap());
}
