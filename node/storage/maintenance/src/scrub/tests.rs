//! Damage is found, named, not served, and repaired.

use std::{
    fs::{self, OpenOptions},
    io::{Read, Seek, SeekFrom, Write},
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, UNIX_EPOCH},
};

use tempfile::TempDir;
use zot_blob_cache::{BlobCache, CachedBlobs};
use zot_contract::{
    Registry, RegistryError, UploadChunk,
    suite::{
        SuiteClient,
        content::{ManifestBuilder, blob_of, describe},
    },
};
use zot_oci::{Digest, DigestAlgorithm};
use zot_ports::{
    BlobKey,
    blobs::{BlobStore, MemoryBlobs},
    metadata::{MemoryMetadata, MetadataStore, RowCondition, Transaction},
    sessions::MemorySessions,
};
use zot_storage::{Engine, LocalEngine, LocalOptions, WallClock, tables::rows::LinkRow};

use super::*;
use crate::{RetentionRules, UntaggedRules, collect::GarbageCollector, sweep::Sweeper};

const LARGE: usize = 300_000;
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// A registry in a directory.
struct ScrubFixture {
    root: TempDir,
    local: LocalEngine,
    registry: Arc<dyn Registry>,
}

impl ScrubFixture {
    async fn new(dedupe: bool) -> Self {
        let root = tempfile::tempdir().unwrap();
        let local = open(root.path(), dedupe).await;
        Self { root, registry: Arc::new(local.engine.clone()), local }
    }

    fn client(&self, repository: &str) -> SuiteClient {
        SuiteClient::new(&self.registry, repository)
    }

    fn file(&self, repository: &str, digest: &Digest) -> PathBuf {
        let keys = [BlobKey::shared(digest), BlobKey::own(&repository.parse().unwrap(), digest)];
        keys.iter()
            .map(|key| self.root.path().join(key.as_str()))
            .find(|path| path.is_file())
            .expect("a file of the blob")
    }

    /// Checks everything. Returns the damaged images with the damage.
    async fn damaged(&self) -> Vec<(String, Digest, ContentDamage)> {
        damaged(&self.local.engine).await
    }
}

async fn open(root: &Path, dedupe: bool) -> LocalEngine {
    let options = LocalOptions { root: root.to_owned(), durable: false, dedupe };
    let local = LocalEngine::open(&options, &|_, _| {}).await.unwrap();
    Scrubber::check_after_crash(&local).await.unwrap();
    local
}

async fn damaged(engine: &Engine) -> Vec<(String, Digest, ContentDamage)> {
    let images = checked(engine).await.into_iter();
    images
        .filter_map(|(name, health)| match health {
            ImageHealth::Damaged(blob, flaw) => Some((name, blob, flaw)),
            _ => None,
        })
        .collect()
}

/// Checks everything. Returns all images.
async fn checked(engine: &Engine) -> Vec<(String, ImageHealth)> {
    let (_, images) = Scrubber::new(engine).scrub_now(&|_, _| {}).await.unwrap();
    images
        .into_iter()
        .map(|image| (format!("{}:{}", image.repository, image.tag), image.health))
        .collect()
}

/// Pushes an image with a layer of this content. Returns the layer's digest.
async fn push(client: &SuiteClient, tag: &str, layer: u64) -> Digest {
    let (config, layer) = (blob_of(layer + 1000, 100), blob_of(layer, LARGE));
    let described = [&config, &layer].map(|bytes| describe("application/octet-stream", bytes));
    client.push_blob(config).await;
    client.push_blob(layer).await;
    client.put(ManifestBuilder::image(&described[0], &described[1..]).push(&[tag])).await.unwrap();
    described[1].digest
}

/// Changes one byte in the middle of a file.
fn flip(file: &Path) {
    let mut file = OpenOptions::new().read(true).write(true).open(file).unwrap();
    let middle = SeekFrom::Start(file.metadata().unwrap().len() / 2);
    let mut byte = [0];
    file.seek(middle).unwrap();
    file.read_exact(&mut byte).unwrap();
    file.seek(middle).unwrap();
    file.write_all(&[byte[0] ^ 1]).unwrap();
}

/// Damages a file.
type Damage = fn(&Path);

fn cut(file: &Path) {
    OpenOptions::new().write(true).open(file).unwrap().set_len(1000).unwrap();
}

/// Replaces the bytes of a file by zeros, as a power cut can before they are synced.
fn empty(file: &Path) {
    fs::write(file, vec![0; fs::metadata(file).unwrap().len() as usize]).unwrap();
}

