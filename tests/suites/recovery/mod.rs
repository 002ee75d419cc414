//! Mistakes of operators around backups and storage: two registries share a backup directory,
//! something deletes objects, or a dump is restored under running nodes.

mod backups;
mod layouts;
mod origins;
mod projects;

use std::{fs, path::PathBuf, process::Command};

use serde_json::Value;
use zot_tests::{Client, Image, Sandbox, content, digest_of, sandbox::Output};

/// An image whose layer is a file or an object of its own.
fn image(seed: u64) -> Image {
    Image::with_layers(seed, vec![content::bytes(seed, 100_000)])
}

async fn assert_pulls(client: &Client, repository: &str, tag: &str, image: &Image) {
    let found = client.get_manifest(repository, tag).await.expect(200);
    assert_eq!(found.header("docker-content-digest"), image.digest(), "{repository}:{tag}");
    for blob in image.blobs() {
        assert!(client.get_blob(repository, &digest_of(blob)).await.expect(200).body == blob);
    }
}

/// Returns the result of a command that was run with `--json`, and checks its exit code.
#[track_caller]
fn result(output: &Output, code: i32) -> Value {
    assert_eq!(output.code, Some(code), "{output:?}");
    serde_json::from_str(&output.stdout).unwrap()
}

/// Returns the prefix of a registry's objects in its bucket.
fn prefix(sandbox: &Sandbox) -> String {
    let root = sandbox.setting("/storage/storageDriver/rootdirectory").trim_matches('/');
    format!("{root}/{root}")
}

/// Deletes the file of an image's layer from a local store.
fn delete_layer(sandbox: &Sandbox, image: &Image) {
    let digest = digest_of(&image.layers[0]);
    let hex = &digest["sha256:".len()..];
    let file: PathBuf = sandbox.root().join("_blobs/sha256").join(&hex[..2]).join(hex);
    fs::remove_file(file).unwrap();
}

/// Runs `pg_dump` or `pg_restore`.
fn run_postgres(program: &str, arguments: &[&str]) {
    let program = zot_services::postgres::programs().join(program);
    let output = Command::new(program).args(arguments).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}
