//! Metadata that is older than the bucket: an operator restored a backup, or a server lost its last
//! changes. Nothing newer is lost.

use std::{sync::Arc, time::SystemTime};

use tokio::task::JoinSet;
use zot_contract::{
    Registry,
    suite::{
        SuiteClient,
        content::{LAYER, ManifestBuilder, blob_of, describe},
    },
};
use zot_maintenance::{BytesReaper, GarbageCollector, Sweeper};
use zot_oci::Digest;
use zot_ports::{
    layouts::{LayoutStore, MemoryLayouts},
    metadata::{MemoryBackup, MemoryMetadata, MetadataStore, RowKey},
};
use zot_storage::{Engine, WallClock};

use super::{
    Stores,
    collect::{HOUR, LARGE, NoRetention},
    layouts::{client, name, open, shown},
};

/// A bucket with its metadata.
struct OlderReleaseFixture {
    stores: Stores,
    rows: Arc<MemoryMetadata>,
    layouts: Arc<MemoryLayouts>,
}

impl OlderReleaseFixture {
    fn new() -> Self {
        let rows = Arc::new(MemoryMetadata::limited(100));
        Self {
            stores: Stores { metadata: rows.clone(), ..Stores::new() },
            rows,
            layouts: Arc::default(),
        }
    }

    /// Starts a process.
    async fn start(&self) -> Engine {
        open(&self.stores, self.layouts.clone()).await.0
    }

    /// Pushes `app:a`, makes a backup, and pushes `app:b` and more. Returns the backup and the last
    /// image.
    async fn push_and_back_up(&self) -> (MemoryBackup, Digest) {
        let engine = self.start().await;
        let app = client(&engine, "app");
        push_large(&app, 1, &["a", "latest"]).await;
        engine.layouts.project().await.unwrap();
        let backup = self.rows.backup();
        let newer = push_large(&app, 2, &["b", "latest"]).await;
        push_large(&client(&engine, "new/app"), 3, &["v1"]).await;
        engine.layouts.project().await.unwrap();
        (backup, newer)
    }

    /// The tags of `app` after all rows are lost and read from the bucket again.
    async fn rebuilt_tags(&self) -> Vec<String> {
        let stores =
            Stores { metadata: Arc::new(MemoryMetadata::limited(100)), ..self.stores.clone() };
        let (engine, _) = open(&stores, self.layouts.clone()).await;
        client(&engine, "app").tags().await
    }
}

/// Pushes an image with a layer that has an object of its own.
async fn push_large(client: &SuiteClient, seed: u64, tags: &[&str]) -> Digest {
    let layer = blob_of(seed, LARGE);
    client.push_blob(layer.clone()).await;
    let layer = describe(LAYER, &layer);
    let push = ManifestBuilder::image(&layer, &[]).push(tags);
    client.put(push.clone()).await.unwrap();
    push.digest
}

/// Pulls the layer of [`push_large`].
async fn pulls(client: &SuiteClient, seed: u64, tag: &str) {
    client.get(tag).await.unwrap();
    let layer = blob_of(seed, LARGE);
    assert_eq!(client.read(&Digest::sha256(&layer)).await.unwrap(), layer);
}

#[tokio::test]
async fn a_restored_backup_loses_no_newer_image() {
    let scene = OlderReleaseFixture::new();
    let (backup, newer) = scene.push_and_back_up().await;
    scene.rows.restore(&backup);
    let engine = scene.start().await;
    let app = client(&engine, "app");
    push_large(&app, 4, &["c"]).await;
    engine.layouts.project().await.unwrap();
    assert_eq!(app.tags().await, ["a", "b", "c", "latest"]);
    assert_eq!(app.resolve("latest").await, Some(newer));
    pulls(&app, 2, "b").await;
    let index = shown(scene.layouts.as_ref(), "app").await;
    assert!(
        ["a", "b", "c", "latest"].iter().all(|tag| index.contains(&format!("\"{tag}\""))),
        "{index}"
    );
    assert_eq!(scene.rebuilt_tags().await, ["a", "b", "c", "latest"]);
}

/// The projector must not write an index before it has examined the one that is there, also without
/// a start.
#[tokio::test]
async fn a_backup_that_is_restored_while_the_registry_runs_loses_nothing_that_is_pushed_to_again() {
    let scene = OlderReleaseFixture::new();
    let (backup, newer) = scene.push_and_back_up().await;
    let engine = scene.start().await;
    engine.layouts.take_over_layouts().await.unwrap();
    // Afterwards, the process has compared everything.
    GarbageCollector::new(&engine).collect(&NoRetention, &|_| true, &|_, _| {}).await.unwrap();
    scene.rows.restore(&backup);
    push_large(&client(&engine, "app"), 4, &["c"]).await;
    engine.layouts.project().await.unwrap();
    assert_eq!(client(&engine, "app").tags().await, ["a", "b", "c", "latest"]);
    assert_eq!(client(&engine, "app").resolve("latest").await, Some(newer));
    // Now it knows that others may be missing too.
    pulls(&client(&engine, "new/app"), 3, "v1").await;
}

