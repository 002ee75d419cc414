//! An AWS Secrets Manager from moto. It accepts any signature and keeps everything in memory.

use std::{path::PathBuf, process::Command};

use serde_json::json;
use tempfile::TempDir;

use crate::{aws_json::Service, needs, port, process::Process, wait};

/// The region of the secrets.
pub const REGION: &str = "us-east-1";

const SERVICE: Service =
    Service { name: "secretsmanager", prefix: "secretsmanager", protocol: "1.1" };

/// A running Secrets Manager without secrets.
pub struct SecretsManager {
    process: Process,
    port: u16,
    _directory: TempDir,
}

impl SecretsManager {
    /// Starts a server and waits until it answers.
    pub async fn start() -> Self {
        let (directory, port) = (TempDir::new().expect("a directory"), port::free());
        let mut command = Command::new(program());
        command.args(["--host", "127.0.0.1", "--port"]).arg(port.to_string());
        let server = Self {
            process: Process::spawn(command, &directory.path().join("output.log")),
            port,
            _directory: directory,
        };
        wait::until("the Secrets Manager answers", async || {
            SERVICE.try_call(port, "ListSecrets", &json!({})).is_some()
        })
        .await;
        server
    }

    /// Returns its URL.
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Returns the environment variables with which a process finds it.
    pub fn environment(&self) -> [(&'static str, String); 3] {
        let keys = [("AWS_ACCESS_KEY_ID", "AKIATEST"), ("AWS_SECRET_ACCESS_KEY", "test-secret")];
        let [id, secret] = keys.map(|(name, value)| (name, value.to_owned()));
        [id, secret, ("AWS_ENDPOINT_URL_SECRETS_MANAGER", self.endpoint())]
    }

    /// Creates a secret.
    pub fn create(&self, name: &str, value: &str) {
        SERVICE.done(self.port, "CreateSecret", &json!({"Name": name, "SecretString": value}));
    }

    /// Changes the value of a secret.
    pub fn replace(&self, name: &str, value: &str) {
        SERVICE.done(
            self.port,
            "PutSecretValue",
            &json!({"SecretId": name, "SecretString": value}),
        );
    }

    /// Kills it, which deletes its content.
    pub fn kill(&mut self) {
        self.process.kill();
    }
}

fn program() -> PathBuf {
    needs::tools();
    let own = needs::services().join("moto/bin/moto_server");
    if own.is_file() { own } else { needs::program("moto_server") }
}
