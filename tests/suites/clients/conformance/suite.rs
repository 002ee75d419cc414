//! Builds the suite. It is a Go module with a fixed version, and the built program is kept.

use std::{
    env, fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use tokio::{process::Command, sync::Mutex, time::timeout};
use zot_tests::needs;

use crate::program::{build_directory, locate};

const MODULE: &str = "github.com/opencontainers/distribution-spec/conformance";
/// The time limit of the build, with downloads.
const PATIENCE: Duration = Duration::from_secs(300);

/// One version of the suite.
pub(super) struct Suite {
    /// The version of the Go module.
    pub(super) version: &'static str,
    /// The arguments of `go` that build the program.
    build: &'static [&'static str],
    /// The environment variable that names an existing program.
    variable: &'static str,
}

/// The main branch, which supports the profiles 1.1 and dev.
pub(super) const MAIN: Suite = Suite {
    version: "v0.0.0-20260730175803-fee21197eb94",
    build: &["build"],
    variable: "ZOT_CONFORMANCE_MAIN",
};

/// Release 1.1.1 of the specification: a Go test.
pub(super) const RELEASE_1_1_1: Suite = Suite {
    version: "v0.0.0-20250123160558-a139cc423184",
    build: &["test", "-c"],
    variable: "ZOT_CONFORMANCE_1_1_1",
};

/// Two builds at the same time would only slow each other down.
static BUILDING: Mutex<()> = Mutex::const_new(());

impl Suite {
    /// Returns the program, or ends the test through [`needs::missing`] if it cannot be built.
    pub(super) async fn program(&self) -> PathBuf {
        needs::tools();
        if let Some(program) = env::var_os(self.variable) {
            return program.into();
        }
        let directory = build_directory().join("conformance").join(self.version);
        let program = directory.join("conformance");
        let _turn = BUILDING.lock().await;
        if !program.is_file()
            && let Err(reason) = self.compile(&directory, &program).await
        {
            needs::missing(reason);
        }
        program
    }

    async fn compile(&self, directory: &Path, program: &Path) -> Result<(), String> {
        let go = locate("go");
        self.write_module(directory)
            .map_err(|error| format!("cannot write {}: {error}", directory.display()))?;
        // The directory has another name until the build is complete, because a build may be
        // interrupted.
        let unfinished = directory.join("unfinished");
        let mut command = Command::new(go);
        command
            .current_dir(directory)
            .args(self.build)
            .args(["-mod=mod", "-o"])
            .arg(&unfinished)
            .arg(MODULE)
            .kill_on_drop(true);
        let output = timeout(PATIENCE, command.output())
            .await
            .map_err(|_| format!("go takes longer than {PATIENCE:?}"))?;
        let output = output.map_err(|error| format!("go does not start: {error}"))?;
        if !output.status.success() {
            let told = String::from_utf8_lossy(&output.stderr);
            return Err(format!(
                "go cannot build {MODULE} {}: {}",
                self.version,
                told.lines().last().unwrap_or_default().trim()
            ));
        }
        fs::rename(unfinished, program).map_err(|error| format!("cannot keep the suite: {error}"))
    }

    /// Writes a module that requires only the suite, so that exactly this version is built.
    fn write_module(&self, directory: &Path) -> io::Result<()> {
        fs::create_dir_all(directory)?;
        fs::write(
            directory.join("go.mod"),
            format!("module conformance\n\ngo 1.24.0\n\nrequire {MODULE} {}\n", self.version),
        )
    }
}
