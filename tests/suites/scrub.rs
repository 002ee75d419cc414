//! Damaged content: the registry finds it by itself, names the images, and repairs them when it
//! can. `zot scrub` shows the same.

use std::{fs, os::unix::fs::symlink, path::PathBuf};

use serde_json::{Value, json};
use zot_tests::{Client, Image, Sandbox, content, digest_of, sandbox, wait};

/// The size of a layer that becomes a file, in bytes.
const LAYER_BYTES: usize = 300_000;

fn image(seed: u64) -> Image {
    Image::with_layers(seed, vec![content::bytes(seed, LAYER_BYTES)])
}

/// The file of an image's layer.
fn file(sandbox: &Sandbox, image: &Image) -> PathBuf {
    let digest = digest_of(&image.layers[0]);
    let hex = &digest["sha256:".len()..];
    sandbox.root().join("_blobs/sha256").join(&hex[..2]).join(hex)
}

/// Changes a byte in the file of an image's layer. Returns the layer's digest.
fn damage(sandbox: &Sandbox, image: &Image) -> String {
    let file = file(sandbox, image);
    let mut bytes = fs::read(&file).unwrap();
    bytes[LAYER_BYTES / 2] ^= 1;
    fs::write(&file, bytes).unwrap();
    digest_of(&image.layers[0])
}

async fn has_blob(client: &Client, repository: &str, digest: &str) -> bool {
    let status = client.head(&format!("/v2/{repository}/blobs/{digest}")).await.status;
    assert!(status == 200 || status == 404, "{status}");
    status == 200
}

#[tokio::test]
async fn a_running_registry_finds_damage_and_the_next_push_repairs_it() {
    let mut sandbox = Sandbox::builder().tolerate_errors("request failed").start().await;
    for (repository, seed) in [("apps/web", 1), ("apps/worker", 1), ("other", 2)] {
        sandbox.client().push_image(repository, "v1", &image(seed)).await;
    }
    assert!(sandbox.terminate().await.success());
    let digest = damage(&sandbox, &image(1));
    // As in the files that zot publishes.
    sandbox.set("/extensions/scrub", json!({"enable": true, "interval": "24h"}));
    sandbox.set("/log/level", json!("debug"));
    sandbox.restart().await;
    let client = sandbox.client();
    let affected = || sandbox.logs().with_message("blobs/manifest affected");
    wait::until("both images are named", async || affected().len() == 2).await;
    let good = || {
        sandbox
            .logs()
            .with_message("blobs/manifest ok")
            .iter()
            .map(|line| line["image"].clone())
            .collect::<Vec<_>>()
    };
    wait::until("the good image is named", async || good() == ["other"]).await;
    for (line, repository) in affected().iter().zip(["apps/web", "apps/worker"]) {
        let expected =
            [repository, "v1", "affected", &digest["sha256:".len()..], "bad blob digest"];
        assert_eq!(
            ["image", "tag", "status", "affected blob", "error"]
                .map(|key| line[key].as_str().unwrap()),
            expected
        );
        client.get_blob(repository, &digest).await.expect(500);
        assert!(!has_blob(&client, repository, &digest).await);
    }
    client.push_image("apps/web", "v1", &image(1)).await;
    for repository in ["apps/web", "apps/worker"] {
        assert!(has_blob(&client, repository, &digest).await);
        assert!(client.get_blob(repository, &digest).await.expect(200).body == image(1).layers[0]);
    }
}

