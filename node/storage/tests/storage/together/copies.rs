//! The size limit of the pull-through cache, and how long it keeps images without a tag.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, UNIX_EPOCH},
};

use zot_contract::{CallContext, Registry, suite::SuiteClient};
use zot_maintenance::{CacheEviction, GarbageCollector, TrimmedCopies};
use zot_oci::Digest;
use zot_ports::metadata::{RowCondition, RowKey, Transaction};
use zot_storage::{Engine, WallClock};

use super::{Stores, collect::NoRetention};

const HOUR: Duration = Duration::from_secs(3600);
/// The bytes of the blobs of each image in these tests.
const IMAGE: u64 = 1100;

/// A client whose pushes count as copies, or as pushes.
fn client(engine: &Engine, repository: &str, is_copying: bool) -> SuiteClient {
    let registry: Arc<dyn Registry> = Arc::new(engine.clone());
    let client = SuiteClient::new(&registry, repository);
    if is_copying { SuiteClient { cx: CallContext::internal(), ..client } } else { client }
}

#[tokio::test(start_paused = true)]
async fn copies_that_were_not_pulled_for_longest_make_room_and_pushed_images_stay() {
    let stores = Stores::new();
    let mut schema = Transaction::new();
    // Version 2, with all its rows.
    schema.put(RowKey::Schema, RowCondition::Absent, vec![0x08, 0x02, 0x18, 0x01]);
    stores.metadata.commit(schema).await.unwrap();
    let hours = Arc::new(AtomicU64::new(500_000));
    let clock = Arc::clone(&hours);
    let wall = WallClock::new(move || {
        UNIX_EPOCH + HOUR * u32::try_from(clock.load(Ordering::Relaxed)).unwrap()
    });
    let engine = stores
        .engine()
        .with_wall_clock(wall)
        .with_collection(HOUR)
        .with_size_of_copies(Some(6 * IMAGE));
    let (copies, more, own) = (
        client(&engine, "copies", true),
        client(&engine, "more", true),
        client(&engine, "own", false),
    );

    own.push_image(100, &["v1"]).await;
    let shared = own.push_image(0, &["v2"]).await.digest;
    assert_eq!(copies.push_image(0, &["of-own"]).await.digest, shared);
    for seed in 1..=5 {
        hours.fetch_add(1, Ordering::Relaxed);
        copies.push_image(seed, &[&format!("v{seed}")]).await;
    }
    assert_eq!(
        CacheEviction::new(&engine).trim_copies().await.unwrap(),
        TrimmedCopies::default(),
        "what the pushed image has too does not count"
    );

    hours.fetch_add(1, Ordering::Relaxed);
    client(&engine, "copies", false).get("v1").await.unwrap();
    copies.get("v2").await.unwrap();
    for seed in 6..=7 {
        more.push_image(seed, &[&format!("v{seed}")]).await;
    }
    engine.pulls.save_pulls().await.unwrap();
    // Room for a tenth more is made: five of seven images stay.
    assert_eq!(
        CacheEviction::new(&engine).trim_copies().await.unwrap(),
        TrimmedCopies { tags: 3, bytes: 2 * IMAGE }
    );
    assert_eq!(
        copies.tags().await,
        ["v1", "v4", "v5"],
        "`v1` was pulled, `v2` only by this registry itself, and `of-own` is the oldest"
    );
    assert_eq!((more.tags().await.len(), own.tags().await.len()), (2, 2));
    assert_eq!(CacheEviction::new(&engine).trim_copies().await.unwrap(), TrimmedCopies::default());
}

/// An engine that collects garbage, with a clock in hours.
async fn collecting(size: Option<u64>) -> (Engine, Arc<AtomicU64>) {
    let stores = Stores::new();
    let mut schema = Transaction::new();
    schema.put(RowKey::Schema, RowCondition::Absent, vec![0x08, 0x02, 0x18, 0x01]);
    stores.metadata.commit(schema).await.unwrap();
    let hours = Arc::new(AtomicU64::new(500_000));
    let clock = Arc::clone(&hours);
    let wall = WallClock::new(move || {
        UNIX_EPOCH + HOUR * u32::try_from(clock.load(Ordering::Relaxed)).unwrap()
    });
    (stores.engine().with_wall_clock(wall).with_collection(HOUR).with_size_of_copies(size), hours)
}

