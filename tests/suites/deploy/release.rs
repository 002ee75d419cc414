//! Makes releases for this machine's processor. `tests/release` also tests whole ones, with
//! optimised programs for both processors.

use std::{
    env::{self, consts::ARCH},
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use tempfile::TempDir;
use zot_tests::{sandbox, skip::skip};

use super::{find, installed, path, run};

const PROGRAMS: [&str; 3] = ["zot", "zot-gateway", "zot-node"];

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
    fn new(test: &str) -> Option<Self> {
        if !installed().join("release/bin/syft").is_file() || !installed().join("debs").is_dir() {
            skip(&format!("deploy::release::{test}"), "the tools for a release are not installed");
            return None;
        }
        let directory = Self(TempDir::new().unwrap());
        fs::create_dir_all(directory.program("")).unwrap();
        Some(directory)
    }

    fn at(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn program(&self, name: &str) -> PathBuf {
        self.at("programs").join(ARCH).join(name)
    }

    fn command(&self, program: impl AsRef<Path>) -> Command {
        let tools = installed().join("release/bin");
        let mut command = Command::new(program.as_ref());
        command
            .env("PATH", format!("{}:{}", tools.display(), env::var("PATH").unwrap()))
            .env("COSIGN_PASSWORD", "of this test")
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
            .arg(installed().join("debs"));
        command
    }
}

#[test]
fn each_file_of_a_release_is_installed_and_takes_an_image() {
    const NAME: &str = "each_file_of_a_release_is_installed_and_takes_an_image";
    let Some(directory) = ReleaseDirectory::new(NAME) else { return };
    let is_missing = |program| find(program, &format!("release::{NAME}")).is_none();
    if ["podman", "runc", "skopeo", "umoci", "unshare"].into_iter().any(is_missing) {
        return;
    }
    if !rustix::process::geteuid().is_root() {
        return skip(&format!("deploy::release::{NAME}"), "only root can install packages");
    }
    let built = PathBuf::from(sandbox::command().get_program());
    let commits = PROGRAMS.map(|name| {
        let told = run(Command::new(built.with_file_name(name)).arg("--version"));
        serde_json::from_str::<serde_json::Value>(&told).unwrap()["commit"].to_string()
    });
    // Cargo compiles only the programs whose sources changed, and only they become `-dirty`.
    if commits.iter().any(|commit| *commit != commits[0]) {
        let reason = format!("the binaries are from {}; commit first", commits.join(", "));
        return skip(&format!("deploy::release::{NAME}"), &reason);
    }
    for name in PROGRAMS {
        run(Command::new("strip")
            .arg("-o")
            .arg(directory.program(name))
            .arg(built.with_file_name(name)));
    }
    run(directory.command("cosign").arg("generate-key-pair"));
    run(directory.release("made").args(["--key", "cosign.key"]));
    let said = run(directory
        .command(path("../tests/release"))
        .arg("made")
        .env("ZOT_IMAGE_BYTES_MAX", "1000000000"));
    for part in ["signature", "archive", "gateway and node", "package", "image", "chart"] {
        assert!(said.lines().any(|line| line.starts_with("ok") && line.contains(part)), "{said}");
    }
}

#[test]
fn the_same_programs_give_the_same_bytes() {
    let Some(directory) = ReleaseDirectory::new("the_same_programs_give_the_same_bytes") else {
        return;
    };
    directory.compile_small(&["zot", "zot-gateway", "zot-node", "trivy"], "1.2.3-rc.1");
    let [first, second] = [("first", "UTC"), ("second", "JST-9")].map(|(output, zone)| {
        run(directory
            .release(output)
            .args(["--trivy", "programs", "--image", "example.com/team/zot"])
            .env("TZ", zone)
            .env("SOURCE_DATE_EPOCH", "1800000000"));
        fs::read_to_string(directory.at(output).join("SHA256SUMS")).unwrap()
    });
    assert_eq!(first, second);
    assert_eq!(first.lines().count(), 7, "{first}");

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
fn a_release_is_signed_later_unless_its_files_changed() {
    let name = "a_release_is_signed_later_unless_its_files_changed";
    let Some(directory) = ReleaseDirectory::new(name) else { return };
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
fn mistakes_leave_no_release() {
    let Some(directory) = ReleaseDirectory::new("mistakes_leave_no_release") else { return };
    directory.compile_small(&PROGRAMS[..2], "1.2.3");
    directory.compile_small(&PROGRAMS[2..], "1.2.2");
    for (options, told) in [
        (&[][..], "Compile all from one commit"),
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

/// Commits a workspace with the names of ours, whose programs print their version and commit, and
/// the path of a source in the target directory.
fn commit_small_workspace(checkout: &Path) {
    let write = |name: &str, text: &str| {
        fs::create_dir_all(checkout.join(name).parent().unwrap()).unwrap();
        fs::write(checkout.join(name), text).unwrap();
    };
    let package = "[workspace.package]\nversion = \"0.1.0\"\n[profile.dist]\ninherits = \"dev\"";
    write("Cargo.toml", &format!("[workspace]\nmembers = {PROGRAMS:?}\n{package}"));
    for name in PROGRAMS {
        let manifest = format!("[package]\nname = {name:?}\nversion.workspace = true");
        write(&format!("{name}/Cargo.toml"), &manifest);
        let main = r#"include!(concat!(env!("CARGO_MANIFEST_DIR"), "/src/print.rs"));"#;
        write(&format!("{name}/src/main.rs"), main);
        let print = r#"fn main() { print!("{} {} {}", env!("CARGO_PKG_VERSION"), env!("ZOT_COMMIT"), file!()) }"#;
        write(&format!("{name}/src/print.rs"), print);
    }
    let script = r#"mkdir deploy && cp -r "$0" deploy && cargo generate-lockfile --offline && git init && git add . &&
        git -c user.name=test -c user.email=test@example.com commit --no-gpg-sign -m first"#;
    run(Command::new("sh").args(["-c", script]).arg(path("release.d")).current_dir(checkout));
}

#[test]
fn programs_take_the_version_of_the_tag_and_no_path_of_the_machine() {
    let directory = TempDir::new().unwrap();
    let checkout = directory.path().join("checkout");
    commit_small_workspace(&checkout);
    let git = |arguments: &[&str]| run(Command::new("git").args(arguments).current_dir(&checkout));
    let compile = |target: &str| {
        let mut command = Command::new(checkout.join("deploy/release.d/compile"));
        let programs =
            run(command.arg(ARCH).env("CARGO_TARGET_DIR", directory.path().join(target)));
        Path::new(programs.trim()).join("zot-node")
    };
    let commit = git(&["rev-parse", "HEAD"]);
    let version_line =
        |version| format!("{version} {} /target/committed/zot-node/src/print.rs", commit.trim());
    assert_eq!(run(&mut Command::new(compile("one"))), version_line("0.1.0"));
    git(&["tag", "v1.2.3-rc.1"]);
    git(&["tag", "v1.2.3"]);
    let programs = [compile("one"), compile("another")];
    assert_eq!(run(&mut Command::new(&programs[0])), version_line("1.2.3"));
    let [one, another] = programs.map(|program| fs::read(program).unwrap());
    assert!(one == another, "the programs differ");
}

#[test]
fn linters_accept_the_workflow_and_the_scripts() {
    let Some(directory) = ReleaseDirectory::new("linters_accept_the_workflow_and_the_scripts")
    else {
        return;
    };
    run(directory.command("actionlint").arg(path("../.github/workflows/release.yml")));
    let steps = ["compile", "debs", "image.sh", "programs.sh", "signing-tools"]
        .map(|name| format!("release.d/{name}"));
    run(directory
        .command("shellcheck")
        .args(["--external-sources", "release", "sign", "publish", "package"])
        .args(["release", "kubernetes"].map(|name| format!("../tests/{name}")))
        .args(["--check-sourced", "--source-path", ".."])
        .args(steps)
        .current_dir(path("")));
}
