//! The contract of every feature that moves images: the destination gets every byte of every odd
//! image. `tidy/movers.rs` fails for a mover that is not in the table here.

pub(crate) mod odd_images;

use std::fs;

use futures::future::join_all;
use serde_json::{Value, json};
use zot_tests::{
    Client, Sandbox,
    distribution_tree::TreeBuilder,
    shapes::{Registry, Settings, Shape},
    wait,
};

use self::odd_images::{OddRepository, absent_manifest, odd_repositories};
use crate::replication::{TestSite, pair};

/// Declares each mover: the function that tests it, the shapes in which it runs, and the sources
/// that use `zot-graph` for it.
macro_rules! movers {
    ($($mover:ident in [$($test:ident: $shape:ident),+] is $sources:expr;)+) => {
        /// The beginnings of the paths of all movers' sources.
        pub(crate) const MOVER_SOURCES: &[&[&str]] = &[$(&$sources),+];

        $(mod $mover {
            $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $test() {
                super::$mover(super::Shape::$shape, super::odd_repositories()).await;
            })+
        })+
    };
}

movers! {
    site in [all_in_one: AllInOne, cluster: Cluster] is [
        "node/transfer/replication/src/at_once.rs",
        "node/transfer/replication/src/content.rs",
        "node/transfer/replication/src/registry.rs",
    ];
    target in [all_in_one: AllInOne, cluster: Cluster] is ["node/transfer/replication/src/push_target/"];
    scheduled_sync in [all_in_one: AllInOne, cluster: Cluster] is ["node/transfer/sync/src/copying/"];
    on_demand_cache in [all_in_one: AllInOne, cluster: Cluster] is ["node/transfer/sync/src/images/storing.rs"];
    export_and_import in [all_in_one: AllInOne, cluster: Cluster] is ["node/transfer/archive/"];
    migration in [all_in_one: AllInOne, cluster: Cluster] is ["node/transfer/migration/"];
    // These work on one store, below everything in which the shapes differ.
    backup_and_restore in [all_in_one: AllInOne] is ["node/transfer/backup/"];
    adoption in [all_in_one: AllInOne] is ["node/transfer/adoption/"];
    rebuild in [all_in_one: AllInOne] is ["node/storage/src/image_layouts/rebuild/"];
}

async fn site(shape: Shape, images: Vec<OddRepository>) {
    let (mut west, mut east) =
        (TestSite::prepare("west", Shape::AllInOne).await, TestSite::prepare("east", shape).await);
    pair(&mut west, &mut east, json!({"pullAtOnce": "never"})).await;
    push(&west.client(), &images).await;
    wait_until_complete(&east.client(), &images).await;
    wait_until_omission_is_logged(|| east.logs()).await;
}

async fn target(shape: Shape, images: Vec<OddRepository>) {
    let destination = Sandbox::start().await;
    let targets = json!([{"name": "target", "url": destination.url()}]);
    let source = start(shape, "/extensions/replication/targets", targets).await;
    push(&source.client(), &images).await;
    wait_until_complete(&destination.client(), &images).await;
    wait_until_omission_is_logged(|| source.logs()).await;
}

async fn scheduled_sync(shape: Shape, mut images: Vec<OddRepository>) {
    // The distribution API cannot list untagged images.
    images.retain(OddRepository::has_tags);
    let upstream = filled(&images).await;
    // One sync must be enough. But a node may start its first one before it owns any repository.
    let interval = if shape == Shape::AllInOne { "1h" } else { "2s" };
    let registry =
        json!({"urls": [upstream.url()], "pollInterval": interval, "content": [{"prefix": "**"}]});
    let mirror = start(shape, "/extensions/sync/registries", json!([registry])).await;
    wait_until_complete(&mirror.client(), &images).await;
    wait_until_omission_is_logged(|| mirror.logs()).await;
}

async fn on_demand_cache(shape: Shape, images: Vec<OddRepository>) {
    let mut upstream = filled(&images).await;
    let registry = json!({"urls": [upstream.url()], "onDemand": true});
    let cache = start(shape, "/extensions/sync/registries", json!([registry])).await;
    assert_complete(&cache.client(), &images).await;
    for image in &images {
        for manifest in &image.manifests {
            let line = format!("copied {} of {} from", manifest.digest, image.name);
            wait::until(&line, async || cache.logs().contains(&line)).await;
        }
    }
    upstream.kill9();
    wait_until_complete(&cache.client(), &images).await;
}

