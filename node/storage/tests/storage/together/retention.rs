//! The removal of what a policy does not keep while clients use it.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, UNIX_EPOCH},
};

use futures::FutureExt;
use zot_contract::{
    ManifestPush, OriginalPush, Registry,
    suite::{
        SuiteClient,
        content::{ManifestBuilder, describe},
    },
};
use zot_maintenance::{
    GarbageCollector, KnownTimes, Retention, RetentionDecision, RetentionResult, RetentionRules,
    UntaggedRules,
};
use zot_oci::RepositoryName;
use zot_ports::metadata::{RowCondition, RowKey, Transaction};
use zot_storage::{Engine, ImageTimes, LocalEngine, LocalOptions, WallClock};

use super::{
    Stores,
    faults::{Event, EventfulMetadata},
};

pub(super) const HOUR: Duration = Duration::from_secs(3600);

/// Keeps images that were pushed or pulled in the last three hours. Gives the beginning of pull
/// statistics as the reason.
#[derive(Debug, Clone, Copy)]
pub(super) struct KeepRecent {
    is_dry_run: bool,
    removes_referrers: bool,
}

pub(super) const RECENT: KeepRecent = KeepRecent { is_dry_run: false, removes_referrers: false };

impl RetentionRules for KeepRecent {
    fn untagged(&self, _: &RepositoryName) -> UntaggedRules {
        UntaggedRules {
            are_removed: false,
            removes_referrers: self.removes_referrers,
            kept_for: HOUR,
        }
    }

    fn is_dry_run(&self) -> bool {
        self.is_dry_run
    }

    fn limits_tags(&self, _: &RepositoryName) -> bool {
        true
    }

    fn limits_untagged(&self, _: &RepositoryName) -> bool {
        true
    }

    fn judge_tags(
        &self,
        _: &RepositoryName,
        tags: &[ImageTimes],
        known: &KnownTimes,
    ) -> Vec<RetentionDecision> {
        let last =
            |image: &ImageTimes| image.pushed_unix_ms.max(image.pulled_unix_ms.unwrap_or_default());
        let keeps = |image| known.now_unix_ms - last(image) < 3 * HOUR.as_millis() as u64;
        let reason = known.pulls_since_unix_ms.to_string();
        tags.iter()
            .map(|image| RetentionDecision {
                keeps: keeps(image),
                ..RetentionDecision::removed(reason.clone())
            })
            .collect()
    }

    fn judge_untagged(
        &self,
        name: &RepositoryName,
        manifests: &[ImageTimes],
        known: &KnownTimes,
    ) -> Vec<RetentionDecision> {
        self.judge_tags(name, manifests, known)
    }
}

/// Stores with their own time.
#[derive(Clone)]
pub(super) struct RetentionFixture {
    pub(super) stores: Stores,
    pub(super) hours: Arc<AtomicU64>,
}

impl RetentionFixture {
    pub(super) async fn new(changes_max: usize) -> Self {
        let stores = Stores::limited(changes_max);
        let mut transaction = Transaction::new();
        // Version 2, with all its rows.
        transaction.put(RowKey::Schema, RowCondition::Absent, vec![0x08, 0x02, 0x18, 0x01]);
        stores.metadata.commit(transaction).await.unwrap();
        Self { stores, hours: Arc::new(AtomicU64::new(500_000)) }
    }

    pub(super) fn engine(&self) -> Engine {
        self.timed(self.stores.engine())
    }

    fn timed(&self, engine: Engine) -> Engine {
        let hours = self.hours.clone();
        let wall = WallClock::new(move || {
            UNIX_EPOCH + HOUR * u32::try_from(hours.load(Ordering::Relaxed)).unwrap()
        });
        engine.with_wall_clock(wall).with_collection(HOUR)
    }

    pub(super) fn pass(&self, hours: u64) {
        self.hours.fetch_add(hours, Ordering::Relaxed);
    }

