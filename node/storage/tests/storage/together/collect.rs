//! Garbage collection: removes what no tag needs once it is old enough, and nothing that a client
//! relies on, whatever happens at the same time.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, UNIX_EPOCH},
};

use zot_contract::{
    CallContext, CallSubject, Registry, RequestId,
    suite::{
        SuiteClient,
        content::{ManifestBuilder, blob_of, describe},
    },
};
use zot_maintenance::{
    GarbageCollectionResult, GarbageCollector, RetentionRules, Sweeper, UntaggedRules,
};
use zot_oci::{Digest, RepositoryName};
use zot_ports::{
    BlobAddress, BlobKey,
    metadata::{RowCondition, RowKey, RowKind, RowRange, Transaction},
};
use zot_storage::{Engine, SCANNER, WallClock};

use super::{
    Stores,
    faults::{Event, EventfulMetadata, InjectionPoint},
};

pub(super) const LARGE: usize = 70_000;
pub(super) const HOUR: Duration = Duration::from_secs(3600);

/// The rules without `storage.retention`.
#[derive(Debug)]
pub(super) struct NoRetention;

impl RetentionRules for NoRetention {
    fn untagged(&self, _: &RepositoryName) -> UntaggedRules {
        UntaggedRules { are_removed: true, removes_referrers: false, kept_for: HOUR }
    }
}

/// Stores with their own time, and clients of them.
#[derive(Clone)]
pub(super) struct CollectionFixture {
    pub(super) stores: Stores,
    hours: Arc<AtomicU64>,
}

impl CollectionFixture {
    pub(super) async fn new(changes_max: usize) -> Self {
        let stores = Stores::limited(changes_max);
        let mut transaction = Transaction::new();
        // Version 2, with all its rows.
        transaction.put(RowKey::Schema, RowCondition::Absent, vec![0x08, 0x02, 0x18, 0x01]);
        stores.metadata.commit(transaction).await.unwrap();
        Self { stores, hours: Arc::new(AtomicU64::new(500_000)) }
    }

    pub(super) fn engine(&self) -> Engine {
        let hours = self.hours.clone();
        let wall = WallClock::new(move || {
            UNIX_EPOCH + HOUR * u32::try_from(hours.load(Ordering::Relaxed)).unwrap()
        });
        self.stores.engine().with_wall_clock(wall).with_collection(HOUR)
    }

    pub(super) fn client(&self, repository: &str) -> SuiteClient {
        let registry: Arc<dyn Registry> = Arc::new(self.engine());
        SuiteClient::new(&registry, repository)
    }

    pub(super) fn pass(&self, hours: u64) {
        self.hours.fetch_add(hours, Ordering::Relaxed);
    }

    pub(super) async fn collect(&self) -> GarbageCollectionResult {
        self.collect_by(&NoRetention).await
    }

    pub(super) async fn collect_by(&self, rules: &dyn RetentionRules) -> GarbageCollectionResult {
        GarbageCollector::new(&self.engine()).collect(rules, &|_| true, &|_, _| {}).await.unwrap()
    }

    /// The time of the engines, in milliseconds since the Unix epoch.
    pub(super) fn now_ms(&self) -> u64 {
        self.hours.load(Ordering::Relaxed) * HOUR.as_secs() * 1000
    }

    /// Changes the schema to that of the release before.
    pub(super) async fn make_older(&self) {
        let mut older = Transaction::new();
        older.put(RowKey::Schema, RowCondition::Present, vec![0x08, 0x01]);
        self.stores.metadata.commit(older).await.unwrap();
    }

    /// The same stores with an event before a commit.
    pub(super) fn with_event(&self, number: usize, event: Event) -> (Self, Arc<EventfulMetadata>) {
        self.with_event_before(InjectionPoint::Commit, number, event)
    }

    /// The same stores with an event before a commit or read.
    pub(super) fn with_event_before(
        &self,
        before: InjectionPoint,
        number: usize,
        event: Event,
    ) -> (Self, Arc<EventfulMetadata>) {
        let metadata =
            Arc::new(EventfulMetadata::before(before, &self.stores.metadata, number, event));
        (
            Self {
                stores: Stores { metadata: metadata.clone(), ..self.stores.clone() },
                hours: self.hours.clone(),
            },
            metadata,
        )
    }

