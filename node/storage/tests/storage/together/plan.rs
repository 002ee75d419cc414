//! A plan of a garbage collection: it changes nothing, and names what the collection then removes.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use proptest::{collection::vec, prelude::*, strategy::Union};
use zot_contract::suite::{
    SuiteClient,
    content::{ManifestBuilder, blob_of, describe},
};
use zot_maintenance::{
    GarbageCollectionPlan, GarbageCollector, PlannedRemoval, RemovalReason, RetentionRules,
    TagDecision, UntaggedRules,
};
use zot_oci::{Digest, RepositoryName};
use zot_ports::metadata::{RowKey, RowKind, RowRange};

use super::collect::{CollectionFixture, HOUR, push};

const REPOSITORIES: [&str; 2] = ["a", "b"];
const IMAGES: u64 = 4;

/// Untagged manifests stay longer than everything else.
#[derive(Debug)]
struct LongDelay;

impl RetentionRules for LongDelay {
    fn untagged(&self, _: &RepositoryName) -> UntaggedRules {
        UntaggedRules { are_removed: true, removes_referrers: false, kept_for: HOUR * 2 }
    }
}

/// A step that clients take, in one of the repositories.
#[derive(Debug, Clone)]
enum Step {
    /// Pushes an image, which shares layers with others.
    Push {
        image: u64,
        tag: usize,
    },
    /// Pushes an index of an image and the next one.
    PushIndex {
        image: u64,
        tag: usize,
    },
    /// Uploads a blob that no manifest needs yet.
    PushBlob {
        seed: u64,
    },
    DeleteTag {
        tag: usize,
    },
    DeleteManifest {
        image: u64,
    },
    DeleteBlob {
        seed: u64,
    },
    Pass {
        hours: u64,
    },
    Collect,
}

fn step() -> impl Strategy<Value = Step> {
    let (image, tag) = (0..IMAGES, 0..3_usize);
    Union::new_weighted(vec![
        (
            5,
            (image.clone(), tag.clone()).prop_map(|(image, tag)| Step::Push { image, tag }).boxed(),
        ),
        (
            2,
            (image.clone(), tag.clone())
                .prop_map(|(image, tag)| Step::PushIndex { image, tag })
                .boxed(),
        ),
        (1, image.clone().prop_map(|seed| Step::PushBlob { seed }).boxed()),
        (3, tag.prop_map(|tag| Step::DeleteTag { tag }).boxed()),
        (2, image.clone().prop_map(|image| Step::DeleteManifest { image }).boxed()),
        (1, image.prop_map(|seed| Step::DeleteBlob { seed }).boxed()),
        (3, (0..3_u64).prop_map(|hours| Step::Pass { hours }).boxed()),
        (1, Just(Step::Collect).boxed()),
    ])
}

/// An image with a layer of its own, one that every other image has, and one that all have.
fn image(seed: u64) -> (ManifestBuilder, Vec<bytes::Bytes>) {
    let blobs = vec![
        blob_of(100 + seed, 50),
        blob_of(seed, 20_000),
        blob_of(10 + seed % 2, 30_000),
        blob_of(20, 300),
    ];
    let described: Vec<_> =
        blobs.iter().map(|blob| describe("application/octet-stream", blob)).collect();
    (ManifestBuilder::image(&described[0], &described[1..]), blobs)
}

/// Takes a step. A refusal is as good as any other response.
async fn take(scene: &CollectionFixture, client: &SuiteClient, step: Step) {
    let tag = |tag: usize| format!("v{tag}");
    match step {
        Step::Push { image: seed, tag: number } => {
            let (document, blobs) = image(seed);
            for blob in blobs {
                client.push_blob(blob).await;
            }
            client.put(document.push(&[&tag(number)])).await.unwrap();
        }
        Step::PushIndex { image: seed, tag: number } => {
            let children = [seed, (seed + 1) % IMAGES].map(|seed| image(seed).0.descriptor());
            client.put(ManifestBuilder::index(&children).push(&[&tag(number)])).await.unwrap();
        }
        Step::PushBlob { seed } => drop(client.push_blob(image(seed).1.remove(1)).await),
        Step::DeleteTag { tag: number } => drop(client.delete(tag(number)).await),
        Step::DeleteManifest { image: seed } => {
            drop(client.delete(image(seed).0.push(&[]).digest).await)
        }
        Step::DeleteBlob { seed } => {
            drop(client.delete_blob(&Digest::sha256(&image(seed).1[1])).await)
        }
        Step::Pass { hours } => scene.pass(hours),
        Step::Collect => drop(scene.collect_by(&LongDelay).await),
    }
}

/// The versions of all rows that garbage collection reads or writes.
async fn rows(scene: &CollectionFixture) -> BTreeMap<Vec<u8>, (RowKey, u64)> {
    let (metadata, mut rows) = (&scene.stores.metadata, Vec::new());
    for kind in RowKind::ALL {
        rows.extend(metadata.walk(kind, None).await.unwrap().0);
    }
    rows.extend(metadata.scan(&RowRange::Candidates(None), 10_000).await.unwrap());
    for name in REPOSITORIES {
        rows.extend(
            metadata.scan(&RowRange::PastTags(name.parse().unwrap(), None), 10_000).await.unwrap(),
        );
    }
    rows.into_iter().map(|(key, row)| (key.encode(), (key, row.version))).collect()
}

