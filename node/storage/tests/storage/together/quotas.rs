//! Tests of quotas: the usage is right after any changes, and after changes at the same time a
//! recount corrects it.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures::FutureExt;
use proptest::prelude::*;
use zot_contract::{
    Registry, RegistryError, UploadChunk,
    suite::{SuiteClient, content::blob_of},
};
use zot_oci::{Digest, RepositoryName};
use zot_ports::metadata::{MetadataStore, RowCondition, RowKey, Transaction};
use zot_storage::{Engine, QuotaCounters, SpaceQuota};

use super::{
    Stores,
    faults::{Event, EventfulMetadata},
};

const LIMIT: u64 = 1_000_000;

/// The repositories in these tests. The first three share a quota, the fourth has another one, and
/// the last has none.
const REPOSITORIES: [&str; 5] = ["a/x", "a/y", "a/z", "b/x", "c"];

/// Stores in which everything was counted once.
pub(super) async fn counted(dedupe: bool) -> Stores {
    let stores = Stores { dedupe, ..Stores::new() };
    let mut schema = Transaction::new();
    // Version 2, with all its rows.
    schema.put(RowKey::Schema, RowCondition::Absent, vec![0x08, 0x02, 0x18, 0x01]);
    stores.metadata.commit(schema).await.unwrap();
    assert!(recount(&stores).await);
    stores
}

/// A new process with quotas for `a/` and `b/`.
pub(super) fn engine(stores: &Stores) -> Engine {
    let quota = |name: &str| SpaceQuota { name: name.to_owned(), limit: LIMIT };
    let of = |name: &RepositoryName| {
        ["a/", "b/"].iter().position(|group| name.as_str().starts_with(group))
    };
    stores.engine().with_quotas(QuotaCounters::new(vec![quota("a/*"), quota("b/*")], of))
}

pub(super) fn client(engine: &Engine, repository: &str) -> SuiteClient {
    let registry: Arc<dyn Registry> = Arc::new(engine.clone());
    SuiteClient::new(&registry, repository)
}

async fn recount(stores: &Stores) -> bool {
    engine(stores).quotas.recount_quotas(Duration::ZERO).await.unwrap()
}

async fn usage(engine: &Engine) -> [Option<u64>; 2] {
    let usage: Vec<_> =
        engine.quotas.quota_usage().await.into_iter().map(|quota| quota.used).collect();
    usage.try_into().unwrap()
}

#[tokio::test(start_paused = true)]
async fn nothing_is_refused_before_the_first_count() {
    let stores = Stores::new();
    let engine = engine(&stores);
    client(&engine, "a/x").push_blob(blob_of(1, 2_000_000)).await;
    assert_eq!(usage(&engine).await, [None; 2]);
}

