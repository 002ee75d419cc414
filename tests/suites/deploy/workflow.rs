//! Checks that the release workflow keeps the signing key away from code that is not pinned.

use std::{fs, process::Command};

use serde_json::Value;

use super::{documents, find, path, run, text};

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
fn actions_and_trivy_are_pinned() {
    let workflow = workflow();
    let all = || workflow["jobs"].as_object().unwrap().values().flat_map(steps);
    for action in all().filter_map(|step| step["uses"].as_str()) {
        assert!(is_hex(action.rsplit_once('@').unwrap().1, 40), "{action} names no commit");
    }
    let lines = all().filter_map(|step| step["run"].as_str()).flat_map(str::lines);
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

#[test]
fn signing_tools_have_the_tested_versions_and_their_pinned_checksums() {
    let (script, tools) = (text("release.d/signing-tools"), text("release.d/tools.yml"));
    let pins = script.lines().filter_map(|line| line.split_once(' '));
    let pins = pins.filter(|(checksum, _)| is_hex(checksum, 64));
    let packages: Vec<&str> = pins.map(|(_, rest)| rest.split(' ').next().unwrap()).collect();
    assert_eq!(packages.len(), 3);
    for package in &packages {
        let (name, version) = package.rsplit_once('-').unwrap().0.rsplit_once('-').unwrap();
        assert!(tools.contains(&format!("- {name}={version}\n")), "{package} is not in tools.yml");
    }

    let test = "workflow::signing_tools_have_the_tested_versions_and_their_pinned_checksums";
    if ["curl", "unzip", "zstd"].into_iter().any(|program| find(program, test).is_none()) {
        return;
    }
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
