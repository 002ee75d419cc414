//! The storage of Distribution: its adoption, the way back, and `zot migrate`.

mod migration;
mod odd_trees;
mod real_registries;

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use serde_json::Value;
use zot_tests::{Client, Image, Reply, Sandbox, content, digest_of, sandbox::Output};

/// The arguments that release a tree which was written a moment ago.
const RELEASE: [&str; 4] = ["--release", "storage", "--source-stopped", "--json"];

/// Returns an image whose layer is too large for a row.
fn large(seed: u64) -> Image {
    Image::with_layers(seed, vec![content::bytes(seed, 50_000)])
}

/// Distribution serves a manifest only if `Accept` names its media type.
async fn get_manifest(client: &Client, name: &str, reference: &str) -> Reply {
    let request = client.get(&format!("/v2/{name}/manifests/{reference}"));
    request.header("accept", content::media_type::MANIFEST).await
}

/// Asserts that a reference leads to every byte of an image.
async fn assert_image(client: &Client, name: &str, reference: &str, image: &Image) {
    let manifest = get_manifest(client, name, reference).await.expect(200);
    assert_eq!(digest_of(&manifest.body), image.digest(), "{name}:{reference}");
    for blob in image.blobs() {
        assert!(client.get_blob(name, &digest_of(blob)).await.expect(200).body == blob);
    }
}

/// Returns the result of a command that has succeeded with `--json`.
#[track_caller]
fn report(output: Output) -> Value {
    assert_eq!(output.code, Some(0), "{output:?}");
    serde_json::from_str::<Value>(&output.stdout).unwrap()[0].take()
}

/// Returns the digest of each file below a directory.
fn files(directory: &Path) -> BTreeMap<PathBuf, String> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(directory).into_iter().flatten().map(Result::unwrap) {
        let (path, kind) = (entry.path(), entry.file_type().unwrap());
        if kind.is_dir() {
            found.extend(files(&path));
        } else if kind.is_file() {
            found.insert(path.clone(), digest_of(&fs::read(path).unwrap()));
        }
    }
    found
}

#[test]
fn verify_warns_of_a_root_without_repositories() {
    let root = tempfile::tempdir().unwrap();
    let builder = Sandbox::builder().set("/storage/distributionRoot", root.path().to_str());
    let registry = builder.prepare();
    let warns = || registry.run("verify").stdout.contains("so nothing is adopted");
    assert!(warns());
    fs::create_dir_all(root.path().join("docker/registry/v2/repositories/app/_manifests")).unwrap();
    assert!(!warns());
}