/// Compares a plan with the collection that runs some hours later.
async fn compare(scene: &CollectionFixture, hours: u64) {
    let before = rows(scene).await;
    let plan = plan(scene).await;
    assert_eq!(rows(scene).await, before, "a plan changes nothing");
    scene.pass(hours);
    let now = scene.now_ms();
    let collected = scene.collect_by(&LongDelay).await;
    let after = rows(scene).await;
    let removed =
        before.iter().filter(|(key, _)| !after.contains_key(*key)).filter_map(|(_, (key, _))| {
            match key.clone() {
                // It was pushed again.
                RowKey::Deleted(name, digest)
                    if before.contains_key(&RowKey::Manifest(name.clone(), digest).encode()) =>
                {
                    None
                }
                RowKey::Manifest(name, digest) | RowKey::Deleted(name, digest) => {
                    Some((name, digest, true))
                }
                RowKey::Link(name, digest) => Some((name, digest, false)),
                _ => None,
            }
        });
    let due: Vec<_> =
        plan.removals.into_iter().filter(|removal| removal.due_unix_ms <= now).collect();
    assert_eq!(due.iter().map(|removal| removal.bytes).sum::<u64>(), collected.bytes, "{due:#?}");
    let had = |removal: &PlannedRemoval| {
        before.contains_key(&RowKey::Link(removal.repository.clone(), removal.digest).encode())
    };
    let named = due.into_iter().filter(|removal| removal.is_manifest || had(removal));
    let named: BTreeSet<_> =
        named.map(|removal| (removal.repository, removal.digest, removal.is_manifest)).collect();
    assert_eq!(named, removed.collect());
}

async fn plan(scene: &CollectionFixture) -> GarbageCollectionPlan {
    GarbageCollector::new(&scene.engine())
        .plan_collection(&LongDelay, &|_| true)
        .await
        .unwrap()
        .unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn a_plan_names_what_the_collection_removes(
        steps in vec((0..2_usize, step()), 1..25), hours in 0..5_u64, keeps in any::<[bool; 3]>(),
    ) {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let scene = CollectionFixture::new(usize::MAX).await;
            let clients = REPOSITORIES.map(|name| scene.client(name));
            for (repository, step) in steps {
                take(&scene, &clients[repository], step).await;
            }
            compare(&scene, hours).await;
            compare_untagging(&scene, &clients[0], &keeps).await;
        });
    }
}

/// Compares the bytes that the removal of some tags should free with those that it frees.
async fn compare_untagging(scene: &CollectionFixture, client: &SuiteClient, keeps: &[bool]) {
    scene.pass(5);
    scene.collect_by(&LongDelay).await;
    let (name, mut decisions): (RepositoryName, _) = (REPOSITORIES[0].parse().unwrap(), Vec::new());
    let tags = scene.stores.metadata.keys(&RowRange::Tags(name.clone(), None), 10).await.unwrap();
    for (key, keeps) in tags.into_iter().zip(keeps) {
        let RowKey::Tag(_, tag) = key else { panic!("{key:?}") };
        let (digest, tag) = (client.resolve(tag.as_str()).await.unwrap(), Some(tag));
        let (reason, pulled_unix_ms) = (String::new(), None);
        decisions.push(TagDecision {
            repository: name.clone(),
            tag,
            digest,
            keeps: *keeps,
            reason,
            pushed_unix_ms: 0,
            pulled_unix_ms,
            is_attached: false,
            needs_confirmation: false,
        });
    }
    let planned = GarbageCollector::new(&scene.engine())
        .freed_by(&LongDelay, &name, &decisions)
        .await
        .unwrap();
    assert!(
        decisions.iter().zip(&planned).all(|(decision, bytes)| !decision.keeps || *bytes == 0),
        "{planned:?}"
    );
    for decision in decisions.into_iter().filter(|decision| !decision.keeps) {
        client.delete(decision.tag.unwrap()).await.unwrap();
    }
    scene.pass(5);
    assert_eq!(planned.into_iter().sum::<u64>(), scene.collect_by(&LongDelay).await.bytes);
}

#[tokio::test]
async fn an_image_goes_when_it_is_due_although_collection_has_looked_at_it_before() {
    let scene = CollectionFixture::new(usize::MAX).await;
    let client = scene.client("a");
    push(&client, 1, "v1").await;
    client.delete("v1").await.unwrap();
    // The delay is two hours.
    for manifests in [0, 0, 1] {
        assert_eq!(scene.collect_by(&LongDelay).await.manifests, manifests);
        scene.pass(1);
    }
}

#[tokio::test]
async fn shared_bytes_count_once_and_only_if_no_repository_keeps_them() {
    let scene = CollectionFixture::new(usize::MAX).await;
    let clients = ["a", "b", "c"].map(|name| scene.client(name));
    for client in &clients {
        push(client, 1, "v1").await;
    }
    let (_, layer) = push(&clients[0], 1, "v1").await;
    for (deleted, frees) in [(0, false), (1, false), (2, true)] {
        clients[deleted].delete("v1").await.unwrap();
        let counted: u64 = plan(&scene)
            .await
            .removals
            .iter()
            .filter(|removal| removal.digest == layer)
            .map(|removal| removal.bytes)
            .sum();
        assert_eq!(counted > 0, frees, "after {} of 3 repositories", deleted + 1);
    }
    let removals = plan(&scene).await.removals;
    let wait =
        |removal: &PlannedRemoval| Duration::from_millis(removal.due_unix_ms - scene.now_ms());
    assert!(removals.iter().all(|removal| wait(removal) == HOUR * 2), "{removals:#?}");
    let reasons: BTreeSet<_> = removals.iter().map(|removal| removal.reason).collect();
    assert_eq!(reasons, BTreeSet::from([RemovalReason::Untagged, RemovalReason::Unused]));
}

#[tokio::test]
async fn there_is_no_plan_before_the_first_sweep_of_an_older_store() {
    let scene = CollectionFixture::new(usize::MAX).await;
    scene.make_older().await;
    assert_eq!(
        GarbageCollector::new(&scene.engine())
            .plan_collection(&LongDelay, &|_| true)
            .await
            .unwrap(),
        None
    );
}
