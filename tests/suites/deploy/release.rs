//! Makes releases for this machine's processor. `tests/release` also tests whole ones, with
//! optimised programs for both processors.

use std::{
    env::{self, consts::ARCH},
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use tempfile::TempDir;
use zot_services::needs;
use zot_tests::sandbox;

use super::{installed, path, run};

/// A program that answers the questions of `deploy/release`, and is quick to compress.
const SMALL_PROGRAM: &str = r#"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
int main(int count, char **arguments) {
    if (count == 3 && !strcmp(arguments[1], "manual"))
        return execlp("install", "install", "-D", "/dev/null", strcat(strcpy(malloc(4096), arguments[2]), "/zot.1"), NULL);
    puts("{\"version\":\"" VERSION "\",\"commit\":\"0123456789ab\"}");
}
"#;

/// A directory for programs and releases, with the tools of `tests/install/deploy.sh`.
struct ReleaseDirectory(TempDir);

impl ReleaseDirectory {
    fn new() -> Self {
        // `TMPDIR` may be below /dev/shm, which the sandbox of `tests/release` hides.
        let directory = Self(TempDir::new_in("/tmp").unwrap());
        fs::create_dir_all(directory.program("")).unwrap();
        directory
    }

    fn at(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn program(&self, name: &str) -> PathBuf {
        self.at("programs").join(ARCH).join(name)
    }

    fn command(&self, program: impl AsRef<Path>) -> Command {
        let tools = installed("release/bin");
        let mut command = Command::new(program.as_ref());
        command
            .env("PATH", format!("{}:{}", tools.display(), env::var("PATH").unwrap()))
            .env("COSIGN_PASSWORD", "of this test")
            .env_remove("TMPDIR")
            .current_dir(self.0.path());
        command
    }

    fn compile_small(&self, names: &[&str], version: &str) {
        fs::write(self.at("small.c"), SMALL_PROGRAM).unwrap();
        for name in names {
            run(self
                .command("cc")
                .args(["-include", "unistd.h", &format!("-DVERSION=\"{version}\""), "small.c"])
                .arg("-o")
                .arg(self.program(name)));
        }
    }

    fn release(&self, output: &str) -> Command {
        let mut command = self.command(path("release"));
        command
            .args(["--fast", "--programs", "programs", "--processors", ARCH, "--output", output])
            .arg("--debs")
            .arg(installed("debs"));
        command
    }
}

#[test]
#[ignore = "needs root, Podman and the release tools"]
fn each_file_of_a_release_is_installed_and_takes_an_image() {
    needs::root();
    for program in ["podman", "runc", "skopeo", "umoci", "unshare"] {
        needs::program(program);
    }
    let directory = ReleaseDirectory::new();
    let built = sandbox::command().get_program().to_owned();
    run(Command::new("strip").arg("-o").arg(directory.program("zot")).arg(built));
    run(directory.command("cosign").arg("generate-key-pair"));
    run(directory.release("made").args(["--key", "cosign.key"]));
    let said = run(directory
        .command(path("../tests/release"))
        .arg("made")
        .env("ZOT_IMAGE_BYTES_MAX", "1000000000"));
    for part in
        ["signature", "archive", "gateway and node", "package", "image", "-distribution", "chart"]
    {
        assert!(said.lines().any(|line| line.starts_with("ok") && line.contains(part)), "{said}");
    }
}

#[test]
#[ignore = "needs the release tools"]
fn the_same_programs_give_the_same_bytes() {
    let directory = ReleaseDirectory::new();
    directory.compile_small(&["zot", "trivy"], "1.2.3-rc.1");
    let [first, second] = [("first", "UTC"), ("second", "JST-9")].map(|(output, zone)| {
        run(directory
            .release(output)
            .args(["--trivy", "programs", "--image", "example.com/team/zot"])
            .env("TZ", zone)
            .env("SOURCE_DATE_EPOCH", "1800000000"));
        fs::read_to_string(directory.at(output).join("SHA256SUMS")).unwrap()
    });
    assert_eq!(first, second);
    assert_eq!(first.lines().count(), 9, "{first}");

    let package = first.split_whitespace().find(|name| name.ends_with(".deb")).unwrap();
    let field = ["--field", &format!("first/{package}"), "Version"];
    let version = run(directory.command("dpkg-deb").args(field));
    assert_eq!(version, "1.2.3~rc.1+20270115080000.0123456789ab\n");

    for (config, tag) in [
        ("{}", "1.2.3-rc.1"),
        (r#"{"extensions": {"search": {"cve": {}}}}"#, "1.2.3-rc.1-trivy"),
        ("extensions:\n  search:\n    CVE: {}", "1.2.3-rc.1-trivy"),
    ] {
        let values =
            serde_json::json!({"mountConfig": true, "configFiles": {"config.json": config}});
        fs::write(directory.at("values.json"), values.to_string()).unwrap();
        let template = ["template", "first/zot-1.2.3-rc.1.tgz", "--values", "values.json"];
        let objects = run(directory.command("helm").args(template));
        assert!(objects.contains(&format!("\"example.com/team/zot:{tag}\"")), "{objects}");
    }
}

#[test]
#[ignore = "needs the release tools"]
fn a_release_is_signed_later_unless_its_files_changed() {
    let directory = ReleaseDirectory::new();
    fs::create_dir(directory.at("made")).unwrap();
    fs::write(directory.at("made/zot-1.2.3.tgz"), "a chart").unwrap();
    run(directory.command("sh").args(["-c", "cd made && sha256sum zot* >SHA256SUMS"]));
    run(directory.command("cosign").arg("generate-key-pair"));
    let mut sign = directory.command(path("sign"));
    sign.args(["made", "--key", "cosign.key"]);

    fs::write(directory.at("made/zot-unlisted"), "").unwrap();
    let refusal = String::from_utf8(sign.output().unwrap().stderr).unwrap();
    assert!(refusal.contains("differ from SHA256SUMS"), "{refusal}");
    assert!(!directory.at("made/SHA256SUMS.sigstore.json").exists());

    fs::remove_file(directory.at("made/zot-unlisted")).unwrap();
    run(&mut sign);
    run(directory
        .command("cosign")
        .args(["verify-blob", "--key", "made/cosign.pub", "--insecure-ignore-tlog"])
        .args(["--bundle", "made/SHA256SUMS.sigstore.json", "made/SHA256SUMS"]));
}

#[test]
#[ignore = "needs the release tools"]
fn mistakes_leave_no_release() {
    let directory = ReleaseDirectory::new();
    directory.compile_small(&["zot"], "1.2.3");
    fs::create_dir_all(directory.at("scripts").join(ARCH)).unwrap();
    fs::write(directory.at("scripts").join(ARCH).join("zot"), "#!/bin/sh").unwrap();
    for (options, told) in [
        (&["--programs", "scripts"][..], "is not a Linux binary"),
        (&["--output", "programs"], "programs is not empty"),
        (&["--processors", "riscv64"], "'riscv64' is not a supported architecture"),
        (&["--image", "example.com/zot:1"], "is not a repository"),
        (&["--trivy", "nowhere"], "nowhere has no Trivy"),
        (&["--key", "small.c"], "cosign cannot open the key small.c"),
        (&["--debs", "nowhere"], "must hold one package"),
        (&["--key"], "lacks its value"),
    ] {
        let output = directory.release("made").args(options).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && said.contains(told), "{options:?}: {said}");
        assert!(!directory.at("made").exists(), "{options:?}");
    }
}

/// Commits a workspace with a `zot` that prints its version and commit, and the path of a
/// source in the target directory.
fn commit_small_workspace(checkout: &Path) {
    let write = |name: &str, text: &str| {
        fs::create_dir_all(checkout.join(name).parent().unwrap()).unwrap();
        fs::write(checkout.join(name), text).unwrap();
    };
    let package = "[workspace.package]\nversion = \"0.1.0\"\n[profile.dist]\ninherits = \"dev\"";
    write("Cargo.toml", &format!("[workspace]\nmembers = [\"zot\"]\n{package}"));
    let features = "[features]\nmulti-buffer-sha256 = []";
    write(
        "zot/Cargo.toml",
        &format!("[package]\nname = \"zot\"\nversion.workspace = true\n{features}"),
    );
    write("zot/src/main.rs", r#"include!(concat!(env!("CARGO_MANIFEST_DIR"), "/src/print.rs"));"#);
    let print = r#"fn main() { print!("{} {} {}", env!("CARGO_PKG_VERSION"), env!("ZOT_COMMIT"), file!()) }"#;
    write("zot/src/print.rs", print);
    let script = r#"mkdir deploy && cp -r "$0" deploy && cargo generate-lockfile --offline && git init && git add . &&
        git -c user.name=test -c user.email=test@example.com commit --no-gpg-sign -m first"#;
    run(Command::new("sh").args(["-c", script]).arg(path("release.d")).current_dir(checkout));
}

#[test]
#[ignore = "needs Bash"]
fn programs_take_the_version_of_the_tag_and_no_path_of_the_machine() {
    needs::program("bash");
    let directory = TempDir::new().unwrap();
    let checkout = directory.path().join("checkout");
    commit_small_workspace(&checkout);
    let git = |arguments: &[&str]| run(Command::new("git").args(arguments).current_dir(&checkout));
    let compile = |target: &str| {
        let mut command = Command::new(checkout.join("deploy/release.d/compile"));
        let programs =
            run(command.arg(ARCH).env("CARGO_TARGET_DIR", directory.path().join(target)));
        Path::new(programs.trim()).join("zot")
    };
    let commit = git(&["rev-parse", "HEAD"]);
    let version_line =
        |version| format!("{version} {} /target/committed/zot/src/print.rs", commit.trim());
    assert_eq!(run(&mut Command::new(compile("one"))), version_line("0.1.0"));
    git(&["tag", "v1.2.3-rc.1"]);
    git(&["tag", "v1.2.3"]);
    let programs = [compile("one"), compile("another")];
    assert_eq!(run(&mut Command::new(&programs[0])), version_line("1.2.3"));
    let [one, another] = programs.map(|program| fs::read(program).unwrap());
    assert!(one == another, "the programs differ");
}

#[test]
#[ignore = "needs actionlint and ShellCheck"]
fn linters_accept_the_workflow_and_the_scripts() {
    let directory = ReleaseDirectory::new();
    let workflows = fs::read_dir(path("../.github/workflows")).unwrap();
    run(directory.command("actionlint").args(workflows.map(|file| file.unwrap().path())));
    let steps = ["compile", "debs", "image.sh", "programs.sh", "signing-tools"]
        .map(|name| format!("release.d/{name}"));
    run(directory
        .command("shellcheck")
        .args(["--external-sources", "release", "sign", "publish", "package"])
        .args(
            ["release", "kubernetes", "upgrade", "bench", "losses", "install/run"]
                .map(|name| format!("../tests/{name}")),
        )
        .args(["--check-sourced", "--source-path", ".."])
        .args(steps)
        .current_dir(path("")));
}

#[test]
#[ignore = "needs cargo-deny and the network"]
fn dependencies_have_permitted_licences_and_no_new_duplicates() {
    let deny = needs::program("cargo-deny");
    run(Command::new(deny)
        .args(["--locked", "check", "--hide-inclusion-graph", "licenses", "bans", "sources"])
        .env("CARGO", env!("CARGO"))
        .current_dir(path("..")));
}
