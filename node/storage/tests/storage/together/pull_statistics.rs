//! Pull statistics: which pulls count, and since when the registry knows all of them.

use std::{
    collections::BTreeMap,
    fs::File,
    path::Path,
    sync::{Arc, atomic::Ordering},
    time::{Duration, SystemTime},
};

use zot_contract::{
    Registry,
    suite::{SuiteClient, content::describe},
};
use zot_maintenance::{GarbageCollector, Retention, RetentionResult, Sweeper};
use zot_ports::metadata::{RowCondition, RowKey, Transaction};
use zot_storage::{LocalEngine, LocalOptions};

use super::retention::{AllUntagged, HOUR, RECENT, RetentionFixture, client, counts, files};

#[tokio::test]
async fn pulls_are_counted_for_the_tag_and_its_manifest_by_all_members_together() {
    for changes_max in [8, usize::MAX] {
        let scene = RetentionFixture::new(changes_max).await;
        let members = [scene.engine(), scene.engine()];
        let client = client(&members[0]);
        let mut expected = BTreeMap::new();
        for seed in 0..20 {
            let tag = format!("v{seed}");
            let digest = client.push_image(seed, &[&tag]).await.digest;
            // Each member gets both references, and the first one gets the manifest once more.
            expected.extend([(tag, 2), (digest.to_string(), 5)]);
        }
        for member in &members {
            let client = self::client(member);
            for reference in expected.keys() {
                client.stat_manifest(reference).await.unwrap();
                client.get(reference).await.unwrap();
            }
        }
        for digest in expected.keys().filter(|reference| reference.contains(':')) {
            client.get(digest).await.unwrap();
        }
        assert_eq!(counts(&members[0]).await, BTreeMap::new());
        let (one, other) = tokio::join!(members[0].pulls.save_pulls(), members[1].close(HOUR));
        one.and(other).unwrap();
        assert_eq!(counts(&members[0]).await, expected);
        members[0].pulls.save_pulls().await.unwrap();
        assert_eq!(counts(&members[0]).await, expected);
    }
}

#[tokio::test]
async fn signatures_are_not_counted_and_statistics_go_with_their_image() {
    let scene = RetentionFixture::new(usize::MAX).await;
    let engine = scene.engine();
    let client = client(&engine);
    let image = client.push_image(1, &["v1", "v2"]).await;
    let signature = client.push_signature(&image.digest).await;
    let referrer = client
        .image(3)
        .await
        .subject(&describe(image.media_type.as_str(), &image.bytes))
        .push(&["referrer"]);
    client.put(referrer.clone()).await.unwrap();
    for reference in [signature, "referrer".into(), referrer.digest.to_string(), "v2".into()] {
        client.get(reference).await.unwrap();
    }
    engine.pulls.save_pulls().await.unwrap();
    let expected = BTreeMap::from([("v2".to_owned(), 1), (image.digest.to_string(), 1)]);
    assert_eq!(counts(&engine).await, expected);
    client.delete("v2").await.unwrap();
    scene.pass(1);
    GarbageCollector::new(&engine).collect(&AllUntagged, &|_| true, &|_, _| {}).await.unwrap();
    assert_eq!(counts(&engine).await, expected);
    client.delete("v1").await.unwrap();
    // It is saved too late.
    client.get(image.digest).await.unwrap();
    scene.pass(1);
    GarbageCollector::new(&engine).collect(&AllUntagged, &|_| true, &|_, _| {}).await.unwrap();
    engine.pulls.save_pulls().await.unwrap();
    assert_eq!(counts(&engine).await, BTreeMap::new());
}

