//! Image layouts that several processes keep, and what is made from them.

use std::{
    io::ErrorKind,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::SystemTime,
};

use parking_lot::Mutex;
use tokio::task::JoinSet;
use zot_contract::{
    Registry,
    suite::{
        SuiteClient,
        content::{ManifestBuilder, blob_of, describe},
    },
};
use zot_macros::boxed;
use zot_maintenance::GarbageCollector;
use zot_oci::{Digest, RepositoryName};
use zot_ports::{
    layouts::{LayoutChange, LayoutGate, LayoutStore, LayoutWrite, MemoryLayouts, gated_layouts},
    metadata::{MemoryMetadata, MetadataStore},
};
use zot_storage::{
    Engine, Error, RebuildResult, RepositoryOwner, Result, SharedStores, WallClock, project_offline,
};

use super::{
    Stores,
    collect::{self, HOUR},
};

fn shared(stores: &Stores, layouts: Arc<dyn LayoutStore>, owner: RepositoryOwner) -> SharedStores {
    let Stores { metadata, blobs, sessions, .. } = stores.clone();
    SharedStores {
        metadata,
        blobs,
        sessions,
        layouts,
        dedupe: true,
        owner: Some(owner),
        format_check: None,
    }
}

pub(super) async fn open(
    stores: &Stores,
    layouts: Arc<dyn LayoutStore>,
) -> (Engine, Option<RebuildResult>) {
    shared(stores, layouts, RepositoryOwner::new(|_| true)).open(&|_, _| {}).await.unwrap()
}

pub(super) fn client(engine: &Engine, repository: &str) -> SuiteClient {
    let registry: Arc<dyn Registry> = Arc::new(engine.clone());
    SuiteClient::new(&registry, repository)
}

pub(super) fn name(text: &str) -> RepositoryName {
    text.parse().unwrap()
}

pub(super) async fn shown(layouts: &dyn LayoutStore, repository: &str) -> String {
    String::from_utf8(layouts.index(&name(repository)).await.unwrap().unwrap().to_vec()).unwrap()
}

#[tokio::test]
async fn lost_rows_come_back_from_the_layouts_to_one_of_those_who_open() {
    let stores = Stores::limited(100);
    let layouts = Arc::<MemoryLayouts>::default();
    let (engine, _) = open(&stores, layouts.clone()).await;
    let large = blob_of(1, 300_000);
    client(&engine, "a").push_blob(large.clone()).await;
    let pushed = client(&engine, "a").push_image(1, &["v1", "latest"]).await;
    let (image, blobs) = super::manifests::image(&client(&engine, "a/b"), 120, &["big"]).await;
    client(&engine, "a/b").put(image.clone()).await.unwrap();
    engine.layouts.project().await.unwrap();

    let stores = Stores { metadata: Arc::new(MemoryMetadata::limited(100)), ..stores };
    let mut opening = JoinSet::new();
    for _ in 0..4 {
        let (stores, layouts) = (stores.clone(), layouts.clone());
        opening.spawn(async move { open(&stores, layouts).await });
    }
    let opened = opening.join_all().await;
    let rebuilt: Vec<RebuildResult> = opened.iter().filter_map(|(_, rebuilt)| *rebuilt).collect();
    assert_eq!(rebuilt.len(), 1);
    assert_eq!(
        (rebuilt[0].repositories, rebuilt[0].manifests, rebuilt[0].tags, rebuilt[0].damaged),
        (2, 2, 3, 0)
    );
    let (engine, _) = &opened[0];
    assert_eq!(client(engine, "a").get("latest").await.unwrap().bytes, pushed.bytes);
    assert_eq!(client(engine, "a/b").get("big").await.unwrap().bytes, image.bytes);
    for blob in blobs {
        client(engine, "a/b").read(&blob).await.unwrap();
    }
}

