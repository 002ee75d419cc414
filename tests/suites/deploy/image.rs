//! Checks the Dockerfile as far as that is possible without a network.
//! `tests/suites/clients/compose` builds its second half.

use std::{collections::BTreeSet, fs, os::unix::fs::symlink, path::Path, process::Command};

use serde_json::{Value, json};

use super::{path, run, text};

#[test]
fn what_is_sent_to_the_builder_holds_every_crate_and_nothing_else() {
    let ignored = fs::read_to_string(path("../.dockerignore")).unwrap();
    let sent: BTreeSet<&str> = ignored.lines().filter_map(|line| line.strip_prefix('!')).collect();
    let manifest = fs::read_to_string(path("../Cargo.toml")).unwrap();
    // Both `members` and `default-members`.
    let lists = manifest.split("members = [").skip(1).map(|rest| rest.split(']').next().unwrap());
    let folders = lists
        .flat_map(|list| list.split('"').skip(1).step_by(2))
        .map(|member| member.split('/').next().unwrap())
        .filter(|folder| *folder != ".");
    let needed: BTreeSet<&str> =
        folders.chain([".cargo", "Cargo.toml", "Cargo.lock", "src", "deploy/skeleton"]).collect();
    assert_eq!(sent, needed);
}

/// The name and the kind of every target that cargo finds in the project below a directory.
fn targets(directory: &Path) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo
        .args(["metadata", "--offline", "--locked", "--no-deps", "--format-version=1"])
        .current_dir(directory);
    let metadata: Value = serde_json::from_str(&run(&mut cargo)).unwrap();
    let packages = metadata["packages"]
        .as_array()
        .unwrap()
        .iter()
        .flat_map(|package| package["targets"].as_array().unwrap());
    packages
        .filter(|target| target["kind"] != json!(["test"]))
        .map(|target| format!("{} {}", target["name"], target["kind"]))
        .collect()
}

#[test]
fn the_skeleton_that_dependencies_are_compiled_with_has_every_library_and_program() {
    let skeleton = tempfile::tempdir().unwrap();
    run(Command::new("sh").arg(path("skeleton")).arg(path("..")).arg(skeleton.path()));
    assert_eq!(targets(skeleton.path()), targets(&path("..")));
}

#[test]
fn it_builds_with_the_compiler_that_the_workspace_asks_for() {
    let manifest = fs::read_to_string(path("../Cargo.toml")).unwrap();
    let version = manifest.split_once("rust-version = \"").unwrap().1.split('"').next().unwrap();
    assert!(text("Dockerfile").contains(&format!("FROM rust:{version}-bookworm AS builder")));
}

#[test]
fn nothing_runs_as_root_and_old_builders_understand_it() {
    let dockerfile = text("Dockerfile");
    let user = dockerfile.lines().find_map(|line| line.strip_prefix("USER ")).unwrap();
    // With a numeric user, Kubernetes can check that it is not root.
    assert!(user.split(':').all(|id| id.parse::<u32>().unwrap() > 0), "{user}");
    for newer in ["--mount", "--chmod", "--link", "<<"] {
        assert!(!dockerfile.contains(newer), "{newer}");
    }
    let version = env!("CARGO_PKG_VERSION");
    assert!(dockerfile.contains(&format!("ARG VERSION={version}")));
}

#[test]
fn it_takes_the_arguments_of_zots_image_and_whole_commands() {
    let dockerfile = text("Dockerfile");
    let entry = dockerfile.lines().find_map(|line| line.strip_prefix("ENTRYPOINT ")).unwrap();
    let entry: Vec<String> = serde_json::from_str(entry).unwrap();
    let programs = tempfile::tempdir().unwrap();
    symlink("/bin/echo", programs.path().join("zot")).unwrap();
    let path = format!("{}:/usr/bin:/bin", programs.path().display());
    for arguments in
        [&["serve", "a file"][..], &["zot", "serve", "a file"], &["echo", "serve", "a file"]]
    {
        let said =
            run(Command::new(&entry[0]).args(&entry[1..]).args(arguments).env("PATH", &path));
        assert_eq!(said, "serve a file\n", "{arguments:?}");
    }
}

#[test]
fn it_starts_without_a_configuration_as_zots_image_does() {
    let dockerfile = text("Dockerfile");
    let written = dockerfile.split('\'').find(|quoted| quoted.starts_with('{')).unwrap();
    let config: Value = serde_json::from_str(written).unwrap();
    assert_eq!(
        config,
        json!({"storage": {"rootDirectory": "/var/lib/registry"}, "http": {"address": "0.0.0.0", "port": "5000"}})
    );
    let volumes = dockerfile.lines().find_map(|line| line.strip_prefix("VOLUME ")).unwrap();
    assert!(
        volumes.split(' ').any(|volume| config["storage"]["rootDirectory"] == volume),
        "a new container would lose the images"
    );
    let user = dockerfile.lines().find_map(|line| line.strip_prefix("USER ")).unwrap();
    let page = fs::read_to_string(path("../docs/get-started/migration-from-zot.md")).unwrap();
    assert!(page.contains(&format!("chown -R {user} ")), "the page says who must own the images");
}