    pub(super) async fn retain(&self, rules: KeepRecent) -> RetentionResult {
        Retention::new(&self.engine()).retain(&rules, &|_| true).await.unwrap()
    }
}

pub(super) fn client(engine: &Engine) -> SuiteClient {
    let registry: Arc<dyn Registry> = Arc::new(engine.clone());
    SuiteClient::new(&registry, "a")
}

/// How often each tag and manifest was pulled.
pub(super) async fn counts(engine: &Engine) -> BTreeMap<String, u64> {
    let pulls = engine.pulls.pulls(&"a".parse().unwrap()).await.unwrap();
    pulls.into_iter().map(|(reference, pulls)| (reference.to_string(), pulls.count)).collect()
}

/// The rules without `storage.retention`.
#[derive(Debug)]
pub(super) struct AllUntagged;

impl RetentionRules for AllUntagged {
    fn untagged(&self, _: &RepositoryName) -> UntaggedRules {
        UntaggedRules { are_removed: true, removes_referrers: false, kept_for: HOUR }
    }
}

#[tokio::test]
async fn tags_that_no_client_used_go_and_can_be_restored() {
    for changes_max in [8, usize::MAX] {
        let scene = RetentionFixture::new(changes_max).await;
        let engine = scene.engine();
        let client = client(&engine);
        let old = client.push_image(1, &["unused", "also-unused"]).await.digest;
        let pulled = client.push_image(2, &["by-digest"]).await.digest;
        client.push_image(3, &["by-tag"]).await;
        scene.pass(2);
        client.push_image(4, &["new"]).await;
        // These pulls are only in memory when retention decides.
        client.get(pulled).await.unwrap();
        client.get("by-tag").await.unwrap();
        scene.pass(1);
        assert_eq!(
            Retention::new(&engine).retain(&RECENT, &|_| false).await.unwrap(),
            RetentionResult::default()
        );
        assert_eq!(Retention::new(&engine).retain(&RECENT, &|_| true).await.unwrap().tags, 2);
        assert_eq!(client.tags().await, ["by-digest", "by-tag", "new"]);
        let past = engine.tag_history().past_tags(&client.repository, None).await.unwrap();
        assert!(
            past.iter().all(|past| past.digest == old
                && past.was_deleted
                && past.replaced_by == "storage.retention"),
            "{past:?}"
        );
        engine
            .tag_history()
            .restore_tag(&client.cx, &client.repository, &"unused".parse().unwrap(), &old)
            .await
            .unwrap();
        assert_eq!(client.resolve("unused").await, Some(old));
        assert_eq!(
            Retention::new(&engine).retain(&RECENT, &|_| true).await.unwrap(),
            RetentionResult::default()
        );
    }
}

#[tokio::test]
async fn only_rules_for_untagged_images_remove_a_pinned_one() {
    let scene = RetentionFixture::new(usize::MAX).await;
    let engine = scene.engine();
    let client = client(&engine);
    let original = Some(OriginalPush { unix_ms: 1, is_exact: true, is_pinned: true });
    let pinned = ManifestPush { original, ..client.image(1).await.push(&[]) };
    client.put(pinned.clone()).await.unwrap();
    client.push_image(2, &[]).await;
    scene.pass(48);
    let retention = Retention::new(&engine);
    let planned = retention.plan_retention(&AllUntagged, &client.repository).await.unwrap();
    assert!(planned.iter().all(|image| image.keeps == (image.digest == pinned.digest)));
    let collected = retention.collector.collect(&AllUntagged, &|_| true, &|_, _| {}).await.unwrap();
    assert_eq!((planned.len(), collected.manifests), (2, 1));
    assert_eq!(retention.retain(&RECENT, &|_| true).await.unwrap().collected.manifests, 1);
    assert!(client.get(pinned.digest).await.is_err());
}

