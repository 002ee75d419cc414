//! Backups of a running registry, and what an operator gets back from them.

use std::{
    fs,
    path::Path,
    process::Stdio,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use serde_json::{Value, json};
use zot_services::Redis;
use zot_tests::{
    Client, Cluster, Image, Sandbox,
    cluster::Services,
    content,
    sandbox::{self, Output},
    wait,
};

/// Tags that clients move during a backup.
const MOVING: usize = 16;

/// Reads the result of a command that was run with `--json`.
fn result(output: &Output) -> Vec<Value> {
    assert_eq!(output.code, Some(0), "{output:?}");
    serde_json::from_str(&output.stdout).unwrap()
}

/// Reads the whole image of a tag, and returns its digest.
async fn pull(client: &Client, repository: &str, tag: &str) -> String {
    let reply = client.get_manifest(repository, tag).await.expect(200);
    let manifest = reply.json();
    for blob in manifest["layers"].as_array().unwrap().iter().chain([&manifest["config"]]) {
        client
            .get(&format!("/v2/{repository}/blobs/{}", blob["digest"].as_str().unwrap()))
            .await
            .expect(200);
    }
    reply.header("docker-content-digest").to_owned()
}

/// Moves tags until it is told to stop. Each push moves the next one.
fn move_tags(client: Client, stop: Arc<AtomicBool>) -> tokio::task::JoinHandle<u64> {
    tokio::spawn(async move {
        let mut seed = 1000;
        while !stop.load(Ordering::Relaxed) {
            let image = Image::with_layers(seed, vec![content::bytes(seed, 50_000)]);
            client.push_image("moving", &format!("t{}", seed as usize % MOVING), &image).await;
            seed += 1;
        }
        seed
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_backup_continues_and_has_every_moving_tag() {
    let mut sandbox = Sandbox::start().await;
    let target = tempfile::tempdir().unwrap();
    let at = target.path().to_str().unwrap();
    let client = sandbox.client();
    for number in 0..MOVING as u64 {
        client
            .push_image(
                "moving",
                &format!("t{number}"),
                &Image::with_layers(number, vec![content::bytes(number, 50_000)]),
            )
            .await;
    }
    let large = Image::with_layers(
        99,
        (0..20).map(|number| content::bytes(500 + number, 4_000_000)).collect(),
    );
    let digest = client.push_image("apps/large", "v1", &large).await;
    let stop = Arc::new(AtomicBool::new(false));
    let moving = move_tags(sandbox.client(), Arc::clone(&stop));
    let mut command = sandbox::command();
    let mut killed = command
        .arg("backup")
        .arg(sandbox.config_file())
        .arg(at)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let copied = || fs::read_dir(target.path().join("blobs/sha256")).map_or(0, Iterator::count);
    wait::until("some files are copied", async || copied() > 0).await;
    killed.kill().unwrap();
    killed.wait().unwrap();
    let was_complete = target.path().join("backups").exists();
    let before = copied();
    let backup = &result(&sandbox.run_with("backup", &[at, "--json"]))[0];
    assert!(was_complete || before > 0 && backup["copied_files"].as_u64().unwrap() > 0);
    assert_eq!((&backup["tags"], &backup["incomplete"]), (&json!(MOVING + 1), &json!([])));
    stop.store(true, Ordering::Relaxed);
    moving.await.unwrap();
    let verified = sandbox::run(&["backup", "verify", at]);
    assert_eq!(verified.code, Some(0), "{verified:?}");

    // The machine is gone, and a new one has an empty registry.
    sandbox.kill9();
    let mut new = Sandbox::start().await;
    let restored = result(&new.run_with("restore", &[at, "--json"]));
    assert_eq!(
        restored
            .iter()
            .map(|repository| repository["tags"].as_array().unwrap().len())
            .sum::<usize>(),
        MOVING + 1
    );
    for _ in 0..2 {
        let client = new.client();
        for number in 0..MOVING {
            pull(&client, "moving", &format!("t{number}")).await;
        }
        assert_eq!(pull(&client, "apps/large", "v1").await, digest);
        new.restart().await;
    }
}

#[tokio::test]
async fn one_repository_comes_back_and_newer_tags_stay() {
    let mut sandbox = Sandbox::start().await;
    let target = tempfile::tempdir().unwrap();
    let at = target.path().to_str().unwrap();
    let old = sandbox.client().push_image("apps/web", "latest", &Image::small(1)).await;
    sandbox.client().push_image("apps/web", "v1", &Image::small(2)).await;
    sandbox.client().push_image("apps/db", "v1", &Image::small(3)).await;
    result(&sandbox.run_with("backup", &[at, "--json"]));
    let new = sandbox.client().push_image("apps/web", "latest", &Image::small(4)).await;
    for repository in ["apps/web", "apps/db"] {
        sandbox.client().delete(&format!("/v2/{repository}/manifests/v1")).await.expect(202);
    }
    // Once beside the registry, and once without it.
    let planned = result(&sandbox.run_with("restore", &[at, "apps/web", "--dry-run", "--json"]));
    assert_eq!((&planned[0]["tags"], &planned[0]["kept"]), (&json!(["v1"]), &json!(["latest"])));
    sandbox.client().get_manifest("apps/web", "v1").await.expect(404);
    assert_eq!(result(&sandbox.run_with("restore", &[at, "apps/web", "--json"])), planned);
    sandbox.client().get_manifest("apps/db", "v1").await.expect(404);
    assert_eq!(pull(&sandbox.client(), "apps/web", "latest").await, new);
    assert!(sandbox.terminate().await.success());
    let replaced =
        result(&sandbox.run_with("restore", &[at, "apps/web", "--replace-tags", "--json"]));
    assert_eq!(replaced[0]["tags"], json!(["latest"]));
    let again = &result(&sandbox.run_with("backup", &[at, "--json", "--keep", "1"]))[0];
    assert_eq!((again["removed"].as_array().unwrap().len(), &again["tags"]), (1, &json!(2)));
    sandbox.restart().await;
    assert_eq!(pull(&sandbox.client(), "apps/web", "latest").await, old);
    let unknown = sandbox.run_with("restore", &[at, "apps/absent"]);
    assert!(
        unknown.code == Some(1) && unknown.stderr.contains("has no repository apps/absent"),
        "{unknown:?}"
    );
}

#[tokio::test]
async fn a_wrong_directory_is_refused_before_anything_is_written() {
    let (sandbox, other) = (Sandbox::start().await, Sandbox::start().await);
    let inside = sandbox.root().join("backups");
    fs::create_dir(&inside).unwrap();
    let absent = sandbox.directory().join("not-mounted");
    let refused = |directory: &Path, because: &str| {
        let output = sandbox.run_with("backup", &[directory.to_str().unwrap()]);
        assert!(output.code == Some(1) && output.stderr.contains(because), "{because}: {output:?}");
    };
    refused(&inside, "inside the registry's own directory");
    refused(&absent, "mount its disk");
    refused(other.root(), "root directory of a registry");
    assert!(fs::read_dir(&inside).unwrap().next().is_none() && !absent.exists());
    fs::remove_dir(&inside).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn a_cluster_is_copied_to_a_bucket_and_comes_back_in_another_one() {
    let services = Services::shared().await;
    let cluster = Cluster::builder().sized(1, 2).shared(&services.endpoints()).start().await;
    let client = cluster.gateways()[0].client().patient();
    for number in 0..MOVING as u64 {
        client.push_image("moving", &format!("t{number}"), &Image::small(number)).await;
    }
    // It is sent to the bucket in parts.
    let large = client
        .push_image(
            "apps/large",
            "v1",
            &Image::with_layers(99, vec![content::bytes(99, 20_000_000)]),
        )
        .await;
    let driver = services.endpoints().storage_driver();
    // Not in the directory of the cluster, which goes with it.
    let directory = tempfile::tempdir().unwrap();
    let place = directory.path().join("backup.json");
    fs::write(&place, driver.to_string()).unwrap();
    let at = place.to_str().unwrap();
    let stop = Arc::new(AtomicBool::new(false));
    let moving = move_tags(cluster.gateways()[0].client().patient(), Arc::clone(&stop));
    let backup = result(&cluster.nodes()[0].run("backup", &[at, "--json"])).remove(0);
    stop.store(true, Ordering::Relaxed);
    moving.await.unwrap();
    assert_eq!((&backup["tags"], &backup["incomplete"]), (&json!(MOVING + 1), &json!([])));
    drop(cluster);

    // The other one has its metadata in Redis.
    let redis = Redis::start().await;
    let database = json!({"name": "redis", "url": redis.url()});
    let other = Cluster::builder()
        .sized(1, 2)
        .shared(&services.endpoints())
        .set("/storage/cacheDriver", database)
        .start()
        .await;
    let restored = result(&other.nodes()[1].run("restore", &[at, "--json"]));
    assert!(restored.iter().all(|repository| repository["failures"] == json!([])), "{restored:?}");
    let client = other.gateways()[0].client().patient();
    assert_eq!(pull(&client, "apps/large", "v1").await, large);
    for number in 0..MOVING {
        pull(&client, "moving", &format!("t{number}")).await;
    }
    assert_eq!(client.tags("moving").await.len(), MOVING);
    let again = result(&other.nodes()[0].run("backup", &[at, "--json"])).remove(0);
    assert_eq!((&again["tags"], &again["incomplete"]), (&backup["tags"], &json!([])));
}
