//! Identifies a process that writes to a store.

use std::fmt;

use rustix::{io::Errno, process::Pid};
use serde::{Deserialize, Serialize};

/// A process, as an operator finds it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProcessAddress {
    host: String,
    pid: u32,
    /// The boot of the kernel and the PID namespace in which `pid` is valid; empty if unknown.
    pid_space: String,
}

impl ProcessAddress {
    /// The address of this process.
    pub fn current() -> Self {
        let pid_space = zot_os::current().pid_space().unwrap_or_default();
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        Self { host, pid: std::process::id(), pid_space }
    }

    /// Whether the kernel of the process `here` knows that this one has exited.
    pub fn has_exited(&self, here: &Self) -> bool {
        let is_local = !here.pid_space.is_empty()
            && (&self.host, &self.pid_space) == (&here.host, &here.pid_space);
        let pid = i32::try_from(self.pid).ok().and_then(Pid::from_raw).filter(|_| is_local);
        pid.is_some_and(|pid| rustix::process::test_kill_process(pid) == Err(Errno::SRCH))
    }
}

impl fmt::Display for ProcessAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "process {} on host `{}`", self.pid, self.host)
    }
}
