//! `zot doctor`. Tests of other suites that make an operator's mistake ask it too.

mod background;
mod certificates;
mod healthy;
mod nodes;

use std::env;

use serde_json::{Value, json};
use zot_tests::{
    PASSWORDS,
    sandbox::{Output, command},
    wait,
};

/// Returns settings with which `root` is an administrator, and clients need no login.
pub(crate) fn settings() -> [(&'static str, Value); 2] {
    let all = json!(["read", "create", "update", "delete"]);
    let access = json!({
        "adminPolicy": {"users": ["root"], "actions": all},
        "metrics": {"anonymousPolicy": ["read"]},
        "repositories": {"**": {"anonymousPolicy": all}},
    });
    [("/http/auth", json!({"htpasswd": {"path": PASSWORDS}})), ("/http/accessControl", access)]
}

/// Runs the command as from a laptop: in another directory, and without the file.
fn run_as(user: &str, url: &str, arguments: &[&str]) -> Output {
    let mut doctor = command();
    doctor.args(["doctor", "--registry", url]).args(arguments).current_dir(env::temp_dir());
    let output = doctor.env("ZOT_USER", user).env("ZOT_PASSWORD", "secret").output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    Output { code: output.status.code(), stdout: text(output.stdout), stderr: text(output.stderr) }
}

/// Returns the result of `--json`, and checks that the exit code agrees with it.
#[track_caller]
fn diagnosis(output: &Output) -> Value {
    let result: Value =
        serde_json::from_str(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    let has_problem = findings(&result).iter().any(|finding| finding["severity"] == "problem");
    assert_eq!(output.code, Some(i32::from(has_problem)), "{output:?}");
    result
}

fn diagnose(url: &str) -> Value {
    diagnosis(&run_as("root", url, &["--json"]))
}

fn findings(diagnosis: &Value) -> &[Value] {
    diagnosis["findings"].as_array().unwrap()
}

/// Whether there is no problem, except that the disk of the tests may be full.
fn is_healthy(diagnosis: &Value) -> bool {
    findings(diagnosis).iter().all(|it| it["severity"] == "warning" || it["check"] == "disk")
}

/// Whether there is a finding of a `kind`, such as `problem node`, that contains a text.
fn has(diagnosis: &Value, kind: &str, text: &str) -> bool {
    let (severity, check) = kind.split_once(' ').unwrap();
    findings(diagnosis).iter().any(|it| {
        it["severity"] == severity && it["check"] == check && it.to_string().contains(text)
    })
}

/// Repeats a diagnosis until it meets a condition, and returns it.
async fn until(what: &str, run: impl Fn() -> Value, holds: impl Fn(&Value) -> bool) -> Value {
    let mut last = Value::Null;
    let is_met = wait::within(wait::PATIENCE, async || {
        last = run();
        holds(&last)
    });
    assert!(is_met.await, "in vain until {what}: {last:#}");
    last
}

/// Waits until the remote command has a finding of a `kind`, such as `problem node`, with a text.
pub(crate) async fn assert_finds(url: &str, kind: &str, text: &str) {
    until(&format!("{kind}: {text}"), || diagnose(url), |found| has(found, kind, text)).await;
}
