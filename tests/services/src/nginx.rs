//! nginx, as a proxy in front of a registry.

use std::{
    fs,
    net::{Ipv4Addr, TcpStream},
    path::Path,
    process::Command,
};

use tempfile::TempDir;

use crate::{needs, port, process::Process, wait};

/// A running nginx, as one process.
pub struct Nginx {
    _process: Process,
    port: u16,
    _directory: TempDir,
}

impl Nginx {
    /// Starts nginx and waits until it listens. `http` gets a port and a directory, and returns the
    /// content of the `http` block.
    pub async fn start(http: impl FnOnce(u16, &Path) -> String) -> Self {
        let (directory, port) = (TempDir::new().expect("a directory"), port::free());
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|kind| format!("{kind}_temp_path {kind};"))
            .join("\n");
        let configuration = format!(
            "daemon off;\nmaster_process off;\npid pid;\nevents {{}}\nhttp {{\naccess_log off;\n{temporary}\n{}\n}}\n",
            http(port, directory.path())
        );
        let file = directory.path().join("nginx.conf");
        fs::write(&file, configuration).expect("the configuration");
        let mut command = Command::new(needs::program("nginx"));
        command.args(["-e", "stderr", "-p"]).arg(directory.path()).arg("-c").arg(&file);
        let log = directory.path().join("output.log");
        let mut process = Process::spawn(command, &log);
        wait::until("nginx listens", async || {
            assert!(process.is_running(), "{}", fs::read_to_string(&log).unwrap_or_default());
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
