//! Tests of operations that are repeated through another process while the first process still
//! works on them.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures::{FutureExt, future::BoxFuture};
use zot_contract::{
    ManifestPush, OperationAttempt, OperationId, UploadChunk,
    suite::{
        SuiteClient,
        content::{blob_of, repository},
    },
};
use zot_maintenance::Sweeper;
use zot_oci::Digest;
use zot_ports::metadata::{MetadataStore, RowRange};
use zot_storage::WallClock;

use super::{Stores, faults::EventfulMetadata, manifests::image};

const LARGE: usize = 700_000;

/// Runs while the process is held. It gets a client that repeats the change, and another one that
/// makes later changes.
type Meanwhile = Box<dyn FnOnce(SuiteClient, SuiteClient) -> BoxFuture<'static, ()> + Send>;

/// Makes a change through a process that is held before the commit with this number, and runs
/// `meanwhile` there. Returns whether the change had so many commits.
async fn held(
    stores: &Stores,
    number: usize,
    change: impl AsyncFnOnce(SuiteClient),
    meanwhile: impl FnOnce(SuiteClient, SuiteClient) -> BoxFuture<'static, ()> + Send + 'static,
) -> bool {
    let client = stores.client("a");
    let first =
        client.cx.clone().attempting(OperationAttempt { id: OperationId::new(), again: false });
    let again = SuiteClient { cx: first.clone().again(), ..client.clone() };
    let meanwhile: Meanwhile = Box::new(meanwhile);
    let event = Box::new(move || meanwhile(again, client).map(Ok).boxed());
    let metadata = Arc::new(EventfulMetadata::new(&stores.metadata, number, event));
    let passed_over =
        Stores { metadata: metadata.clone() as Arc<dyn MetadataStore>, ..stores.clone() };
    change(SuiteClient { cx: first, ..passed_over.client("a") }).await;
    metadata.happened()
}

/// Two images with the same tags: more of them than a transaction has room for, where transactions
/// are small.
async fn images(stores: &Stores) -> [ManifestPush; 2] {
    let tags = ["v0", "v1", "v2", "v3", "v4", "v5", "v6", "v7"];
    let client = stores.client("a");
    [image(&client, 12, &tags).await.0, image(&client, 3, &tags).await.0]
}

#[tokio::test]
async fn what_was_pushed_since_stays() {
    for changes_max in [8, 100] {
        for number in 0.. {
            let stores = Stores::limited(changes_max);
            let [push, newer] = images(&stores).await;
            let (late, expected) = (push.clone(), newer.digest);
            let happened = held(
                &stores,
                number,
                async |client| {
                    client.put(late).await.unwrap();
                },
                move |again, client| {
                    async move {
                        again.put(push).await.unwrap();
                        client.put(newer).await.unwrap();
                    }
                    .boxed()
                },
            );
            if !happened.await {
                assert!(number >= if changes_max == 8 { 4 } else { 1 }, "it took {number} commits");
                break;
            }
            for tag in stores.client("a").tags().await {
                assert_eq!(
                    stores.client("a").resolve(&tag).await,
                    Some(expected),
                    "{tag}, held before commit {number} of {changes_max}"
                );
            }
        }
    }
}

#[tokio::test]
async fn what_was_deleted_since_is_not_there_again() {
    for changes_max in [8, 100] {
        for number in 0.. {
            let stores = Stores::limited(changes_max);
            let [push, _] = images(&stores).await;
            let (late, digest) = (push.clone(), push.digest);
            let happened = held(
                &stores,
                number,
                async |client| {
                    client.put(late).await.unwrap();
                },
                move |again, client| {
                    async move {
                        again.put(push).await.unwrap();
                        client.delete(digest).await.unwrap();
                    }
                    .boxed()
                },
            );
            if !happened.await {
                break;
            }
            let client = stores.client("a");
            assert_eq!(
                client.tags().await,
                Vec::<String>::new(),
                "held before commit {number} of {changes_max}"
            );
            assert!(client.get(digest).await.is_err());
        }
    }
}

#[tokio::test]
async fn what_was_pushed_again_since_is_not_deleted() {
    for by_tag in [true, false] {
        for number in 0.. {
            let stores = Stores::limited(8);
            let [push, _] = images(&stores).await;
            stores.client("a").put(push.clone()).await.unwrap();
            let (digest, tags) = (push.digest, push.tags.len());
            let reference = if by_tag { "v1".to_owned() } else { digest.to_string() };
            let same = reference.clone();
            let happened = held(
                &stores,
                number,
                async |client| client.delete(same).await.unwrap(),
                move |again, client| {
                    async move {
                        again.delete(reference).await.unwrap();
                        client.put(push).await.unwrap();
                    }
                    .boxed()
                },
            );
            if !happened.await {
                break;
            }
            let client = stores.client("a");
            assert_eq!(client.tags().await.len(), tags, "held before commit {number}");
            assert!(client.get(digest).await.is_ok());
        }
    }
}

