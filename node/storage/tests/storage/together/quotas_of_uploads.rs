//! Open uploads count against quotas, and each repository can have a limit of its own.

use std::{sync::Arc, time::Duration};

use futures::{FutureExt as _, StreamExt as _, stream};
use tokio::time::sleep;
use zot_contract::{
    RegistryError, UploadChunk, UploadId,
    suite::{SuiteClient, content::blob_of},
};
use zot_oci::Digest;
use zot_storage::{Engine, QuotaCounters};

use super::{
    Stores,
    faults::{Event, EventfulMetadata},
    quotas::{client, counted, engine, is_over},
};

/// Opens an upload with bytes, of 1,000,000 that `a/*` may have.
async fn hold(client: &SuiteClient, bytes: usize) -> zot_contract::Result<UploadId> {
    let upload = client.open().await;
    client.append(upload, UploadChunk::of(blob_of(7, bytes))).await.map(|_| upload)
}

/// A body of unknown length with pieces of 100,000 bytes, which breaks off or ends.
fn streamed(pieces: usize, breaks: bool) -> UploadChunk {
    let end = stream::iter(breaks.then(|| Err("the client was killed".into())));
    let stream = stream::repeat_with(|| Ok(blob_of(7, 100_000))).take(pieces).chain(end);
    UploadChunk { at: None, length: None, stream: stream.boxed() }
}

async fn has_ended(client: &SuiteClient, upload: UploadId) -> bool {
    matches!(client.status(upload).await, Err(RegistryError::UploadUnknown { .. }))
}

#[tokio::test(start_paused = true)]
async fn open_uploads_hold_room_until_they_end() {
    let engine = engine(&counted(true).await);
    let (x, y) = (client(&engine, "a/x"), client(&engine, "a/y"));
    let first = hold(&x, 600_000).await.unwrap();
    assert!(is_over(hold(&y, 600_000).await, 600_000));
    hold(&client(&engine, "b/x"), 600_000).await.unwrap();
    x.cancel(first).await.unwrap();
    let second = hold(&y, 600_000).await.unwrap();
    let digest = Digest::sha256(&blob_of(7, 600_000));
    y.finish(second, UploadChunk::of(blob_of(7, 0)), &digest).await.unwrap();
    // The blob does not count as an upload any more.
    hold(&x, 400_000).await.unwrap();
    assert!(is_over(hold(&x, 1).await, 1_000_000));
}

#[tokio::test(start_paused = true)]
async fn an_upload_counts_once_while_it_becomes_a_blob() {
    for (bytes, fits) in [(400_000, true), (400_001, false)] {
        let stores = counted(true).await;
        let slow: Event = Box::new(|| sleep(Duration::from_secs(2)).map(Ok).boxed());
        let metadata = Arc::new(EventfulMetadata::new(&stores.metadata, 0, slow));
        let engine = engine(&Stores { metadata: metadata.clone(), ..stores });
        let (x, y) = (client(&engine, "a/x"), client(&engine, "a/y"));
        let meanwhile = async {
            // The paused clock would skip a sleep while another thread hashes the blob.
            while !metadata.happened() {
                tokio::task::yield_now().await;
            }
            sleep(Duration::from_secs(1)).await;
            hold(&y, bytes).await
        };
        let (_, held) = tokio::join!(x.push_blob(blob_of(1, 600_000)), meanwhile);
        assert!(if fits { held.is_ok() } else { is_over(held, 600_000) }, "{bytes}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_of_unknown_length_is_refused_when_it_passes_the_limit() {
    let engine = engine(&counted(true).await);
    let x = client(&engine, "a/x");
    let upload = x.open().await;
    assert!(is_over(x.append(upload, streamed(30, false)).await, 0));
    assert!(has_ended(&x, upload).await);
    // The digest of a blob that the quota has is no way around that.
    let known = x.push_blob(blob_of(1, 900_000)).await;
    let upload = x.open().await;
    assert!(is_over(x.finish(upload, streamed(30, true), &known).await, 900_000));
    let upload = x.open().await;
    x.finish(upload, streamed(5, true), &known).await.unwrap_err();
    assert!(has_ended(&x, upload).await);
}

#[tokio::test(start_paused = true)]
async fn abandoned_uploads_end_when_their_room_is_needed() {
    let engine = engine(&counted(true).await);
    let x = client(&engine, "a/x");
    let killed = x.open().await;
    x.append(killed, streamed(6, true)).await.unwrap_err();
    engine.upload_manager().count_open_uploads().await.unwrap();
    let small = hold(&x, 100_000).await.unwrap();
    assert_eq!(x.status(killed).await.unwrap(), 600_000, "it can be resumed while there is room");
    let retry = hold(&x, 600_000).await.unwrap();
    assert!(has_ended(&x, killed).await);
    assert!(is_over(hold(&x, 600_000).await, 700_000));
    tokio::time::advance(Duration::from_secs(301)).await;
    hold(&x, 600_000).await.unwrap();
    assert!(has_ended(&x, retry).await && !has_ended(&x, small).await);
}

#[tokio::test(start_paused = true)]
async fn the_uploads_of_other_processes_count() {
    let stores = counted(true).await;
    let (one, other) = (engine(&stores), engine(&stores));
    let (x, y) = (client(&one, "a/x"), client(&other, "a/y"));
    let first = hold(&x, 600_000).await.unwrap();
    other.upload_manager().count_open_uploads().await.unwrap();
    assert!(is_over(hold(&y, 600_000).await, 600_000));
    // Nothing is refused because of an upload that has ended since the last count.
    x.cancel(first).await.unwrap();
    let second = hold(&y, 600_000).await.unwrap();
    one.upload_manager().count_open_uploads().await.unwrap();
    tokio::time::advance(Duration::from_secs(301)).await;
    hold(&x, 600_000).await.unwrap();
    assert!(has_ended(&y, second).await);
}

fn with_repository_limit(stores: &Stores) -> Engine {
    stores.engine().with_quotas(QuotaCounters::with_repository_bytes(None, 100_000))
}

#[tokio::test(start_paused = true)]
async fn each_repository_has_its_own_limit() {
    let stores = Stores::new();
    let first = client(&stores.engine(), "x").push_blob(blob_of(1, 60_000)).await;
    let engine = with_repository_limit(&stores);
    let (x, y) = (client(&engine, "x"), client(&engine, "y"));
    let used = |refused: Option<RegistryError>| match refused {
        Some(RegistryError::QuotaExceeded { quota, limit: 100_000, used, .. }) => (quota, used),
        other => panic!("{other:?}"),
    };
    assert_eq!(used(hold(&x, 50_000).await.err()), ("x".to_owned(), 60_000));
    x.push_blob(blob_of(1, 60_000)).await;
    y.push_blob(blob_of(2, 50_000)).await;
    // A shared blob counts in each repository.
    assert_eq!(used(y.mount(&first, "x").await.err()), ("y".to_owned(), 50_000));
    hold(&y, 30_000).await.unwrap();
    assert_eq!(used(hold(&y, 30_000).await.err()), ("y".to_owned(), 80_000));
    // Another process, such as the one that collects garbage, makes room.
    client(&stores.engine(), "x").delete_blob(&first).await.unwrap();
    tokio::time::advance(Duration::from_secs(1)).await;
    x.push_blob(blob_of(3, 100_000)).await;
}
