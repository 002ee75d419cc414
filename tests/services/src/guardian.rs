//! Removes processes and files of a test binary, however the binary ends: a shell reads from a
//! pipe, and when the pipe closes, it kills and removes what is left.

use std::{
    fmt::Display,
    io::Write as _,
    path::Path,
    process::{Child, Command, Stdio},
    sync::{Mutex, OnceLock},
};

/// Reads the lines `kill PID`, `spare PID` and `remove PATH` until the pipe closes. It ignores the
/// signals of a terminal, which are for the tests.
const SCRIPT: &str = r#"
trap '' INT TERM HUP
processes=' '
while read -r what value; do
  case $what in
    kill) processes="$processes$value " ;;
    spare) case $processes in *" $value "*) processes="${processes%% "$value" *} ${processes#* "$value" }" ;; esac ;;
    remove) set -- "$@" "$value" ;;
  esac
done
for process in $processes; do kill -9 "$process" 2>/dev/null; done
for path; do rm -rf -- "$path"; done
"#;

static GUARDIAN: OnceLock<Mutex<Child>> = OnceLock::new();

/// Kills the process `pid` when this process ends.
pub(crate) fn kill(pid: u32) {
    send("kill", pid);
}

/// Forgets the process `pid` after it has ended, because another process may get the same number.
pub(crate) fn spare(pid: u32) {
    send("spare", pid);
}

/// Removes `path` when this process ends. For files of statics, which are never dropped.
pub fn remove(path: &Path) {
    send("remove", path.display());
}

fn send(what: &str, value: impl Display) {
    let guardian = GUARDIAN.get_or_init(|| Mutex::new(start()));
    let mut guardian = guardian.lock().expect("nobody panics while telling");
    let pipe = guardian.stdin.as_mut().expect("a pipe");
    writeln!(pipe, "{what} {value}").expect("the guardian listens");
}

fn start() -> Child {
    let mut command = Command::new("sh");
    command
        .args(["-c", SCRIPT, "guardian"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    command.spawn().expect("a shell")
}
