//! Cooldown records, and the tags that have to stay during a cooldown.

use zot_contract::{
    CallContext,
    suite::{SuiteClient, content::ManifestBuilder},
};
use zot_maintenance::CacheEviction;
use zot_oci::RepositoryName;
use zot_storage::{CooldownRecord, Engine};

use super::retention::{HOUR, RECENT, RetentionFixture, client};

/// Says that `a:v1` is needed for some hours.
async fn need(engine: &Engine, hours: u64) {
    let (repository, tag): (RepositoryName, _) = ("a".parse().unwrap(), "v1".parse().unwrap());
    let needed_until_unix_ms = engine.content.wall.unix_ms() + hours * HOUR.as_millis() as u64;
    let record = CooldownRecord { record: "a record".into(), needed_until_unix_ms };
    let before = engine.cooldowns().cooldown_record(&repository, &tag).await.unwrap();
    let version = before.map(|(_, version)| version);
    let saved = engine
        .cooldowns()
        .save_cooldown_record(&repository, &tag, Some(record.clone()), version, None)
        .await;
    assert!(saved.unwrap());
    let stale = engine
        .cooldowns()
        .save_cooldown_record(&repository, &tag, None, Some(u64::MAX), None)
        .await;
    assert!(!stale.unwrap());
    let all = engine.cooldowns().cooldown_records(None).await.unwrap();
    assert_eq!(all, [(repository.clone(), tag, record)]);
    assert_eq!(engine.cooldowns().cooldown_records(Some(&repository)).await.unwrap(), all);
    let other: RepositoryName = "a/b".parse().unwrap();
    assert_eq!(engine.cooldowns().cooldown_records(Some(&other)).await.unwrap(), []);
}

#[tokio::test]
async fn retention_and_a_full_cache_keep_the_former_image_of_one_that_waits() {
    let scene = RetentionFixture::new(usize::MAX).await;
    let engine = scene.engine().with_size_of_copies(Some(1));
    let copies = SuiteClient { cx: CallContext::internal(), ..client(&engine) };
    for (seed, tag) in [(1, "v1"), (2, "v2")] {
        copies.push_image(seed, &[tag]).await;
    }
    need(&engine, 5).await;
    assert_eq!(CacheEviction::new(&engine).trim_copies().await.unwrap().tags, 1);
    assert_eq!(copies.tags().await, ["v1"]);

    copies.push_image(3, &["v3"]).await;
    scene.pass(4);
    scene.retain(RECENT).await;
    assert_eq!(copies.tags().await, ["v1"]);
    scene.pass(2);
    scene.retain(RECENT).await;
    assert_eq!(copies.tags().await, [""; 0]);
}

#[tokio::test]
async fn the_manifests_of_a_stored_index_are_known_before_they_are_here() {
    let engine = RetentionFixture::new(usize::MAX).await.engine();
    let (a, repository) = (client(&engine), "a".parse().unwrap());
    let [listed, other] = [1, 2].map(async |seed| a.image(seed).await.descriptor());
    let (listed, other) = (listed.await, other.await);
    a.put(ManifestBuilder::index(std::slice::from_ref(&listed)).push(&["v1"])).await.unwrap();
    assert!(engine.content.is_listed(&repository, &listed.digest).await.unwrap());
    assert!(!engine.content.is_listed(&repository, &other.digest).await.unwrap());
}
