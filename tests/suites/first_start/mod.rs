//! The commands of a new user: `zot serve` without a file, `zot init`, `zot user` and `zot --help`.

mod help;
mod init;
mod serve;
mod users;

use std::{
    fs,
    io::Write as _,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use tempfile::TempDir;
use zot_services::{Process, port};
use zot_tests::{
    Client,
    sandbox::{self, Output, Signal},
    wait,
};

/// The home directory of a user, in which the commands also run.
struct Home(TempDir);

impl Home {
    fn new() -> Self {
        Self(TempDir::new().unwrap())
    }

    /// Returns a path as the commands print it: macOS links its temporary directory.
    fn path(&self, name: &str) -> PathBuf {
        self.0.path().canonicalize().unwrap().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn mode(&self, name: &str) -> u32 {
        fs::metadata(self.path(name)).unwrap().permissions().mode() & 0o777
    }

    /// Returns all files and directories, with the content of the files.
    fn content(&self) -> Vec<(PathBuf, Vec<u8>)> {
        let (mut found, mut waiting) = (Vec::new(), vec![self.path("")]);
        while let Some(directory) = waiting.pop() {
            for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
                waiting.extend(path.is_dir().then(|| path.clone()));
                found.push((path.clone(), fs::read(path).unwrap_or_default()));
            }
        }
        found.sort();
        found
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = sandbox::command();
        command.args(arguments).current_dir(self.path(""));
        command.env("HOME", self.path("")).env_remove("XDG_DATA_HOME");
        command
    }

    /// Runs a command with this standard input.
    fn run_with(&self, arguments: &[&str], input: &str) -> Output {
        let (reader, mut writer) = std::io::pipe().unwrap();
        writer.write_all(input.as_bytes()).unwrap();
        drop(writer);
        let output = self.command(arguments).stdin(reader).output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        Output {
            code: output.status.code(),
            stdout: text(output.stdout),
            stderr: text(output.stderr),
        }
    }

    /// Runs a command that must succeed, and returns its standard output.
    #[track_caller]
    fn run(&self, arguments: &[&str]) -> String {
        let output = self.run_with(arguments, "");
        assert_eq!(output.code, Some(0), "{arguments:?}: {output:?}");
        output.stdout
    }

    /// Runs a command that must fail with this text in its message.
    async fn refuses(&self, arguments: &[&str], text: &str) {
        self.refuses_command(self.command(arguments), text).await;
    }

    async fn refuses_command(&self, command: Command, text: &str) {
        let line = format!("{command:?}");
        let mut started = Started::spawn(command);
        let code = started.process.ended().await.code();
        let log = started.log();
        assert!(code == Some(1) && log.contains(text), "{line} ended with {code:?}:\n{log}");
    }

    /// Starts `zot serve` without a file, on a free port.
    async fn serve(&self, flags: &[&str]) -> Started {
        let port = port::free().to_string();
        Started::ready(self.command(&[&["serve", "--port", &port], flags].concat())).await
    }

    /// Runs `zot init` with a free port. Returns its output and the administrator's password.
    fn init(&self, arguments: &[&str]) -> (String, String) {
        let port = port::free().to_string();
        let output = self.run(&[&["init", "--port", &port], arguments].concat());
        let password = output.lines().find_map(|line| line.strip_prefix("  Password: "));
        let password = password.unwrap().to_owned();
        (output, password)
    }
}

/// A process with its output.
struct Started {
    process: Process,
    log: tempfile::NamedTempFile,
}

impl Started {
    fn spawn(mut command: Command) -> Self {
        let log = tempfile::NamedTempFile::new().unwrap();
        command.stdin(Stdio::null());
        Self { process: Process::spawn(command, log.path()), log }
    }

    /// Starts a registry, and waits for the line that says where it is.
    async fn ready(command: Command) -> Self {
        let started = Self::spawn(command);
        wait::until_logged("/NAME:TAG", || started.log()).await;
        started
    }

    fn log(&self) -> String {
        fs::read_to_string(self.log.path()).unwrap()
    }

    /// Returns the URL that the registry has logged.
    fn url(&self) -> String {
        self.log().split_once("Ready on ").unwrap().1.split(' ').next().unwrap().to_owned()
    }

    fn client(&self) -> Client {
        Client::new(&self.url())
    }

    /// Stops it with Ctrl-C.
    async fn stop(mut self) {
        self.process.signal(Signal::INT);
        assert!(self.process.ended().await.success(), "{}", self.log());
    }
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}
