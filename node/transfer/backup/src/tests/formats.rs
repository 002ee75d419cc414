//! Which releases can read a backup, and the store that it is restored to.

use zot_contract::{ManifestPush, UploadChunk};
use zot_oci::{Descriptor, DigestAlgorithm};
use zot_ports::metadata::RowKey;
use zot_storage::tables::rows::SchemaRow;

use super::*;

async fn format(engine: &Engine) -> u32 {
    let row = engine.content.metadata.get(&RowKey::Schema).await.unwrap().unwrap();
    row.read::<SchemaRow>(&RowKey::Schema).unwrap().version
}

#[tokio::test]
async fn only_blake3_digests_need_a_newer_format_of_stores_and_backups() {
    let source = BackedUp::new().await;
    let (web, config) = (source.client("web"), blob_of(2, 100));
    web.push_image(1, &["v1"]).await;
    let (_, older, _) = source.back_up().await;
    assert_eq!((older.version, format(&source.engine).await), (1, 2));

    let (algorithm, layer) = (DigestAlgorithm::Blake3, blob_of(3, 100_000));
    let digest = Digest::of(algorithm, &layer);
    let upload = web.open_with(algorithm).await;
    web.finish(upload, UploadChunk::of(layer.clone()), &digest).await.unwrap();
    web.push_blob(config.clone()).await;
    let layers = [Descriptor { digest, ..describe("l", &layer) }];
    let push = ManifestBuilder::image(&describe("c", &config), &layers).push(&["fast"]);
    let push = ManifestPush { digest: Digest::of(algorithm, &push.bytes), ..push };
    web.put(push.clone()).await.unwrap();
    let (_, newer, _) = source.back_up().await;
    assert_eq!((newer.version, format(&source.engine).await), (2, 3));

    let (_root, other) = local().await;
    assert_eq!(format(&other.engine).await, 2);
    let files = source.files().await;
    let restored = restore(&other.engine, files.as_ref(), RestoreOptions::default()).await;
    assert_eq!((restored.tags.len(), restored.failures), (2, Vec::new()));
    let back = client(&other.engine, "web");
    assert_eq!(back.resolve("fast").await, Some(push.digest));
    assert!(back.read(&digest).await.unwrap() == layer);
    assert_eq!(format(&other.engine).await, 3);
}
