//! Distribution 2.8 and 3 fill a directory or bucket, this registry adopts it, and both take turns.

use serde_json::{Value, json};
use zot_services::{DockerRegistry, docker_registry::DistributionRelease};
use zot_tests::{Client, Cluster, Image, Sandbox, cluster::Services, digest_of, wait};

use super::{RELEASE, assert_image, files, get_manifest, large, report};
use crate::movers::{
    assert_complete,
    odd_images::{OddRepository, odd_repositories},
};

/// The storage of one Distribution, and its content.
struct OldStorage {
    release: DistributionRelease,
    /// The section of its driver.
    driver: Value,
    images: Vec<OddRepository>,
}

/// The images of the repository `app`.
const FORMER: u64 = 1;
const LATEST: u64 = 2;
const DELETED_THERE: u64 = 3;
const DELETED_HERE: u64 = 4;

impl OldStorage {
    async fn fill(release: DistributionRelease, driver: Value) -> Self {
        let mut old = Self { release, driver, images: Vec::new() };
        let (_running, client) = old.start().await;
        for image in odd_repositories() {
            if image.push_to_distribution(&client).await {
                old.images.push(image);
            }
        }
        let names: Vec<&str> = old.images.iter().map(|image| image.name).collect();
        assert!(names.len() >= 12, "Distribution accepts only {names:?}");
        for (tag, seed) in
            [("latest", FORMER), ("latest", LATEST), ("gone", DELETED_THERE), ("old", DELETED_HERE)]
        {
            client.push_image("app", tag, &large(seed)).await;
        }
        client.push_image("app", "moved", &large(LATEST)).await;
        client.push_image("app/nested", "v1", &large(LATEST)).await;
        delete(&client, DELETED_THERE).await;
        old
    }

    async fn start(&self) -> (DockerRegistry, Client) {
        let running = DockerRegistry::serve(self.release, self.driver.clone()).await;
        let client = Client::new(&running.url());
        (running, client)
    }

    async fn assert_adopted(&self, client: &Client) {
        assert_complete(client, &self.images).await;
        assert_image(client, "app", "latest", &large(LATEST)).await;
        assert_image(client, "app/nested", "v1", &large(LATEST)).await;
        assert_image(client, "app", &large(FORMER).digest(), &large(FORMER)).await;
        for reference in ["gone", &large(DELETED_THERE).digest()] {
            client.get_manifest("app", reference).await.expect(404);
        }
    }

    /// Starts Distribution again, which has all that it had, and pushes another image.
    async fn go_back(&self) {
        let (_running, client) = self.start().await;
        for image in &self.images {
            assert!(image.is_served_by_distribution(&client).await, "{}", image.name);
        }
        assert_image(&client, "app", "old", &large(DELETED_HERE)).await;
        assert_image(&client, "app", "moved", &large(LATEST)).await;
        client.push_image("app", "later", &large(5)).await;
    }
}

async fn delete(client: &Client, seed: u64) {
    client.delete(&format!("/v2/app/manifests/{}", large(seed).digest())).await.expect(202);
}

fn layer_of(seed: u64) -> String {
    large(seed).blobs().max_by_key(|blob| blob.len()).map(digest_of).unwrap()
}

/// Deletes one image and moves one tag, and waits until garbage collection has removed the image.
async fn change(client: &Client) {
    client.push_despite_gc("app", "moved", &Image::small(9)).await;
    delete(client, DELETED_HERE).await;
    let layer = layer_of(DELETED_HERE);
    wait::until("the layer is removed", async || {
        client.get_blob("app", &layer).await.status == 404
    })
    .await;
}

async fn assert_changes_stand(client: &Client) {
    assert_image(client, "app", "moved", &Image::small(9)).await;
    for reference in ["old", &large(DELETED_HERE).digest()] {
        client.get_manifest("app", reference).await.expect(404);
    }
}

/// Returns Distribution's section for the bucket of one of ours.
fn s3_section(driver: &Value) -> Value {
    let mut section = driver.clone();
    section.as_object_mut().unwrap().remove("name");
    json!({"s3": section})
}

/// Starts the registry, and kills it as soon as it has adopted a part of the images.
async fn kill_during_adoption(zot: &mut Sandbox) {
    zot.spawn();
    let client = zot.client();
    wait::until("a part is adopted", async || {
        let Ok(reply) = client.get("/readyz").try_send().await else { return false };
        let text = reply.text();
        reply.status == 200 || (text.contains("Distribution's") && !text.contains(" 0 % done"))
    })
    .await;
    zot.kill9();
}

async fn rebuild(zot: &mut Sandbox) {
    assert!(zot.terminate().await.success());
    assert_eq!(crate::rebuild::rebuild(zot)["damaged"], 0);
    zot.restart().await;
}