#[tokio::test]
async fn what_repositories_shared_stays_for_the_others_after_a_rebuild_without_dedupe() {
    let stores = Stores::new();
    let layouts = Arc::<MemoryLayouts>::default();
    let (engine, _) = open(&stores, layouts.clone()).await;
    let (config, layer) = (blob_of(1, 20_000), blob_of(2, 300_000));
    let described = [&config, &layer].map(|bytes| describe("application/octet-stream", bytes));
    let image = ManifestBuilder::image(&described[0], &described[1..]).push(&["v1"]);
    for name in ["a", "b"] {
        let client = client(&engine, name);
        client.push_blob(config.clone()).await;
        client.push_blob(layer.clone()).await;
        client.put(image.clone()).await.unwrap();
    }
    engine.layouts.project().await.unwrap();

    let stores = Stores { metadata: Arc::<MemoryMetadata>::default(), ..stores };
    let apart =
        SharedStores { dedupe: false, ..shared(&stores, layouts, RepositoryOwner::new(|_| true)) };
    let (engine, _) = apart.open(&|_, _| {}).await.unwrap();
    let later = |hours| {
        engine
            .clone()
            .with_collection(HOUR)
            .with_wall_clock(WallClock::new(move || SystemTime::now() + HOUR * hours))
    };
    client(&later(10), "a").delete(image.digest).await.unwrap();
    let collected = GarbageCollector::new(&later(20))
        .collect(&collect::NoRetention, &|_| true, &|_, _| {})
        .await
        .unwrap();
    assert_eq!((collected.manifests, collected.blobs), (1, 2));
    for (digest, bytes) in [(described[0].digest, config), (described[1].digest, layer)] {
        assert_eq!(client(&engine, "b").read(&digest).await.unwrap(), bytes);
    }
}

#[tokio::test]
async fn large_blobs_stay_where_they_are_when_rows_are_rebuilt() {
    let stores = Stores::new();
    let layouts = Arc::<MemoryLayouts>::default();
    let (engine, _) = open(&stores, layouts.clone()).await;
    let client_of = |engine: &Engine| client(engine, "a");
    let large = blob_of(1, 300_000);
    let layer = zot_contract::suite::content::describe(zot_contract::suite::content::LAYER, &large);
    client_of(&engine).push_blob(large.clone()).await;
    client_of(&engine)
        .put(zot_contract::suite::content::ManifestBuilder::image(&layer, &[]).push(&["v1"]))
        .await
        .unwrap();
    engine.layouts.project().await.unwrap();

    let stores = Stores { metadata: Arc::<MemoryMetadata>::default(), ..stores };
    let (engine, _) = open(&stores, layouts).await;
    assert_eq!(client_of(&engine).read(&layer.digest).await.unwrap(), large);
}

#[tokio::test]
async fn a_process_projects_what_is_its_own() {
    let stores = Stores::new();
    let layouts = Arc::<MemoryLayouts>::default();
    let owner = Arc::new(AtomicBool::new(false));
    let mine = {
        let owner = owner.clone();
        RepositoryOwner::new(move |repository| {
            repository.as_str() == "mine" || owner.load(Ordering::Acquire)
        })
    };
    let (engine, _) = shared(&stores, layouts.clone(), mine).open(&|_, _| {}).await.unwrap();
    for repository in ["mine", "yours"] {
        client(&engine, repository).push_image(1, &["v1"]).await;
    }
    engine.layouts.project().await.unwrap();
    assert_eq!(layouts.repositories().await.unwrap(), [name("mine")]);
    owner.store(true, Ordering::Release);
    engine.layouts.project().await.unwrap();
    assert_eq!(layouts.repositories().await.unwrap(), [name("mine"), name("yours")]);
}

