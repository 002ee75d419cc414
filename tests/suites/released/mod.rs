//! A directory that an earlier release wrote is served completely.
//!
//! `local.tar.gz` has such a directory with its configuration. `expected.json` in it lists the
//! content that the release had acknowledged.

use std::{fs, io, process::Command};

use flate2::read::GzDecoder;
use serde_json::{Value, json};
use zot_tests::{Client, Sandbox, closed_gc_window, digest_of, repository};

/// The name and password of the user who pushed everything.
const ALICE: [&str; 2] = ["alice", "pw-alice"];

/// Unpacks an archive of this directory, and prepares a registry with it.
fn unpack(archive: &str) -> (Sandbox, Value) {
    let archive = repository().join("tests/suites/released").join(archive);
    let builder = Sandbox::builder();
    let directory = builder.directory();
    // `tar -z` would need gzip.
    let mut plain = tempfile::NamedTempFile::new().unwrap();
    io::copy(&mut GzDecoder::new(fs::File::open(archive).unwrap()), &mut plain).unwrap();
    let unpacked = Command::new("tar")
        .arg("xf")
        .arg(plain.path())
        .args(["--strip-components=1", "-C"])
        .arg(&directory)
        .status()
        .unwrap();
    assert!(unpacked.success());
    let expected =
        serde_json::from_slice(&fs::read(directory.join("expected.json")).unwrap()).unwrap();
    let sandbox = builder
        .set(
            "/storage/subPaths",
            json!({"/a": {"rootDirectory": directory.join("root-a"), "gc": false}}),
        )
        // The stores have old blobs that no manifest needs. The sweep that upgrades them still runs.
        .set("/storage/gcTimeWindow", closed_gc_window())
        // Otherwise the old upload is ended at a random time within a minute of the start.
        .set("/storage/uploadExpiry", "438000h")
        .set("/http/compat", json!(["docker2s2"]))
        .set(
            "/http/auth",
            json!({"htpasswd": {"path": directory.join("htpasswd")}, "apikey": true}),
        )
        .prepare();
    (sandbox, expected)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap()
}

async fn check_content(client: &Client, expected: &Value) {
    let [user, password] = ALICE;
    for blob in list(&expected["blobs"]) {
        let reply =
            client.get_blob(text(&blob[0]), text(&blob[1])).basic(user, password).await.expect(200);
        assert_eq!(digest_of(&reply.body), text(&blob[1]));
    }
    for manifest in list(&expected["manifests"]) {
        let reply = client
            .get_manifest(text(&manifest[0]), text(&manifest[1]))
            .basic(user, password)
            .await
            .expect(200);
        assert_eq!(
            (digest_of(&reply.body).as_str(), reply.header("content-type")),
            (text(&manifest[1]), text(&manifest[2]))
        );
    }
}

async fn check_tags_and_referrers(client: &Client, expected: &Value) {
    let [user, password] = ALICE;
    for (repository, tags) in expected["tags"].as_object().unwrap() {
        let tags = tags.as_object().unwrap();
        let mut names: Vec<&String> = tags.keys().collect();
        names.sort_unstable();
        let listed = client
            .get(&format!("/v2/{repository}/tags/list"))
            .basic(user, password)
            .await
            .expect(200);
        assert_eq!(listed.list("tags").iter().collect::<Vec<_>>(), names);
        for (tag, digest) in tags {
            let reply =
                client.get_manifest(repository, tag).basic(user, password).await.expect(200);
            assert_eq!(reply.header("docker-content-digest"), text(digest));
        }
    }
    for referrer in list(&expected["referrers"]) {
        let path = format!("/v2/{}/referrers/{}", text(&referrer[0]), text(&referrer[1]));
        let listed = client.get(&path).basic(user, password).await.expect(200).json();
        assert_eq!(listed["manifests"][0]["digest"], referrer[2]);
    }
}

/// Continues an unfinished upload.
async fn check_upload(client: &Client, upload: &Value) {
    let [user, password] = ALICE;
    let status = client.get(text(&upload["location"])).basic(user, password).await.expect(204);
    assert_eq!(status.header("range"), text(&upload["range"]));
    let rest = text(&upload["rest"]).as_bytes();
    client
        .finish_upload(&status.location(), text(&upload["digest"]), rest)
        .basic(user, password)
        .await
        .expect(201);
}

#[tokio::test]
async fn a_directory_of_an_earlier_release_is_served_whole() {
    let (mut sandbox, expected) = unpack("local.tar.gz");
    for start in 0..2 {
        sandbox.spawn();
        sandbox.ready().await;
        let client = sandbox.client();
        check_content(&client, &expected).await;
        check_tags_and_referrers(&client, &expected).await;
        client.get("/v2/_catalog").basic("alice", text(&expected["apikey"])).await.expect(200);
        if start == 0 {
            check_upload(&client, &expected["upload"]).await;
        }
        assert!(sandbox.terminate().await.success());
    }
    let adopted = sandbox
        .logs()
        .lines()
        .filter(|line| {
            line["message"].as_str().is_some_and(|message| message.contains("another tool"))
        })
        .count();
    assert_eq!(adopted, 0, "layouts that the release wrote are not another program's");
}
