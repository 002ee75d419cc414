//! The suites that every store and every registry must pass.

use std::sync::Arc;

use zot_bucket::{
    BucketLimits,
    testing::{bucket_suite, patient},
};
use zot_config::storage;
use zot_contract::suite::{RegistryFixture, registry_suite};
use zot_ports::{metadata::MemoryMetadata, sessions::MemorySessions, testing::blob_store_suite};
use zot_s3::open_s3_bucket;
use zot_storage::Engine;

use crate::server::{config, open, shared};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs S3"]
async fn a_bucket_keeps_the_rules_of_all_services() {
    let server = shared().await;
    let config = config(&server.endpoint());
    let bucket = async |root: &str| {
        open(&storage::S3Config { root_directory: root.to_owned(), ..config.clone() }).await
    };
    bucket_suite(&bucket).await;
    zot_rebuild_tests::rebuild_suite(&bucket).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs S3"]
async fn a_store_with_hardly_any_memory_keeps_it_too() {
    let server = shared().await;
    let limits =
        BucketLimits { upload_bytes_max: 1, kept_bytes_max: 0, flight_bytes_max: 0, ..patient() };
    blob_store_suite(&open_s3_bucket(&config(&server.endpoint()), limits).await.unwrap()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs S3"]
async fn an_engine_over_a_bucket_keeps_the_contract() {
    let server = shared().await;
    let endpoint = server.endpoint();
    registry_suite(async || {
        let blobs = Arc::new(open(&config(&endpoint)).await);
        let (metadata, sessions) =
            (Arc::<MemoryMetadata>::default(), Arc::<MemorySessions>::default());
        RegistryFixture::new(Engine::new(metadata, blobs, sessions, true))
    })
    .await;
}