#[tokio::test]
async fn a_process_that_replaces_another_one_with_rows_of_its_own_keeps_its_images() {
    let (stores, layouts) = (Stores::new(), Arc::<MemoryLayouts>::default());
    let start = async |metadata: Arc<dyn MetadataStore>| {
        let stores = Stores { metadata, ..stores.clone() };
        let shared = SharedStores {
            owner: None,
            ..shared(&stores, layouts.clone(), RepositoryOwner::new(|_| true))
        };
        shared.open(&|_, _| {}).await.unwrap().0
    };
    let old = start(stores.metadata.clone()).await;
    client(&old, "a").push_image(1, &["v1"]).await;
    old.layouts.project().await.unwrap();
    let new = start(Arc::<MemoryMetadata>::default()).await;
    // The old process still serves when the new one has read the layouts.
    client(&old, "a").push_image(2, &["v2"]).await;
    client(&old, "b").push_image(3, &["v1"]).await;
    old.layouts.project().await.unwrap();
    client(&new, "a").push_image(4, &["v3"]).await;
    new.layouts.project().await.unwrap();
    assert_eq!(client(&new, "a").tags().await, ["v1", "v2", "v3"]);
    let index = shown(layouts.as_ref(), "a").await;
    assert!(["v1", "v2", "v3"].iter().all(|tag| index.contains(tag)), "{index}");
    new.layouts.take_over_layouts().await.unwrap();
    client(&new, "b").get("v1").await.unwrap();
}

#[tokio::test]
async fn what_rows_hold_is_shown_before_they_go() {
    let stores = Stores::new();
    let layouts = Arc::<MemoryLayouts>::default();
    let (engine, _) = shared(&stores, layouts.clone(), RepositoryOwner::new(|_| false))
        .open(&|_, _| {})
        .await
        .unwrap();
    client(&engine, "a").push_image(1, &["v1"]).await;
    engine.layouts.project().await.unwrap();
    assert_eq!(layouts.repositories().await.unwrap(), []);
    let show = |metadata: Result<Arc<dyn MetadataStore>>| {
        project_offline(
            async { metadata },
            stores.blobs.clone(),
            layouts.clone(),
            Some(RepositoryOwner::new(|_| true)),
        )
    };
    show(Ok(stores.metadata.clone())).await.unwrap();
    assert!(shown(layouts.as_ref(), "a").await.contains("\"v1\""));
    // Only rows that cannot be read may go without having been.
    show(Err(Error::damaged("metadata", "a test"))).await.unwrap();
    assert!(show(Err(Error::remote("read rows", "nobody answers"))).await.is_err());
}

/// A call to layouts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Call {
    Show,
    WriteIndex,
    Hide,
}