#[tokio::test]
async fn pushes_that_no_layout_has_yet_survive_a_restore_under_the_running_registry() {
    let scene = OlderReleaseFixture::new();
    let (backup, _) = scene.push_and_back_up().await;
    let engine = scene.start().await;
    let app = client(&engine, "app");
    push_large(&app, 4, &["c", "latest"]).await;
    let last = app.push_image(5, &["latest", "moved"]).await;
    let untagged = app.push_image(6, &[]).await;
    push_large(&client(&engine, "newest"), 7, &["v1"]).await;
    scene.rows.restore(&backup);
    let later = push_large(&app, 8, &["moved"]).await;
    engine.layouts.project().await.unwrap();
    assert_eq!(app.resolve("latest").await, Some(last.digest));
    assert_eq!(app.resolve("moved").await, Some(later), "a replay undoes no later push");
    app.get(untagged.digest).await.unwrap();
    pulls(&app, 4, "c").await;
    pulls(&client(&engine, "newest"), 7, "v1").await;
    assert_eq!(scene.rebuilt_tags().await, ["a", "b", "c", "latest", "moved"]);
}

#[tokio::test]
async fn a_push_that_another_process_has_projected_is_not_replayed() {
    let scene = OlderReleaseFixture::new();
    let one = scene.start().await;
    // With this clock, the deletion seems to be older than the push.
    let other = scene.start().await.with_wall_clock(WallClock::new(|| SystemTime::now() - HOUR));
    let digest = push_large(&client(&one, "app"), 1, &["v1"]).await;
    client(&other, "app").delete(digest).await.unwrap();
    other.layouts.project().await.unwrap();
    one.layouts.project().await.unwrap();
    assert_eq!(client(&one, "app").resolve("v1").await, None);
}

#[tokio::test]
async fn clients_get_newer_images_at_once() {
    let scene = OlderReleaseFixture::new();
    let (backup, newer) = scene.push_and_back_up().await;
    scene.rows.restore(&backup);
    let engine = scene.start().await;
    let mut pulling = JoinSet::new();
    for _ in 0..8 {
        let client = client(&engine, "app");
        pulling.spawn(async move { client.resolve("latest").await });
    }
    assert!(pulling.join_all().await.iter().all(|found| *found == Some(newer)));
    pulls(&client(&engine, "new/app"), 3, "v1").await;

    // The same without a start.
    let backup = scene.rows.backup();
    GarbageCollector::new(&engine).collect(&NoRetention, &|_| true, &|_, _| {}).await.unwrap();
    push_large(&client(&engine, "app"), 5, &["last"]).await;
    engine.layouts.project().await.unwrap();
    scene.rows.lose_changes_since(&backup);
    pulls(&client(&engine, "app"), 5, "last").await;
}

#[tokio::test]
async fn a_push_before_the_comparison_wins_and_the_other_image_can_be_restored() {
    let scene = OlderReleaseFixture::new();
    let (backup, newer) = scene.push_and_back_up().await;
    scene.rows.restore(&backup);
    // A process without image layouts, so that the push does not wait for the comparison.
    let pushed = push_large(&client(&scene.stores.engine(), "app"), 4, &["latest"]).await;
    let engine = scene.start().await;
    let app = client(&engine, "app");
    assert_eq!(app.resolve("latest").await, Some(pushed));
    assert!(app.get(newer).await.is_ok());
    let past = engine.tag_history().past_tags(&name("app"), None).await.unwrap();
    assert!(
        past.iter().any(|past| past.tag.as_str() == "latest" && past.digest == newer),
        "{past:?}"
    );
}

#[tokio::test]
async fn nothing_is_collected_before_the_comparison() {
    let scene = OlderReleaseFixture::new();
    let (backup, _) = scene.push_and_back_up().await;
    scene.rows.restore(&backup);
    for hours in [10, 20, 30] {
        let engine = scene.start().await.with_collection(HOUR);
        let engine =
            engine.with_wall_clock(WallClock::new(move || SystemTime::now() + HOUR * hours));
        Sweeper::new(&engine).sweep(HOUR, u32::MAX).await.unwrap();
        GarbageCollector::new(&engine).collect(&NoRetention, &|_| true, &|_, _| {}).await.unwrap();
        BytesReaper::new(&engine).reap(scene.stores.places()).await.unwrap();
    }
    let engine = scene.start().await;
    pulls(&client(&engine, "app"), 1, "a").await;
    pulls(&client(&engine, "app"), 2, "b").await;
    pulls(&client(&engine, "new/app"), 3, "v1").await;
}

