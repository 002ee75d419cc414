//! A full disk. Pushes get a clear error, no acknowledged change is lost, reads continue, and
//! pushes work again when there is space.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use zot_tests::{Client, Image, Manifest, PASSWORDS, Reply, content::bytes, digest_of, wait};

use crate::{
    disk::{Disk, Frozen, PLAIN},
    layouts,
    load::{AfterFailure, Load, offset},
    model::{Fact, Model, check, nothing_wrong_is_served, push_to_every_repository},
    rounds::Rounds,
};

/// The number of reads while the disk is full.
const READS: usize = 100;
const DISK_MEBIBYTES: u64 = 128;
/// The size of a layer that is worth deleting.
const LAYER_BYTES: usize = 10 << 20;
/// The most small pushes before the metadata needs more space.
const PUSHES_MAX: u64 = 4000;

/// Fails the test unless the reply says that storage is unavailable, and when to try again.
#[track_caller]
pub(crate) fn expect_unavailable(reply: Reply) {
    let reply = reply.expect_error(503, "UNAVAILABLE");
    assert!(
        reply.header("retry-after").parse::<u64>().is_ok_and(|seconds| seconds > 0),
        "{:?}",
        reply.headers
    );
}

/// Waits until the registry accepts pushes again, without a restart.
pub(crate) async fn until_pushes_work(client: &Client) {
    let mut seed = 1 << 40;
    let works = async || {
        seed += 1;
        let image = Image::small(seed);
        let digest = digest_of(&image.config);
        let call = client.post(&format!("/v2/probe/blobs/uploads/?digest={digest}"));
        call.header("content-type", "application/octet-stream").body(image.config).await.status
            == 201
    };
    wait::until("pushes work again", works).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn a_disk_that_fills_up_again_and_again_loses_nothing_and_needs_no_restart() {
    let rounds = Rounds::of("disk full under load", 10);
    let disk = Disk::new(DISK_MEBIBYTES, PLAIN);
    let mut sandbox = disk.sandbox().start().await;
    let load = Load::new(&rounds.random);
    let model = load.model.clone();
    let running = load.start(&sandbox.url());
    let mut unreadable = 0;
    for _ in 0..rounds.count {
        // The fault may come at any time, so there is no condition to wait for.
        tokio::time::sleep(rounds.random.milliseconds(50..400)).await;
        disk.fill(rounds.random.within(0..300_000));
        let before = model.refusals();
        wait::until("a push is refused", async || model.refusals() > before).await;
        // Reads continue. A read may only fail in the moment in which the registry reopens the
        // metadata.
        unreadable += nothing_wrong_is_served(&model, &sandbox.client(), READS).await;
        disk.free();
        until_pushes_work(&sandbox.client()).await;
    }
    let mut load = running.stopped().await;
    let client = sandbox.client();
    load.resume_uploads(&client, AfterFailure::Kept).await;
    let checked = check(&model, &client).await;
    push_to_every_repository(&model, &client, rounds.random.next()).await;
    layouts::catch_up(&model, sandbox.root()).await;
    sandbox.restart().await;
    assert_eq!(
        layouts::leftovers(sandbox.root()),
        [""; 0],
        "files of uploads that were not reclaimed"
    );
    check(&model, &sandbox.client()).await;
    let (acknowledged, refused) = (model.acknowledged(), model.refusals());
    println!(
        "{} fillings, {acknowledged} acknowledged, {refused} refused, {unreadable} reads refused, {checked:?}",
        rounds.count
    );
}

#[tokio::test]
#[ignore = "needs root"]
async fn an_upload_that_fills_the_disk_goes_on_where_it_was_when_there_is_space() {
    let disk = Disk::new(DISK_MEBIBYTES, PLAIN);
    let sandbox = disk.sandbox().start().await;
    let client = sandbox.client();
    // The first part is in memory or on the disk. The second part has no space, or space for some
    // of it.
    for (seed, first, left) in
        [(1, 5_000, 0), (2, 5_000, 1 << 20), (3, 1 << 20, 0), (4, 1 << 20, 3 << 20)]
    {
        let content = bytes(seed, 12 << 20);
        let (first, rest) = content.split_at(first);
        let upload = client.start_upload("a").await;
        client.append(&upload, 0, first).await.expect(202);
        disk.fill(left);
        expect_unavailable(client.append(&upload, first.len(), rest).await);
        // The registry does not read the rest of a refused body, so the connection cannot be used
        // again.
        let client = sandbox.client();
        assert_eq!(offset(&client.get(&upload).await.expect(204)), first.len());
        disk.free();
        client.append(&upload, first.len(), rest).await.expect(202);
        let digest = digest_of(&content);
        client.finish_upload(&upload, &digest, b"").await.expect(201);
        let served = client.get_blob("a", &digest).await.expect(200).body;
        assert!(served == content, "the blob is not what was sent");
        client.delete(&format!("/v2/a/blobs/{digest}")).await.expect(202);
    }
}

/// Pushes small blobs, which are stored with the metadata, until one is refused. Returns the
/// acknowledged ones.
async fn push_until_refused(client: &Client, repository: &str) -> Vec<String> {
    let mut pushed = Vec::new();
    for seed in 0..PUSHES_MAX {
        let blob = bytes(seed, 15_000);
        let digest = digest_of(&blob);
        let call = client.post(&format!("/v2/{repository}/blobs/uploads/?digest={digest}"));
        let reply = call.header("content-type", "application/octet-stream").body(blob).await;
        if reply.status != 201 {
            expect_unavailable(reply);
            return pushed;
        }
        pushed.push(digest);
    }
    panic!("a full disk took {PUSHES_MAX} pushes");
}

async fn expect_readable(client: &Client, repository: &str, blobs: &[String]) {
    for digest in blobs {
        let reply = client.get_blob(repository, digest).await.expect(200);
        assert_eq!(digest_of(&reply.body), *digest);
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn metadata_that_finds_no_space_refuses_the_push_and_stays_readable() {
    let disk = Disk::new(DISK_MEBIBYTES, PLAIN);
    let mut sandbox = disk.sandbox().start().await;
    let client = sandbox.client();
    let image = Image::small(1);
    client.push_image("a", "v1", &image).await;
    disk.fill(0);
    let pushed = push_until_refused(&client, "a").await;
    // Reads continue even if many more pushes are refused.
    for _ in 0..10 {
        push_until_refused(&client, "b").await;
        client.get_manifest("a", "v1").await.expect(200);
    }
    expect_readable(&client, "a", &pushed).await;
    disk.free();
    until_pushes_work(&client).await;
    client.push_image("a", "v2", &Image::small(2)).await;
    sandbox.restart().await;
    let client = sandbox.client();
    expect_readable(&client, "a", &pushed).await;
    assert_eq!(client.tags("a").await, ["v1", "v2"]);
}

/// Returns an image whose manifest is too large to be stored with the metadata.
fn image_with_large_manifest() -> Image {
    let mut image = Image::small(3);
    let mut manifest: serde_json::Value =
        serde_json::from_slice(&image.manifest.bytes).expect("a manifest");
    manifest["annotations"] = serde_json::json!({"org.example.padding": "x".repeat(100_000)});
    image.manifest = Manifest::new(&manifest);
    image
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_manifest_that_finds_no_space_is_refused_and_can_be_pushed_again() {
    let disk = Disk::new(DISK_MEBIBYTES, PLAIN);
    let sandbox = disk.sandbox().start().await;
    let (client, image) = (sandbox.client(), image_with_large_manifest());
    for blob in image.blobs() {
        client.push_blob("a", blob).await;
    }
    disk.fill(0);
    expect_unavailable(client.put_manifest("a", "v1", &image.manifest).await);
    client.get_manifest("a", "v1").await.expect(404);
    disk.free();
    until_pushes_work(&client).await;
    client.put_manifest("a", "v1", &image.manifest).await.expect(201);
    assert_eq!(client.get_manifest("a", "v1").await.expect(200).body, image.manifest.bytes);
}

#[tokio::test]
#[ignore = "needs root"]
async fn image_layouts_that_find_no_space_catch_up_when_there_is_some() {
    let disk = Disk::new(DISK_MEBIBYTES, PLAIN);
    let sandbox = disk.sandbox().start().await;
    let (client, model) = (sandbox.client(), Model::default());
    push(&client, &model, 0).await;
    layouts::catch_up(&model, sandbox.root()).await;
    // The projector cannot write the layout before the disk is full.
    let frozen = Frozen::new(&sandbox.root().join("full"));
    for seed in 1..20 {
        push(&client, &model, seed).await;
    }
    disk.fill(0);
    drop(frozen);
    let failed = |line: &str| {
        line.contains("could not update image layouts") && line.contains("No space left")
    };
    wait::until("the projector finds no space", async || sandbox.logs().text().lines().any(failed))
        .await;
    check(&model, &client).await;
    disk.free();
    until_pushes_work(&client).await;
    layouts::catch_up(&model, sandbox.root()).await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn deletions_on_a_disk_without_any_space_make_room_for_pushes() {
    let disk = Disk::new(DISK_MEBIBYTES, PLAIN);
    let mut sandbox = disk.sandbox().start().await;
    let client = sandbox.client();
    let images = [1, 2, 3].map(|seed| Image::with_layers(seed, vec![bytes(seed, LAYER_BYTES)]));
    for (number, image) in images.iter().enumerate() {
        client.push_image("a", &format!("v{number}"), image).await;
    }
    disk.fill(0);
    push_until_refused(&client, "b").await;
    // An administrator who restarts the registry first is no worse off.
    let gc_delay = Duration::from_secs(1);
    sandbox.set("/storage/gcDelay", format!("{gc_delay:?}"));
    sandbox.set("/storage/gcInterval", "1s");
    sandbox.restart().await;
    let client = sandbox.client();
    push_until_refused(&client, "b").await;
    let freed_from = Instant::now() + gc_delay;
    for (number, image) in images.iter().enumerate() {
        // Later pushes would use up the space that garbage collection frees.
        timeout_at(freed_from, push_until_refused(&client, "b")).await.ok();
        let untagged_at = Instant::now();
        client.delete(&format!("/v2/a/manifests/v{number}")).await.expect(202);
        let deleted = client.delete(&format!("/v2/a/manifests/{}", image.digest())).await;
        let is_collected = deleted.status == 404 && untagged_at.elapsed() >= gc_delay;
        assert!(deleted.status == 202 || is_collected, "{} {}", deleted.status, deleted.text());
    }
    assert_eq!(
        client.get("/v2/a/tags/list").await.json()["tags"].as_array().map_or(0, Vec::len),
        0
    );
    // Other programs have filled the disk, so all space comes from the deleted images.
    let mut seed = 100;
    wait::until("a large image can be pushed", async || {
        // The registry closes the connection of a refused upload.
        let client = sandbox.client();
        seed += 1;
        let layer = bytes(seed, LAYER_BYTES);
        let upload = client.start_upload("c").await;
        let finished = client.finish_upload(&upload, &digest_of(&layer), &layer).try_send().await;
        finished.is_ok_and(|reply| reply.status == 201)
    })
    .await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_refused_upload_does_not_keep_the_space_that_the_reserve_lacks() {
    let disk = Disk::new(DISK_MEBIBYTES, PLAIN);
    let mut sandbox = disk.sandbox().start().await;
    assert_eq!(sandbox.terminate().await.code(), Some(0));
    // As after deletions that have used all of it.
    std::fs::write(sandbox.root().join("_zot/metadata.redb.reserve"), "").unwrap();
    let layer = bytes(1, 2 * LAYER_BYTES);
    disk.fill(layer.len() as u64 + (2 << 20));
    sandbox.restart().await;
    let client = sandbox.client();
    let upload = client.start_upload("a").await;
    let finished = client.finish_upload(&upload, &digest_of(&layer), &layer).try_send().await;
    // The registry may close the connection before the client has sent everything.
    finished.into_iter().for_each(expect_unavailable);
    until_pushes_work(&sandbox.client()).await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_rebuild_that_finds_no_space_keeps_the_records_of_users() {
    let disk = Disk::new(DISK_MEBIBYTES, PLAIN);
    let mut sandbox = disk
        .sandbox()
        .set("/http/auth/htpasswd/path", PASSWORDS)
        .set("/http/auth/apikey", true)
        .start()
        .await;
    let made = sandbox
        .client()
        .post("/zot/auth/apikey")
        .basic("alice", "secret")
        .body("{}")
        .await
        .expect(201)
        .json();
    assert_eq!(sandbox.terminate().await.code(), Some(0));
    disk.fill(0);
    let rebuilt = sandbox.run("rebuild");
    assert_eq!(rebuilt.code, Some(1), "{rebuilt:?}");
    disk.free();
    sandbox.restart().await;
    sandbox.client().get("/v2/").basic("alice", made["apiKey"].as_str().unwrap()).await.expect(200);
}

/// Pushes an image to its own repository.
async fn push(client: &Client, model: &Model, seed: u64) {
    let (image, repository) = (Image::small(seed), format!("full/{seed}"));
    let digest = image.digest();
    let pending = model.begin(
        [Fact::manifest(&repository, &digest), Fact::tag(&repository, "v")]
            .map(|fact| (fact, Some(digest.clone()))),
    );
    client.push_image(&repository, "v", &image).await;
    pending.acknowledged();
}
