//! Runs `tests/install/run` with an empty cache and a stand-in for Go.

use std::{
    env, fs,
    os::unix::fs::PermissionsExt as _,
    process::{Command, Output},
};

use tempfile::TempDir;
use zot_services::needs;
use zot_tests::repository;

/// Installs regctl, and fails for every other tool.
const GO: &str = r#"#!/bin/sh
case "$2" in *regctl*) touch "$GOBIN/regctl" ;; *) echo "no such module" && exit 1 ;; esac
"#;

/// A cache directory, a target directory and the stand-in.
struct Machine(TempDir);

impl Machine {
    fn new() -> Self {
        let directory = TempDir::new().unwrap();
        fs::write(directory.path().join("go"), GO).unwrap();
        fs::set_permissions(directory.path().join("go"), fs::Permissions::from_mode(0o755))
            .unwrap();
        Self(directory)
    }

    /// Runs the installer without a terminal.
    fn install(&self, arguments: &[&str]) -> Output {
        Command::new(needs::program("bash"))
            .arg(repository().join("tests/install/run"))
            .args(arguments)
            .env("PATH", format!("{}:{}", self.0.path().display(), env::var("PATH").unwrap()))
            .env("XDG_CACHE_HOME", self.0.path())
            .env("CARGO_TARGET_DIR", self.0.path().join("target"))
            .output()
            .unwrap()
    }

    fn has_regctl(&self) -> bool {
        self.0.path().join("target/clients/bin/regctl").exists()
    }
}

#[test]
#[ignore = "needs Bash"]
fn a_tool_is_installed_only_with_consent_and_again_for_another_version() {
    let machine = Machine::new();
    for (arguments, status) in [(&["regctl"][..], 3), (&["--list", "regctl"], 0)] {
        let output = machine.install(arguments);
        assert_eq!(output.status.code(), Some(status), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stdout).contains("regctl@v"), "{output:?}");
        assert!(!machine.has_regctl());
    }
    let output = machine.install(&["--install", "regctl"]);
    assert!(output.status.success() && machine.has_regctl(), "{output:?}");
    let output = machine.install(&["regctl"]);
    assert!(output.status.success() && output.stdout.is_empty(), "{output:?}");

    fs::write(machine.0.path().join("zot-test-tools/versions/regctl"), "older").unwrap();
    assert_eq!(machine.install(&["regctl"]).status.code(), Some(3));
}

#[test]
#[ignore = "needs Bash"]
fn a_failed_installation_names_its_log_and_does_not_stop_the_others() {
    let machine = Machine::new();
    let output = machine.install(&["--install", "zli", "regctl", "kubeconform"]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(machine.has_regctl());
    for tool in ["zli", "kubeconform"] {
        let log = machine.0.path().join("zot-test-tools/log").join(tool);
        assert!(String::from_utf8_lossy(&output.stderr).contains(log.to_str().unwrap()));
        assert!(fs::read_to_string(log).unwrap().contains("no such module"));
    }
}
