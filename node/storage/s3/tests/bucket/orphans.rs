//! Blobs in the bucket without a row, because their process was killed before it wrote one.

use std::{sync::Arc, time::Duration};

use tokio::sync::Semaphore;
use zot_bucket::BucketBlobs;
use zot_contract::{
    OperationAttempt, OperationId, Registry, RegistryError, UploadChunk, suite::SuiteClient,
};
use zot_maintenance::BytesReaper;
use zot_oci::Digest;
use zot_ports::{
    Result,
    blobs::BlobStore,
    metadata::{
        CommitHook, CommitOutcome, MemoryMetadata, MetadataStore, RowCondition, RowKey, Transaction,
    },
    sessions::{MemorySessions, UploadSessionStore},
};
use zot_storage::Engine;

use crate::server::{config, content, open, shared};

/// The rows of a process that is killed when it commits. The semaphore counts its commits.
#[derive(Debug)]
struct Killed(Arc<MemoryMetadata>, Arc<Semaphore>);

impl CommitHook for Killed {
    fn wrapped(&self) -> &dyn MetadataStore {
        &*self.0
    }

    async fn on_commit(&self, _: Transaction) -> Result<CommitOutcome> {
        self.1.add_permits(1);
        std::future::pending().await
    }
}

async fn places(store: &BucketBlobs) -> Vec<String> {
    // Reads one entry at a time, like a caller whose memory cannot hold all of them.
    let (mut places, mut after) = (Vec::new(), None::<String>);
    loop {
        let page;
        (page, after) = store.placed(Duration::ZERO, after.as_deref(), 1).await.unwrap();
        assert!(page.len() <= 1);
        places.extend(page.into_iter().map(|placed| placed.place));
        if after.is_none() {
            return places;
        }
    }
}

