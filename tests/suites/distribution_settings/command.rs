//! The command line, refusals, and the variables beside a configuration of zot.

use std::process::Command;

use zot_tests::{Image, PASSWORDS, Sandbox, digest_of, wait};

use super::{Deployment, Product};

/// Runs a command to its end. Returns whether it succeeded, and all its output.
fn run(command: &mut Command) -> (bool, String) {
    let output = command.output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[tokio::test]
async fn neither_an_old_cron_job_nor_garbage_collection_removes_untagged_images() {
    let mut registry = Deployment::new(Product::Ours);
    let config = registry.path("config.yml");
    let own = "{storage: {gcDelay: 2s, gcInterval: 1s, retention: {holdFor: 0s, policies: [{repositories: [ci]}]}}}";
    let mut command = registry.command(&[("CONFIGURATION_PATH", &config), ("ZOT", own)]);
    command.arg("serve");
    let client = registry.spawn(command).await;
    let image = Image::small(1);
    for name in ["pinned", "ci"] {
        client.push_despite_gc(name, "latest", &image).await;
        client.push_despite_gc(name, "latest", &Image::small(2)).await;
    }
    for flags in [&["--delete-untagged=true"][..], &["-m", "--dry-run"], &["-dm"]] {
        let (succeeded, said) =
            run(registry.command(&[]).arg("garbage-collect").args(flags).arg(&config));
        assert!(succeeded && said.contains("Nothing was removed"), "{flags:?}: {said}");
    }
    let (succeeded, said) = run(registry.command(&[]).args(["garbage-collect", "-qm", &config]));
    assert!(succeeded && said.starts_with("warning: --delete-untagged has no effect"), "{said}");
    // A request for the manifest would keep it.
    let layer = digest_of(&image.layers[0]);
    let is_collected = async || client.get_blob("ci", &layer).await.status == 404;
    wait::until("the policy of the section `zot` applies", is_collected).await;
    client.get_manifest("pinned", &image.digest()).await.expect(200);
}

#[test]
fn settings_that_cannot_be_honoured_stop_the_start_by_name() {
    let registry = Deployment::new(Product::Ours);
    for (name, value) in [
        ("AUTH_SILLY_REALM", "silly"),
        ("HTTP_TLS_LETSENCRYPT_CACHEFILE", "/cache"),
        ("HTTP_TLS_KEY", "/certs/domain.key"),
        ("STORAGE_SWIFT_CONTAINER", "images"),
    ] {
        let mut command = registry.command(&[(name, value)]);
        let (succeeded, said) = run(command.arg("serve").arg(registry.path("config.yml")));
        assert!(!succeeded && said.contains(&format!("REGISTRY_{name}")), "{name}: {said}");
    }
    let (succeeded, said) = run(registry.command(&[]).arg("sreve"));
    assert!(!succeeded && said.contains("`sreve` is neither `serve`"), "{said}");
    assert_eq!(run(registry.command(&[]).args(["echo", "-n", "a b"])), (true, "a b".to_owned()));
}

#[test]
fn the_version_is_plain_text_and_the_entry_point_keeps_variables_with_hyphens() {
    let registry = Deployment::new(Product::Ours);
    let (succeeded, said) = run(registry.command(&[]).arg("--version"));
    assert!(succeeded && said.starts_with("registry zot "), "{said}");
    // The kernel passes the argument of the first line, the script, and the script's arguments.
    let script = include_str!("../../../deploy/distribution/entrypoint.sh");
    let flag = script.lines().next().unwrap().strip_prefix("#!/bin/registry ").unwrap();
    let mut command = registry.command(&[("HTTP_HEADERS_X-Name", "[a]")]);
    let (succeeded, said) = run(command.args([flag, "/entrypoint.sh", "env"]));
    assert!(succeeded && said.contains("REGISTRY_HTTP_HEADERS_X-Name=[a]"));
}

#[tokio::test]
async fn beside_a_configuration_of_zot_the_variables_only_cause_a_warning() {
    let sandbox = Sandbox::builder()
        .environment("REGISTRY_AUTH_HTPASSWD_PATH", PASSWORDS)
        .environment("REGISTRY_SERVICE_HOST", "127.0.0.1")
        .start()
        .await;
    sandbox.client().start_upload("app").await;
    let is_named = async || sandbox.logs().text().contains("REGISTRY_AUTH_HTPASSWD_PATH");
    wait::until("a warning names the variable", is_named).await;
    assert!(!sandbox.logs().text().contains("REGISTRY_SERVICE_HOST"));
}
