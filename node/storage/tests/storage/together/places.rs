//! Bytes that a push has stored and no row refers to: removed step by step, and never while the
//! push may still succeed.

use std::sync::Arc;

use futures::FutureExt;
use tokio::{sync::Semaphore, task::JoinHandle};
use zot_contract::{
    ManifestPush, Registry, RegistryError, UploadChunk,
    suite::{
        SuiteClient,
        content::{ManifestBuilder, blob_of},
    },
};
use zot_maintenance::BytesReaper;
use zot_oci::Digest;
use zot_ports::{
    BlobAddress, BlobKey,
    metadata::{MetadataStore, RowCondition, RowKey, RowRange, Transaction},
};

use super::{
    Stores,
    faults::{Event, EventfulMetadata},
};

const LARGE: usize = 700_000;

/// A push whose process is stopped when its bytes are stored and its rows are not.
struct Stopped {
    push: JoinHandle<zot_contract::Result<()>>,
    resume: Arc<Semaphore>,
    digest: Digest,
}

impl Stopped {
    async fn push(stores: &Stores, seed: u64) -> Self {
        let bytes = blob_of(seed, LARGE);
        let digest = Digest::sha256(&bytes);
        Self::of(stores, digest, move |client| async move {
            client.finish(client.open().await, UploadChunk::of(bytes), &digest).await
        })
        .await
    }

    async fn push_manifest(stores: &Stores, push: ManifestPush) -> Self {
        Self::of(stores, push.digest, |client| async move { client.put(push).await.map(drop) })
            .await
    }

    async fn of<F: Future<Output = zot_contract::Result<()>> + Send + 'static>(
        stores: &Stores,
        digest: Digest,
        push: impl FnOnce(SuiteClient) -> F + Send + 'static,
    ) -> Self {
        let (reached, resume) = (Arc::new(Semaphore::new(0)), Arc::new(Semaphore::new(0)));
        let event: Event = Box::new({
            let (reached, resume) = (reached.clone(), resume.clone());
            move || {
                async move {
                    reached.add_permits(1);
                    resume.acquire().await.unwrap().forget();
                    Ok(())
                }
                .boxed()
            }
        });
        let metadata: Arc<dyn MetadataStore> =
            Arc::new(EventfulMetadata::new(&stores.metadata, 0, event));
        let client = Stores { metadata, ..stores.clone() }.client("a");
        let push = tokio::spawn(async move { push(client).await });
        reached.acquire().await.unwrap().forget();
        Self { push, resume, digest }
    }

    async fn resumed(self) -> (Digest, zot_contract::Result<()>) {
        self.resume.add_permits(1);
        (self.digest, self.push.await.unwrap())
    }
}

/// Stores that are complete, and what removes bytes that no row refers to.
async fn scene() -> (Stores, BytesReaper, SuiteClient) {
    let stores = Stores::new();
    let mut transaction = Transaction::new();
    transaction.put(RowKey::Schema, RowCondition::Absent, vec![0x08, 0x01]);
    stores.metadata.commit(transaction).await.unwrap();
    let engine = stores.engine();
    let reaper = BytesReaper::new(&engine);
    let registry: Arc<dyn Registry> = Arc::new(engine);
    (stores, reaper, SuiteClient::new(&registry, "a"))
}

async fn is_there(stores: &Stores, place: &str) -> bool {
    let at = BlobAddress { key: BlobKey::shared(&Digest::sha256(b"")), place: place.to_owned() };
    stores.blobs.size(&at).await.unwrap().is_some()
}

#[tokio::test]
async fn what_a_killed_process_left_is_removed_in_two_steps_and_nothing_else() {
    let (stores, reaper, client) = scene().await;
    let kept = client.push_blob(blob_of(1, LARGE)).await;
    let before = stores.places();
    let stopped = Stopped::push(&stores, 2).await;
    let left: Vec<_> =
        stores.places().into_iter().filter(|place| !before.contains(place)).collect();
    assert_eq!((before.len(), left.len()), (1, 1));

    assert_eq!(reaper.reap(stores.places()).await.unwrap(), 0);
    assert!(is_there(&stores, &left[0]).await, "it is condemned, and no more");
    assert_eq!(reaper.reap(stores.places()).await.unwrap(), 1);
    assert!(!is_there(&stores, &left[0]).await);
    assert_eq!(reaper.reap(stores.places()).await.unwrap(), 0);
    assert_eq!(client.read(&kept).await.unwrap(), blob_of(1, LARGE));

    // It was not killed but only stopped: it does not get to say that the bytes are there, however
    // late it comes.
    let (digest, pushed) = stopped.resumed().await;
    assert!(matches!(pushed, Err(RegistryError::Unavailable { .. })), "{pushed:?}");
    assert!(!client.has_blob(&digest).await);
    assert_eq!(client.push_blob(blob_of(2, LARGE)).await, digest);
    assert_eq!(client.read(&digest).await.unwrap(), blob_of(2, LARGE));
}

