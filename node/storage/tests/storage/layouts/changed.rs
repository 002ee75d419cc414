//! Another tool changes image layouts: between two starts, or while the registry runs.

use std::{fs, path::Path};

use serde_json::{Value, json};
use zot_contract::{
    ManifestPush,
    suite::{
        SuiteClient,
        content::{CONFIG, LAYER, ManifestBuilder, blob_of, describe},
    },
};
use zot_oci::{Digest, media_types};

use super::{Store, close, entry, index, open, write_layout};

/// An image, with the blobs that it lists.
struct Image {
    push: ManifestPush,
    blobs: Vec<bytes::Bytes>,
}

fn image(seed: u64) -> Image {
    let blobs = vec![blob_of(seed, 100), blob_of(!seed, 100_000)];
    let push = ManifestBuilder::image(&describe(CONFIG, &blobs[0]), &[describe(LAYER, &blobs[1])])
        .push(&[]);
    Image { push, blobs }
}

impl Image {
    fn files(&self) -> Vec<(Digest, &[u8])> {
        let manifest = (self.push.digest, self.push.bytes.as_ref());
        self.blobs
            .iter()
            .map(|blob| (Digest::sha256(blob), blob.as_ref()))
            .chain([manifest])
            .collect()
    }
}

/// Changes the entries of an `index.json`. Like zot, it keeps everything else in the file.
fn edit(root: &Path, repository: &str, change: impl FnOnce(&mut Vec<Value>)) {
    let path = root.join(repository).join("index.json");
    let mut index: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    change(index["manifests"].as_array_mut().unwrap());
    fs::write(path, index.to_string()).unwrap();
}

fn tag_of(entry: &Value) -> &str {
    entry["annotations"]["org.opencontainers.image.ref.name"].as_str().unwrap_or_default()
}

/// Gives a tag to an image, as zot does.
fn push_elsewhere(root: &Path, repository: &str, tag: &str, image: &Image) {
    for (digest, bytes) in image.files() {
        fs::write(root.join(repository).join("blobs/sha256").join(digest.hex()), bytes).unwrap();
    }
    edit(root, repository, |entries| {
        entries.retain(|entry| tag_of(entry) != tag);
        entries.push(entry(&image.push, tag));
    });
}

fn delete_elsewhere(root: &Path, repository: &str, tag: &str) {
    edit(root, repository, |entries| entries.retain(|entry| tag_of(entry) != tag));
}

/// Starts the registry, pushes an image for each tag, and stops it.
async fn push(root: &Path, tags: &[&str]) {
    let store = open(root, true).await;
    for (seed, tag) in (1..).zip(tags) {
        client(&store).push_image(seed, &[tag]).await;
    }
    close(store).await;
}

fn client(store: &Store) -> SuiteClient {
    SuiteClient::new(&store.registry, "a")
}

#[tokio::test]
async fn tags_of_another_program_are_there_and_stay() {
    for dedupe in [true, false] {
        let root = tempfile::tempdir().unwrap();
        let store = open(root.path(), dedupe).await;
        client(&store).push_image(1, &["moved", "ours"]).await;
        close(store).await;
        let theirs = image(2);
        push_elsewhere(root.path(), "a", "moved", &theirs);
        push_elsewhere(root.path(), "a", "theirs", &theirs);
        write_layout(root.path(), "fresh/b", &theirs.files(), json!([entry(&theirs.push, "v1")]));

        let store = open(root.path(), dedupe).await;
        let client = client(&store);
        assert_eq!(client.repositories().await, ["a", "fresh/b"]);
        assert_eq!(client.tags().await, ["moved", "ours", "theirs"]);
        assert_eq!(client.resolve("moved").await, Some(theirs.push.digest));
        assert_eq!(client.read(&Digest::sha256(&theirs.blobs[1])).await.unwrap(), theirs.blobs[1]);
        assert_eq!(client.repository("fresh/b").tags().await, ["v1"]);

        client.push_image(3, &["next"]).await;
        store.local.engine.layouts.project().await.unwrap();
        assert_eq!(index(root.path(), "a"), ["moved", "next", "ours", "theirs"]);
    }
}

#[tokio::test]
async fn a_push_keeps_what_another_program_added_while_the_registry_runs() {
    let root = tempfile::tempdir().unwrap();
    let store = open(root.path(), true).await;
    let client = client(&store);
    client.push_image(1, &["ours"]).await;
    store.local.engine.layouts.project().await.unwrap();
    push_elsewhere(root.path(), "a", "theirs", &image(2));
    client.push_image(3, &["next"]).await;
    store.local.engine.layouts.project().await.unwrap();
    assert_eq!(client.tags().await, ["next", "ours", "theirs"]);
    assert_eq!(index(root.path(), "a"), ["next", "ours", "theirs"]);
}

