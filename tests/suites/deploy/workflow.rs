//! Checks that the workflows pin the code that they run, and keep the signing key away from the
//! rest.

use std::{fs, process::Command};

use serde_json::Value;
use zot_services::needs;

use super::{documents, path, run, text};

fn workflow() -> Value {
    documents(&text("../.github/workflows/release.yml")).remove(0)
}

fn steps(job: &Value) -> impl Iterator<Item = &Value> {
    job["steps"].as_array().unwrap().iter()
}

fn is_hex(text: &str, length: usize) -> bool {
    text.len() == length && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

#[test]
fn actions_are_pinned() {
    let mut jobs =
        vec![documents(&text("../.github/actions/prepare/action.yml"))[0]["runs"].take()];
    for file in fs::read_dir(path("../.github/workflows")).unwrap() {
        let workflow = documents(&fs::read_to_string(file.unwrap().path()).unwrap()).remove(0);
        jobs.extend(workflow["jobs"].as_object().unwrap().values().cloned());
    }
    let actions = jobs.iter().flat_map(steps).filter_map(|step| step["uses"].as_str());
    for action in actions.filter(|action| !action.starts_with("./")) {
        assert!(is_hex(action.rsplit_once('@').unwrap().1, 40), "{action} names no commit");
    }
}

#[test]
fn the_released_trivy_is_pinned() {
    let workflow = workflow();
    let all = workflow["jobs"].as_object().unwrap().values().flat_map(steps);
    let lines = all.filter_map(|step| step["run"].as_str()).flat_map(str::lines);
    let reads_image = lines.map(str::trim).find(|line| line.starts_with("image=")).unwrap();
    let script = format!("{reads_image}; printf %s \"$image\"");
    let image = run(Command::new("sh").args(["-c", &script]).current_dir(path("..")));
    let digest = image.strip_prefix("ghcr.io/aquasecurity/trivy@sha256:");
    assert!(digest.is_some_and(|digest| is_hex(digest, 64)), "{image}");
}

#[test]
fn jobs_with_secrets_or_write_permissions_run_only_pinned_code() {
    let mut workflow = workflow();
    let jobs = workflow["jobs"].take();
    let is_privileged = |part: &Value| {
        part.to_string().contains("secrets.") || part["permissions"].to_string().contains("write")
    };
    assert!(workflow["permissions"].is_object() && !is_privileged(&workflow));
    assert!(is_privileged(&jobs["publish"]) && !is_privileged(&jobs["build"]));
    let allowed = [
        "deploy/release.d/signing-tools ",
        "deploy/sign ",
        "deploy/publish ",
        "cosign public-key ",
        "oras login ",
        "candidate=",
        "gh release create ",
    ];
    for (name, job) in jobs.as_object().unwrap().iter().filter(|(_, job)| is_privileged(job)) {
        assert!(job["container"].is_null() && job["services"].is_null(), "{name}");
        for step in steps(job) {
            let action = step["uses"].as_str();
            assert!(action.is_none_or(|action| action.starts_with("actions/")), "{name}: {step}");
            for line in step["run"].as_str().unwrap_or_default().replace("\\\n", "").lines() {
                assert!(allowed.iter().any(|start| line.starts_with(start)), "{name}: {line}");
            }
        }
    }
}

/// Returns the conda packages that `signing-tools` pins by checksum.
fn signing_packages() -> Vec<String> {
    let script = text("release.d/signing-tools");
    let pins = script.lines().filter_map(|line| line.split_once(' '));
    let pins = pins.filter(|(checksum, _)| is_hex(checksum, 64));
    pins.map(|(_, rest)| rest.split(' ').next().unwrap().to_owned()).collect()
}

#[test]
fn signing_tools_have_the_tested_versions() {
    let (packages, tools) = (signing_packages(), text("release.d/tools.yml"));
    assert_eq!(packages.len(), 3);
    for package in &packages {
        let (name, version) = package.rsplit_once('-').unwrap().0.rsplit_once('-').unwrap();
        assert!(tools.contains(&format!("- {name}={version}\n")), "{package} is not in tools.yml");
    }
}

#[test]
#[ignore = "needs curl, unzip and zstd"]
fn a_signing_tool_with_another_checksum_is_rejected() {
    for program in ["curl", "unzip", "zstd"] {
        needs::program(program);
    }
    let packages = signing_packages();
    let mirror = tempfile::tempdir().unwrap();
    fs::create_dir(mirror.path().join("linux-64")).unwrap();
    fs::write(mirror.path().join(format!("linux-64/{}.conda", packages[0])), "replaced").unwrap();
    let output = Command::new(path("release.d/signing-tools"))
        .arg(mirror.path().join("tools"))
        .env("CONDA_FORGE_URL", format!("file://{}", mirror.path().display()))
        .output()
        .unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("the pinned checksum"), "{error}");
}
