//! The contract's suite over every form of the engine.

use zot_contract::suite::{RegistryFixture, registry_suite};
use zot_storage::{Engine, LocalEngine, LocalOptions};

async fn local(durable: bool, dedupe: bool) -> RegistryFixture {
    let root = tempfile::tempdir().unwrap();
    let options = LocalOptions { root: root.path().to_owned(), durable, dedupe };
    let local = LocalEngine::open(&options, &|_, _| {}).await.unwrap();
    RegistryFixture::new(local.engine.clone()).keep(local).keep(root)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_engine_in_memory_keeps_the_contract() {
    registry_suite(async || RegistryFixture::new(Engine::in_memory())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_engine_on_disk_keeps_the_contract() {
    registry_suite(async || local(true, true).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_engine_without_commit_keeps_the_contract() {
    registry_suite(async || local(false, true).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_engine_without_dedupe_keeps_the_contract() {
    registry_suite(async || local(true, false).await).await;
}