#[tokio::test]
async fn a_push_that_succeeds_between_the_steps_keeps_its_bytes() {
    let (stores, reaper, client) = scene().await;
    // It commits after the rows were read and before the place is condemned.
    let stopped = Stopped::push(&stores, 3).await;
    let event: Event = Box::new(move || {
        async move {
            stopped.resumed().await.1.unwrap();
            Ok(())
        }
        .boxed()
    });
    let metadata = Arc::new(EventfulMetadata::new(&stores.metadata, 0, event));
    let late = Stores { metadata: metadata.clone(), ..stores.clone() }.engine();
    assert_eq!(BytesReaper::new(&late).reap(stores.places()).await.unwrap(), 0);
    assert!(metadata.happened());
    for _ in 0..2 {
        assert_eq!(reaper.reap(stores.places()).await.unwrap(), 0);
    }
    let digest = Digest::sha256(&blob_of(3, LARGE));
    assert_eq!(client.read(&digest).await.unwrap(), blob_of(3, LARGE));
    // Nothing stays behind that would forbid anything.
    assert_eq!(stores.metadata.scan(&RowRange::Condemned(None), 10).await.unwrap(), []);
}

#[tokio::test]
async fn an_in_flight_push_fails_once_its_data_is_marked_for_deletion() {
    let (stores, reaper, client) = scene().await;
    let stopped = Stopped::push(&stores, 4).await;
    // Condemned only: its bytes are there, and it fails all the same, because the next step may
    // come at any time.
    assert_eq!(reaper.reap(stores.places()).await.unwrap(), 0);
    let (digest, pushed) = stopped.resumed().await;
    assert!(matches!(pushed, Err(RegistryError::Unavailable { .. })), "{pushed:?}");
    client.push_blob(blob_of(4, LARGE)).await;
    for _ in 0..3 {
        reaper.reap(stores.places()).await.unwrap();
        assert_eq!(client.read(&digest).await.unwrap(), blob_of(4, LARGE));
    }
}

#[tokio::test]
async fn nothing_is_removed_while_the_rows_are_being_made() {
    let (stores, reaper, client) = scene().await;
    let digest = client.push_blob(blob_of(5, LARGE)).await;
    let link = RowKey::Link("a".parse().unwrap(), digest);
    let row = |key: RowKey| {
        let metadata = stores.metadata.clone();
        async move { metadata.get(&key).await.unwrap().unwrap().value }
    };
    let rows =
        [(RowKey::Blob(digest), row(RowKey::Blob(digest)).await), (link.clone(), row(link).await)];
    let mut transaction = Transaction::new();
    transaction.put(RowKey::Schema, RowCondition::Present, vec![0x12, 0x01, b'x']);
    rows.iter().for_each(|(key, _)| transaction.delete(key.clone(), RowCondition::Present));
    stores.metadata.commit(transaction).await.unwrap();
    for _ in 0..3 {
        assert_eq!(reaper.reap(stores.places()).await.unwrap(), 0);
    }
    let mut transaction = Transaction::new();
    rows.into_iter().for_each(|(key, value)| transaction.put(key, RowCondition::Absent, value));
    stores.metadata.commit(transaction).await.unwrap();
    assert_eq!(client.read(&digest).await.unwrap(), blob_of(5, LARGE));
}

#[tokio::test]
async fn rows_that_speak_of_nothing_are_not_believed() {
    let (stores, reaper, _) = scene().await;
    let places = |count: usize| (0..count).map(|number| format!("_uploaded/{number}"));
    let error = reaper.reap(places(101)).await.unwrap_err();
    let why = std::error::Error::source(&error).unwrap().to_string();
    assert!(
        why.starts_with("no row refers to 101 of 101 old objects")
            && why.ends_with("Does the metadata belong to this store?"),
        "{why}"
    );
    assert_eq!(stores.metadata.scan(&RowRange::Condemned(None), 1).await.unwrap(), []);
    reaper.reap(places(100)).await.unwrap();
    assert_eq!(stores.metadata.scan(&RowRange::Condemned(None), 1000).await.unwrap().len(), 100);
}