fn remove(file: &Path) {
    fs::remove_file(file).unwrap();
}

#[tokio::test]
async fn damage_is_named_with_its_images_and_no_others_and_a_push_repairs_it_everywhere() {
    let damages = [
        (flip as Damage, ContentDamage::Different),
        (cut, ContentDamage::Different),
        (remove, ContentDamage::Missing),
    ];
    for (damage, flaw) in damages {
        let scene = ScrubFixture::new(true).await;
        let [a, b, c] = ["a", "b/c", "c"].map(|name| scene.client(name));
        let layer = push(&a, "v1", 1).await;
        push(&a, "other", 2).await;
        push(&b, "v2", 1).await;
        push(&c, "v1", 3).await;
        assert_eq!(scene.damaged().await, []);

        damage(&scene.file("a", &layer));
        let expected = vec![("a:v1".to_owned(), layer, flaw), ("b/c:v2".to_owned(), layer, flaw)];
        assert_eq!(scene.damaged().await, expected);
        for client in [&a, &b] {
            assert!(matches!(client.read(&layer).await, Err(RegistryError::Internal(_))));
            assert!(!client.has_blob(&layer).await, "a client that asks has to send it again");
        }
        assert!(
            !c.mount(&layer, "a").await.unwrap() && !c.mount_from_anywhere(&layer).await.unwrap()
        );
        assert_eq!(scene.damaged().await, expected, "a second round finds the same");

        push(&c, "v3", 1).await;
        for client in [&a, &b, &c] {
            assert!(client.has_blob(&layer).await);
            assert_eq!(client.read(&layer).await.unwrap(), blob_of(1, LARGE));
        }
        assert_eq!(Scrubber::new(&scene.local.engine).settle_damaged().await.unwrap(), 1);
        assert_eq!(Scrubber::new(&scene.local.engine).settle_damaged().await.unwrap(), 0);
        assert_eq!(scene.damaged().await, []);
    }
}

#[tokio::test]
async fn content_that_cannot_be_read_is_named_with_its_images_and_not_marked() {
    let scene = ScrubFixture::new(true).await;
    let client = scene.client("a");
    let layer = push(&client, "v1", 1).await;
    push(&client, "v2", 2).await;
    let file = scene.file("a", &layer);
    let aside = file.with_extension("aside");
    fs::rename(&file, &aside).unwrap();
    // Not even root can open a link to itself.
    symlink(&file, &file).unwrap();
    let images = checked(&scene.local.engine).await;
    let [(first, ImageHealth::Unreadable(blob, reason)), second] = &images[..] else {
        panic!("{images:?}")
    };
    assert_eq!((first.as_str(), *blob), ("a:v1", layer));
    assert!(reason.contains("open"), "{reason}");
    assert_eq!(*second, ("a:v2".to_owned(), ImageHealth::Good));

    fs::rename(&aside, &file).unwrap();
    assert_eq!(client.read(&layer).await.unwrap(), blob_of(1, LARGE));
    assert!(
        checked(&scene.local.engine).await.iter().all(|(_, health)| *health == ImageHealth::Good)
    );
}

#[tokio::test]
async fn without_dedupe_each_repository_is_judged_by_its_own_copy() {
    let scene = ScrubFixture::new(false).await;
    let [a, b] = ["a", "b"].map(|name| scene.client(name));
    let layer = push(&a, "v1", 1).await;
    push(&b, "v1", 1).await;
    flip(&scene.file("a", &layer));
    assert_eq!(scene.damaged().await, [("a:v1".to_owned(), layer, ContentDamage::Different)]);
    assert!(!a.has_blob(&layer).await && b.has_blob(&layer).await);
    assert_eq!(b.read(&layer).await.unwrap(), blob_of(1, LARGE));
    push(&a, "v1", 1).await;
    assert_eq!(a.read(&layer).await.unwrap(), blob_of(1, LARGE));
    assert_eq!(scene.damaged().await, []);
}

