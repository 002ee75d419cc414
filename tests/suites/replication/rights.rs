//! The rights of sites, and of clients that pretend to be one.

use std::fs;

use serde_json::{Value, json};
use zot_tests::{Client, Image, PASSWORDS, digest_of, in_each_shape, shapes::Shape, wait};

use super::{TestSite, digest, pull};

/// Pushes an image as the administrator.
pub(super) async fn push(client: &Client, repository: &str, tag: &str, image: &Image) {
    for blob in image.blobs() {
        let path = format!("/v2/{repository}/blobs/uploads/?digest={}", digest_of(blob));
        let post = client.post(&path).header("content-type", "application/octet-stream");
        post.basic("root", "secret").body(blob.to_vec()).await.expect(201);
    }
    client.put_manifest(repository, tag, &image.manifest).basic("root", "secret").await.expect(201);
}

async fn message(
    client: &Client,
    repository: &str,
    user: &str,
    message: &Value,
) -> zot_tests::Reply {
    let post = client.post(&format!("/v2/{repository}/_zot/replication"));
    post.basic(user, "secret").body(message.to_string()).await
}

async fn a_site_gets_only_what_its_account_may_read(shape: Shape) {
    let mut west = TestSite::prepare("west", shape).await;
    let mut east = TestSite::prepare("east", Shape::AllInOne).await;
    west.set("/http/auth", json!({"htpasswd": {"path": PASSWORDS}}));
    west.set("/http/accessControl", json!({
        "adminPolicy": {"users": ["root"], "actions": ["read", "create", "update", "delete"]},
        "repositories": {"shared/**": {"policies": [{"users": ["alice"], "actions": ["read"]}]}},
    }));
    let credentials = east.sandbox().directory().join("credentials.json");
    let account = json!({west.host(): {"username": "alice", "password": "secret"}});
    fs::write(&credentials, account.to_string()).unwrap();
    east.set("/extensions/replication/credentialsFile", json!(credentials));
    west.start(vec![east.entry(json!({"direction": "send", "user": "alice"}))]).await;
    east.start(vec![west.entry(json!({"direction": "receive", "actions": ["create", "update"]}))])
        .await;
    let (at_west, at_east, image) = (west.client(), east.client(), Image::small(1));
    push(&at_west, "secret/app", "v1", &Image::small(2)).await;
    push(&at_west, "shared/app", "v1", &image).await;
    east.has("shared/app", &["v1"]).await;
    wait::until("the log says why", async || {
        west.logs().contains("give this site's account permissions for secret/app")
    })
    .await;
    assert_eq!(digest(&at_east, "secret/app", "v1").await, "");
    assert_eq!(at_east.catalog().await, ["shared/app"]);

    // The west may not delete in the east.
    at_west.delete("/v2/shared/app/manifests/v1").basic("root", "secret").await.expect(202);
    push(&at_west, "shared/app", "v2", &image).await;
    east.has("shared/app", &["v1", "v2"]).await;
    pull(&at_east, "shared/app", "v1", &image).await;

    let read = json!({"site": "east", "request": {"read": ["v1"]}});
    message(&at_west, "secret/app", "alice", &read).await.expect(403);
    message(&at_west, "shared/app", "bob", &read).await.expect(403);
    let answer = message(&at_west, "shared/app", "alice", &read).await.expect(200).json();
    let deletion = &answer["result"]["changes"]["changes"][0];
    assert_eq!((&deletion["reference"], &deletion["digest"]), (&json!("v1"), &Value::Null));

    let pretended = message(&at_west, "shared/app", "root", &read).await.expect(200).text();
    assert!(pretended.contains("has to log in as its `user`"), "{pretended}");

    // A message in the name of the west only makes the east look there.
    let notice =
        json!({"site": "west", "request": {"notice": {"references": ["v2", "v3"], "number": 1}}});
    at_east.post("/v2/shared/app/_zot/replication").body(notice.to_string()).await.expect(200);
    assert_eq!(at_east.tags("shared/app").await, ["v1", "v2"]);
    let unread = message(&at_west, "shared/app", "alice", &json!([1])).await.expect(200).text();
    assert!(unread.contains("the message cannot be read"), "{unread}");
}

in_each_shape!(
    a_site_gets_only_what_its_account_may_read,
    a_site_gets_only_what_its_account_may_read
);