/// A process that compared everything before the restore must not remove what another one finds to
/// be missing.
#[tokio::test]
async fn all_processes_compare_again_before_they_collect() {
    let scene = OlderReleaseFixture::new();
    let (backup, _) = scene.push_and_back_up().await;
    let [one, other] =
        [scene.start().await, scene.start().await].map(|engine| engine.with_collection(HOUR));
    for engine in [&one, &other] {
        GarbageCollector::new(engine).collect(&NoRetention, &|_| true, &|_, _| {}).await.unwrap();
        assert!(engine.layouts.has_all_rows());
    }
    scene.rows.restore(&backup);
    push_large(&client(&one, "app"), 4, &["c"]).await;
    one.layouts.project().await.unwrap();
    assert!(!one.layouts.has_all_rows());
    GarbageCollector::new(&one).collect(&NoRetention, &|_| true, &|_, _| {}).await.unwrap();
    // One that looks again finds nothing, so that the processes do not wake each other for ever.
    for engine in [&other, &one, &other] {
        let before = scene.rows.get(&RowKey::Schema).await.unwrap();
        GarbageCollector::new(engine).collect(&NoRetention, &|_| true, &|_, _| {}).await.unwrap();
        assert_eq!(scene.rows.get(&RowKey::Schema).await.unwrap(), before);
    }
    pulls(&client(&other, "new/app"), 3, "v1").await;
}

/// Writes the index of `app` as a release does that does not know how new it is.
async fn write_as_before(layouts: &dyn LayoutStore, index: &str) {
    let mut index: serde_json::Value = serde_json::from_str(index).unwrap();
    index["annotations"].as_object_mut().unwrap().remove("dev.zotregistry.layout.as-of").unwrap();
    layouts.write_index(&name("app"), index.to_string().into()).await.unwrap();
}

#[tokio::test]
async fn an_index_of_an_older_release_may_be_newer_than_the_rows() {
    let scene = OlderReleaseFixture::new();
    let (backup, newer) = scene.push_and_back_up().await;
    write_as_before(scene.layouts.as_ref(), &shown(scene.layouts.as_ref(), "app").await).await;
    scene.rows.restore(&backup);
    let engine = scene.start().await;
    assert_eq!(client(&engine, "app").tags().await, ["a", "b", "latest"]);
    assert_eq!(client(&engine, "app").resolve("latest").await, Some(newer));
}

#[tokio::test]
async fn a_slow_process_of_an_older_release_undoes_no_deletion() {
    let scene = OlderReleaseFixture::new();
    let engine = scene.start().await;
    let app = client(&engine, "app");
    let kept = push_large(&app, 1, &["v1", "v2"]).await;
    let deleted = push_large(&app, 2, &["v3"]).await;
    engine.layouts.project().await.unwrap();
    let old = shown(scene.layouts.as_ref(), "app").await;
    app.delete("v2").await.unwrap();
    app.delete(deleted).await.unwrap();
    engine.layouts.project().await.unwrap();
    write_as_before(scene.layouts.as_ref(), &old).await;
    let engine = scene.start().await;
    let app = client(&engine, "app");
    assert_eq!(app.tags().await, ["v1"]);
    app.push_image(3, &["v4"]).await;
    engine.layouts.project().await.unwrap();
    assert_eq!(
        (app.tags().await, app.resolve("v1").await),
        (vec!["v1".to_owned(), "v4".to_owned()], Some(kept))
    );
}

#[tokio::test]
async fn an_image_whose_bytes_are_gone_does_not_come_back_half() {
    let scene = OlderReleaseFixture::new();
    let (backup, _) = scene.push_and_back_up().await;
    scene.rows.restore(&backup);
    // An older release beside this one takes all bytes for garbage that the rows lack.
    let engine = scene.stores.engine();
    for _ in 0..2 {
        BytesReaper::new(&engine).reap(scene.stores.places()).await.unwrap();
    }
    assert_eq!(scene.stores.places().len(), 1);
    let engine = scene.start().await;
    assert_eq!(client(&engine, "app").tags().await, ["a", "latest"]);
    pulls(&client(&engine, "app"), 1, "latest").await;
    // A client that pushes it again stores it as a whole.
    push_large(&client(&engine, "app"), 2, &["b"]).await;
    pulls(&client(&engine, "app"), 2, "b").await;
}

