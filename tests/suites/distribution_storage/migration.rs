//! `zot migrate` in two passes beside a running Distribution: in place, and over HTTP.

use std::fs;

use serde_json::{Value, json};
use zot_services::{DockerRegistry, docker_registry::DistributionRelease};
use zot_tests::{Client, Sandbox, distribution_tree::TreeBuilder, sandbox};

use super::{assert_image, large, report};
use crate::command::seen_on_a_terminal;

/// Starts Distribution in the root directory of a registry, with a first set of images.
async fn start_old(zot: &Sandbox) -> (DockerRegistry, Client) {
    let driver = json!({"filesystem": {"rootdirectory": zot.root()}});
    let old = DockerRegistry::serve(DistributionRelease::V2, driver).await;
    let client = Client::new(&old.url());
    for (name, tag, seed) in
        [("app", "latest", 1), ("app", "doomed", 2), ("app", "ours", 3), ("other", "v1", 1)]
    {
        client.push_image(name, tag, &large(seed)).await;
    }
    (old, client)
}

fn numbers<const N: usize>(report: &Value, keys: [&str; N]) -> [u64; N] {
    keys.map(|key| report[key].as_u64().unwrap())
}

#[tokio::test]
#[ignore = "needs Distribution"]
async fn the_second_pass_adopts_what_distribution_has_changed() {
    let mut zot = Sandbox::builder().prepare();
    let (old, client) = start_old(&zot).await;
    let keys = ["addedTags", "addedManifests", "addedBlobs", "deleted", "equalTags"];
    assert_eq!(
        numbers(&report(zot.run_with("migrate", &["--dry-run", "--json"])), keys),
        [4, 4, 8, 0, 0]
    );
    assert_eq!(numbers(&report(zot.run_with("migrate", &["--json"])), keys), [4, 4, 8, 0, 4]);

    client.push_image("app", "latest", &large(4)).await;
    client.delete(&format!("/v2/app/manifests/{}", large(2).digest())).await.expect(202);
    fs::remove_dir_all(zot.root().join("docker/registry/v2/repositories/other")).unwrap();
    let second = zot.run("migrate");
    let expected = "deleted 4 tags and manifests that the source has deleted\ncomparison: 2 tags and 3 digests are equal, 0 different, 0 failed\n";
    assert!(second.code == Some(0) && second.stdout.ends_with(expected), "{second:?}");

    // The first start makes a pass of its own.
    client.push_image("app", "last", &large(5)).await;
    drop(old);
    zot.restart().await;
    let client = zot.client();
    assert_eq!(client.tags("app").await, ["last", "latest", "ours"]);
    assert_image(&client, "app", "latest", &large(4)).await;
    assert_image(&client, "app", &large(1).digest(), &large(1)).await;
    client.get_manifest("other", "v1").await.expect(404);
}

#[test]
fn with_the_configuration_of_distribution_the_equivalent_one_is_printed() {
    let directory = tempfile::tempdir().unwrap();
    let (root, file) = (directory.path().join("data"), directory.path().join("config.yml"));
    TreeBuilder::new(&root).image("app", "v1", &large(1));
    let storage = json!({"filesystem": {"rootdirectory": root}});
    fs::write(&file, format!("version: 0.1\nstorage: {storage}\nhttp: {{addr: ':5000'}}\n"))
        .unwrap();
    let migrated = report(sandbox::run(&["migrate", file.to_str().unwrap(), "--json"]));
    assert_eq!(migrated["equalTags"], 1);
    assert_eq!(migrated["configuration"]["storage"]["rootDirectory"], json!(root));
}

#[test]
#[ignore = "needs script"]
fn a_terminal_shows_a_progress_bar_and_then_only_the_report() {
    const ERASE_LINE: &str = "\x1b[2K";
    let zot = Sandbox::builder().prepare();
    for name in ["one", "other"] {
        TreeBuilder::new(zot.root()).image(name, "v1", &large(1));
    }
    let piped = zot.run_with("migrate", &["--dry-run"]);
    assert!(piped.code == Some(0) && !piped.stderr.contains(ERASE_LINE), "{piped:?}");
    let file = zot.config_file();
    let arguments = ["migrate", file.to_str().unwrap(), "--dry-run"];
    let seen = seen_on_a_terminal(&arguments);
    let (frames, rest) = seen.rsplit_once(ERASE_LINE).unwrap_or_else(|| panic!("{seen:?}"));
    assert!(rest.ends_with(&piped.stdout) && !rest.contains(" left"), "{seen:?}");
    let is_partly_filled = |frame: &str| {
        ["█", "░", " % reading Distribution's storage, ", " left"]
            .iter()
            .all(|it| frame.contains(it))
    };
    assert!(frames.contains("listing Distribution's repositories"), "{seen:?}");
    assert!(frames.split(ERASE_LINE).any(is_partly_filled), "{seen:?}");
}

#[tokio::test]
#[ignore = "needs Distribution"]
async fn a_copy_over_http_follows_the_source_and_leaves_changes_here_alone() {
    let (source, zot) = (Sandbox::builder().prepare(), Sandbox::start().await);
    let (old, there) = start_old(&source).await;
    let (url, here, list) = (old.url(), zot.client(), zot.directory().join("digests"));
    let run =
        |more: &[&str]| zot.run_with("migrate", &[&["--from", &url, "--json"], more].concat());
    let keys = ["addedTags", "addedManifests", "addedBlobs", "equalTags"];
    assert_eq!(numbers(&report(run(&["--dry-run"])), keys), [4, 4, 8, 0]);
    assert!(here.catalog().await.is_empty());
    assert_eq!(numbers(&report(run(&[])), keys), [4, 4, 8, 4]);

    here.push_image("app", "ours", &large(6)).await;
    here.delete("/v2/app/manifests/doomed").await.expect(202);
    there.push_image("app", "latest", &large(4)).await;
    there.push_image("app", &large(5).digest(), &large(5)).await;
    fs::write(&list, format!("app@{}\n", large(5).digest())).unwrap();
    let second = report(run(&["--digests", list.to_str().unwrap()]));
    assert_eq!(numbers(&second, keys), [1, 2, 4, 2]);
    assert_eq!(second["findingCounts"], json!({"changed-here": 1, "deleted-here": 1}));
    assert_eq!(here.tags("app").await, ["latest", "ours"]);
    for (reference, seed) in [("latest", 4), ("ours", 6), (large(5).digest().as_str(), 5)] {
        assert_image(&here, "app", reference, &large(seed)).await;
    }
    let plan = zot.run_with("retention plan", &["--json"]).stdout;
    assert!(plan.contains("imported by digest"), "{plan}");

    assert_eq!(run(&["--repository", "misspelt"]).code, Some(1));
    fs::write(&list, format!("app@{}\n", large(7).digest())).unwrap();
    let failed = run(&["--repository", "other", "--digests", list.to_str().unwrap()]);
    assert!(failed.code == Some(1) && failed.stdout.contains(&large(7).digest()), "{failed:?}");
}