    /// The number of rows that stay when nothing is stored: the schema, the repositories, and
    /// projection marks, which the projector removes.
    async fn left(&self) -> Vec<RowKey> {
        let mut left = Vec::new();
        for kind in RowKind::ALL {
            left.extend(
                self.stores
                    .metadata
                    .walk(kind, None)
                    .await
                    .unwrap()
                    .0
                    .into_iter()
                    .map(|(key, _)| key),
            );
        }
        left.extend(self.stores.metadata.keys(&RowRange::Candidates(None), 100).await.unwrap());
        left.extend(
            self.stores
                .metadata
                .keys(&RowRange::PastTags("a".parse().unwrap(), None), 100)
                .await
                .unwrap(),
        );
        left
    }
}

/// Pushes an image with a large layer of its own. Returns the digests of manifest and layer.
pub(super) async fn push(client: &SuiteClient, seed: u64, tag: &str) -> (Digest, Digest) {
    let (config, layer) = (blob_of(seed + 1000, 100), blob_of(seed, LARGE));
    let described = [&config, &layer].map(|bytes| describe("application/octet-stream", bytes));
    client.push_blob(config).await;
    client.push_blob(layer).await;
    let image = ManifestBuilder::image(&described[0], &described[1..]).push(&[tag]);
    client.put(image.clone()).await.unwrap();
    (image.digest, described[1].digest)
}

/// Fails unless a client can pull an image whole.
pub(super) async fn pull(client: &SuiteClient, reference: impl ToString) {
    let manifest = client.get(reference).await.unwrap();
    let document: serde_json::Value = serde_json::from_slice(&manifest.bytes).unwrap();
    let blobs = document["layers"].as_array().into_iter().flatten().chain([&document["config"]]);
    for digest in blobs.filter_map(|blob| blob["digest"].as_str()) {
        let digest: Digest = digest.parse().unwrap();
        assert_eq!(Digest::sha256(&client.read(&digest).await.unwrap()), digest);
    }
}

#[tokio::test]
async fn everything_of_a_deleted_image_goes_after_its_time_and_not_before() {
    for changes_max in [8, usize::MAX] {
        let scene = CollectionFixture::new(changes_max).await;
        let client = scene.client("a");
        for (number, by_tag) in [(1, true), (2, false)] {
            let (manifest, layer) = push(&client, number, "v1").await;
            scene.pass(5);
            assert_eq!(scene.collect().await, GarbageCollectionResult::default());
            if by_tag {
                client.delete("v1").await.unwrap()
            } else {
                client.delete(manifest).await.unwrap()
            }
            assert_eq!(scene.collect().await, GarbageCollectionResult::default());
            assert!(client.has_blob(&layer).await);
            scene.pass(1);
            let collected = scene.collect().await;
            assert_eq!((collected.manifests, collected.blobs), (1, 2));
            assert!(collected.bytes > LARGE as u64, "{collected:?}");
            assert!(!client.has_blob(&layer).await);
            assert_eq!((scene.stores.places(), scene.left().await), (vec![], vec![]));
            assert_eq!(client.repositories().await, [""; 0]);
        }
    }
}

#[tokio::test]
async fn a_local_store_only_looks_at_blobs_that_no_manifest_took_up() {
    let scene = CollectionFixture::new(usize::MAX).await;
    let client = scene.client("a");
    let left = client.push_blob(blob_of(9, LARGE)).await;
    push(&client, 1, "v1").await;
    push(&client, 1, "v2").await;
    let candidates = scene.stores.metadata.keys(&RowRange::Candidates(None), 100).await.unwrap();
    assert_eq!(candidates, [RowKey::Candidate(scene.now_ms(), "a".parse().unwrap(), left)]);
}

#[tokio::test]
async fn a_tag_that_moves_frees_what_it_pointed_to() {
    let scene = CollectionFixture::new(usize::MAX).await;
    let client = scene.client("a");
    let (old, _) = push(&client, 1, "latest").await;
    let (new, _) = push(&client, 2, "latest").await;
    scene.pass(1);
    assert_eq!(scene.collect().await.manifests, 1);
    assert!(client.get(old).await.is_err());
    pull(&client, new).await;
    assert_eq!(scene.stores.places().len(), 1);
}