pub(super) fn is_over(refused: zot_contract::Result<impl Sized>, used_now: u64) -> bool {
    match refused {
        Ok(_) => false,
        Err(RegistryError::QuotaExceeded { quota, limit, used, .. }) => {
            assert_eq!((quota.as_str(), limit, used), ("a/*", LIMIT, used_now));
            true
        }
        Err(error) => panic!("{error:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn content_over_the_limit_is_refused_in_every_way() {
    let stores = counted(true).await;
    let engine = engine(&stores);
    let (x, y, c) = (client(&engine, "a/x"), client(&engine, "a/y"), client(&engine, "c"));
    let first = x.push_blob(blob_of(1, 900_000)).await;
    let large = blob_of(2, 200_000);
    let digest = c.push_blob(large.clone()).await;
    // The size is announced, or not.
    let silent = || UploadChunk { length: None, ..UploadChunk::of(large.clone()) };
    for chunk in [UploadChunk::of(large.clone()), silent()] {
        let upload = y.open().await;
        assert!(is_over(y.finish(upload, chunk, &digest).await, 900_000));
        assert!(
            matches!(y.status(upload).await, Err(RegistryError::UploadUnknown { .. })),
            "its bytes are given up"
        );
    }
    let upload = y.open().await;
    assert!(is_over(y.append(upload, UploadChunk::of(large.clone())).await, 900_000));
    assert!(matches!(y.status(upload).await, Err(RegistryError::UploadUnknown { .. })));
    assert!(is_over(y.mount(&digest, "c").await, 900_000));
    assert!(is_over(y.mount_from_anywhere(&digest).await, 900_000));
    // What the quota has already costs nothing, and other repositories do not matter.
    y.push_blob(blob_of(1, 900_000)).await;
    assert!(client(&engine, "a/z").mount(&first, "a/x").await.unwrap());
    client(&engine, "b/x").push_blob(large.clone()).await;
    x.push_blob(blob_of(3, 100_000)).await;
    // The quota is full.
    x.push_blob("").await;
    let upload = x.open().await;
    assert!(is_over(x.append(upload, silent()).await, LIMIT));
    for client in [&x, &y, &self::client(&engine, "a/z")] {
        client.delete_blob(&first).await.unwrap();
    }
    y.push_blob(large).await;
    assert_eq!(usage(&engine).await, [Some(300_000), Some(200_000)]);
}

#[tokio::test(start_paused = true)]
async fn every_process_learns_what_the_others_stored() {
    let stores = counted(true).await;
    let (one, other) = (engine(&stores), engine(&stores));
    assert_eq!(usage(&other).await, [Some(0); 2]);
    let saving = one.clone();
    let saving = tokio::spawn(async move { saving.quotas.keep_saving_usage().await });
    client(&one, "a/x").push_blob(blob_of(1, 900_000)).await;
    tokio::time::sleep(Duration::from_millis(2500)).await;
    assert_eq!(usage(&other).await, [Some(900_000), Some(0)]);
    assert!(is_over(
        client(&other, "a/y")
            .append(client(&other, "a/y").open().await, UploadChunk::of(blob_of(2, 200_000)))
            .await,
        900_000
    ));
    saving.abort();
}

/// A change to the content of a repository: by the number of the repository and that of a blob.
#[derive(Debug, Clone, Copy)]
enum Step {
    Push(usize, u64),
    Mount(usize, u64),
    Delete(usize, u64),
}

async fn make(engine: &Engine, step: Step) {
    let client = |number: usize| client(engine, REPOSITORIES[number]);
    match step {
        Step::Push(number, blob) => drop(client(number).push_blob(bytes(blob)).await),
        Step::Mount(number, blob) => {
            for from in REPOSITORIES {
                client(number).mount(&digest(blob), from).await.unwrap();
            }
        }
        Step::Delete(number, blob) => {
            client(number).delete_blob(&digest(blob)).await.ok();
        }
    }
}

/// Small ones are stored in rows, large ones in the blob store.
fn bytes(blob: u64) -> bytes::Bytes {
    blob_of(blob, if blob.is_multiple_of(2) { 100 } else { 20_000 } + blob as usize)
}

fn digest(blob: u64) -> Digest {
    Digest::sha256(&bytes(blob))
}

/// The usage as it should be: looks for every blob in every repository.
async fn naive_usage(engine: &Engine, dedupe: bool) -> [Option<u64>; 2] {
    let mut held: BTreeMap<(&str, Digest), Vec<u64>> = BTreeMap::new();
    for repository in REPOSITORIES {
        for blob in 0..5 {
            if client(engine, repository).has_blob(&digest(blob)).await {
                held.entry((&repository[..1], digest(blob)))
                    .or_default()
                    .push(bytes(blob).len() as u64);
            }
        }
    }
    ["a", "b"].map(|group| {
        let of_group = held.iter().filter(|((of, _), _)| *of == group);
        Some(of_group.map(|(_, sizes)| if dedupe { sizes[0] } else { sizes.iter().sum() }).sum())
    })
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step =
        (0..3, 0..REPOSITORIES.len(), 0..5_u64).prop_map(|(kind, repository, blob)| match kind {
            0 => Step::Push(repository, blob),
            1 => Step::Mount(repository, blob),
            _ => Step::Delete(repository, blob),
        });
    prop::collection::vec(step, 0..25)
}

fn in_paused_time<T>(test: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .start_paused(true)
        .build()
        .unwrap()
        .block_on(test)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn the_usage_is_what_a_recount_finds(steps in steps(), dedupe in any::<bool>()) {
        in_paused_time(async {
            let stores = counted(dedupe).await;
            let engine = engine(&stores);
            for step in steps {
                make(&engine, step).await;
                assert_eq!(usage(&engine).await, naive_usage(&engine, dedupe).await, "after {step:?}");
            }
            let expected = usage(&engine).await;
            engine.close(Duration::MAX).await.unwrap();
            assert!(recount(&stores).await);
            assert_eq!(usage(&self::engine(&stores)).await, expected);
        });
    }
}

#[tokio::test(start_paused = true)]
async fn a_recount_corrects_what_changes_at_the_same_time_left() {
    for (step, meanwhile) in [
        (Step::Push(0, 1), Step::Push(1, 1)),
        (Step::Push(0, 1), Step::Push(0, 1)),
        (Step::Push(0, 1), Step::Delete(0, 1)),
        (Step::Delete(0, 3), Step::Delete(1, 3)),
        (Step::Delete(0, 3), Step::Push(2, 3)),
        (Step::Mount(2, 3), Step::Delete(0, 3)),
    ] {
        for number in 0.. {
            let stores = counted(true).await;
            let other = engine(&stores);
            make(&other, Step::Push(0, 3)).await;
            make(&other, Step::Push(1, 3)).await;
            let meanwhile_by = other.clone();
            let event: Event = Box::new(move || {
                async move {
                    make(&meanwhile_by, meanwhile).await;
                    Ok(())
                }
                .boxed()
            });
            let metadata = Arc::new(EventfulMetadata::new(&stores.metadata, number, event));
            let eventful = engine(&Stores {
                metadata: metadata.clone() as Arc<dyn MetadataStore>,
                ..stores.clone()
            });
            make(&eventful, step).await;
            if !metadata.happened() {
                assert!(number > 0);
                break;
            }
            other.close(Duration::MAX).await.unwrap();
            eventful.close(Duration::MAX).await.unwrap();
            let (before, expected) =
                (usage(&engine(&stores)).await, naive_usage(&other, true).await);
            let off = before[0].unwrap().abs_diff(expected[0].unwrap());
            assert!(
                off <= bytes(3).len() as u64,
                "{step:?} and {meanwhile:?}: {before:?}, not {expected:?}"
            );
            assert!(recount(&stores).await);
            assert_eq!(usage(&engine(&stores)).await, expected, "{step:?} and {meanwhile:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_recount_comes_when_it_is_due() {
    let stores = counted(true).await;
    let day = Duration::from_secs(24 * 60 * 60);
    assert!(!engine(&stores).quotas.recount_quotas(day).await.unwrap());
    let tomorrow = zot_storage::WallClock::new(move || SystemTime::now() + 2 * day);
    assert!(engine(&stores).with_wall_clock(tomorrow).quotas.recount_quotas(day).await.unwrap());
    // Another pattern before it may take repositories away from a quota.
    let quota = |name: &str| SpaceQuota { name: name.to_owned(), limit: LIMIT };
    let other =
        stores.engine().with_quotas(QuotaCounters::new(vec![quota("a/x"), quota("b/*")], |_| None));
    assert_eq!(usage(&other).await, [None; 2]);
    assert!(other.quotas.recount_quotas(day).await.unwrap());
    assert_eq!(usage(&engine(&stores)).await, [Some(0); 2]);
}
