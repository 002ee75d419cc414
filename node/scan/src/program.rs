//! Runs a scanner: without the registry's credentials, at the lowest priority, and with limits on
//! time, memory and output.

use std::{
    ffi::{OsStr, OsString},
    io::{self, ErrorKind},
    os::unix::process::ExitStatusExt as _,
    path::{Path, PathBuf},
    process::{ExitStatus, Stdio},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process_group, setpriority_pgrp};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _},
    process::Command,
    time::timeout,
};
use zot_config::for_scanners;
use zot_os::ProcessLimits;

use crate::memory;

/// The longest run.
const RUN_MAX: Duration = Duration::from_secs(15 * 60);

/// The largest file that the process may write, in bytes. Databases take one or two GiB.
const FILE_BYTES_MAX: u64 = 8 << 30;

/// The most bytes that the process may print.
const OUTPUT_BYTES_MAX: u64 = 64 << 20;
/// The most bytes of its last message that are kept.
const MESSAGE_BYTES_MAX: usize = 500;

/// A low priority. With the lowest one, scans would take hours on a machine that is always busy.
const NICE: i32 = 10;

/// Parts of Go's errors when it gets no more memory. Stack traces follow them.
const NO_MEMORY: [&str; 2] = ["out of memory", "cannot allocate memory"];

/// A part of Trivy's error when another process has locked its directory.
const IN_USE: &str = "in use by another process";

/// A process failed.
#[derive(Debug, thiserror::Error)]
pub enum ProgramError {
    /// It is not installed.
    #[error(
        "{program} is not installed: install it on this machine, or remove `extensions.search.cve`"
    )]
    Missing {
        /// Its name.
        program: String,
    },
    /// It lacks something that the registry needs.
    #[error("{program} is too old: install release {oldest} or a later one")]
    TooOld {
        /// Its name.
        program: String,
        /// The oldest release that works.
        oldest: &'static str,
    },
    /// It cannot be started, or its output cannot be read.
    #[error("run {program}")]
    Run {
        /// Its name.
        program: String,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// It needed too much memory.
    #[error("{program} ran out of memory: it may use {} MiB, half of what this machine or container has and at most 8 GiB", limit >> 20)]
    Memory {
        /// Its name.
        program: String,
        /// The bytes that it may use.
        limit: u64,
    },
    /// Another process uses its directory, for example because a killed registry left it running.
    #[error("another process uses the directory of {program}")]
    InUse {
        /// Its name.
        program: String,
    },
    /// It ended with an error.
    #[error("{program} ended with {status}: {message}")]
    Failed {
        /// Its name.
        program: String,
        /// How it ended.
        status: ExitStatus,
        /// Its last message.
        message: String,
    },
    /// It took too long.
    #[error("{program} took more than {} minutes", RUN_MAX.as_secs() / 60)]
    Late {
        /// Its name.
        program: String,
    },
    /// It printed something else than a report, or too much.
    #[error("{program} printed no readable report")]
    Unreadable {
        /// Its name.
        program: String,
        /// Why.
        #[source]
        source: serde_json::Error,
    },
}

impl ProgramError {
    /// Whether other images would fail in the same way, so that it is no result of a scan.
    pub fn concerns_all_images(&self) -> bool {
        matches!(self, Self::Missing { .. } | Self::TooOld { .. } | Self::InUse { .. })
    }
}

/// Kills a process and its children.
struct ProcessGroup(Option<Pid>);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(leader) = self.0 {
            // Usually they have ended.
            kill_process_group(leader, Signal::KILL).ok();
        }
    }
}

/// The place for temporary files in a scanner's directory. A scanner that was killed leaves some
/// there.
pub fn scratch(directory: &Path) -> PathBuf {
    directory.join("scratch")
}

/// Runs a process whose `directory` is its home, and returns what it prints.
pub(crate) async fn run(
    program: &Path,
    arguments: &[&OsStr],
    environment: &[(&str, OsString)],
    directory: &Path,
) -> Result<Vec<u8>, ProgramError> {
    let name = program.display().to_string();
    let failed = |source: io::Error| match source.kind() {
        ErrorKind::NotFound => ProgramError::Missing { program: name.clone() },
        _ => ProgramError::Run { program: name.clone(), source },
    };
    let scratch = scratch(directory);
    tokio::fs::create_dir_all(&scratch).await.map_err(failed)?;
    let (os, memory) = (zot_os::current(), memory::for_scanner());
    let limits = ProcessLimits { memory_bytes: memory, file_bytes: FILE_BYTES_MAX };
    let mut command = Command::from(os.limited_command(program, limits).map_err(failed)?);
    command
        .args(arguments)
        .env_clear()
        .envs(for_scanners())
        .env("HOME", directory)
        .env("TMPDIR", scratch);
    command.envs(environment.iter().map(|(name, value)| (name, value)));
    // Go collects more garbage from here on, to stay below the limit.
    command.env("GOMEMLIMIT", (memory / 4 * 3).to_string());
    command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .process_group(0)
        .kill_on_drop(true);
    let mut child = command.spawn().map_err(failed)?;
    let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
    let _group = ProcessGroup(pid);
    if let Some(pid) = pid {
        os.apply_limits(pid, limits).map_err(failed)?;
    }
    // Some systems do not allow it, and then the scan is only less polite.
    setpriority_pgrp(pid, NICE).ok();
    let (output, messages) = (child.stdout.take(), child.stderr.take());
    let ended =
        timeout(RUN_MAX, async { tokio::try_join!(read(output), read(messages), child.wait()) })
            .await;
    let (output, messages, status) =
        ended.map_err(|_| ProgramError::Late { program: name.clone() })?.map_err(failed)?;
    if status.success() {
        return Ok(output);
    }
    Err(failure(name, status, &String::from_utf8_lossy(&messages), memory))
}

/// Says why a process failed that could use `limit` bytes of memory.
fn failure(program: String, status: ExitStatus, messages: &str, limit: u64) -> ProgramError {
    // The kernel kills processes when it runs out of memory.
    if status.signal() == Some(Signal::KILL.as_raw())
        || NO_MEMORY.iter().any(|words| messages.contains(words))
    {
        return ProgramError::Memory { program, limit };
    }
    if messages.contains(IN_USE) {
        return ProgramError::InUse { program };
    }
    ProgramError::Failed { program, status, message: last(messages) }
}

/// Reads everything that a process prints. What is beyond the limit is lost, and then the process
/// ends because nobody reads it.
async fn read(from: Option<impl AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(from) = from {
        from.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes).await?;
    }
    Ok(bytes)
}

/// The last line that says something.
fn last(messages: &str) -> String {
    let line = messages
        .lines()
        .rev()
        .map(str::trim)
        .find(|line| !line.is_empty())
        .unwrap_or("no error output");
    line.split_at(line.floor_char_boundary(MESSAGE_BYTES_MAX)).0.to_owned()
}