/// Returns rows that are complete, like those of an opened engine.
async fn rows() -> Arc<MemoryMetadata> {
    let metadata = Arc::<MemoryMetadata>::default();
    let mut schema = Transaction::new();
    schema.put(RowKey::Schema, RowCondition::Absent, vec![0x08, 0x01]);
    metadata.commit(schema).await.unwrap();
    metadata
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs S3"]
async fn what_was_acknowledged_of_abandoned_uploads_goes_with_them() {
    let server = shared().await;
    let (store, metadata, sessions) =
        (open(&config(&server.endpoint())).await, rows().await, Arc::new(MemorySessions::shared()));
    let engine = || Engine::new(metadata.clone(), Arc::new(store.clone()), sessions.clone(), true);
    let registry: Arc<dyn Registry> = Arc::new(engine());
    let client = SuiteClient::new(&registry, "a");
    // Stored as one object, in parts with a tail, and in several chunks.
    for chunks in [&[100_000][..], &[11 << 20], &[100_000, 200_000]] {
        let upload = client.open().await;
        for bytes in chunks {
            client.append(upload, UploadChunk::of(content(*bytes))).await.unwrap();
        }
    }
    let other = engine();
    assert_eq!(other.upload_manager().reap_saved_uploads(Duration::ZERO).await.unwrap(), 3);
    assert_eq!(places(&store).await.len(), 2);
    // The bucket is not listed, because the places are known.
    assert_eq!(BytesReaper::new(&other).reap([]).await.unwrap(), 2);
    assert_eq!((places(&store).await, store.staged().await.unwrap()), (Vec::new(), Vec::new()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs S3"]
async fn blobs_that_a_killed_process_left_are_removed_and_no_others() {
    let server = shared().await;
    let config = config(&server.endpoint());
    let (store, metadata) = (open(&config).await, rows().await);
    let engine = |metadata: Arc<dyn MetadataStore>, dedupe: bool| {
        Engine::new(metadata, Arc::new(store.clone()), Arc::new(MemorySessions::shared()), dedupe)
    };
    let alive = engine(metadata.clone(), true);
    let registry: Arc<dyn Registry> = Arc::new(alive.clone());
    let client = SuiteClient::new(&registry, "a");
    let (kept, left) = (content(11 << 20), content(12 << 20));
    let digest = client.push_blob(kept.clone()).await;
    let before = places(&store).await;

    // Stored in parts, as one object, and, without `dedupe`, under the key that belongs to the
    // repository.
    let pushes = [(left.clone(), true), (content(100_000), true), (content(1000), false)].map(
        |(bytes, dedupe)| {
            let killed: Arc<dyn Registry> = Arc::new(engine(
                Arc::new(Killed(metadata.clone(), Arc::new(Semaphore::new(0)))),
                dedupe,
            ));
            tokio::spawn(async move { SuiteClient::new(&killed, "a").push_blob(bytes).await })
        },
    );
    zot_services::wait::until("the bytes are stored", async || places(&store).await.len() == 4)
        .await;
    pushes.iter().for_each(tokio::task::JoinHandle::abort);
    assert!(places(&store).await.iter().any(|place| place.starts_with("_own/a/")));
    assert_eq!(before.len(), 1);

    // New objects may still get their rows, so only old ones are returned.
    assert_eq!(
        store.placed(Duration::from_secs(3600), None, 10).await.unwrap(),
        (Vec::new(), None)
    );
    assert_eq!(BytesReaper::new(&alive).reap(places(&store).await).await.unwrap(), 0);
    assert_eq!(places(&store).await.len(), 4);
    assert_eq!(BytesReaper::new(&alive).reap(places(&store).await).await.unwrap(), 3);
    assert_eq!(places(&store).await, before);
    assert_eq!(client.read(&digest).await.unwrap(), kept);
    // The blob can be pushed again.
    let digest = client.push_blob(left.clone()).await;
    assert_eq!(client.read(&digest).await.unwrap(), left);
    assert_eq!(store.staged().await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs S3"]
async fn an_upload_whose_process_was_killed_between_its_bytes_and_their_rows_is_finished_by_another()
 {
    let server = shared().await;
    let (store, metadata, sessions) =
        (open(&config(&server.endpoint())).await, rows().await, Arc::new(MemorySessions::shared()));
    let engine = |metadata: Arc<dyn MetadataStore>| -> Arc<dyn Registry> {
        Arc::new(Engine::new(metadata, Arc::new(store.clone()), sessions.clone(), true))
    };
    // Stored in the session, as one object, and in parts. Each with and without a last chunk.
    for (first, last) in [
        (1000, 100_000),
        (100_000, 0),
        (100_000, 1000),
        (11 << 20, 0),
        (11 << 20, 1000),
        (100_000, 11 << 20),
    ] {
        let about_to = Arc::new(Semaphore::new(0));
        let killed =
            SuiteClient::new(&engine(Arc::new(Killed(metadata.clone(), about_to.clone()))), "a");
        let bytes = content(first + last);
        let (digest, upload) = (Digest::sha256(&bytes), killed.open().await);
        killed.append(upload, UploadChunk::of(bytes.slice(..first))).await.unwrap();
        let attempt = SuiteClient {
            cx: killed
                .cx
                .clone()
                .attempting(OperationAttempt { id: OperationId::new(), again: false }),
            ..killed
        };
        let again = SuiteClient {
            cx: attempt.cx.clone().again(),
            ..SuiteClient::new(&engine(metadata.clone()), "a")
        };
        let end = || UploadChunk::of(bytes.slice(first..));
        let chunk = end();
        let dying = tokio::spawn(async move { attempt.finish(upload, chunk, &digest).await });
        drop(about_to.acquire().await.unwrap());
        dying.abort();
        again
            .finish(upload, end(), &digest)
            .await
            .unwrap_or_else(|error| panic!("{first} and {last} bytes: {error:?}"));
        assert_eq!(again.read(&digest).await.unwrap(), bytes);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs S3"]
async fn an_upload_whose_parts_are_gone_is_over_for_everybody() {
    let server = shared().await;
    let (store, sessions) =
        (open(&config(&server.endpoint())).await, Arc::new(MemorySessions::shared()));
    let metadata = rows().await;
    let client = || {
        let engine: Arc<dyn Registry> = Arc::new(Engine::new(
            metadata.clone(),
            Arc::new(store.clone()),
            sessions.clone(),
            true,
        ));
        SuiteClient::new(&engine, "a")
    };
    let [one, two] = [client(), client()];
    let upload = one.open().await;
    one.append(upload, UploadChunk::of(content(11 << 20))).await.unwrap();
    let saved = sessions.load(upload).await.unwrap().unwrap();
    store.discard(upload, &saved.stage_state).await.unwrap();
    // The first error may ask the client to retry. The next ones say that the upload is unknown.
    assert!(one.append(upload, UploadChunk::of(content(11 << 20))).await.is_err());
    for client in [one, two] {
        let over = client.append(upload, UploadChunk::of(content(1000))).await;
        assert!(matches!(over, Err(RegistryError::UploadUnknown { .. })), "{over:?}");
    }
}
