//! The facts on which retention and garbage collection decide, after a restore or a rebuild.

use zot_contract::{ManifestPush, OriginalPush, PageRequest, TaggedImage};
use zot_ports::metadata::RowKey;
use zot_storage::tables::rows::RepositoryRow;

use super::*;

async fn listed(client: &SuiteClient, by_digest: bool) -> Vec<TaggedImage> {
    let page = PageRequest { by_digest, ..PageRequest::first(10) };
    client.registry.list_images(&client.cx, &client.repository, &page).await.unwrap().entries
}

async fn import(client: &SuiteClient, seed: u64, tags: &[&str], original: OriginalPush) -> Digest {
    let push = ManifestPush { original: Some(original), ..client.image(seed).await.push(tags) };
    client.put(push.clone()).await.unwrap();
    push.digest
}

#[tokio::test]
async fn a_restore_knows_a_push_time_if_the_backed_up_registry_did() {
    let source = BackedUp::new().await;
    let web = source.client("web");
    let old = OriginalPush { unix_ms: 1000, is_exact: true, is_pinned: false };
    import(&web, 1, &["a-old"], old).await;
    import(&web, 2, &["b-estimated"], OriginalPush { is_exact: false, ..old }).await;
    import(&web, 3, &["c-future"], OriginalPush { unix_ms: u64::MAX, ..old }).await;
    web.push_image(4, &["d-pushed"]).await;
    source.back_up().await;
    // This store is newer than all pushes.
    let (_root, other) = local().await;
    restore(&other.engine, source.files().await.as_ref(), RestoreOptions::default()).await;
    let (before, after) =
        (listed(&web, false).await, listed(&client(&other.engine, "web"), false).await);
    let times = |images: &[TaggedImage]| -> Vec<_> {
        images.iter().map(|image| (image.pushed_unix_ms, image.is_push_time_exact)).collect()
    };
    assert_eq!(times(&after), times(&before));
    assert_eq!(times(&after)[..2], [(1000, true), (1000, false)]);
    assert_eq!((after[2].is_push_time_exact, after[3].is_push_time_exact), (false, true));
    assert_eq!(before[3].arrived_unix_ms, 0);
    assert!(after.iter().all(|image| image.arrived_unix_ms >= before[3].pushed_unix_ms));
}

#[tokio::test]
async fn an_image_stays_pinned_through_a_tag_a_restore_and_a_rebuild() {
    let source = BackedUp::new().await;
    let pin = OriginalPush { unix_ms: 1000, is_exact: true, is_pinned: true };
    let pinned = import(&source.client("web"), 1, &[], pin).await;
    source.client("web").push_image(1, &["for-a-while"]).await;
    source.client("web").push_image(2, &[]).await;
    source.back_up().await;
    let (root, other) = local().await;
    restore(&other.engine, source.files().await.as_ref(), RestoreOptions::default()).await;
    client(&other.engine, "web").delete("for-a-while").await.unwrap();
    other.engine.close(Duration::MAX).await.unwrap();
    drop(other);
    let options = LocalOptions { root: root.path().to_owned(), durable: false, dedupe: true };
    LocalEngine::rebuild(&options, &|_, _| {}).await.unwrap();
    let rebuilt = LocalEngine::open(&options, &|_, _| {}).await.unwrap();
    let images = listed(&client(&rebuilt.engine, "web"), true).await;
    let pins = images.iter().filter(|image| image.is_pinned).map(|image| image.digest);
    assert_eq!((images.len(), pins.collect::<Vec<_>>()), (2, vec![pinned]));
}

#[tokio::test]
async fn a_repository_is_created_when_its_first_image_arrives() {
    let engine = Engine::in_memory();
    let (web, begun) = (client(&engine, "web"), engine.content.wall.unix_ms());
    import(&web, 1, &["v1"], OriginalPush { unix_ms: 1000, is_exact: true, is_pinned: false })
        .await;
    let key = RowKey::Repository(web.repository.clone());
    let row = engine.content.metadata.get(&key).await.unwrap().unwrap();
    assert!(row.read::<RepositoryRow>(&key).unwrap().created_unix_ms >= begun);
}
