//! Azurite, Microsoft's emulator of Azure Blob Storage. It checks signatures.

use std::{
    net::{Ipv4Addr, TcpStream},
    process::Command,
    time::SystemTime,
};

use aws_lc_rs::hmac;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use tempfile::TempDir;

use crate::{authority, guardian, needs, port, process::Process, wait};

/// The name of the only account.
pub const ACCOUNT: &str = "images";
/// The key of [`ACCOUNT`].
pub const ACCOUNT_KEY: &str = "YSBrZXkgZm9yIHRlc3RzIGFsb25l";

/// A running emulator without containers.
pub struct Azurite {
    _process: Process,
    port: u16,
    _directory: TempDir,
    has_tls: bool,
}

impl Azurite {
    /// Starts an emulator and waits until it answers.
    pub async fn start() -> Self {
        Self::start_with(false).await
    }

    /// Starts an emulator with TLS, which also takes access tokens.
    pub async fn start_with_tokens() -> Self {
        Self::start_with(true).await
    }

    async fn start_with(has_tls: bool) -> Self {
        let (directory, port) = (TempDir::new().expect("a directory"), port::free());
        guardian::remove(directory.path());
        if has_tls {
            authority::issue(directory.path());
        }
        let process = spawn(&directory, port, has_tls);
        wait::until("Azurite answers", async || {
            TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok()
        })
        .await;
        Self { _process: process, port, _directory: directory, has_tls }
    }

    /// Returns the URL of the account.
    pub fn endpoint(&self) -> String {
        let scheme = if self.has_tls { "https" } else { "http" };
        format!("{scheme}://127.0.0.1:{}/{ACCOUNT}", self.port)
    }

    /// Creates a container.
    pub fn create_container(&self, name: &str) {
        let answer = self.put(&format!("/{name}"), &[("restype", "container")], &[]);
        assert!(answer.starts_with("HTTP/1.1 201"), "cannot create the container {name}: {answer}");
    }

    /// Creates an empty append blob, as zot does.
    pub fn create_append_blob(&self, path: &str) {
        let answer = self.put(path, &[], &[("x-ms-blob-type", "AppendBlob")]);
        assert!(answer.starts_with("HTTP/1.1 201"), "cannot create the blob {path}: {answer}");
    }

    /// Sends a signed request without a body.
    fn put(&self, path: &str, query: &[(&str, &str)], headers: &[(&str, &str)]) -> String {
        let date = {
            // The emulator takes any time that it can read.
            let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("a time");
            http_date(now.as_secs())
        };
        let mut azures = headers.to_vec();
        azures.extend([("x-ms-date", date.as_str()), ("x-ms-version", "2021-12-02")]);
        azures.sort_unstable();
        let lines =
            azures.iter().map(|(name, value)| format!("{name}:{value}\n")).collect::<String>();
        let resource =
            query.iter().map(|(name, value)| format!("\n{name}:{value}")).collect::<String>();
        let text =
            format!("PUT\n\n\n\n\n\n\n\n\n\n\n\n{lines}/{ACCOUNT}/{ACCOUNT}{path}{resource}");
        let key = STANDARD.decode(ACCOUNT_KEY).expect("a key");
        let signature =
            STANDARD.encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()));
        let query =
            query.iter().map(|(name, value)| format!("?{name}={value}")).collect::<String>();
        let mut command = Command::new(needs::program("curl"));
        command.args(["-sik", "-X", "PUT", "-H", "content-length: 0"]);
        command.args(["-H", &format!("authorization: SharedKey {ACCOUNT}:{signature}")]);
        for (name, value) in azures {
            command.args(["-H", &format!("{name}: {value}")]);
        }
        let output =
            command.arg(format!("{}{path}{query}", self.endpoint())).output().expect("curl");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}

/// Returns a Unix time as HTTP writes it.
fn http_date(unix_seconds: u64) -> String {
    let output = Command::new("date")
        .env("LC_ALL", "C")
        .args(["-u", &format!("-d@{unix_seconds}"), "+%a, %d %b %Y %H:%M:%S GMT"])
        .output()
        .expect("the program date");
    String::from_utf8(output.stdout).expect("a date").trim().to_owned()
}

fn spawn(directory: &TempDir, port: u16, has_tls: bool) -> Process {
    let path = directory.path();
    let mut command = Command::new(needs::program("node"));
    command.env("AZURITE_ACCOUNTS", format!("{ACCOUNT}:{ACCOUNT_KEY}"));
    // Otherwise it sends data to Microsoft.
    command
        .arg(needs::installed("azurite/node_modules/azurite/dist/src/blob/main.js"))
        .arg("--disableTelemetry");
    command.args(["--silent", "--skipApiVersionCheck", "--blobHost", "127.0.0.1"]);
    command.args(["--blobPort", &port.to_string()]).arg("--location").arg(path);
    if has_tls {
        command.args(["--oauth", "basic"]);
        command
            .arg("--cert")
            .arg(path.join(authority::CERTIFICATE))
            .arg("--key")
            .arg(path.join(authority::KEY));
    }
    Process::spawn(command, &path.join("output.log"))
}
