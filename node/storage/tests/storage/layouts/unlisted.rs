//! Blobs and manifests that no image, no `index.json` and no file shows outlive a rebuild.

use std::fs;

use serde_json::json;
use zot_contract::suite::{
    SuiteClient,
    content::{CONFIG, LAYER, ManifestBuilder, blob_of, describe},
};
use zot_oci::{Digest, media_types};
use zot_storage::LocalEngine;

use super::{close, entry, open, options, write_layout};

const NON_DISTRIBUTABLE: &str = "application/vnd.oci.image.layer.nondistributable.v1.tar+gzip";

#[tokio::test]
async fn everything_that_a_manifest_lists_is_in_the_layout() {
    for dedupe in [true, false] {
        let root = tempfile::tempdir().unwrap();
        let store = open(root.path(), dedupe).await;
        let client = SuiteClient::new(&store.registry, "a");
        let blobs = [blob_of(1, 100), blob_of(2, 100_000), blob_of(3, 100_000)];
        for blob in &blobs {
            client.push_blob(blob.clone()).await;
        }
        // BuildKit keeps its cache as an index of layers and a configuration.
        let cache = [
            describe("application/vnd.buildkit.cacheconfig.v0", &blobs[0]),
            describe(LAYER, &blobs[1]),
        ];
        client.put(ManifestBuilder::index(&cache).push(&["cache"])).await.unwrap();
        let image = ManifestBuilder::image(
            &describe(CONFIG, &blobs[0]),
            &[describe(NON_DISTRIBUTABLE, &blobs[2])],
        );
        client.put(image.push(&["windows"])).await.unwrap();
        drop(client);
        close(store).await;
        fs::remove_file(root.path().join("_zot/metadata.redb")).unwrap();
        let store = open(root.path(), dedupe).await;
        assert_eq!(
            store.local.adopted.map(|adopted| (adopted.blobs, adopted.damaged)),
            Some((3, 0))
        );
        for blob in &blobs {
            assert_eq!(
                SuiteClient::new(&store.registry, "a").read(&Digest::sha256(blob)).await.unwrap(),
                blob
            );
        }
    }
}

#[tokio::test]
async fn a_rebuild_keeps_blobs_that_no_manifest_lists() {
    let root = tempfile::tempdir().unwrap();
    let store = open(root.path(), true).await;
    let blobs = [blob_of(1, 100), blob_of(2, 100_000)];
    for (repository, blob) in ["a", "only/blobs"].into_iter().zip(&blobs) {
        SuiteClient::new(&store.registry, repository).push_blob(blob.clone()).await;
    }
    SuiteClient::new(&store.registry, "a").push_image(3, &["v1"]).await;
    close(store).await;
    LocalEngine::rebuild(&options(root.path(), true), &|_, _| {}).await.unwrap();
    let store = open(root.path(), true).await;
    for (repository, blob) in ["a", "only/blobs"].into_iter().zip(&blobs) {
        assert_eq!(
            SuiteClient::new(&store.registry, repository)
                .read(&Digest::sha256(blob))
                .await
                .unwrap(),
            blob
        );
    }
}

#[tokio::test]
async fn a_rebuild_keeps_images_whose_files_another_program_deleted() {
    for deleted in ["a", "a/blobs"] {
        let root = tempfile::tempdir().unwrap();
        let store = open(root.path(), true).await;
        let layer = blob_of(1, 100_000);
        SuiteClient::new(&store.registry, "a").push_blob(layer.clone()).await;
        let image = ManifestBuilder::image(&describe(CONFIG, &layer), &[describe(LAYER, &layer)])
            .push(&["v1"]);
        SuiteClient::new(&store.registry, "a").put(image.clone()).await.unwrap();
        close(store).await;
        fs::remove_dir_all(root.path().join(deleted)).unwrap();
        LocalEngine::rebuild(&options(root.path(), true), &|_, _| {}).await.unwrap();
        let store = open(root.path(), true).await;
        let client = SuiteClient::new(&store.registry, "a");
        assert_eq!(client.get("v1").await.unwrap().bytes, image.bytes);
        assert_eq!(client.read(&Digest::sha256(&layer)).await.unwrap(), layer);
    }
}

#[tokio::test]
async fn manifests_that_only_an_index_lists_are_manifests() {
    let root = tempfile::tempdir().unwrap();
    let config = blob_of(1, 100);
    let image = ManifestBuilder::image(&describe(CONFIG, &config), &[]).push(&[]);
    let inner =
        ManifestBuilder::index(&[describe(media_types::OCI_MANIFEST.as_str(), &image.bytes)])
            .push(&[]);
    let outer = ManifestBuilder::index(&[describe(media_types::OCI_INDEX.as_str(), &inner.bytes)])
        .push(&[]);
    let manifests = [&image, &inner, &outer];
    let files = manifests
        .iter()
        .map(|push| (push.digest, push.bytes.as_ref()))
        .chain([(Digest::sha256(&config), config.as_ref())]);
    // skopeo lists only the outermost index.
    write_layout(root.path(), "a", &files.collect::<Vec<_>>(), json!([entry(&outer, "v1")]));
    let store = open(root.path(), true).await;
    assert_eq!(
        store.local.adopted.map(|adopted| (adopted.manifests, adopted.blobs, adopted.damaged)),
        Some((3, 1, 0))
    );
    for manifest in manifests {
        assert_eq!(
            SuiteClient::new(&store.registry, "a").get(manifest.digest).await.unwrap().bytes,
            manifest.bytes
        );
    }
}
