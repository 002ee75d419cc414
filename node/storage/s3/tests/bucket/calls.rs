//! The number of requests to S3, which determines cost and speed.

use std::sync::Arc;

use bytes::Bytes;
use zot_bucket::RequestCounts;
use zot_contract::{
    Registry, UploadChunk, UploadId,
    suite::{
        SuiteClient,
        content::{CONFIG, LAYER, ManifestBuilder, describe},
    },
};
use zot_maintenance::BytesReaper;
use zot_oci::Digest;
use zot_ports::{
    BlobAddress, blobs::BlobStore, metadata::MemoryMetadata, sessions::MemorySessions,
};
use zot_storage::{RepositoryOwner, SharedStores};

use crate::server::{config, content, key, open, read, shared};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs S3"]
async fn a_small_layer_takes_one_call_and_more_if_it_comes_in_chunks() {
    let server = shared().await;
    let store = open(&config(&server.endpoint())).await;
    let bytes = content(5 << 20);
    // The number of flushes, and the requests that they need. Deletions happen in the background.
    for (flushes, put, delete) in [(0, 1, 0), (1, 1, 0), (2, 3, 2)] {
        let before = store.calls();
        let mut staged = store.stage(UploadId::random()).await.unwrap();
        let chunk_bytes = bytes.len().div_ceil(flushes.max(1));
        for at in (0..bytes.len()).step_by(chunk_bytes) {
            staged.write(vec![bytes.slice(at..bytes.len().min(at + chunk_bytes))]).await.unwrap();
            if flushes > 0 {
                staged.flush().await.unwrap();
            }
        }
        let at =
            BlobAddress { key: key(&bytes), place: staged.commit(&key(&bytes)).await.unwrap() };
        staged.finish();
        store.swept().await;
        assert_eq!(
            store.calls().since(&before),
            RequestCounts { put, delete, ..RequestCounts::default() },
            "{flushes} flushes"
        );
        assert!(read(&store, &at, bytes.len()).await == bytes);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs S3"]
async fn a_large_layer_takes_a_call_for_each_part_and_two() {
    let server = shared().await;
    let store = open(&config(&server.endpoint())).await;
    let bytes = content(18 << 20);
    let before = store.calls();
    let mut staged = store.stage(UploadId::random()).await.unwrap();
    staged.write(vec![bytes.clone()]).await.unwrap();
    let place = staged.commit(&key(&bytes)).await.unwrap();
    let made = store.calls().since(&before);
    assert_eq!(
        made,
        RequestCounts {
            create_multipart: 1,
            upload_part: 4,
            complete_multipart: 1,
            ..RequestCounts::default()
        }
    );

    let (at, before) = (BlobAddress { key: key(&bytes), place }, store.calls());
    assert!(read(&store, &at, bytes.len()).await == bytes);
    assert_eq!(store.calls().since(&before), RequestCounts { get: 1, ..RequestCounts::default() });
    store.size(&at).await.unwrap();
    store.delete(&at).await.unwrap();
    assert_eq!(
        store.calls().since(&before),
        RequestCounts { get: 1, head: 1, delete: 1, ..RequestCounts::default() }
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs S3"]
async fn taking_up_and_dropping_uploads_lists_and_copies_nothing() {
    let server = shared().await;
    let config = config(&server.endpoint());
    let (store, other, upload) = (open(&config).await, open(&config).await, UploadId::random());
    let mut staged = store.stage(upload).await.unwrap();
    staged.write(vec![content(7 << 20)]).await.unwrap();
    staged.flush().await.unwrap();
    let before = other.calls();
    let mut resumed = other.resume(upload, 7 << 20, &staged.state()).await.unwrap().unwrap();
    assert_eq!(other.calls(), before);
    resumed.write(vec![content(1 << 20)]).await.unwrap();
    resumed.flush().await.unwrap();
    other.discard(upload, &resumed.state()).await.unwrap();
    let made = other.calls().since(&before);
    // There are two tails, because the second process saved only the new bytes.
    assert_eq!(
        made,
        RequestCounts { put: 1, abort_multipart: 1, delete: 2, ..RequestCounts::default() }
    );
}

/// Pushes the content in one chunk, like docker, or together with the end, like containerd.
async fn push_layer(client: &SuiteClient, layer: &Bytes, with_end: bool) {
    let upload = client.open().await;
    let mut last = UploadChunk::of(layer.clone());
    if !with_end {
        client.append(upload, std::mem::replace(&mut last, UploadChunk::empty())).await.unwrap();
    }
    client.finish(upload, last, &Digest::sha256(layer)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs S3"]
async fn an_image_of_ten_layers_takes_one_call_a_layer_and_one_to_pull() {
    let server = shared().await;
    for with_end in [false, true] {
        let store = open(&config(&server.endpoint())).await;
        let stores = SharedStores {
            metadata: Arc::<MemoryMetadata>::default(),
            blobs: Arc::new(store.clone()),
            sessions: Arc::new(MemorySessions::shared()),
            layouts: Arc::new(store.layouts()),
            dedupe: true,
            owner: Some(RepositoryOwner::new(|_| true)),
            format_check: None,
        };
        let (engine, _) = stores.open(&|_, _| {}).await.unwrap();
        // After a start, the registry compares all image layouts with the metadata, at the latest
        // before it removes anything.
        BytesReaper::new(&engine).reap(Vec::new()).await.unwrap();
        let registry: Arc<dyn Registry> = Arc::new(engine.clone());
        let client = SuiteClient::new(&registry, "app");
        let (config, layers): (Bytes, Vec<Bytes>) =
            (content(500), (0..10).map(|index| content(100_000 + index)).collect());
        let descriptors: Vec<_> = layers.iter().map(|layer| describe(LAYER, layer)).collect();
        let push = ManifestBuilder::image(&describe(CONFIG, &config), &descriptors).push(&["v1"]);

        let before = store.calls();
        push_layer(&client, &config, with_end).await;
        for layer in &layers {
            push_layer(&client, layer, with_end).await;
        }
        client.put(push.clone()).await.unwrap();
        store.swept().await;
        assert_eq!(
            store.calls().since(&before),
            RequestCounts { put: 10, ..RequestCounts::default() }
        );

        // The image's layout needs a pointer for each layer, and the config, manifest, index and
        // marker. Before that, the registry looks for an index that is newer or of another tool.
        // There is none, so it also checks the bucket.
        engine.layouts.project().await.unwrap();
        assert_eq!(
            store.calls().since(&before),
            RequestCounts { put: 10 + 10 + 4, get: 1, head: 2, ..RequestCounts::default() }
        );

        let before = store.calls();
        client.get("v1").await.unwrap();
        for layer in &layers {
            assert_eq!(client.read(&Digest::sha256(layer)).await.unwrap(), layer);
        }
        assert_eq!(
            store.calls().since(&before),
            RequestCounts { get: 10, ..RequestCounts::default() }
        );

        // The registry checks content that already exists, and drops the bytes that were sent for
        // it.
        let before = store.calls();
        push_layer(&client, &layers[0], with_end).await;
        store.swept().await;
        let sent = u64::from(!with_end);
        assert_eq!(
            store.calls().since(&before),
            RequestCounts { put: sent, head: 1, delete: sent, ..RequestCounts::default() }
        );
    }
}
