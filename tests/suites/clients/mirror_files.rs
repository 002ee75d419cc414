//! The programs that read the files of `zot mirror-config`. They get no machine or engine, so kind and
//! buildx stop after they have parsed their file.

use std::fs;

use serde_json::{Value, json};
use zot_tests::Sandbox;

use crate::program::Program;

const CACHE: &str = "http://cache:8080";

/// Writes the files for a client into the directory of its program.
fn write_files(client: &str, program: &Program) {
    let entry = |url: &str, destination: &str| json!({"urls": [url], "onDemand": true, "content": [{"prefix": "**", "destination": destination}]});
    let any = json!({"hosts": ["*.gcr.io"], "onDemand": true});
    let sync = json!({"registries": [entry("https://docker.io", "/hub"), entry("http://lab:5000", "/lab"), any]});
    // It is never started.
    let registry = Sandbox::builder().set("/extensions/sync", sync).prepare();
    let arguments = ["--url", CACHE, "--write", program.home().to_str().unwrap()];
    let output = registry.run_with(&format!("mirror-config {client}"), &arguments);
    assert_eq!(output.code, Some(0), "{output:?}");
}

fn replace_in(program: &Program, file: &str, old: &str, new: &str) {
    let file = program.home().join(file);
    fs::write(&file, fs::read_to_string(&file).unwrap().replace(old, new)).unwrap();
}

#[tokio::test]
#[ignore = "needs talosctl"]
async fn talosctl_applies_the_patch_and_validates_the_result() {
    let talosctl = Program::find("talosctl");
    write_files("talos", &talosctl);
    let options = "--config-patch @talos-mirrors.yaml --output-types worker -o worker.yaml";
    talosctl.run(&format!("gen config lab https://127.0.0.1:6443 {options}")).await;
    talosctl.run("validate --config worker.yaml --mode container --strict").await;
    let written = fs::read_to_string(talosctl.home().join("worker.yaml")).unwrap();
    let machine: Value = serde_saphyr::from_str(written.split("\n---\n").next().unwrap()).unwrap();
    let cached = json!({"endpoints": [CACHE]});
    let plain = json!({"endpoints": [CACHE, "http://lab:5000"], "skipFallback": true});
    assert_eq!(
        machine["machine"]["registries"]["mirrors"],
        json!({"*": cached, "docker.io": cached, "lab:5000": plain})
    );
}

#[tokio::test]
#[ignore = "needs kind"]
async fn kind_decodes_the_cluster() {
    let kind = Program::find("kind");
    write_files("kind", &kind);
    let without_engine = kind.home().display().to_string();
    let kind = kind.environment("PATH", without_engine);
    let stopped = kind.refused("create cluster --config kind.yaml").await;
    assert!(stopped.contains("failed to get docker info"), "{stopped}");
    replace_in(&kind, "kind.yaml", "extraMounts", "mounts");
    let misspelt = kind.refused("create cluster --config kind.yaml").await;
    assert!(misspelt.contains("unable to decode config"), "{misspelt}");
}

#[tokio::test]
#[ignore = "needs docker-buildx"]
async fn buildx_parses_the_settings_of_buildkit() {
    const FILE: &str = "etc/buildkit/buildkitd.toml";
    let buildx = Program::find("docker-buildx");
    write_files("buildkit", &buildx);
    let without_engine = format!("unix://{}/absent", buildx.home().display());
    let buildx = buildx.environment("DOCKER_HOST", without_engine);
    let create = format!("create --driver docker-container --buildkitd-config {FILE}");
    let stopped = buildx.refused(&create).await;
    assert!(stopped.contains("failed to initialize builder"), "{stopped}");
    // It ignores unknown keys, so a value of another type shows that it knows one.
    for (old, new) in [("mirrors = [\"cache:8080\"]", "mirrors = 1"), ("http = true", "http = []")]
    {
        replace_in(&buildx, FILE, old, new);
        let mistyped = buildx.refused(&create).await;
        assert!(mistyped.contains("failed to parse config"), "{new}: {mistyped}");
        replace_in(&buildx, FILE, new, old);
    }
}