/// Returns how many manifests garbage collection removes some hours later.
async fn collected_after(engine: &Engine, clock: &AtomicU64, hours: u64) -> usize {
    clock.fetch_add(hours, Ordering::Relaxed);
    GarbageCollector::new(engine)
        .collect(&NoRetention, &|_| true, &|_, _| {})
        .await
        .unwrap()
        .manifests
}

/// Resolves an image as a container runtime does.
async fn run(engine: &Engine, image: Digest) {
    let client = client(engine, "cached", false);
    let cx = CallContext { is_use: true, ..client.cx.clone() };
    SuiteClient { cx, ..client }.stat_manifest(image).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_cached_image_without_a_tag_stays_for_a_week_after_its_last_use() {
    let (engine, clock) = collecting(None).await;
    let copies = client(&engine, "cached", true);
    let pinned = copies.push_image(1, &[]).await.digest;
    copies.push_image(2, &[]).await;
    run(&engine, pinned).await;
    assert_eq!(collected_after(&engine, &clock, 2).await, 1, "no client has used the other one");
    assert_eq!(collected_after(&engine, &clock, 6 * 24).await, 0);
    run(&engine, pinned).await;
    assert_eq!(collected_after(&engine, &clock, 7 * 24 - 1).await, 0);
    let pulls = engine.pulls.pulls(&"cached".parse().unwrap()).await.unwrap();
    assert_eq!(pulls[&pinned.into()].count, 0, "a use is no pull");
    assert_eq!(collected_after(&engine, &clock, 2).await, 1);
}

#[tokio::test(start_paused = true)]
async fn an_image_counts_although_the_cache_was_measured_before_its_manifest_came() {
    let (engine, clock) = collecting(Some(2 * IMAGE - 1)).await;
    let copies = client(&engine, "cached", true);
    copies.push_image(1, &["v1"]).await;
    clock.fetch_add(1, Ordering::Relaxed);
    let manifest = copies.image(2).await;
    // This stores what has been counted so far.
    engine.cache_size.replace(Some(2 * IMAGE - 1)).await;
    assert_eq!(CacheEviction::new(&engine).trim_copies().await.unwrap(), TrimmedCopies::default());
    copies.put(manifest.push(&["v2"])).await.unwrap();
    // By then, the process reads the corrected count.
    tokio::time::advance(Duration::from_secs(10)).await;
    CacheEviction::new(&engine).trim_copies().await.unwrap();
    assert_eq!(copies.tags().await, ["v2"]);
}

#[tokio::test(start_paused = true)]
async fn in_a_cache_with_a_size_it_stays_until_the_room_is_needed() {
    let (engine, clock) = collecting(Some(3 * IMAGE - 1)).await;
    let copies = client(&engine, "cached", true);
    let mut images = Vec::new();
    for (seed, tags) in [(1, &[][..]), (2, &["v2"]), (3, &[])] {
        assert_eq!(collected_after(&engine, &clock, 30 * 24).await, 0);
        images.push(copies.push_image(seed, tags).await.digest);
        run(&engine, images[images.len() - 1]).await;
    }
    let trimmed = CacheEviction::new(&engine).trim_copies().await.unwrap();
    assert_eq!(trimmed, TrimmedCopies { tags: 1, bytes: IMAGE });
    assert_eq!(collected_after(&engine, &clock, 2).await, 1);
    assert!(copies.stat_manifest(images[0]).await.is_err());

    // An evicted tag does not leave its image behind.
    run(&engine, copies.push_image(4, &[]).await.digest).await;
    engine.cache_size.replace(Some(3 * IMAGE - 2)).await;
    clock.fetch_add(1, Ordering::Relaxed);
    assert_eq!(CacheEviction::new(&engine).trim_copies().await.unwrap().tags, 1);
    assert_eq!(collected_after(&engine, &clock, 2).await, 1);
    assert!(copies.tags().await.is_empty() && copies.stat_manifest(images[2]).await.is_ok());
}
