//! The size limit of the pull-through cache.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, UNIX_EPOCH},
};

use zot_contract::{CallContext, Registry, suite::SuiteClient};
use zot_storage::{
    Engine, TrimmedCopies, WallClock,
    metadata::{RowCondition, RowKey, Transaction},
};

use crate::Stores;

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
    let wall = WallClock::of(move || {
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
        engine.collector().trim_copies().await.unwrap(),
        TrimmedCopies::default(),
        "what the pushed image has too does not count"
    );

    hours.fetch_add(1, Ordering::Relaxed);
    client(&engine, "copies", false).get("v1").await.unwrap();
    copies.get("v2").await.unwrap();
    for seed in 6..=7 {
        more.push_image(seed, &[&format!("v{seed}")]).await;
    }
    engine.save_pulls().await.unwrap();
    // Room for a tenth more is made: five of seven images stay.
    assert_eq!(
        engine.collector().trim_copies().await.unwrap(),
        TrimmedCopies { tags: 3, bytes: 2 * IMAGE }
    );
    assert_eq!(
        copies.tags().await,
        ["v1", "v4", "v5"],
        "`v1` was pulled, `v2` only by this registry itself, and `of-own` is the oldest"
    );
    assert_eq!((more.tags().await.len(), own.tags().await.len()), (2, 2));
    assert_eq!(engine.collector().trim_copies().await.unwrap(), TrimmedCopies::default());
}