async fn take_turns(release: DistributionRelease, is_in_bucket: bool) {
    let mut builder =
        Sandbox::builder().set("/storage/gcDelay", "2s").set("/storage/gcInterval", "500ms");
    let mut driver = json!({"filesystem": {"rootdirectory": builder.directory().join("root")}});
    if is_in_bucket {
        let ours = Services::shared().await.endpoints().storage_driver();
        driver = s3_section(&ours);
        builder = builder.set("/storage/storageDriver", ours).set("/storage/remoteCache", false);
    }
    let mut zot = builder.prepare();
    let (old, tree) = (OldStorage::fill(release, driver).await, zot.root().join("docker"));
    let before = files(&tree);
    kill_during_adoption(&mut zot).await;
    zot.restart().await;
    change(&zot.client()).await;
    old.assert_adopted(&zot.client()).await;
    let backups = tempfile::tempdir().unwrap();
    report(zot.run_with("scrub", &["--json"]));
    report(zot.run_with("backup", &[backups.path().to_str().unwrap(), "--json"]));
    let restored = Sandbox::start().await;
    report(restored.run_with("restore", &[backups.path().to_str().unwrap(), "--json"]));
    old.assert_adopted(&restored.client()).await;

    rebuild(&mut zot).await;
    assert_changes_stand(&zot.client()).await;
    assert!(zot.terminate().await.success());
    assert_eq!(files(&tree), before);
    old.go_back().await;
    zot.restart().await;
    let client = zot.client();
    wait::until("the new image is adopted", async || {
        client.get_manifest("app", "later").await.status == 200
    })
    .await;
    assert_changes_stand(&client).await;

    let released = report(zot.run_with("migrate", &RELEASE));
    assert!(released["freedBytes"].as_u64().unwrap() >= 100_000, "{released}");
    assert!(!tree.exists());
    let (_running, emptied) = old.start().await;
    get_manifest(&emptied, "app", "latest").await.expect(404);
    rebuild(&mut zot).await;
    let client = zot.client();
    old.assert_adopted(&client).await;
    assert_image(&client, "app", "later", &large(5)).await;

    report(zot.run_with("migrate", &["--release", "untagged", "--json"]));
    let layer = layer_of(FORMER);
    wait::until("the untagged image is removed", async || {
        client.get_blob("app", &layer).await.status == 404
    })
    .await;
    assert_image(&client, "app", "latest", &large(LATEST)).await;
}

macro_rules! taking_turns {
    ($($test:ident: $release:ident, $is_in_bucket:literal, $reason:literal;)+) => {$(
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        #[ignore = $reason]
        async fn $test() {
            take_turns(DistributionRelease::$release, $is_in_bucket).await;
        }
    )+};
}

taking_turns! {
    release_2_in_a_directory: V2, false, "needs Distribution 2";
    release_2_in_a_bucket: V2, true, "needs Distribution 2, S3, DynamoDB and Redis";
    release_3_in_a_directory: V3, false, "needs Distribution 3";
    release_3_in_a_bucket: V3, true, "needs Distribution 3, S3, DynamoDB and Redis";
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Distribution, S3, DynamoDB and Redis"]
async fn release_2_in_the_bucket_of_a_cluster() {
    let release = DistributionRelease::V2;
    let servers = Services::shared().await.endpoints();
    let driver = servers.storage_driver();
    let old = OldStorage::fill(release, s3_section(&driver)).await;
    let builder = Cluster::builder().shared(&servers).set("/storage/storageDriver", driver);
    let cluster =
        builder.set("/storage/gcDelay", "2s").set("/storage/gcInterval", "500ms").start().await;
    let client = cluster.gateways()[0].client().patient();
    old.assert_adopted(&client).await;
    change(&client).await;
    old.go_back().await;
    let migrated = report(cluster.nodes()[0].run("migrate", &["--json"]));
    assert_eq!(
        migrated["findingCounts"],
        json!({"changed-here": 1, "deleted-here": 2}),
        "{migrated}"
    );
    assert_image(&client, "app", "later", &large(5)).await;
    assert_changes_stand(&client).await;
    let released = report(cluster.nodes()[0].run("migrate", &RELEASE));
    assert!(released["freedBytes"].as_u64().unwrap() >= 50_000, "{released}");
    old.assert_adopted(&client).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Distribution, S3, DynamoDB and Redis"]
async fn a_store_that_an_earlier_release_may_use_is_adopted_only_by_a_running_cluster() {
    let release = DistributionRelease::V2;
    let servers = Services::shared().await.endpoints();
    let driver = servers.storage_driver();
    let builder = Cluster::builder().sized(1, 1).shared(&servers);
    let mut cluster = builder.set("/storage/storageDriver", driver.clone()).start().await;
    cluster.terminate().await;
    let lowered = cluster.nodes()[0].run("downgrade", &[]);
    assert_eq!(lowered.code, Some(0), "{lowered:?}");
    let old = DockerRegistry::serve(release, s3_section(&driver)).await;
    Client::new(&old.url()).push_image("app", "v1", &large(1)).await;

    let refused = cluster.nodes()[0].run("migrate", &[]);
    assert!(refused.code == Some(1) && refused.stderr.contains("upgrade all nodes"), "{refused:?}");
    assert_eq!(cluster.nodes()[0].run("downgrade", &[]).stdout, lowered.stdout, "the format stays");
    cluster.start().await;
    let client = cluster.gateways()[0].client().patient();
    wait::until("the image is adopted", async || {
        client.get_manifest("app", "v1").await.status == 200
            && cluster.logs().contains("adopted once all nodes of the cluster run this release")
    })
    .await;
    assert_image(&client, "app", "v1", &large(1)).await;
}