/// Repeats the mount of a blob from `b` while the first attempt is held, checks the response, and
/// deletes the blob.
async fn mounted_meanwhile(again: SuiteClient, client: SuiteClient, digest: Digest, way: usize) {
    match way {
        // The second attempt mounts the blob,
        0 => assert!(again.mount(&digest, "b").await.unwrap()),
        // or finds it in the repository,
        1 => {
            client.push_blob(blob_of(1, LARGE)).await;
            assert!(again.mount(&digest, "b").await.unwrap());
        }
        // or finds nothing to mount.
        _ => {
            SuiteClient { repository: repository("b"), ..client.clone() }
                .delete_blob(&digest)
                .await
                .unwrap();
            assert!(!again.mount(&digest, "b").await.unwrap());
            return;
        }
    }
    client.delete_blob(&digest).await.unwrap();
}

#[tokio::test]
async fn a_blob_that_was_deleted_since_is_not_mounted_again() {
    for (dedupe, way) in [(true, 0), (true, 1), (true, 2), (false, 0), (false, 1), (false, 2)] {
        for number in 0.. {
            let stores = Stores { dedupe, ..Stores::new() };
            let digest = stores.client("b").push_blob(blob_of(1, LARGE)).await;
            let happened = held(
                &stores,
                number,
                async |client| {
                    client.mount(&digest, "b").await.ok();
                },
                move |again, client| mounted_meanwhile(again, client, digest, way).boxed(),
            );
            if !happened.await {
                assert!(number > 0);
                break;
            }
            assert!(
                !stores.client("a").has_blob(&digest).await,
                "held before commit {number}, {dedupe}, {way}"
            );
        }
    }
}

#[tokio::test]
async fn a_blob_that_was_deleted_since_is_not_there_again_because_its_upload_ends() {
    for number in 0.. {
        let stores = Stores::new();
        let client = stores.client("a");
        let (upload, bytes) = (client.open().await, blob_of(2, 1000));
        let digest = Digest::sha256(&bytes);
        client.append(upload, UploadChunk::of(bytes)).await.unwrap();
        let others = stores.clone();
        let happened = held(
            &stores,
            number,
            async |client| client.finish(upload, UploadChunk::empty(), &digest).await.unwrap(),
            move |again, client| {
                async move {
                    // So late that it may try.
                    let later = WallClock::new(|| SystemTime::now() + Duration::from_secs(120));
                    let again = SuiteClient {
                        registry: Arc::new(others.engine().with_wall_clock(later)),
                        ..again
                    };
                    again.finish(upload, UploadChunk::empty(), &digest).await.unwrap();
                    client.delete_blob(&digest).await.unwrap();
                }
                .boxed()
            },
        );
        if !happened.await {
            assert!(number > 0);
            break;
        }
        assert!(!stores.client("a").has_blob(&digest).await, "held before commit {number}");
    }
}

#[tokio::test]
async fn what_can_be_made_twice_is_not_remembered_by_who_was_heard_at_once() {
    let stores = Stores::new();
    let client = stores.client("a");
    let attempt = |client: &SuiteClient| SuiteClient {
        cx: client.cx.clone().attempting(OperationAttempt { id: OperationId::new(), again: false }),
        ..client.clone()
    };
    let digest = attempt(&stores.client("b")).push_blob(blob_of(3, LARGE)).await;
    assert!(attempt(&client).mount(&digest, "b").await.unwrap());
    assert_eq!(stores.metadata.scan(&RowRange::Operations(None), 10).await.unwrap(), []);
}

#[tokio::test]
async fn it_is_forgotten_what_ended_long_ago() {
    let stores = Stores::new();
    let [push, _] = images(&stores).await;
    assert!(
        held(
            &stores,
            0,
            async |client| {
                client.put(push).await.unwrap();
            },
            |_, _| async {}.boxed()
        )
        .await
    );
    let there = async || stores.metadata.scan(&RowRange::Operations(None), 10).await.unwrap().len();
    assert_eq!(
        (Sweeper::new(&stores.engine()).forget_operations().await.unwrap(), there().await),
        (0, 1)
    );
    let later = |days: u64| {
        WallClock::new(move || SystemTime::now() + Duration::from_secs(days * 24 * 60 * 60))
    };
    assert_eq!(
        Sweeper::new(&stores.engine().with_wall_clock(later(6))).forget_operations().await.unwrap(),
        0
    );
    assert_eq!(
        (
            Sweeper::new(&stores.engine().with_wall_clock(later(8)))
                .forget_operations()
                .await
                .unwrap(),
            there().await
        ),
        (1, 0)
    );
}
