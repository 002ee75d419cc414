//! Follows `docs/get-started/tutorial.md` as a reader does: runs each `sh` block, and expects the
//! `text` block after it in the output. Only the ports, the home directory and Docker Hub differ.

use std::{
    env,
    fs::{self, File},
    io::Write as _,
    os::unix::{fs::symlink, process::CommandExt as _},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;
use zot_services::{Process, S3, needs, port};
use zot_tests::{Image, Sandbox, sandbox, wait};

const TUTORIAL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/get-started/tutorial.md");

/// The ports that the tutorial names.
const PORTS: [&str; 7] = ["8080", "8443", "8333", "6379", "8081", "8082", "8083"];

/// The other ports of SeaweedFS, which the tutorial leaves at their defaults.
const SEAWEEDFS_PORTS: [&str; 9] = [
    "s3.port.grpc",
    "master.port",
    "master.port.grpc",
    "volume.port",
    "volume.port.grpc",
    "filer.port",
    "filer.port.grpc",
    "admin.port",
    "admin.port.grpc",
];

#[tokio::test]
#[ignore = "needs bash, curl, oras, Redis and SeaweedFS"]
async fn a_reader_can_follow_the_tutorial() {
    let programs = ["curl", "oras", "redis-server"].map(needs::program);
    let machine = Machine::with(programs.into_iter().chain([S3::program()]));
    let upstream = Sandbox::start().await;
    let alpine = upstream.client().push_image("library/alpine", "3.22", &Image::small(1)).await;
    let text = localized(upstream.address().port());

    let (mut registry, mut shell) = (None::<Process>, Shell::open(&machine));
    let (mut output, mut password) = (String::new(), String::new());
    let parts: Vec<&str> = text.split("\n```").collect();
    for part in parts.chunks_exact(2) {
        let (prose, (language, block)) = (part[0], part[1].split_once('\n').unwrap());
        if prose.contains("Ctrl-C") {
            let mut stopped = registry.take().expect("a registry to stop");
            stopped.signal(Signal::INT);
            assert!(stopped.ended().await.success());
        }
        match language {
            "sh" if block.starts_with("zot serve") => {
                let (process, log) = machine.serve(block).await;
                (registry, output) = (Some(process), log);
            }
            "sh" if block.starts_with("read ") => output = shell.run(block, &password).await,
            "sh" => output = shell.run(block, "").await,
            "text" => assert_shows(&output, block),
            other => panic!("a block in `{other}` would not be tested"),
        }
        if let Some((_, rest)) = output.split_once("  Password: ") {
            password = format!("{}\n", rest.lines().next().unwrap());
        }
    }
    let copied = fs::read_to_string(machine.path("tutorial/alpine/index.json")).unwrap();
    assert!(copied.contains(&alpine), "{copied}");
}

#[tokio::test]
#[ignore = "needs bash and oras"]
async fn oras_logs_in_at_localhost_with_the_command_that_init_prints() {
    let machine = Machine::with([needs::program("oras")]);
    let mut shell = Shell::open(&machine);
    let init = format!("zot init 'my registry' --tls localhost --port {}", port::free());
    let output = shell.run(&init, "").await;
    let line =
        |start: &str| output.lines().map(str::trim).find(|it| it.starts_with(start)).unwrap();
    let _registry = machine.serve(line("zot serve")).await;
    let password = line("Password: ").trim_start_matches("Password: ");
    let login = format!("echo {password} | {} --password-stdin", line("oras login"));
    assert_shows(&shell.run(&login, "").await, "Login Succeeded");
}

/// Returns the tutorial with free ports, and with a local registry as the upstream.
fn localized(upstream: u16) -> String {
    let others = SEAWEEDFS_PORTS.map(|name| format!("-{name}={{{name}}}")).join(" ");
    let mut text = read(TUTORIAL.as_ref())
        .replace("zot serve --dir registry", "zot serve --dir registry --port 8080")
        .replace("zot init registry", "zot init registry --port 8443")
        .replace("weed mini", &format!("weed mini -s3.port.iceberg=0 -s3.port.lance=0 {others}"));
    // In two steps, because a free port such as 18081 contains one of the tutorial's.
    for name in PORTS {
        text = text.replace(name, &format!("{{{name}}}"));
    }
    for name in PORTS.into_iter().chain(SEAWEEDFS_PORTS) {
        text = text.replace(&format!("{{{name}}}"), &port::free().to_string());
    }
    text.replace("--mirror docker.io", &format!("--mirror http://127.0.0.1:{upstream}"))
        .replace("/docker.io/", &format!("/127.0.0.1_{upstream}/"))
}

/// Asserts that the output has the expected lines in their order. `…` stands for any text.
fn assert_shows(output: &str, expected: &str) {
    let mut rest = output;
    for piece in expected.split(['…', '\n']) {
        let found = rest.split_once(piece);
        (_, rest) = found.unwrap_or_else(|| panic!("expected:\n{expected}\nfound:\n{output}"));
    }
}

/// A home directory with `zot` and other programs on the search path, and an empty working directory.
struct Machine(TempDir);

impl Machine {
    fn with(programs: impl IntoIterator<Item = PathBuf>) -> Self {
        let machine = Self(TempDir::new().unwrap());
        for directory in ["bin", "tutorial", "tmp"] {
            fs::create_dir(machine.path(directory)).unwrap();
        }
        let zot = PathBuf::from(sandbox::command().get_program());
        for program in programs.into_iter().chain([zot]) {
            symlink(&program, machine.path("bin").join(program.file_name().unwrap())).unwrap();
        }
        machine
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn bash(&self) -> Command {
        let path = format!("{}:{}", self.path("bin").display(), env::var("PATH").unwrap());
        let mut command = Command::new(needs::program("bash"));
        command.env_clear().env("PATH", path).env("HOME", self.0.path());
        command.env("TMPDIR", self.path("tmp")).current_dir(self.path("tutorial"));
        command
    }

    /// Starts the registry in the first terminal. Returns it with its output, once it is ready.
    async fn serve(&self, line: &str) -> (Process, String) {
        let (mut command, log) = (self.bash(), self.path("registry.log"));
        command.arg("-c").arg(format!("exec {line}"));
        File::create(&log).unwrap();
        let process = Process::spawn(command, &log);
        wait::until_logged("/NAME:TAG", || read(&log)).await;
        (process, read(&log))
    }
}

/// The second terminal: one shell, which ends at the first command that fails. Its background jobs
/// end with it.
struct Shell {
    bash: Child,
    script: PathBuf,
    log: PathBuf,
}

impl Shell {
    /// Follows the output of each block.
    const PROMPT: &str = "<end of the block>";

    fn open(machine: &Machine) -> Self {
        let mut command = machine.bash();
        command.args(["-e", "-o", "pipefail"]).stdin(Stdio::piped()).process_group(0);
        let (script, log) = (machine.path("block.sh"), machine.path("shell.log"));
        let mut shell = Self { bash: command.spawn().unwrap(), script, log };
        // For a test that is killed, and so only closes the shell's input.
        shell.type_in("trap 'kill -9 0' EXIT\n");
        shell
    }

    fn type_in(&mut self, text: &str) {
        self.bash.stdin.as_mut().unwrap().write_all(text.as_bytes()).unwrap();
    }

    /// Runs a block, types `input` into it, and returns its output.
    async fn run(&mut self, block: &str, input: &str) -> String {
        fs::write(&self.script, block).unwrap();
        File::create(&self.log).unwrap();
        let (script, log, prompt) = (self.script.display(), self.log.display(), Self::PROMPT);
        self.type_in(&format!("{{ . '{script}'; echo '{prompt}'; }} >> '{log}' 2>&1\n{input}"));
        wait::within(wait::PATIENCE, async || {
            read(&self.log).contains(prompt) || self.bash.try_wait().unwrap().is_some()
        })
        .await;
        let output = read(&self.log);
        assert!(output.contains(prompt), "this block failed or hangs:\n{block}\n\n{output}");
        output
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // Fails only if the shell has already ended, and killed its jobs.
        kill_process_group(Pid::from_child(&self.bash), Signal::KILL).ok();
        self.bash.wait().unwrap();
    }
}

fn read(file: &Path) -> String {
    String::from_utf8_lossy(&fs::read(file).unwrap()).into_owned()
}