#[tokio::test]
async fn shared_layers_stay_while_any_repository_has_an_image_with_them() {
    let scene = CollectionFixture::new(usize::MAX).await;
    let (a, b) = (scene.client("a"), scene.client("b"));
    push(&a, 1, "v1").await;
    let (manifest, layer) = push(&b, 1, "v1").await;
    let other = ManifestBuilder::image(
        &describe("x", &blob_of(1001, 100)),
        &[describe("x", &blob_of(1, LARGE))],
    )
    .annotation("a", "b");
    b.put(other.push(&["v2"])).await.unwrap();
    a.delete("v1").await.unwrap();
    b.delete(manifest).await.unwrap();
    scene.pass(1);
    assert_eq!(scene.collect().await.manifests, 2);
    assert!(!a.has_blob(&layer).await);
    pull(&b, "v2").await;
}

#[tokio::test]
async fn what_an_index_lists_stays_with_it() {
    let scene = CollectionFixture::new(usize::MAX).await;
    let client = scene.client("a");
    let (child, _) = push(&client, 1, "temporary").await;
    let manifest = client.get(child).await.unwrap();
    client
        .put(
            ManifestBuilder::index(&[describe(manifest.info.media_type.as_str(), &manifest.bytes)])
                .push(&["v1"]),
        )
        .await
        .unwrap();
    client.delete("temporary").await.unwrap();
    scene.pass(2);
    assert_eq!(scene.collect().await, GarbageCollectionResult::default());
    pull(&client, child).await;
    client.delete("v1").await.unwrap();
    scene.pass(1);
    assert_eq!(scene.collect().await.manifests, 2);
    assert_eq!((scene.stores.places(), scene.left().await), (vec![], vec![]));
}

#[tokio::test]
async fn a_blob_just_reported_as_present_survives_garbage_collection() {
    let scene = CollectionFixture::new(usize::MAX).await;
    let client = scene.client("a");
    let (config, layer) = (blob_of(1, 100), blob_of(2, LARGE));
    for blob in [&config, &layer] {
        client.push_blob(blob.clone()).await;
    }
    scene.pass(1);
    assert!(
        client.has_blob(&Digest::sha256(&layer)).await
            && client.has_blob(&Digest::sha256(&config)).await
    );
    assert_eq!(scene.collect().await, GarbageCollectionResult::default());
    client
        .put(
            ManifestBuilder::image(&describe("x", &config), &[describe("x", &layer)]).push(&["v1"]),
        )
        .await
        .unwrap();
    scene.pass(5);
    scene.collect().await;
    pull(&client, "v1").await;
}

#[tokio::test]
async fn a_copied_blob_waits_for_the_other_layers_of_its_image() {
    let scene = CollectionFixture::new(usize::MAX).await;
    let copy = SuiteClient { cx: CallContext::internal(), ..scene.client("a") };
    let image = copy.image(1).await.push(&["v1"]);
    scene.pass(20);
    assert_eq!(scene.collect().await, GarbageCollectionResult::default());
    copy.put(image).await.unwrap();
    pull(&copy, "v1").await;
    // Without an image, it goes too.
    copy.push_blob(blob_of(9, LARGE)).await;
    scene.pass(26);
    assert_eq!(scene.collect().await.blobs, 1);
    pull(&copy, "v1").await;
}

#[tokio::test]
async fn an_image_waits_for_the_index_that_a_client_pushes_last() {
    let scene = CollectionFixture::new(usize::MAX).await;
    let client = scene.client("a");
    let child = client.push_image(1, &[]).await;
    // The image for another platform takes hours.
    scene.pass(20);
    assert_eq!(scene.collect().await, GarbageCollectionResult::default());
    let index =
        ManifestBuilder::index(&[describe(child.media_type.as_str(), &child.bytes)]).push(&["v1"]);
    client.put(index).await.unwrap();
    pull(&client, child.digest).await;
    client.delete("v1").await.unwrap();
    scene.pass(1);
    assert_eq!(scene.collect().await.manifests, 2, "it waits no longer");
}