#[tokio::test]
async fn a_layout_that_is_copied_in_is_found_when_it_is_asked_for() {
    let root = tempfile::tempdir().unwrap();
    let store = open(root.path(), true).await;
    let image = image(1);
    for name in ["manifest", "tags", "blob"] {
        write_layout(root.path(), name, &image.files(), json!([entry(&image.push, "v1")]));
    }
    let client = client(&store);
    let asked = client.repository("manifest");
    let (one, other) = tokio::join!(asked.get("v1"), asked.get("v1"));
    assert_eq!(
        (one.unwrap().bytes, other.unwrap().bytes),
        (image.push.bytes.clone(), image.push.bytes.clone())
    );
    assert_eq!(client.repository("tags").tags().await, ["v1"]);
    assert!(client.repository("blob").has_blob(&Digest::sha256(&image.blobs[1])).await);
    assert_eq!(client.repositories().await, ["blob", "manifest", "tags"]);
    assert!(client.repository("nothing").get("v1").await.is_err());
}

#[tokio::test]
async fn a_push_as_the_first_request_hides_no_image_of_a_layout_that_was_copied_in() {
    let root = tempfile::tempdir().unwrap();
    let store = open(root.path(), true).await;
    let image = image(1);
    for name in ["blob", "manifest"] {
        write_layout(root.path(), name, &image.files(), json!([entry(&image.push, "v1")]));
    }
    let client = client(&store);
    client.repository("blob").push_blob(blob_of(2, 100)).await;
    assert_eq!(client.repository("blob").tags().await, ["v1"]);
    client.repository("manifest").put(ManifestBuilder::index(&[]).push(&["v2"])).await.unwrap();
    assert_eq!(client.repository("manifest").tags().await, ["v1", "v2"]);
}

#[tokio::test]
async fn blobs_that_no_manifest_needs_are_taken_over_while_the_registry_runs() {
    let root = tempfile::tempdir().unwrap();
    let store = open(root.path(), true).await;
    let blob = blob_of(1, 100_000);
    write_layout(root.path(), "upload", &[(Digest::sha256(&blob), &blob)], json!([]));
    let client = client(&store).repository("upload");
    assert!(client.has_blob(&Digest::sha256(&blob)).await);
    assert_eq!(client.read(&Digest::sha256(&blob)).await.unwrap(), blob);
    assert_eq!(client.repositories().await, ["upload"]);
}

#[tokio::test]
async fn a_file_that_is_lost_from_a_layout_is_back_after_a_stop() {
    let root = tempfile::tempdir().unwrap();
    let store = open(root.path(), true).await;
    let layer = blob_of(1, 100_000);
    client(&store).push_blob(layer.clone()).await;
    client(&store)
        .put(
            ManifestBuilder::image(&describe(CONFIG, &layer), &[describe(LAYER, &layer)])
                .push(&["v1"]),
        )
        .await
        .unwrap();
    store.local.engine.layouts.project().await.unwrap();
    let file = root.path().join("a/blobs/sha256").join(Digest::sha256(&layer).hex());
    fs::remove_file(&file).unwrap();
    close(store).await;
    assert_eq!(fs::read(file).unwrap(), layer);
}

#[tokio::test]
async fn a_tag_that_another_program_deleted_stays_deleted() {
    let root = tempfile::tempdir().unwrap();
    push(root.path(), &["gone", "kept"]).await;
    delete_elsewhere(root.path(), "a", "gone");
    let store = open(root.path(), true).await;
    let client = client(&store);
    assert_eq!(client.tags().await, ["kept"]);
    let image = client.image(1).await.push(&[]);
    assert_eq!(client.get(image.digest).await.unwrap().bytes, image.bytes);
    // The index lists the manifest of the deleted tag again, without the tag.
    store.local.engine.layouts.project().await.unwrap();
    assert_eq!(index(root.path(), "a"), ["", "kept"]);
}

#[tokio::test]
async fn a_tag_that_an_index_from_elsewhere_lacks_is_kept() {
    let root = tempfile::tempdir().unwrap();
    push(root.path(), &["v1"]).await;
    let backup = fs::read(root.path().join("a/index.json")).unwrap();
    push(root.path(), &["v1", "v2"]).await;
    fs::write(root.path().join("a/index.json"), backup).unwrap();
    let store = open(root.path(), true).await;
    assert_eq!(client(&store).tags().await, ["v1", "v2"]);
}

