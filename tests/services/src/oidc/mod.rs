//! An OpenID provider: panva's certified implementation. It accepts any username without checking a
//! password.

use std::{
    net::{Ipv4Addr, TcpStream},
    process::Command,
};

use tempfile::TempDir;

use crate::{guardian, needs, port, process::Process, wait};

/// The source of the provider.
const PROGRAM: &str = include_str!("provider.mjs");

/// The registry's client id at the provider.
pub const CLIENT_ID: &str = "registry";
/// The registry's secret at the provider.
pub const CLIENT_SECRET: &str = "registrysecretregistrysecret0123";

/// A provider that is running, or prepared with a known URL.
pub struct OpenIdProvider {
    process: Option<Process>,
    port: u16,
    redirect: String,
    directory: TempDir,
}

impl OpenIdProvider {
    /// Starts a provider that sends browsers back to `redirect`, and waits until it answers.
    pub async fn start(redirect: &str) -> Self {
        let mut provider = Self::prepare(redirect);
        provider.spawn().await;
        provider
    }

    /// Prepares a provider without starting it.
    pub fn prepare(redirect: &str) -> Self {
        let directory = TempDir::new().expect("a directory");
        guardian::remove(directory.path());
        Self { process: None, port: port::free(), redirect: redirect.to_owned(), directory }
    }

    /// Starts it, and waits until it answers.
    pub async fn spawn(&mut self) {
        needs::installed("oidc/node_modules/oidc-provider");
        let program = self.directory.path().join("provider.mjs");
        std::fs::write(&program, PROGRAM).expect("the program");
        let mut command = Command::new(needs::program("node"));
        command
            .arg(program)
            .env("PORT", self.port.to_string())
            .env("REDIRECT", &self.redirect)
            .env("MODULES", needs::services().join("oidc"));
        self.process = Some(Process::spawn(command, &self.directory.path().join("output.log")));
        wait::until("the OpenID provider answers", async || {
            TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).is_ok()
        })
        .await;
    }

    /// Returns its URL.
    pub fn issuer(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Kills it. It forgets all sessions.
    pub fn kill(&mut self) {
        self.process = None;
    }
}
