//! A docker engine with its own network. Its containers reach only each other, and all of them end
//! with the test.

use std::{path::Path, process::Command, thread};

use zot_tests::needs;

use crate::{daemon::Daemon, program::Program};

/// The number of log lines of each container that a failed test shows.
const LOG_LINES: &str = "40";

pub(super) struct Engine {
    docker: Program,
    nsenter: Program,
    host: String,
    daemon: Daemon,
    _home: Program,
}

impl Engine {
    pub(super) async fn start() -> Self {
        let (docker, dockerd, unshare) =
            (Program::find("docker"), Program::find("dockerd"), Program::find("unshare"));
        let nsenter = Program::find("nsenter");
        needs::program("iptables");
        let home = unshare.home().display().to_string();
        let host = format!("unix://{home}/socket");
        let places =
            format!("--data-root {home}/data --exec-root {home}/exec -p {home}/pid -H {host}");
        let mut daemon = Daemon::start_apart(
            &unshare,
            "",
            &format!("{} --log-level warn {places}", dockerd.path().display()),
        )
        .await;
        // Every engine supports the old builder. The new one needs a plugin that may be missing.
        let docker = docker.environment("DOCKER_HOST", &host).environment("DOCKER_BUILDKIT", 0);
        daemon.answers(&docker, "version").await;
        Self { docker, nsenter, host, daemon, _home: unshare }
    }

    /// Returns its address in the format of `DOCKER_HOST`.
    pub(super) fn host(&self) -> &str {
        &self.host
    }

    /// Runs a command of docker.
    pub(super) async fn run(&self, line: &str) -> String {
        self.docker.run(line).await
    }

    /// Runs a command of docker that may fail. Returns its output or its error message.
    pub(super) async fn attempt(&self, line: &str) -> Result<String, String> {
        self.docker.attempt(line).await
    }

    /// Builds an image from a directory.
    pub(super) async fn build(
        &self,
        image: &str,
        dockerfile: &Path,
        options: &str,
        context: &Path,
    ) {
        self.run(&format!(
            "build -q -t {image} -f {} {options} {}",
            dockerfile.display(),
            context.display()
        ))
        .await;
    }

    /// Runs a command line in the engine's network, where containers publish their ports.
    pub(super) async fn inside(&self, line: &str) -> Result<String, String> {
        self.nsenter.attempt(&format!("--net=/proc/{}/ns/net -- {line}", self.daemon.pid())).await
    }
}

impl Drop for Engine {
    /// Removes the containers of a failed test, which would otherwise leave traces in the system,
    /// and shows their logs.
    fn drop(&mut self) {
        let docker = |arguments: &[&str]| {
            let output = Command::new(self.docker.path())
                .args(["-H", &self.host])
                .args(arguments)
                .output()
                .expect("docker runs");
            String::from_utf8_lossy(&output.stdout).into_owned()
                + &String::from_utf8_lossy(&output.stderr)
        };
        if thread::panicking() {
            eprintln!("{}", docker(&["ps", "-a", "--format", "{{.Names}}: {{.Status}}"]));
        }
        for container in docker(&["ps", "-aq"]).lines() {
            if thread::panicking() {
                eprintln!(
                    "health checks: {}",
                    docker(&["inspect", "--format", "{{json .State.Health}}", container])
                );
                eprintln!(
                    "the log of {container} ended:\n{}",
                    docker(&["logs", "--tail", LOG_LINES, container])
                );
            }
            docker(&["rm", "-f", container]);
        }
    }
}