#[tokio::test]
async fn a_damaged_manifest_is_pushed_again_and_breaks_the_indexes_that_list_it() {
    let scene = ScrubFixture::new(true).await;
    let client = scene.client("a");
    // Too large for a row.
    let image = client.image(1).await.annotation("note", &"x".repeat(20_000));
    let pushed = image.push(&["v1"]);
    client.put(pushed.clone()).await.unwrap();
    let index = ManifestBuilder::index(&[image.descriptor()]).push(&["all"]);
    client.put(index).await.unwrap();
    flip(&scene.file("a", &pushed.digest));
    let expected =
        ["a:all", "a:v1"].map(|image| (image.to_owned(), pushed.digest, ContentDamage::Different));
    assert_eq!(scene.damaged().await, expected);
    assert!(matches!(client.get("v1").await, Err(RegistryError::Internal(_))));
    assert!(matches!(client.stat_manifest("v1").await, Err(RegistryError::ManifestUnknown { .. })));
    client.put(pushed.clone()).await.unwrap();
    assert_eq!(client.get("v1").await.unwrap().bytes, pushed.bytes);
    assert_eq!(scene.damaged().await, []);
}

/// Keeps what has a tag.
#[derive(Debug)]
struct KeepTagged;

impl RetentionRules for KeepTagged {
    fn untagged(&self, _: &RepositoryName) -> UntaggedRules {
        UntaggedRules { are_removed: true, removes_referrers: false, kept_for: DAY }
    }
}

#[tokio::test]
async fn a_damaged_manifest_can_be_deleted_and_frees_its_space() {
    let scene = ScrubFixture::new(true).await;
    let (client, days) = (scene.client("a"), Arc::new(AtomicU64::new(0)));
    let pushed = client.image(1).await.annotation("note", &"x".repeat(20_000)).push(&["v1"]);
    client.put(pushed.clone()).await.unwrap();
    let file = scene.file("a", &pushed.digest);
    flip(&file);
    assert_eq!(scene.damaged().await.len(), 1);
    client.delete(pushed.digest).await.unwrap();
    assert!(matches!(
        client.get("v1").await,
        Err(RegistryError::ManifestUnknown { .. } | RegistryError::NameUnknown { .. })
    ));
    let clock = Arc::clone(&days);
    let wall = WallClock::new(move || {
        std::time::SystemTime::now() + DAY * u32::try_from(clock.load(Ordering::Relaxed)).unwrap()
    });
    let engine = scene.local.engine.clone().with_wall_clock(wall).with_collection(DAY);
    // The references of the damaged manifest are found when its layers are, by a sweep.
    for _ in 0..3 {
        days.fetch_add(2, Ordering::Relaxed);
        Sweeper::new(&engine).sweep(Duration::ZERO, u32::MAX).await.unwrap();
        GarbageCollector::new(&engine).collect(&KeepTagged, &|_| true, &|_, _| {}).await.unwrap();
    }
    assert!(!file.exists());
    assert!(client.stat_manifest("v1").await.is_err());
    let config = pushed.parse().unwrap().blobs[0].digest;
    assert!(!client.has_blob(&config).await);
}

#[tokio::test]
async fn after_a_power_cut_the_next_start_finds_what_lacks_its_bytes() {
    for dedupe in [true, false] {
        let scene = ScrubFixture::new(dedupe).await;
        let (client, engine) = (scene.client("a"), scene.local.engine.clone());
        let synced = push(&client, "synced", 1).await;
        // Times are in milliseconds.
        tokio::time::sleep(Duration::from_millis(2)).await;
        let since = engine.content.wall.unix_ms();
        engine.in_use_record().sync_content().await.unwrap();
        let layer = push(&client, "v1", 2).await;
        let large = client.image(3).await.annotation("note", &"x".repeat(20_000)).push(&["large"]);
        client.put(large.clone()).await.unwrap();
        let (all, latest) = (
            Scrubber::new(&engine).check_stored_since(0).await.unwrap(),
            Scrubber::new(&engine).check_stored_since(since).await.unwrap(),
        );
        assert!(latest.read < all.read && all.damaged == 0, "what was synced is not read again");

        [layer, large.digest].iter().for_each(|digest| empty(&scene.file("a", digest)));
        engine.content.metadata.close().await.unwrap();
        let ScrubFixture { root, local, registry } = scene;
        drop((client, engine, local, registry));
        let local = open(root.path(), dedupe).await;
        let registry: Arc<dyn Registry> = Arc::new(local.engine.clone());
        let client = SuiteClient::new(&registry, "a");
        assert!(client.has_blob(&synced).await);
        assert!(!client.has_blob(&layer).await, "a client that asks has to send it again");
        assert!(matches!(
            client.stat_manifest("large").await,
            Err(RegistryError::ManifestUnknown { .. })
        ));
        push(&client, "v1", 2).await;
        assert_eq!(client.read(&layer).await.unwrap(), blob_of(2, LARGE));
        client.put(large.clone()).await.unwrap();
        assert_eq!(client.get("large").await.unwrap().bytes, large.bytes);
    }
}