#[tokio::test]
async fn a_push_counts_for_more_than_a_layout_that_was_restored_before_it() {
    let root = tempfile::tempdir().unwrap();
    let store = open(root.path(), true).await;
    client(&store).push_image(1, &["latest"]).await;
    close(store).await;
    let store = open(root.path(), true).await;
    push_elsewhere(root.path(), "a", "latest", &image(2));
    tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    let pushed = client(&store).push_image(3, &["latest"]).await;
    close(store).await;
    let store = open(root.path(), true).await;
    assert_eq!(client(&store).resolve("latest").await, Some(pushed.digest));
}

#[tokio::test]
async fn a_tag_that_a_backup_lacks_is_written_to_the_index_again() {
    let root = tempfile::tempdir().unwrap();
    let store = open(root.path(), true).await;
    client(&store).push_image(1, &["v1"]).await;
    close(store).await;
    let backup = fs::read(root.path().join("a/index.json")).unwrap();
    let store = open(root.path(), true).await;
    client(&store).push_image(1, &["stable"]).await;
    close(store).await;
    fs::write(root.path().join("a/index.json"), backup).unwrap();
    close(open(root.path(), true).await).await;
    let index = fs::read_to_string(root.path().join("a/index.json")).unwrap();
    assert!(index.contains("stable") && index.contains("v1"), "{index}");
}

#[tokio::test]
async fn a_backup_brings_deleted_tags_back() {
    let root = tempfile::tempdir().unwrap();
    push(root.path(), &["v1", "v2"]).await;
    let backup = fs::read(root.path().join("a/index.json")).unwrap();
    let store = open(root.path(), true).await;
    client(&store).delete("v1").await.unwrap();
    close(store).await;
    let store = open(root.path(), true).await;
    assert_eq!(client(&store).tags().await, ["v2"]);
    close(store).await;
    fs::write(root.path().join("a/index.json"), backup).unwrap();
    let store = open(root.path(), true).await;
    assert_eq!(client(&store).tags().await, ["v1", "v2"]);
}

#[tokio::test]
async fn an_index_without_its_entries_keeps_its_tag() {
    let root = tempfile::tempdir().unwrap();
    let store = open(root.path(), true).await;
    let absent = describe(media_types::OCI_MANIFEST.as_str(), b"never pushed");
    client(&store).put(ManifestBuilder::index(&[absent]).push(&["sparse"])).await.unwrap();
    client(&store).push_image(1, &["v1"]).await;
    close(store).await;
    // zot's garbage collection drops such an index unasked.
    delete_elsewhere(root.path(), "a", "sparse");
    let store = open(root.path(), true).await;
    assert_eq!(client(&store).tags().await, ["sparse", "v1"]);
}

#[tokio::test]
async fn an_image_in_dockers_format_that_left_the_index_keeps_its_tag() {
    let root = tempfile::tempdir().unwrap();
    let store = open(root.path(), true).await;
    client(&store).push_blob("{}").await;
    let config = describe(CONFIG, b"{}");
    for (number, tags) in [("1", &["collected"][..]), ("2", &["deleted", "kept"])] {
        let image = ManifestBuilder::new(media_types::DOCKER_MANIFEST, json!({ "config": config }))
            .annotation("number", number);
        client(&store).put(image.push(tags)).await.unwrap();
    }
    close(store).await;
    // Garbage collection of zot 2.1.1 removes the first image. A user deletes one of the two tags
    // of the second.
    delete_elsewhere(root.path(), "a", "collected");
    delete_elsewhere(root.path(), "a", "deleted");
    let store = open(root.path(), true).await;
    assert_eq!(client(&store).tags().await, ["collected", "kept"]);
    // The layout shows the image again, for the next tool that reads it.
    store.local.engine.layouts.project().await.unwrap();
    assert_eq!(index(root.path(), "a"), ["collected", "kept"]);
}

#[tokio::test]
async fn a_layout_that_was_lost_or_damaged_is_written_again() {
    for damage in [None, Some("{\"schemaVer")] {
        let root = tempfile::tempdir().unwrap();
        push(root.path(), &["v1", "v2"]).await;
        match damage {
            None => fs::remove_dir_all(root.path().join("a")).unwrap(),
            Some(text) => fs::write(root.path().join("a/index.json"), text).unwrap(),
        }
        let store = open(root.path(), true).await;
        client(&store).push_image(3, &["v3"]).await;
        close(store).await;
        assert_eq!(index(root.path(), "a"), ["v1", "v2", "v3"]);
        assert_eq!(
            fs::read_to_string(root.path().join("a/.index.json.zot")).ok().as_deref(),
            damage
        );
        fs::remove_file(root.path().join("_zot/metadata.redb")).unwrap();
        let store = open(root.path(), true).await;
        assert_eq!(
            store.local.adopted.map(|adopted| (adopted.tags, adopted.damaged)),
            Some((3, 0))
        );
    }
}