#[tokio::test]
async fn what_garbage_collection_removed_does_not_come_back() {
    let scene = OlderReleaseFixture::new();
    let engine = scene.start().await.with_collection(HOUR);
    let (kept, gone) = (client(&engine, "app"), client(&engine, "gone"));
    push_large(&kept, 1, &["v1"]).await;
    let deleted = push_large(&kept, 2, &["v2"]).await;
    let removed = push_large(&gone, 3, &["v1"]).await;
    engine.layouts.project().await.unwrap();
    kept.delete(deleted).await.unwrap();
    gone.delete(removed).await.unwrap();
    for hours in [10, 20] {
        let later = engine
            .clone()
            .with_wall_clock(WallClock::new(move || SystemTime::now() + HOUR * hours));
        GarbageCollector::new(&later).collect(&NoRetention, &|_| true, &|_, _| {}).await.unwrap();
    }
    // The process dies before it projects that. So the layouts still list everything.
    assert_eq!(scene.layouts.repositories().await.unwrap().len(), 2);
    let engine = scene.start().await;
    assert_eq!(client(&engine, "app").tags().await, ["v1"]);
    assert!(client(&engine, "gone").get("v1").await.is_err());
    engine.layouts.project().await.unwrap();
    assert_eq!(scene.layouts.repositories().await.unwrap(), [name("app")]);
    assert!(!shown(scene.layouts.as_ref(), "app").await.contains("\"v2\""));
    let registry: Arc<dyn Registry> = Arc::new(engine);
    assert_eq!(SuiteClient::new(&registry, "app").tags().await, ["v1"]);
}

/// Pushes to two repositories and deletes a tag, and drops all rows before the image layouts have
/// that. Returns the rows.
async fn drop_rows_under_a_process(fixture: &OlderReleaseFixture) -> MemoryBackup {
    let engine = fixture.start().await;
    engine.layouts.rescue_pushes_to(fixture.layouts.clone());
    let app = client(&engine, "app");
    push_large(&app, 1, &["a", "deleted", "latest"]).await;
    engine.layouts.project().await.unwrap();
    push_large(&app, 2, &["b", "latest"]).await;
    push_large(&client(&engine, "new/app"), 3, &["v1"]).await;
    app.delete("deleted").await.unwrap();
    let rows = fixture.rows.backup();
    fixture.rows.restore(&MemoryMetadata::default().backup());
    engine.layouts.project().await.unwrap();
    rows
}

#[tokio::test]
async fn pushes_that_are_only_in_memory_when_all_rows_are_dropped_survive_a_rebuild() {
    let fixture = OlderReleaseFixture::new();
    drop_rows_under_a_process(&fixture).await;
    let rebuilt = fixture.start().await;
    for (repository, tag, seed) in [("app", "a", 1), ("app", "b", 2), ("new/app", "v1", 3)] {
        pulls(&client(&rebuilt, repository), seed, tag).await;
    }
    let app = client(&rebuilt, "app");
    assert_eq!(app.resolve("latest").await, app.resolve("b").await);
}

#[tokio::test]
async fn a_rescued_index_undoes_no_deletion_if_the_rows_come_back() {
    let fixture = OlderReleaseFixture::new();
    let rows = drop_rows_under_a_process(&fixture).await;
    fixture.rows.restore(&rows);
    let engine = fixture.start().await;
    assert_eq!(client(&engine, "app").tags().await, ["a", "b", "latest"]);
    engine.layouts.project().await.unwrap();
    assert_eq!(fixture.rebuilt_tags().await, ["a", "b", "latest"]);
}

#[tokio::test]
async fn a_backup_that_replaces_dropped_rows_gets_the_last_value_of_a_rescued_tag() {
    for is_backup_projected in [true, false] {
        let fixture = OlderReleaseFixture::new();
        let engine = fixture.start().await;
        engine.layouts.rescue_pushes_to(fixture.layouts.clone());
        let app = client(&engine, "app");
        push_large(&app, 1, &["latest"]).await;
        engine.layouts.project().await.unwrap();
        push_large(&app, 2, &["latest"]).await;
        if is_backup_projected {
            engine.layouts.project().await.unwrap();
        }
        let backup = fixture.rows.backup();
        push_large(&app, 3, &["latest"]).await;
        let last = push_large(&app, 4, &["latest"]).await;
        for rows in [MemoryMetadata::default().backup(), backup] {
            fixture.rows.restore(&rows);
            engine.layouts.project().await.unwrap();
        }
        assert_eq!(app.resolve("latest").await, Some(last), "{is_backup_projected}");
    }
}