#[tokio::test]
async fn places_may_be_shown_a_page_at_a_time() {
    let (stores, reaper, client) = scene().await;
    let kept = client.push_blob(blob_of(6, LARGE)).await;
    let _stopped = [
        Stopped::push(&stores, 7).await,
        Stopped::push(&stores, 8).await,
        Stopped::push(&stores, 9).await,
    ];
    let page = async |place: String| reaper.reap([place]).await.unwrap();
    for _ in 0..2 {
        for place in stores.places() {
            page(place).await;
        }
    }
    // Bytes that were condemned with one result page are removed with a later one, whatever that
    // page lists.
    assert_eq!(stores.places().len(), 1);
    assert_eq!(client.read(&kept).await.unwrap(), blob_of(6, LARGE));
}

/// Deletes a manifest so that it cannot be restored: nothing refers to its bytes any more.
async fn delete_for_good(stores: &Stores, client: &SuiteClient, digest: Digest) {
    client.delete(digest).await.unwrap();
    let mut transaction = Transaction::new();
    transaction.delete(RowKey::Deleted("a".parse().unwrap(), digest), RowCondition::Present);
    stores.metadata.commit(transaction).await.unwrap();
}

/// A manifest that is too large for a row.
fn large_manifest() -> ManifestPush {
    ManifestBuilder::index(&[]).annotation("a", &"x".repeat(20_000)).push(&["v1"])
}

#[tokio::test]
async fn a_manifest_that_a_killed_process_left_is_removed_and_can_be_pushed_again() {
    let (stores, reaper, client) = scene().await;
    let push = large_manifest();
    let stopped = Stopped::push_manifest(&stores, push.clone()).await;
    let left = stores.places();
    assert_eq!(left, [BlobKey::own(&"a".parse().unwrap(), &push.digest).as_str()]);
    assert_eq!(reaper.reap(left.clone()).await.unwrap(), 0);
    assert_eq!(reaper.reap(left.clone()).await.unwrap(), 1);
    assert_eq!(stores.places(), Vec::<String>::new());

    let (digest, pushed) = stopped.resumed().await;
    assert!(matches!(pushed, Err(RegistryError::Unavailable { .. })), "{pushed:?}");
    client.put(push.clone()).await.unwrap();
    // Under the key, a removal that comes late would meet it.
    assert!(!is_there(&stores, &left[0]).await);
    for _ in 0..3 {
        assert_eq!(reaper.reap(stores.places()).await.unwrap(), 0);
        assert_eq!(client.get(digest).await.unwrap().bytes, push.bytes);
    }

    delete_for_good(&stores, &client, digest).await;
    assert_eq!(reaper.reap(stores.places()).await.unwrap(), 0);
    assert_eq!(reaper.reap(stores.places()).await.unwrap(), 1);
    assert_eq!(stores.places(), Vec::<String>::new());
}

#[tokio::test]
async fn who_was_relieved_removes_nothing_that_was_pushed_since() {
    for is_revived in [true, false] {
        let (stores, reaper, client) = scene().await;
        let push = large_manifest();
        client.put(push.clone()).await.unwrap();
        delete_for_good(&stores, &client, push.digest).await;
        assert_eq!(reaper.reap(stores.places()).await.unwrap(), 0);
        // It is stopped before it says that it removes what it has found to be of no use.
        let places = stores.places();
        let (others, other, again) = (stores.clone(), client.clone(), push.clone());
        let event: Event = Box::new(move || {
            async move {
                if is_revived {
                    let mut revival = Transaction::new();
                    revival.delete(
                        RowKey::Condemned(others.places().remove(0)),
                        RowCondition::Present,
                    );
                    others.metadata.commit(revival).await.unwrap();
                } else {
                    BytesReaper::new(&others.engine()).reap(others.places()).await.unwrap();
                }
                other.put(again).await.unwrap();
                Ok(())
            }
            .boxed()
        });
        let metadata = Arc::new(EventfulMetadata::new(&stores.metadata, 0, event));
        let relieved = Stores { metadata: metadata.clone(), ..stores.clone() }.engine();
        assert_eq!(BytesReaper::new(&relieved).reap(places).await.unwrap(), 0);
        assert!(metadata.happened());
        assert_eq!(client.get(push.digest).await.unwrap().bytes, push.bytes);
    }
}