/// A push of a tag, before any change that retention makes.
#[tokio::test]
async fn a_tag_that_a_client_pushes_meanwhile_stays() {
    for (step, is_same) in (0..).flat_map(|step| [(step, true), (step, false)]) {
        let scene = RetentionFixture::new(usize::MAX).await;
        let client = client(&scene.engine());
        client.push_image(1, &["v1"]).await;
        scene.pass(3);
        let (pusher, seed) = (client.clone(), if is_same { 1 } else { 2 });
        let push = async move { pusher.push_image(seed, &["v1"]).await };
        let event: Event = Box::new(move || push.map(|_| Ok(())).boxed());
        let metadata = Arc::new(EventfulMetadata::new(&scene.stores.metadata, step, event));
        let interrupted = RetentionFixture {
            stores: Stores { metadata: metadata.clone(), ..scene.stores.clone() },
            ..scene.clone()
        };
        interrupted.retain(RECENT).await;
        if !metadata.happened() {
            assert!(step > 0);
            break;
        }
        scene.pass(1);
        scene.retain(RECENT).await;
        let pushed = client.image(seed).await.push(&[]).digest;
        assert_eq!(client.resolve("v1").await, Some(pushed), "step {step}");
    }
}

#[tokio::test]
async fn manifests_without_tags_go_by_their_own_rules() {
    let scene = RetentionFixture::new(usize::MAX).await;
    let engine = scene.engine();
    let client = client(&engine);
    let [unused, pulled, child] = [1, 2, 3].map(|seed| client.push_image(seed, &[]));
    let (unused, pulled, child) = (unused.await.digest, pulled.await.digest, child.await);
    let index = ManifestBuilder::index(&[describe(child.media_type.as_str(), &child.bytes)])
        .push(&["index"]);
    client.put(index.clone()).await.unwrap();
    client.push_image(4, &["moved"]).await;
    // Without a tag, they wait a day for an index.
    scene.pass(26);
    for reference in [pulled, index.digest] {
        client.get(reference).await.unwrap();
    }
    engine.pulls.save_pulls().await.unwrap();
    let untagged = client.resolve("moved").await.unwrap();
    client.push_image(5, &["moved"]).await;
    let retained = Retention::new(&engine).retain(&RECENT, &|_| true).await.unwrap();
    assert_eq!((retained.tags, retained.collected.manifests, retained.collected.blobs), (0, 1, 2));
    assert!(client.get(unused).await.is_err());
    for kept in [pulled, child.digest, untagged] {
        client.stat_manifest(kept).await.unwrap();
    }
    // It lost its tag an hour ago, which is the delay.
    scene.pass(1);
    assert_eq!(
        Retention::new(&engine).retain(&RECENT, &|_| true).await.unwrap().collected.manifests,
        1
    );
    assert!(client.get(untagged).await.is_err());
}

#[tokio::test]
async fn images_of_a_removed_index_go_by_their_own_pulls() {
    let scene = RetentionFixture::new(usize::MAX).await;
    let engine = scene.engine();
    let client = client(&engine);
    let (pulled, unused) = (client.push_image(1, &[]).await, client.push_image(2, &[]).await);
    let index = ManifestBuilder::index(
        &[&pulled, &unused].map(|image| describe(image.media_type.as_str(), &image.bytes)),
    )
    .push(&["latest"]);
    client.put(index.clone()).await.unwrap();
    client.push_image(3, &["latest"]).await;
    scene.pass(3);
    client.get(pulled.digest).await.unwrap();
    scene.pass(2);
    assert_eq!(
        Retention::new(&engine).retain(&RECENT, &|_| true).await.unwrap().collected.manifests,
        2
    );
    for removed in [index.digest, unused.digest] {
        assert!(client.stat_manifest(removed).await.is_err());
    }
    client.stat_manifest(pulled.digest).await.unwrap();
    scene.pass(2);
    Retention::new(&engine).retain(&RECENT, &|_| true).await.unwrap();
    assert!(client.stat_manifest(pulled.digest).await.is_err());
}