async fn export_and_import(shape: Shape, images: Vec<OddRepository>) {
    let (source, destination) =
        tokio::join!(shape.start(Settings::default()), shape.start(Settings::default()));
    push(&source.client(), &images).await;
    let directory = tempfile::tempdir().unwrap();
    let archive = format!("{}/images.tar", directory.path().display());
    run(&source, "export", &["--output", &archive]);
    run(&destination, "import", &[&archive]);
    assert_complete(&destination.client(), &images).await;
}

async fn migration(shape: Shape, images: Vec<OddRepository>) {
    let (source, destination) = tokio::join!(filled(&images), shape.start(Settings::default()));
    let list = source.directory().join("digests");
    let untagged = images.iter().filter(|image| !image.has_tags());
    let lines: Vec<String> =
        untagged.map(|it| format!("{}@{}", it.name, it.manifests[0].digest)).collect();
    fs::write(&list, lines.join("\n")).unwrap();
    let output =
        destination.run("migrate", &["--from", &source.url(), "--digests", list.to_str().unwrap()]);
    assert_eq!(output.code, Some(0), "{output:?}");
    assert_complete(&destination.client(), &images).await;
    wait_until_omission_is_logged(|| output.stdout.clone()).await;
}

async fn adoption(_: Shape, images: Vec<OddRepository>) {
    let mut registry = Sandbox::builder().prepare();
    images.iter().for_each(|image| image.write(&TreeBuilder::new(registry.root())));
    registry.restart().await;
    assert_complete(&registry.client(), &images).await;
}

async fn backup_and_restore(shape: Shape, images: Vec<OddRepository>) {
    let (source, destination) =
        tokio::join!(shape.start(Settings::default()), shape.start(Settings::default()));
    push(&source.client(), &images).await;
    let directory = tempfile::tempdir().unwrap();
    let backups = directory.path().to_str().unwrap();
    run(&source, "backup", &[backups]);
    run(&destination, "restore", &[backups]);
    assert_complete(&destination.client(), &images).await;
}

async fn rebuild(_: Shape, images: Vec<OddRepository>) {
    let mut registry = filled(&images).await;
    assert!(registry.terminate().await.success());
    fs::remove_file(registry.root().join("_zot/metadata.redb")).unwrap();
    assert_eq!(crate::rebuild::rebuild(&registry)["damaged"], 0);
    registry.restart().await;
    assert_complete(&registry.client(), &images).await;
}

async fn start(shape: Shape, setting: &str, value: Value) -> Registry {
    shape.start(Settings::default().set(setting, value)).await
}

/// Starts a registry that has the images.
async fn filled(images: &[OddRepository]) -> Sandbox {
    let registry = Sandbox::start().await;
    push(&registry.client(), images).await;
    registry
}

async fn push(client: &Client, images: &[OddRepository]) {
    join_all(images.iter().map(|image| image.push(client))).await;
}

#[track_caller]
fn run(registry: &Registry, command: &str, arguments: &[&str]) {
    let output = registry.run(command, arguments);
    assert_eq!(output.code, Some(0), "{output:?}");
}

pub(crate) async fn assert_complete(client: &Client, images: &[OddRepository]) {
    let missing = join_all(images.iter().map(|image| image.missing(client))).await.concat();
    assert!(missing.is_empty(), "the destination lacks {missing:#?}");
}

async fn wait_until_complete(client: &Client, images: &[OddRepository]) {
    for image in images {
        if !wait::within(wait::PATIENCE, async || image.missing(client).await.is_empty()).await {
            return assert_complete(client, images).await;
        }
    }
}

/// Waits until a log names the platform that the sparse index lacks.
async fn wait_until_omission_is_logged(logs: impl Fn() -> String) {
    let line =
        format!("did not copy the manifest {}", absent_manifest()["digest"].as_str().unwrap());
    wait::until(&line, async || logs().contains(&line)).await;
}
