//! The API and the commands that manage projects.

mod commands;
pub(crate) mod described;
mod matrix;
mod pages;
mod requests;

use std::fs;

use serde_json::{Value, json};
use zot_tests::{Client, Image, PASSWORDS, Reply, digest_of, repository, shapes::Settings};

/// A name and a password.
type Login<'a> = (&'a str, &'a str);

pub(crate) const ROOT: Login<'_> = ("root", "secret");
pub(crate) const ALICE: Login<'_> = ("alice", "secret");
pub(crate) const BOB: Login<'_> = ("bob", "secret");

/// A registry with projects, whose administrator is `root`.
pub(crate) fn settings(projects: Value) -> Settings {
    let admin = json!({"users": ["root"], "actions": ["read", "create", "update", "delete"]});
    Settings::default()
        .set("/http/auth", json!({"htpasswd": {"path": PASSWORDS}, "apikey": true}))
        .set("/http/accessControl", json!({ "adminPolicy": admin }))
        .set("/projects", projects)
        .set("/projects/enable", true)
}

fn example(name: &str) -> String {
    fs::read_to_string(repository().join("examples").join(name)).unwrap()
}

/// Pushes an image. Returns the first refusal, or the response to the manifest.
pub(crate) async fn push(
    client: &Client,
    (user, password): Login<'_>,
    name: &str,
    seed: u64,
) -> Reply {
    let ((repository, tag), image) = (name.split_once(':').unwrap(), Image::small(seed));
    for blob in image.blobs() {
        let path = format!("/v2/{repository}/blobs/uploads/?digest={}", digest_of(blob));
        let reply = client.post(&path).basic(user, password).body(blob.to_vec()).await;
        if reply.status != 201 {
            return reply;
        }
    }
    client.put_manifest(repository, tag, &image.manifest).basic(user, password).await
}

/// The status of a pull.
async fn pull(client: &Client, (user, password): Login<'_>, name: &str) -> u16 {
    let (repository, tag) = name.split_once(':').unwrap();
    client.get_manifest(repository, tag).basic(user, password).await.status.as_u16()
}