#[tokio::test]
async fn signatures_stay_with_their_image_and_go_with_it_if_the_policy_says_so() {
    let scene = RetentionFixture::new(usize::MAX).await;
    let engine = scene.engine();
    let client = client(&engine);
    let image = client.push_image(1, &["v1"]).await.digest;
    let signature = client.push_signature(&image).await;
    let with_referrers = KeepRecent { removes_referrers: true, ..RECENT };
    scene.pass(5);
    client.get("v1").await.unwrap();
    for _ in 0..2 {
        Retention::new(&engine).retain(&with_referrers, &|_| true).await.unwrap();
        assert!(client.resolve(&signature).await.is_some());
        // A user can still restore the image.
        client.delete(image).await.ok();
    }
    scene.pass(1);
    GarbageCollector::new(&engine).collect(&AllUntagged, &|_| true, &|_, _| {}).await.unwrap();
    assert_eq!(Retention::new(&engine).retain(&RECENT, &|_| true).await.unwrap().tags, 0);
    assert_eq!(Retention::new(&engine).retain(&with_referrers, &|_| true).await.unwrap().tags, 1);
    assert_eq!(client.resolve(&signature).await, None);
}

/// Mirror tools name ordinary images by a digest, which may be that of an index that is not here.
#[tokio::test]
async fn an_image_whose_tag_is_a_digest_is_kept_and_removed_like_any_other() {
    let scene = RetentionFixture::new(usize::MAX).await;
    let engine = scene.engine();
    let client = client(&engine);
    let tags = [format!("sha256-{}", "0".repeat(64)), format!("sha256-{}.sig", "1".repeat(64))];
    client.push_image(1, &[&tags[0], &tags[1]]).await;
    scene.pass(2);
    let with_referrers = KeepRecent { removes_referrers: true, ..RECENT };
    Retention::new(&engine).retain(&with_referrers, &|_| true).await.unwrap();
    assert_eq!(client.tags().await, tags);
    client.get(&tags[0]).await.unwrap();
    engine.pulls.save_pulls().await.unwrap();
    assert_eq!(counts(&engine).await.len(), 2, "its pulls count too");
    scene.pass(3);
    assert_eq!(Retention::new(&engine).retain(&RECENT, &|_| true).await.unwrap().tags, 2);
}

/// The content of all files below a directory.
pub(super) fn files(directory: &Path) -> BTreeMap<String, Vec<u8>> {
    let entries = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let content =
        |path: &Path| BTreeMap::from([(path.display().to_string(), std::fs::read(path).unwrap())]);
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { content(&path) }).collect()
}

#[tokio::test]
async fn a_dry_run_changes_no_byte() {
    let directory = tempfile::tempdir().unwrap();
    let options = LocalOptions { root: directory.path().to_owned(), durable: false, dedupe: true };
    let scene = RetentionFixture::new(usize::MAX).await;
    let local = LocalEngine::open(&options, &|_, _| ()).await.unwrap();
    let engine = scene.timed(local.engine.clone());
    client(&engine).push_image(1, &["v1"]).await;
    client(&engine).push_image(2, &[]).await;
    engine.close(HOUR).await.unwrap();
    drop((engine, local));
    // Nothing is left to be written.
    let local = LocalEngine::open(&options, &|_, _| ()).await.unwrap();
    let engine = scene.timed(local.engine.clone());
    scene.pass(26);
    let before = files(directory.path());
    let dry = KeepRecent { is_dry_run: true, ..RECENT };
    assert_eq!(
        Retention::new(&engine).retain(&dry, &|_| true).await.unwrap(),
        RetentionResult::default()
    );
    let planned =
        Retention::new(&engine).plan_retention(&RECENT, &"a".parse().unwrap()).await.unwrap();
    assert!(planned.len() == 2 && planned.iter().all(|decision| !decision.keeps), "{planned:?}");
    assert!(files(directory.path()) == before);
    let retained = Retention::new(&engine).retain(&RECENT, &|_| true).await.unwrap();
    assert_eq!((retained.tags, retained.collected.manifests), (1, 1));
}