/// An event just before the first call of a kind.
#[derive(Debug)]
enum Event {
    /// Another process pushes an image.
    Push(Engine),
    /// Another process pushes an image and writes it to the layouts.
    PushAndProject(Engine),
    /// Another process deletes a tag and a manifest, and removes them from the layouts.
    DeleteAndProject(Engine, &'static str, Digest),
    /// The call finds other bytes than were stored.
    Fail,
    /// The call finds no space.
    Full,
}

/// An event that has not happened yet, and the call that causes it.
#[derive(Debug)]
struct PendingEvent(Mutex<Option<(Call, Event)>>);

/// Returns layouts with an event just before the first call of a kind.
fn with_event(layouts: &Arc<MemoryLayouts>, call: Call, event: Event) -> Arc<dyn LayoutStore> {
    gated_layouts(layouts.clone(), PendingEvent(Mutex::new(Some((call, event)))))
}

#[boxed]
impl LayoutGate for PendingEvent {
    async fn admit(&self, write: LayoutWrite<'_>) -> Result<()> {
        let hides = |change: &LayoutChange| matches!(change, LayoutChange::Remove(_));
        let call = match write {
            LayoutWrite::Blobs(changes) if changes.iter().any(hides) => Call::Hide,
            LayoutWrite::Blobs(_) => Call::Show,
            LayoutWrite::Index => Call::WriteIndex,
            LayoutWrite::Marker | LayoutWrite::Removal => return Ok(()),
        };
        let event = self.0.lock().take_if(|(at, _)| *at == call);
        let (engine, project) = match event {
            None => return Ok(()),
            Some((_, Event::Fail)) => return Err(Error::damaged("a layout", "a test")),
            Some((_, Event::Full)) => {
                return Err(Error::File {
                    action: "write",
                    path: "index.json".into(),
                    source: ErrorKind::StorageFull.into(),
                });
            }
            Some((_, Event::DeleteAndProject(engine, tag, digest))) => {
                client(&engine, "a").delete(tag).await.unwrap();
                client(&engine, "a").delete(digest).await.unwrap();
                return engine.layouts.project().await;
            }
            Some((_, Event::Push(engine))) => (engine, false),
            Some((_, Event::PushAndProject(engine))) => (engine, true),
        };
        client(&engine, "a").push_image(2, &["v2"]).await;
        if project { engine.layouts.project().await } else { Ok(()) }
    }
}

#[tokio::test]
async fn a_slow_projector_does_not_have_the_last_word() {
    for call in [Call::WriteIndex, Call::Show, Call::Hide] {
        let stores = Stores::new();
        let layouts = Arc::<MemoryLayouts>::default();
        let (fast, _) = open(&stores, layouts.clone()).await;
        // The fast projector restores the image that the slow one removes.
        let deleted = client(&fast, "a").push_image(2, &["v2"]).await;
        client(&fast, "a").push_image(1, &["v1"]).await;
        fast.layouts.project().await.unwrap();
        client(&fast, "a").delete(deleted.digest).await.unwrap();
        let (slow, _) =
            open(&stores, with_event(&layouts, call, Event::PushAndProject(fast.clone()))).await;
        slow.layouts.project().await.unwrap();
        slow.layouts.project().await.unwrap();
        let index = shown(layouts.as_ref(), "a").await;
        assert!(index.contains("\"v1\"") && index.contains("\"v2\""), "{index}");
        assert!(layouts.read(&name("a"), &deleted.digest).await.unwrap().is_some());
    }
}

/// The index that a slow projector writes lists what was deleted since. It is not taken for newer
/// than the rows.
#[tokio::test]
async fn a_slow_projector_does_not_undo_a_deletion() {
    let stores = Stores::new();
    let layouts = Arc::<MemoryLayouts>::default();
    let (fast, _) = open(&stores, layouts.clone()).await;
    let first = client(&fast, "a").push_image(1, &["v1", "v2"]).await;
    let second = client(&fast, "a").push_image(2, &["v3"]).await;
    fast.layouts.project().await.unwrap();
    client(&fast, "a").push_image(3, &["v4"]).await;
    let deletion = Event::DeleteAndProject(fast.clone(), "v2", second.digest);
    let (slow, _) = open(&stores, with_event(&layouts, Call::WriteIndex, deletion)).await;
    slow.layouts.project().await.unwrap();
    for engine in [slow, fast, open(&stores, layouts.clone()).await.0] {
        client(&engine, "a").push_image(4, &["v5"]).await;
        engine.layouts.project().await.unwrap();
        assert_eq!(client(&engine, "a").tags().await, ["v1", "v4", "v5"]);
        assert_eq!(client(&engine, "a").resolve("v1").await, Some(first.digest));
        assert!(!shown(layouts.as_ref(), "a").await.contains("\"v2\""));
    }
}

/// Fails the test unless the layouts have every manifest that the index of `a` lists.
async fn check_listed(layouts: &dyn LayoutStore) {
    let index: serde_json::Value = serde_json::from_str(&shown(layouts, "a").await).unwrap();
    for manifest in index["manifests"].as_array().unwrap() {
        let digest: Digest = manifest["digest"].as_str().unwrap().parse().unwrap();
        assert!(
            layouts.read(&name("a"), &digest).await.unwrap().is_some(),
            "{digest} is listed and not there"
        );
    }
}

#[tokio::test]
async fn an_index_lists_nothing_that_is_not_there_yet() {
    for call in [Call::WriteIndex, Call::Show] {
        let stores = Stores::new();
        let layouts = Arc::<MemoryLayouts>::default();
        let (other, _) = open(&stores, layouts.clone()).await;
        let (engine, _) =
            open(&stores, with_event(&layouts, call, Event::Push(other.clone()))).await;
        client(&engine, "a").push_image(1, &["v1"]).await;
        engine.layouts.project().await.unwrap();
        check_listed(layouts.as_ref()).await;
        engine.layouts.project().await.unwrap();
        assert!(shown(layouts.as_ref(), "a").await.contains("\"v2\""));
    }
}

#[tokio::test]
async fn what_was_deleted_goes_after_the_index_that_lists_it() {
    let stores = Stores::new();
    let layouts = Arc::<MemoryLayouts>::default();
    let (engine, _) = open(&stores, layouts.clone()).await;
    let deleted = client(&engine, "a").push_image(1, &["v1"]).await;
    engine.layouts.project().await.unwrap();
    client(&engine, "a").delete(deleted.digest).await.unwrap();
    let (full, _) = open(&stores, with_event(&layouts, Call::WriteIndex, Event::Fail)).await;
    assert!(full.layouts.project().await.is_err());
    check_listed(layouts.as_ref()).await;
    full.layouts.project().await.unwrap();
    assert!(layouts.read(&name("a"), &deleted.digest).await.unwrap().is_none());
}

#[tokio::test]
async fn a_full_disk_gets_back_the_space_of_deleted_content() {
    for call in [Call::Show, Call::WriteIndex] {
        let stores = Stores::new();
        let layouts = Arc::<MemoryLayouts>::default();
        let (engine, _) = open(&stores, layouts.clone()).await;
        let deleted = client(&engine, "a").push_image(1, &["v1"]).await;
        engine.layouts.project().await.unwrap();
        client(&engine, "a").delete(deleted.digest).await.unwrap();
        client(&engine, "a").push_image(2, &["v2"]).await;
        let (full, _) = open(&stores, with_event(&layouts, call, Event::Full)).await;
        assert!(full.layouts.project().await.is_err());
        assert!(layouts.read(&name("a"), &deleted.digest).await.unwrap().is_none());
        full.layouts.project().await.unwrap();
        check_listed(layouts.as_ref()).await;
        assert!(shown(layouts.as_ref(), "a").await.contains("\"v2\""));
    }
}

/// Changes the index of `a` and nothing else in it, as zot does.
async fn edit(layouts: &dyn LayoutStore, change: impl FnOnce(&mut Vec<serde_json::Value>)) {
    let mut index: serde_json::Value = serde_json::from_str(&shown(layouts, "a").await).unwrap();
    change(index["manifests"].as_array_mut().unwrap());
    layouts.write_index(&name("a"), index.to_string().into()).await.unwrap();
}

#[tokio::test]
async fn what_another_program_changes_in_a_shared_layout_is_taken_over() {
    let stores = Stores::new();
    let layouts = Arc::<MemoryLayouts>::default();
    let (engine, _) = open(&stores, layouts.clone()).await;
    let client = client(&engine, "a");
    let pushed = client.push_image(1, &["deleted", "kept"]).await;
    engine.layouts.project().await.unwrap();
    edit(layouts.as_ref(), |entries| {
        entries.retain(|entry| !entry.to_string().contains("\"deleted\""));
        let mut theirs = entries[0].clone();
        theirs["annotations"]["org.opencontainers.image.ref.name"] = "theirs".into();
        entries.push(theirs);
    })
    .await;
    client.push_image(2, &["next"]).await;
    engine.layouts.project().await.unwrap();
    assert_eq!(client.tags().await, ["kept", "next", "theirs"]);
    assert_eq!(client.resolve("theirs").await, Some(pushed.digest));
    let index = shown(layouts.as_ref(), "a").await;
    assert!(
        ["kept", "next", "theirs"].iter().all(|tag| index.contains(&format!("\"{tag}\""))),
        "{index}"
    );
}