/// A tag without a pull may have been pulled before statistics began.
#[tokio::test]
async fn statistics_begin_when_a_store_of_the_release_before_is_upgraded() {
    let scene = RetentionFixture::new(usize::MAX).await;
    let engine = scene.engine();
    let client = client(&engine);
    client.push_image(1, &["v1"]).await;
    let mut older = Transaction::new();
    older.put(RowKey::Schema, RowCondition::Present, vec![0x08, 0x01]);
    scene.stores.metadata.commit(older).await.unwrap();
    let now = || (scene.hours.load(Ordering::Relaxed) * 3_600_000).to_string();
    let since = async || {
        Retention::new(&engine).plan_retention(&RECENT, &client.repository).await.unwrap()[0]
            .reason
            .clone()
    };
    for _ in 0..2 {
        scene.pass(5);
        // Older processes do not count pulls.
        assert_eq!(since().await, now());
        assert_eq!(scene.retain(RECENT).await, RetentionResult::default());
    }
    Sweeper::new(&engine).sweep(HOUR, 2).await.unwrap();
    let upgraded = now();
    scene.pass(5);
    assert_eq!(since().await, upgraded);
    assert_eq!(scene.retain(RECENT).await.tags, 1);
}

/// Starts a registry in a directory, pushes an image, and stops. Returns since when the registry
/// knows all pulls.
async fn pulls_known_since(directory: &Path) -> u64 {
    let options = LocalOptions { root: directory.to_owned(), durable: false, dedupe: true };
    let local = LocalEngine::open(&options, &|_, _| ()).await.unwrap();
    let client = client(&local.engine);
    client.push_image(1, &["v1"]).await;
    let planned =
        Retention::new(&local.engine).plan_retention(&RECENT, &client.repository).await.unwrap();
    local.engine.close(Duration::MAX).await.unwrap();
    planned[0].reason.parse().unwrap()
}

/// Another tool served the directory meanwhile, and did not count its pulls here.
#[tokio::test]
async fn statistics_begin_again_when_another_program_has_changed_a_layout() {
    let directory = tempfile::tempdir().unwrap();
    let begun = pulls_known_since(directory.path()).await;
    assert_eq!(pulls_known_since(directory.path()).await, begun);
    let index = directory.path().join("a/index.json");
    let text = std::fs::read_to_string(&index).unwrap();
    std::fs::write(&index, text.replace("\"v1\"", "\"other\"")).unwrap();
    assert!(pulls_known_since(directory.path()).await > begun);
}

/// No client could pull then, so all images would look unused.
#[tokio::test]
async fn statistics_begin_again_when_the_registry_was_off_for_days() {
    let directory = tempfile::tempdir().unwrap();
    let begun = pulls_known_since(directory.path()).await;
    for (hours, begins_again) in [(40, false), (60, true)] {
        let metadata =
            File::options().write(true).open(directory.path().join("_zot/metadata.redb")).unwrap();
        metadata.set_modified(SystemTime::now() - HOUR * hours).unwrap();
        assert_eq!(
            pulls_known_since(directory.path()).await > begun,
            begins_again,
            "after {hours} hours"
        );
    }
}

/// Its images may have been pulled every day where they were before.
#[tokio::test]
async fn statistics_begin_again_when_a_layout_is_copied_in() {
    let directory = tempfile::tempdir().unwrap();
    let options = LocalOptions { root: directory.path().to_owned(), durable: false, dedupe: true };
    let local = LocalEngine::open(&options, &|_, _| ()).await.unwrap();
    client(&local.engine).push_image(1, &["v1"]).await;
    local.engine.layouts.project().await.unwrap();
    let since = async |repository: &str| {
        let planned = Retention::new(&local.engine)
            .plan_retention(&RECENT, &repository.parse().unwrap())
            .await
            .unwrap();
        planned[0].reason.parse::<u64>().unwrap()
    };
    let begun = since("a").await;
    let copy = |to: &str| {
        let (from, to) = (directory.path().join("a"), directory.path().join(to));
        for (file, bytes) in files(&from) {
            let copied = to.join(Path::new(&file).strip_prefix(&from).unwrap());
            std::fs::create_dir_all(copied.parent().unwrap()).unwrap();
            std::fs::write(copied, bytes).unwrap();
        }
    };
    copy("b");
    let registry: Arc<dyn Registry> = Arc::new(local.engine.clone());
    assert!(SuiteClient::new(&registry, "b").resolve("v1").await.is_some());
    let found = since("b").await;
    assert!(found > begun);
    // In a bucket, layouts are looked for in the background.
    copy("c");
    tokio::time::sleep(Duration::from_millis(2)).await;
    local.engine.layouts.take_over_layouts().await.unwrap();
    assert!(since("c").await > found);
}
