//! Resource limits for a child process, set by a shell that then becomes the program. Without
//! `prlimit`, a process can only set its own limits, and doing so before `exec` needs `unsafe`.

use std::{
    env, io,
    path::{Path, PathBuf},
    process::Command,
};

use crate::ProcessLimits;

/// macOS refuses a data limit below the address space that the shell has already mapped.
const SCRIPT: &str = r#"ulimit -f "$1" || exit; ulimit -d "$2" 2>/dev/null; shift 2; exec "$@""#;

/// The units of `ulimit -f` and `ulimit -d` in POSIX.
const FILE_UNIT_BYTES: u64 = 512;
const DATA_UNIT_BYTES: u64 = 1024;

pub(super) fn limited_command(program: &Path, limits: ProcessLimits) -> io::Result<Command> {
    // The shell would report a missing program like one that failed.
    let program = find(program).ok_or(io::ErrorKind::NotFound)?;
    let mut command = Command::new("/bin/sh");
    command
        .args(["-c", SCRIPT, "sh"])
        .arg((limits.file_bytes / FILE_UNIT_BYTES).to_string())
        .arg((limits.memory_bytes / DATA_UNIT_BYTES).to_string())
        .arg(program);
    Ok(command)
}

/// Returns the file of a program. A bare name is looked up in `PATH`.
fn find(program: &Path) -> Option<PathBuf> {
    if program.components().count() > 1 {
        return program.exists().then(|| program.to_owned());
    }
    let path = env::var_os("PATH")?;
    let is_found = env::split_paths(&path).any(|directory| directory.join(program).is_file());
    is_found.then(|| program.to_owned())
}
