//! Finds the binary under test, and runs it to its end.

use std::{
    env, fs,
    os::unix::{fs::PermissionsExt as _, process::CommandExt as _},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// The path of the `zot` to test. The default is the one that cargo built with the tests.
const BINARY: &str = "ZOT_TEST_BINARY";

/// The result of a finished command.
#[derive(Debug)]
pub struct Output {
    /// Its exit code, or `None` if a signal ended it.
    pub code: Option<i32>,
    /// Its standard output.
    pub stdout: String,
    /// Its standard error.
    pub stderr: String,
}

/// Returns a command for the `zot` binary, without arguments.
pub fn command() -> Command {
    program("zot")
}

/// Like [`command`], but the process may have at most `descriptors_max` open files and connections.
pub(super) fn command_within(descriptors_max: u32) -> Command {
    let mut command = Command::new("sh");
    command
        .arg("-c")
        .arg(format!("ulimit -n {descriptors_max} && exec \"$0\" \"$@\""))
        .arg(binary())
        .stdin(Stdio::null());
    command
}

/// Returns a command that starts the binary as `zot`, `zot-gateway` or `zot-node`, without arguments.
pub(crate) fn program(name: &str) -> Command {
    program_of(&binary(), name)
}

/// Like [`program`], but for another `zot` binary. Its name in `argv[0]` selects the role, as with
/// the links in images and packages. A `zot-node` file beside it may be from an older build.
pub(crate) fn program_of(binary: &Path, name: &str) -> Command {
    let mut command = Command::new(binary);
    command.arg0(name).stdin(Stdio::null());
    command
}

/// Returns a command that runs `zot` as `user` from a copy in `directory`, because the user may not
/// be able to enter the build directory.
pub(super) fn command_as(user: u32, directory: &Path) -> Command {
    let copy = directory.join("zot");
    if !copy.exists() {
        // A child that another thread forks during `fs::copy` would inherit the open file, which
        // cannot be executed until that child closes it.
        let copied = Command::new("cp").arg(binary()).arg(&copy).status().expect("cp starts");
        assert!(copied.success(), "cannot copy the binary to {}", copy.display());
        fs::set_permissions(&copy, fs::Permissions::from_mode(0o755)).expect("the copy is ours");
    }
    let mut command = program_of(&copy, "zot");
    command.uid(user).gid(user).current_dir(directory);
    command
}

/// Runs `zot` with these arguments and waits for its end.
pub fn run(arguments: &[&str]) -> Output {
    finished(command().args(arguments))
}

/// Runs a command and waits for its end.
pub(crate) fn finished(command: &mut Command) -> Output {
    let output = command.output().expect("the zot binary");
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("readable output");
    Output { code: output.status.code(), stdout: text(output.stdout), stderr: text(output.stderr) }
}

fn binary() -> PathBuf {
    let binary = env::var_os(BINARY).map_or_else(beside_the_tests, PathBuf::from);
    assert!(
        binary.is_file(),
        "no binary at {}: run the tests with `cargo test`, or name one in {BINARY}",
        binary.display()
    );
    binary
}

/// Returns the `zot` of this build. Test executables are in `target/PROFILE/deps`, binaries one
/// level above.
fn beside_the_tests() -> PathBuf {
    let test = env::current_exe().expect("the test's own path");
    test.ancestors().nth(2).expect("the build directory").join("zot")
}
