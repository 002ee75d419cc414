//! A child process of a test.

use std::{
    fs::{self, File},
    path::Path,
    process::{Child, Command, ExitStatus},
    thread,
    time::{Duration, Instant},
};

pub use rustix::process::Signal;
use rustix::process::{Pid, kill_process};

use crate::{guardian, wait};

/// The longest wait for a process to stop. One that waits for a disk stops only afterwards.
const STOPS_WITHIN: Duration = Duration::from_secs(10);

/// A child process that ends when it is dropped, and at the latest with the test binary.
pub struct Process {
    child: Child,
}

impl Process {
    /// Spawns `command` and appends its output to `log`.
    pub fn spawn(mut command: Command, log: &Path) -> Self {
        let log = File::options().create(true).append(true).open(log).expect("the log file");
        command.stdout(log.try_clone().expect("the log file")).stderr(log);
        let child = command.spawn().expect("the program starts");
        guardian::kill(child.id());
        Self { child }
    }

    /// Returns its process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Sends it a signal. After SIGSTOP, waits until it has stopped: its other threads go on
    /// serving until one thread has got a processor and taken the signal.
    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("the process is there");
        let begun = Instant::now();
        while signal == Signal::STOP && !self.is_stopped() && begun.elapsed() < STOPS_WITHIN {
            thread::sleep(Duration::from_millis(1));
        }
    }

    /// Returns whether it has stopped or ended.
    fn is_stopped(&self) -> bool {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid())).unwrap_or_default();
        let state = status.lines().find_map(|line| line.strip_prefix("State:"));
        state.is_none_or(|state| state.trim_start().starts_with(['T', 'Z']))
    }

    /// Returns whether it is still running.
    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().expect("the state of the process").is_none()
    }

    /// Kills it with SIGKILL and waits until it is gone.
    pub fn kill(&mut self) {
        // Fails only if the process has already ended.
        self.child.kill().ok();
        self.child.wait().expect("the end of the process");
        guardian::spare(self.child.id());
    }

    /// Waits until it ends by itself.
    pub async fn ended(&mut self) -> ExitStatus {
        wait::until("the process ends", async || !self.is_running()).await;
        self.child.wait().expect("the end of the process")
    }

    /// Returns its peak memory so far, in bytes (`VmHWM`).
    pub fn memory_peak_bytes(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid()))
            .expect("the process is there");
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("a peak");
        let kibibytes: u64 = line.trim().trim_end_matches(" kB").parse().expect("a number");
        kibibytes * 1024
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}
