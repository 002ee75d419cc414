//! Checks that the deployment files match each other, and that the programs that read them accept
//! them.

mod compose;
mod haproxy;
mod helm;
mod image;
mod installer;
mod kubernetes;
mod logrotate;
mod monitoring;
mod release;
mod systemd;
mod workflow;

use std::{env, fs, path::PathBuf, process::Command};

use serde_json::Value;
use zot_services::needs;
use zot_tests::repository;

/// Returns the path of a file in `deploy/`.
fn path(name: &str) -> PathBuf {
    repository().join("deploy").join(name)
}

/// Returns the content of a file in `deploy/`.
fn text(name: &str) -> String {
    fs::read_to_string(path(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

/// Returns a configuration in `deploy/`.
fn config(name: &str) -> Value {
    serde_json::from_str(&text(name)).unwrap()
}

/// Returns the documents of a YAML text.
fn documents(yaml: &str) -> Vec<Value> {
    serde_saphyr::from_multiple(yaml).unwrap()
}

/// Returns the strings of a list.
fn strings(list: &Value) -> Vec<&str> {
    list.as_array().unwrap().iter().map(|item| item.as_str().unwrap()).collect()
}

/// Returns a path in the directory into which `tests/install/run` installs clients, or ends the
/// test if it does not exist.
#[track_caller]
fn installed(name: &str) -> PathBuf {
    needs::tools();
    let test = env::current_exe().unwrap();
    let path = test.ancestors().nth(3).unwrap().join("clients").join(name);
    if !path.exists() {
        needs::missing(format!("{} is not installed", path.display()));
    }
    path
}

/// Runs a command, which must succeed. Returns its output.
#[track_caller]
fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {}\n{printed}{said}", output.status);
    printed
}
