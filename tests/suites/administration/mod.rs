//! The administrative commands with a login instead of the configuration file, and their API.

mod commands;
mod matrix;
mod mistakes;

use serde_json::{Value, json};
use tempfile::TempDir;
use zot_tests::{
    PASSWORDS, Reply,
    sandbox::{Output, command},
    shapes::Settings,
};

/// The name and the password of the administrator.
const ROOT: (&str, &str) = ("root", "secret");

const ALL_ACTIONS: &[&str] = &["read", "create", "update", "delete"];

/// Everybody may do everything with images, but only `root` is an administrator.
fn access_control() -> Value {
    json!({
        "repositories": {"**": {"anonymousPolicy": ALL_ACTIONS, "defaultPolicy": ALL_ACTIONS}},
        "adminPolicy": {"users": ["root"], "actions": ALL_ACTIONS},
    })
}

fn settings() -> Settings {
    Settings::default()
        .set("/http/auth/htpasswd/path", PASSWORDS)
        .set("/http/accessControl", access_control())
}

/// A host without the configuration file.
struct Laptop {
    url: String,
    directory: TempDir,
}

impl Laptop {
    fn new(url: String) -> Self {
        Self { url, directory: tempfile::tempdir().unwrap() }
    }

    /// Runs `zot` with these variables, and without those of the user who runs the tests.
    fn run_with(&self, variables: &[(&str, &str)], line: &str) -> Output {
        let mut zot = command();
        for name in ["ZOT_REGISTRY", "ZOT_USER", "ZOT_PASSWORD", "ZOT_TOKEN"] {
            zot.env_remove(name);
        }
        zot.envs(variables.iter().copied()).env("DOCKER_CONFIG", self.directory.path());
        let output = zot.args(line.split(' ')).current_dir(self.directory.path()).output().unwrap();
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
        Output {
            code: output.status.code(),
            stdout: text(output.stdout),
            stderr: text(output.stderr),
        }
    }

    /// Runs `zot` with `--registry`, as the administrator.
    fn run(&self, line: &str) -> Output {
        let login = [("ZOT_USER", ROOT.0), ("ZOT_PASSWORD", ROOT.1)];
        self.run_with(&login, &format!("{line} --registry {}", self.url))
    }

    /// Returns the result of a command that must succeed.
    fn json(&self, line: &str) -> Value {
        let output = self.run(&format!("{line} --json"));
        assert_eq!(output.code, Some(0), "zot {line}: {output:?}");
        serde_json::from_str(&output.stdout).unwrap()
    }

    /// Runs a command that must fail for this reason.
    fn fails(&self, line: &str, reason: &str) -> Output {
        let output = self.run(line);
        assert!(output.code == Some(1) && output.stderr.contains(reason), "zot {line}: {output:?}");
        output
    }
}

/// Returns the texts at `key` of a result's items, without those of items that have none.
fn column(result: &Value, key: &str) -> Vec<String> {
    let items = result.as_array().unwrap().iter();
    items.filter_map(|item| item[key].as_str()).map(str::to_owned).collect()
}

/// Returns the JSON Lines of a response.
fn lines(reply: &Reply) -> Vec<Value> {
    reply.text().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}