#[tokio::test]
async fn content_is_hashed_with_the_algorithm_of_its_digest() {
    let scene = ScrubFixture::new(true).await;
    let (client, content) = (scene.client("a"), blob_of(1, LARGE));
    let digest = Digest::of(DigestAlgorithm::Sha512, &content);
    let upload = client.open_with(DigestAlgorithm::Sha512).await;
    client.finish(upload, UploadChunk::of(content), &digest).await.unwrap();
    assert_eq!(
        Scrubber::new(&scene.local.engine).scrub_now(&|_, _| {}).await.unwrap().0,
        ScrubResult { read: 1, ..ScrubResult::default() }
    );
    flip(&scene.file("a", &digest));
    assert_eq!(
        Scrubber::new(&scene.local.engine).scrub_now(&|_, _| {}).await.unwrap().0,
        ScrubResult { read: 1, damaged: 1, mended: 0 }
    );
}

#[tokio::test]
async fn a_lost_file_comes_back_from_an_image_layout() {
    let scene = ScrubFixture::new(true).await;
    let client = scene.client("a");
    let layer = push(&client, "v1", 1).await;
    scene.local.engine.layouts.project().await.unwrap();
    remove(&scene.file("a", &layer));
    let (scrubbed, _) = Scrubber::new(&scene.local.engine).scrub_now(&|_, _| {}).await.unwrap();
    assert_eq!((scrubbed.damaged, scrubbed.mended), (0, 1));
    assert_eq!(client.read(&layer).await.unwrap(), blob_of(1, LARGE));
    // The layout gets the file back too.
    scene.local.engine.layouts.project().await.unwrap();
    assert!(scene.root.path().join(format!("a/blobs/sha256/{}", layer.hex())).is_file());
}

#[tokio::test]
async fn a_push_that_repairs_a_blob_repairs_the_image_layouts_too() {
    let scene = ScrubFixture::new(true).await;
    let layer = push(&scene.client("a"), "v1", 1).await;
    scene.local.engine.layouts.project().await.unwrap();
    // The image layout shows the same file.
    cut(&scene.file("a", &layer));
    push(&scene.client("b"), "v1", 1).await;
    assert_eq!(Scrubber::new(&scene.local.engine).settle_damaged().await.unwrap(), 1);
    scene.local.engine.layouts.project().await.unwrap();
    let shown = scene.root.path().join(format!("a/blobs/sha256/{}", layer.hex()));
    assert_eq!(fs::metadata(shown).unwrap().len(), LARGE as u64);
}

#[tokio::test]
async fn an_interrupted_round_continues_after_a_restart_and_reads_everything_once() {
    let ScrubFixture { root, local, registry } = ScrubFixture::new(true).await;
    for layer in 0..5 {
        push(&SuiteClient::new(&registry, "a"), &format!("v{layer}"), layer).await;
    }
    let (mut local, mut registry, mut runs, mut read) = (Some(local), Some(registry), 0, 0);
    loop {
        let engine = local.take().unwrap();
        let scrubbed = Scrubber::new(&engine.engine).scrub(DAY, Duration::ZERO).await.unwrap();
        if scrubbed.read == 0 {
            break;
        }
        (runs, read) = (runs + 1, read + scrubbed.read);
        engine.engine.close(Duration::MAX).await.unwrap();
        drop((engine, registry.take()));
        local = Some(open(root.path(), true).await);
    }
    // Five layers, configs and manifests, one in each run.
    assert_eq!((runs, read), (15, 15));
}

/// A registry over stores in memory, with a clock that tests set.
struct Remote {
    metadata: Arc<MemoryMetadata>,
    blobs: Arc<MemoryBlobs>,
    minutes: Arc<AtomicU64>,
}

impl Remote {
    async fn new() -> Self {
        let metadata = Arc::<MemoryMetadata>::default();
        let mut schema = Transaction::new();
        // Version 2, with all its rows.
        schema.put(RowKey::Schema, RowCondition::Absent, vec![0x08, 0x02, 0x18, 0x01]);
        metadata.commit(schema).await.unwrap();
        Self {
            metadata,
            blobs: Arc::new(MemoryBlobs::remote()),
            minutes: Arc::new(AtomicU64::new(30_000_000)),
        }
    }

