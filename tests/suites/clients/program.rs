//! Client programs. Each runs in its own home directory with a time limit.

use std::{
    env,
    path::{Path, PathBuf},
    process::{Output, Stdio},
    time::Duration,
};

use tempfile::TempDir;
use tokio::{process::Command, time::timeout};
use zot_tests::needs;

/// The time limit of a command. It is much longer than necessary, for machines under load.
const PATIENCE: Duration = Duration::from_secs(900);
/// The environment variable with the directory of programs that are not on the search path.
const DIRECTORY: &str = "ZOT_TEST_CLIENTS";

/// A client program. Its files are removed when it is dropped.
pub(crate) struct Program {
    name: String,
    path: PathBuf,
    home: TempDir,
    environment: Vec<(String, String)>,
}

impl Program {
    /// Finds the program `name`, or ends the test through [`needs::missing`].
    #[track_caller]
    pub(crate) fn find(name: &str) -> Self {
        let path = locate(name);
        let home = tempfile::Builder::new()
            .prefix("zot-client-")
            .tempdir()
            .expect("a temporary directory");
        Self { name: name.to_owned(), path, home, environment: Vec::new() }
    }

    /// Returns its path.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns its own directory, in which its commands run.
    pub(crate) fn home(&self) -> &Path {
        self.home.path()
    }

    /// Sets an environment variable for all its commands.
    pub(crate) fn environment(mut self, name: &str, value: impl ToString) -> Self {
        self.environment.push((name.to_owned(), value.to_string()));
        self
    }

    /// Runs a command line without quoting. It must succeed. Returns its output.
    pub(crate) async fn run(&self, line: &str) -> String {
        stdout(&self.successful_output(line).await)
    }

    /// Runs a command that must succeed. Returns what it wrote to standard error.
    pub(crate) async fn warnings(&self, line: &str) -> String {
        stderr(&self.successful_output(line).await)
    }

    async fn successful_output(&self, line: &str) -> Output {
        let output = self.output(line).await;
        assert!(
            output.status.success(),
            "{} {line}: {}\n{}{}",
            self.name,
            output.status,
            stdout(&output),
            stderr(&output)
        );
        output
    }

    /// Runs a command that may fail. Returns its output or its error message.
    pub(crate) async fn attempt(&self, line: &str) -> Result<String, String> {
        let output = self.output(line).await;
        if output.status.success() {
            Ok(stdout(&output))
        } else {
            Err(stderr(&output).trim().to_owned())
        }
    }

    /// Runs a command that must fail. Returns its error message.
    pub(crate) async fn refused(&self, line: &str) -> String {
        let output = self.output(line).await;
        assert!(
            !output.status.success(),
            "{} {line} did not fail\n{}{}",
            self.name,
            stdout(&output),
            stderr(&output)
        );
        stdout(&output) + &stderr(&output)
    }

    /// Creates a command without arguments.
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command
            .current_dir(self.home())
            .env("HOME", self.home())
            .env("XDG_RUNTIME_DIR", self.home())
            .env("TMPDIR", self.home());
        command.envs(self.environment.iter().map(|(name, value)| (name, value)));
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        command
    }

    async fn output(&self, line: &str) -> Output {
        let running = self.command().args(line.split_whitespace()).output();
        let output = timeout(PATIENCE, running).await;
        output
            .unwrap_or_else(|_| panic!("{} {line} takes longer than {PATIENCE:?}", self.name))
            .expect("the program starts")
    }
}

/// Returns the path of a program, or ends the test through [`needs::missing`]. The version that
/// `tests/install` pins comes before one on the search path.
#[track_caller]
pub(crate) fn locate(name: &str) -> PathBuf {
    needs::tools();
    let directory =
        env::var_os(DIRECTORY).map_or_else(|| build_directory().join("clients/bin"), PathBuf::from);
    let pinned = directory.join(name);
    if pinned.is_file() { pinned } else { needs::program(name) }
}

/// Returns cargo's build directory. Test executables are below it in `PROFILE/deps`.
pub(crate) fn build_directory() -> PathBuf {
    let test = env::current_exe().expect("the test's own path");
    test.ancestors().nth(3).expect("the build directory").to_owned()
}

/// Returns the `zot` that cargo built with these tests.
pub(crate) fn built_zot() -> PathBuf {
    let test = env::current_exe().expect("the test's own path");
    test.ancestors().nth(2).expect("the profile's directory").join("zot")
}

fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}