#[tokio::test]
async fn what_the_registry_attached_itself_goes_with_the_image() {
    let scene = CollectionFixture::new(usize::MAX).await;
    let client = scene.client("a");
    let registry = SuiteClient {
        cx: CallContext::new(CallSubject::of_name(SCANNER), RequestId::new(SCANNER)),
        ..client.clone()
    };
    let image = client.push_image(1, &["v1"]).await;
    let subject = describe(image.media_type.as_str(), &image.bytes);
    let list = registry.image(2).await.subject(&subject).push(&[]);
    let signature = client.image(3).await.subject(&subject).push(&[]);
    for (from, attached) in [(&registry, &list), (&client, &signature)] {
        from.put(attached.clone()).await.unwrap();
    }
    client.delete("v1").await.unwrap();
    for _ in 0..2 {
        Sweeper::new(&scene.engine()).sweep(HOUR, 2).await.unwrap();
        scene.pass(1);
        scene.collect().await;
    }
    assert!(client.get(list.digest).await.is_err());
    client.get(signature.digest).await.unwrap();
}

#[tokio::test]
async fn an_image_without_a_tag_stays_while_clients_pull_it() {
    let scene = CollectionFixture::new(usize::MAX).await;
    let client = scene.client("a");
    let (digest, _) = push(&client, 1, "v1").await;
    client.delete("v1").await.unwrap();
    for _ in 0..3 {
        scene.pass(1);
        pull(&client, digest).await;
        assert_eq!(scene.collect().await, GarbageCollectionResult::default());
    }
    scene.pass(1);
    assert_eq!(scene.collect().await.manifests, 1);
}

#[tokio::test]
async fn a_sweep_notes_no_signature_of_a_stored_image() {
    let scene = CollectionFixture::new(usize::MAX).await;
    let client = scene.client("a");
    let image = client.push_image(1, &["v1"]).await;
    let subject = describe(image.media_type.as_str(), &image.bytes);
    let signature = client.image(2).await.subject(&subject).push(&[]);
    client.put(signature).await.unwrap();
    scene.pass(2);
    scene.collect().await;
    Sweeper::new(&scene.engine()).sweep(HOUR, 2).await.unwrap();
    assert_eq!(scene.stores.metadata.keys(&RowRange::Candidates(None), 100).await.unwrap(), []);
}

#[tokio::test]
async fn a_store_of_the_release_before_is_completed_before_blobs_are_removed() {
    let scene = CollectionFixture::new(usize::MAX).await;
    let client = scene.client("a");
    push(&client, 1, "v1").await;
    push(&client, 2, "v2").await;
    // A large manifest, whose bytes are lost.
    let (config, layer, known) = (blob_of(1002, 100), blob_of(2, LARGE), scene.stores.places());
    let [config, layer] = [config, layer].map(|bytes| describe("application/octet-stream", &bytes));
    client
        .put(
            ManifestBuilder::image(&config, &[layer])
                .annotation("a", &"b".repeat(20_000))
                .push(&["v3"]),
        )
        .await
        .unwrap();
    let place = scene.stores.places().into_iter().find(|place| !known.contains(place)).unwrap();
    scene
        .stores
        .blobs
        .delete(&BlobAddress { key: BlobKey::shared(&Digest::sha256(b"")), place })
        .await
        .unwrap();
    // Older releases write neither holders nor candidates.
    let metadata = &scene.stores.metadata;
    scene.make_older().await;
    let mut older = Transaction::new();
    for key in metadata.keys(&RowRange::Candidates(None), 100).await.unwrap() {
        older.delete(key, RowCondition::Present);
    }
    for (key, _) in metadata.walk(RowKind::Links, None).await.unwrap().0 {
        let RowKey::Link(name, digest) = key else { continue };
        older.delete(RowKey::Holder(digest, name), RowCondition::Present);
    }
    metadata.commit(older).await.unwrap();
    client.delete("v1").await.unwrap();
    scene.pass(1);
    assert_eq!(scene.collect().await, GarbageCollectionResult::default());
    // While older processes run, nothing changes.
    Sweeper::new(&scene.engine()).sweep(HOUR, 1).await.unwrap();
    assert_eq!(scene.collect().await, GarbageCollectionResult::default());
    Sweeper::new(&scene.engine()).sweep(HOUR, 2).await.unwrap();
    assert_eq!(scene.collect().await.manifests, 1);
    pull(&client, "v2").await;
    assert_eq!(scene.stores.places().len(), 1);
}
