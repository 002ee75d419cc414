//! Many concurrent uploads with little memory.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;
use zot_bucket::{BucketLimits, testing::patient};
use zot_contract::UploadId;
use zot_ports::{BlobAddress, blobs::BlobStore};
use zot_s3::open_s3_bucket;

use crate::server::{config, content, key, read, shared};

const MIB: usize = 1 << 20;

/// How long anything may take before a test gives up.
const HANG: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs S3"]
async fn uploads_share_little_memory_and_all_end() {
    let server = shared().await;
    let limits = BucketLimits { upload_bytes_max: 8 << 20, kept_bytes_max: 1 << 20, ..patient() };
    let store = open_s3_bucket(&config(&server.endpoint()), limits).await.unwrap();
    let upload = async |size: usize| {
        let bytes = content(size);
        let mut staged = store.stage(UploadId::random()).await.unwrap();
        for start in (0..size).step_by(MIB) {
            staged.write(vec![bytes.slice(start..size.min(start + MIB))]).await.unwrap();
            // All clients have the same speed.
            tokio::task::yield_now().await;
        }
        staged.flush().await.unwrap();
        let key = key(&bytes);
        let place = staged.commit(&key).await.unwrap();
        assert!(read(&store, &BlobAddress { key, place }, size).await == bytes);
    };
    join_all((0..10).map(|index| upload(7 * MIB + index))).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs S3"]
async fn a_slow_upload_makes_room_for_others() {
    let server = shared().await;
    let limits = BucketLimits { upload_bytes_max: 3 << 20, ..patient() };
    let store = open_s3_bucket(&config(&server.endpoint()), limits).await.unwrap();
    let (slow, quick) = (content(4 * MIB), content(4 * MIB + 1));
    let mut held = store.stage(UploadId::random()).await.unwrap();
    held.write(vec![slow.slice(..3 * MIB)]).await.unwrap();
    let finish = async {
        let mut staged = store.stage(UploadId::random()).await.unwrap();
        staged.write(vec![quick.clone()]).await.unwrap();
        BlobAddress { key: key(&quick), place: staged.commit(&key(&quick)).await.unwrap() }
    };
    let trickle = async {
        let mut sent = 3 * MIB;
        loop {
            tokio::time::sleep(Duration::from_millis(100)).await;
            held.write(vec![slow.slice(sent..=sent)]).await.unwrap();
            sent += 1;
        }
    };
    let at = tokio::select! {
        at = finish => at,
        never = trickle => never,
    };
    assert!(read(&store, &at, quick.len()).await == quick);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs S3"]
async fn an_upload_that_went_back_to_its_start_holds_no_memory() {
    let server = shared().await;
    let limits = BucketLimits { upload_bytes_max: 1 << 20, ..patient() };
    let store = open_s3_bucket(&config(&server.endpoint()), limits).await.unwrap();
    let bytes = content(MIB);
    // As after a blob that could not be stored: its client starts over with another upload.
    let mut left = store.stage(UploadId::random()).await.unwrap();
    left.write(vec![bytes.clone()]).await.unwrap();
    left.truncate(0).await.unwrap();
    let mut next = store.stage(UploadId::random()).await.unwrap();
    timeout(HANG, next.write(vec![bytes]))
        .await
        .expect("there is memory for the next one")
        .unwrap();
}