#[tokio::test]
async fn the_command_shows_every_image_and_fails_if_one_is_damaged() {
    let mut sandbox = Sandbox::start().await;
    sandbox.client().push_image("apps/web", "v1", &image(1)).await;
    sandbox.client().push_image("apps/web", "v2", &image(2)).await;
    // Its config is no JSON.
    let signature = Image::artifact("application/vnd.example.signature", 5, None);
    sandbox.client().push_image("apps/web", "signed", &signature).await;
    let good = sandbox.run("scrub");
    assert_eq!((good.code, good.stderr.as_str()), (Some(0), ""));
    assert!(sandbox.terminate().await.success());
    assert_eq!(sandbox.run("scrub").stdout, good.stdout, "it works without the registry too");
    let rows: Vec<Vec<&str>> =
        good.stdout.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(rows[0], ["REPOSITORY", "TAG", "STATUS", "AFFECTED", "BLOB", "ERROR"]);
    assert_eq!(rows[1..], ["signed", "v1", "v2"].map(|tag| vec!["apps/web", tag, "ok"]));

    let digest = damage(&sandbox, &image(2));
    let found = sandbox::run(&["scrub", "--json", sandbox.config_file().to_str().unwrap()]);
    assert_eq!(found.code, Some(1));
    let images: Vec<Value> = serde_json::from_str(&found.stdout).unwrap();
    let expected = json!({
        "imageName": "apps/web", "tag": "v2", "status": "affected", "affectedBlob": digest["sha256:".len()..], "error": "bad blob digest"
    });
    assert_eq!((&images[1]["status"], &images[2]), (&json!("ok"), &expected));
}

#[tokio::test]
async fn the_command_fails_if_it_cannot_read_content_and_succeeds_once_it_can() {
    let mut sandbox = Sandbox::start().await;
    sandbox.client().push_image("apps/web", "v1", &image(1)).await;
    sandbox.client().push_image("apps/web", "v2", &image(2)).await;
    assert!(sandbox.terminate().await.success());
    let (file, aside) = (file(&sandbox, &image(2)), sandbox.directory().join("aside"));
    fs::rename(&file, &aside).unwrap();
    // Not even root can open a link to itself.
    symlink(&file, &file).unwrap();
    let found = sandbox::run(&["scrub", "--json", sandbox.config_file().to_str().unwrap()]);
    assert_eq!(found.code, Some(1));
    let images: Vec<Value> = serde_json::from_str(&found.stdout).unwrap();
    let digest = digest_of(&image(2).layers[0]);
    assert_eq!(
        ["status", "affectedBlob"].map(|key| &images[1][key]),
        [&json!("unreadable"), &json!(digest["sha256:".len()..])]
    );
    assert_eq!(images[0]["status"], "ok");

    fs::rename(&aside, &file).unwrap();
    assert_eq!(sandbox.run("scrub").code, Some(0));
}

#[tokio::test]
async fn damaged_content_of_another_registry_is_fetched_again() {
    let there = Sandbox::start().await;
    there.client().push_image("team/app", "v1", &image(1)).await;
    let section = json!({"registries": [{"urls": [there.url()], "onDemand": true, "listUpstreamTags": false, "content": [{"prefix": "**"}]}]});
    let mut here = Sandbox::builder().set("/extensions/sync", section).start().await;
    let client = here.client();
    client.get_manifest("team/app", "v1").await.expect(200);
    let tags = "/v2/team/app/tags/list";
    wait::until("the image is kept", async || client.get(tags).await.text().contains("v1")).await;
    assert!(here.terminate().await.success());
    let digest = damage(&here, &image(1));
    assert_eq!(here.run("scrub").code, Some(1));
    here.restart().await;
    let client = here.client();
    let is_whole =
        || fs::read(file(&here, &image(1))).is_ok_and(|bytes| bytes == image(1).layers[0]);
    assert!(client.get_blob("team/app", &digest).await.expect(200).body == image(1).layers[0]);
    wait::until("the blob is stored again", async || is_whole()).await;

    // A missing file is noticed without a scrub.
    fs::remove_file(file(&here, &image(1))).unwrap();
    // The first pull may still be served by the fetch before, which has written its file already.
    wait::until("the blob is stored again", async || {
        assert!(client.get_blob("team/app", &digest).await.expect(200).body == image(1).layers[0]);
        is_whole()
    })
    .await;
    assert!(here.terminate().await.success());
    assert_eq!(here.run("scrub").code, Some(0));
}
