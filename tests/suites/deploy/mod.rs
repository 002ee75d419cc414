//! Checks that the deployment files match each other, and that the programs that read them accept
//! them.

mod compose;
mod haproxy;
mod helm;
mod image;
mod kubernetes;
mod logrotate;
mod monitoring;
mod release;
mod systemd;
mod workflow;

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::Value;
use zot_tests::skip::{find_program, skip};

/// Returns the path of a file in `deploy/`.
fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy").join(name)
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

/// Returns the directory of `tests/install/clients.sh`.
fn installed() -> PathBuf {
    let test = env::current_exe().unwrap();
    test.ancestors().nth(3).unwrap().join("clients")
}

/// Finds `program`. If it is missing, reports that `test` is skipped, and returns `None`.
fn find(program: &str, test: &str) -> Option<PathBuf> {
    let elsewhere = [installed().join("bin"), "/usr/sbin".into()];
    let found = find_program(program).or_else(|| {
        elsewhere.iter().map(|directory| directory.join(program)).find(|path| path.is_file())
    });
    if found.is_none() {
        skip(&format!("deploy::{test}"), &format!("{program} is not installed"));
    }
    found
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
