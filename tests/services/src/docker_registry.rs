//! Distribution's registry: release 2.8 as Debian packages it (`docker-registry`), and release 3.

use std::{
    fs,
    net::{Ipv4Addr, TcpStream},
    path::PathBuf,
    process::Command,
};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{needs, port, process::Process, wait};

/// A major release of Distribution.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DistributionRelease {
    /// Debian's package.
    V2,
    /// The binary that `tests/install/run` builds.
    V3,
}

impl DistributionRelease {
    fn program(self) -> PathBuf {
        match self {
            Self::V2 => needs::program("docker-registry"),
            Self::V3 => needs::installed("distribution3/registry"),
        }
    }
}

/// A running registry. It has no list of referrers, and accepts anonymous pushes.
pub struct DockerRegistry {
    _process: Process,
    port: u16,
    _directory: TempDir,
}

impl DockerRegistry {
    /// Starts it with an empty store, and waits until it listens.
    pub async fn start() -> Self {
        Self::start_with(false).await
    }

    /// Does the same, and lets clients delete manifests.
    pub async fn start_deleting() -> Self {
        Self::start_with(true).await
    }

    /// Starts a release on existing storage, such as `{"filesystem": {…}}`. Clients may delete, and push any manifest.
    pub async fn serve(release: DistributionRelease, mut storage: Value) -> Self {
        storage["delete"] = json!({"enabled": true});
        storage["redirect"] = json!({"disable": true});
        let settings = json!({"storage": storage, "validation": {"disabled": true}});
        Self::spawn(release, TempDir::new().expect("a directory"), settings).await
    }

    async fn start_with(deletes: bool) -> Self {
        let directory = TempDir::new().expect("a directory");
        let filesystem = json!({"rootdirectory": directory.path().join("storage")});
        let settings =
            json!({"storage": {"delete": {"enabled": deletes}, "filesystem": filesystem}});
        Self::spawn(DistributionRelease::V2, directory, settings).await
    }

    async fn spawn(release: DistributionRelease, directory: TempDir, mut settings: Value) -> Self {
        let (file, port) = (directory.path().join("config.yml"), port::free());
        settings["version"] = "0.1".into();
        settings["log"] = json!({"level": "warn"});
        settings["http"] = json!({"addr": format!("127.0.0.1:{port}")});
        fs::write(&file, settings.to_string()).expect("the configuration");
        let mut command = Command::new(release.program());
        command.arg("serve").arg(&file).env("OTEL_TRACES_EXPORTER", "none");
        // With this variable, the S3 driver of release 2 does not start.
        command.env_remove("AWS_CA_BUNDLE");
        let process = Process::spawn(command, &directory.path().join("output.log"));
        wait::until("docker-registry listens", async || {
            TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok()
        })
        .await;
        Self { _process: process, port, _directory: directory }
    }

    /// Returns its URL.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }
}
