//! What a test needs beyond the build: services, other programs, root.
//!
//! Such a test has `#[ignore = "needs …"]`, so `cargo test` leaves it to `tests/run`. It never
//! returns early, because libtest would count it as passed. It panics through [`missing`] instead.

use std::{
    env,
    fmt::Display,
    iter,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

/// Directories with programs that the search path of a user often lacks.
const SYSTEM_DIRECTORIES: [&str; 3] = ["/usr/sbin", "/sbin", "/usr/local/go/bin"];

static TOOLS_ARE_ALLOWED: AtomicBool = AtomicBool::new(false);

/// Ends a test that cannot run on this machine. `tests/run` recognises the message, and counts the
/// test as skipped.
#[track_caller]
pub fn missing(reason: impl Display) -> ! {
    panic!("cannot run here: {reason}")
}

/// Fails a test that uses a service, another program or root without being ignored. Otherwise, the
/// mistake would only show on a machine without the tool.
#[track_caller]
pub fn tools() {
    let runs_ignored_tests = || {
        env::args_os().any(|argument| argument == "--ignored" || argument == "--include-ignored")
    };
    assert!(
        TOOLS_ARE_ALLOWED.load(Ordering::Relaxed) || runs_ignored_tests(),
        "this test uses a service, another program or root: add `#[ignore = \"needs …\"]` to it"
    );
}

/// Switches off the check of [`tools`], for a process that is not a test, such as the benchmark.
pub fn allow_tools() {
    TOOLS_ARE_ALLOWED.store(true, Ordering::Relaxed);
}

/// Returns the path of the program `name`, or ends the test through [`missing`].
#[track_caller]
pub fn program(name: &str) -> PathBuf {
    tools();
    let Some(program) = find_program(name) else { missing(format!("{name} is not installed")) };
    program
}

/// Ends the test through [`missing`] unless root runs it.
#[track_caller]
pub fn root() {
    tools();
    if !rustix::process::geteuid().is_root() {
        missing("the test needs root");
    }
}

/// Looks for the program `name` among the clients that `tests/install` installs, which are newer
/// than the system's, then in the search path and the system's directories.
pub fn find_program(name: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    iter::once(target().join("clients/bin"))
        .chain(env::split_paths(&path))
        .chain(SYSTEM_DIRECTORIES.map(PathBuf::from))
        .map(|directory| directory.join(name))
        .find(|program| program.is_file())
}

/// Returns a path below [`services`], or ends the test through [`missing`].
#[track_caller]
pub(crate) fn installed(path: &str) -> PathBuf {
    tools();
    let path = services().join(path);
    if !path.exists() {
        missing(format!("{} is not installed", path.display()));
    }
    path
}

/// Returns the directory into which `tests/install` installs servers.
pub(crate) fn services() -> PathBuf {
    target().join("services")
}

fn target() -> PathBuf {
    // `join` keeps an absolute `CARGO_TARGET_DIR` as it is.
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    repository.join(env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}