    fn engine(&self, blobs: Arc<dyn BlobStore>) -> Engine {
        let minutes = self.minutes.clone();
        let wall = WallClock::new(move || {
            UNIX_EPOCH + Duration::from_secs(60 * minutes.load(Ordering::Relaxed))
        });
        Engine::new(self.metadata.clone(), blobs, Arc::new(MemorySessions::shared()), true)
            .with_wall_clock(wall)
    }
}

fn client(engine: &Engine, repository: &str) -> SuiteClient {
    let registry: Arc<dyn Registry> = Arc::new(engine.clone());
    SuiteClient::new(&registry, repository)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_object_comes_back_from_the_disk_cache_of_any_node() {
    for finder_has_cache in [true, false] {
        let (remote, directory) = (Remote::new().await, tempfile::tempdir().unwrap());
        let cache = BlobCache::open(directory.path().join("cache"), 100 << 20).unwrap();
        let cached: Arc<dyn BlobStore> =
            Arc::new(CachedBlobs::new(remote.blobs.clone(), cache, "store"));
        let (node, other) = (remote.engine(cached.clone()), remote.engine(remote.blobs.clone()));
        let layer = push(&client(&node, "a"), "v1", 1).await;
        push(&client(&node, "b"), "v1", 1).await;
        let at = client_address(&remote, &layer).await;
        // The cache stores nothing until it knows what it has.
        while cached.read_copy(&at, LARGE as u64, None).await.unwrap().is_none() {
            client(&node, "a").read(&layer).await.unwrap();
        }
        remote.blobs.damage();
        let finder = if finder_has_cache { &node } else { &other };
        let (scrubbed, _) = Scrubber::new(finder).scrub_now(&|_, _| {}).await.unwrap();
        assert_eq!(scrubbed.damaged + scrubbed.mended, 1);
        assert_eq!(scrubbed.mended == 1, finder_has_cache);
        Scrubber::new(&node).settle_damaged().await.unwrap();
        for repository in ["a", "b"] {
            assert_eq!(client(&other, repository).read(&layer).await.unwrap(), blob_of(1, LARGE));
        }
    }
}

async fn client_address(remote: &Remote, digest: &Digest) -> zot_ports::BlobAddress {
    let key = RowKey::Blob(*digest);
    let row = remote.metadata.get(&key).await.unwrap().unwrap();
    row.read::<zot_storage::tables::rows::BlobRow>(&key).unwrap().address(digest).unwrap()
}

#[tokio::test]
async fn a_mark_that_a_push_overwrote_is_set_again() {
    let remote = Remote::new().await;
    let engine = remote.engine(remote.blobs.clone());
    let client = client(&engine, "a");
    let layer = push(&client, "v1", 1).await;
    let key = RowKey::Link("a".parse().unwrap(), layer);
    let unmarked = remote.metadata.get(&key).await.unwrap().unwrap();
    remote.blobs.damage();
    Scrubber::new(&engine).scrub_now(&|_, _| {}).await.unwrap();
    assert!(!client.has_blob(&layer).await);
    let mut late = Transaction::new();
    late.put(key.clone(), RowCondition::Present, unmarked.value);
    remote.metadata.commit(late).await.unwrap();
    assert!(client.has_blob(&layer).await);
    remote.minutes.fetch_add(2, Ordering::Relaxed);
    assert_eq!(Scrubber::new(&engine).settle_damaged().await.unwrap(), 0);
    assert!(!client.has_blob(&layer).await);
    assert!(
        remote.metadata.get(&key).await.unwrap().unwrap().read::<LinkRow>(&key).unwrap().damaged
    );
}

#[tokio::test]
async fn a_store_that_has_lost_nearly_everything_is_reported_instead_of_marked() {
    let remote = Remote::new().await;
    let engine = remote.engine(remote.blobs.clone());
    let client = client(&engine, "a");
    for seed in 0..=DAMAGED_IN_A_ROW_MAX as u64 {
        client.push_blob(blob_of(seed, 20_000)).await;
        // As the configuration of an image, which is in its row.
        client.push_blob(blob_of(!seed, 100)).await;
    }
    let elsewhere = remote.engine(Arc::new(MemoryBlobs::remote()));
    let refused = Scrubber::new(&elsewhere).scrub_now(&|_, _| {}).await;
    assert!(matches!(refused, Err(zot_ports::Error::Damaged { .. })), "{refused:?}");
    // The marks that were set before that are removed by the next round over the right store.
    assert_eq!(damaged(&engine).await, []);
    for seed in 0..=DAMAGED_IN_A_ROW_MAX as u64 {
        assert!(client.has_blob(&Digest::sha256(&blob_of(seed, 20_000))).await);
    }
}
