//! Tests of blobs that clients fetch directly from the blob store, through a presigned URL.

use std::{sync::Arc, time::Duration};

use zot_blob_cache::{BlobCache, CachedBlobs};
use zot_contract::{
    BlobRequest, FetchedBlob, Registry, RegistryError,
    suite::{SuiteClient, content::blob_of},
};
use zot_ports::{BlobAddress, BlobKey, blobs::BlobStore};
use zot_storage::Engine;

use super::Stores;

const LARGE: usize = 700_000;

fn linking(engine: Engine) -> SuiteClient {
    let registry: Arc<dyn Registry> = Arc::new(engine.with_links(Some(Duration::from_secs(60))));
    SuiteClient::new(&registry, "a")
}

/// Returns the URL at which clients fetch the blob, or `None` if the registry serves it.
async fn url(
    client: &SuiteClient,
    digest: &zot_oci::Digest,
) -> zot_contract::Result<Option<String>> {
    Ok(
        match client
            .registry
            .fetch_blob(&client.cx, &client.repository, digest, &BlobRequest::full_blob())
            .await?
        {
            FetchedBlob::Elsewhere(url) => Some(url.as_str().to_owned()),
            FetchedBlob::Here(_) | FetchedBlob::Segmented(_) => None,
        },
    )
}

#[tokio::test]
async fn what_the_store_has_is_linked_to_and_what_is_in_rows_is_not() {
    let stores = Stores::new();
    let client = linking(stores.engine());
    let large = client.push_blob(blob_of(1, LARGE)).await;
    assert_eq!(
        url(&client, &large).await.unwrap(),
        Some(format!("http://memory/{}", stores.places()[0]))
    );
    let small = client.push_blob("small").await;
    let empty = client.push_blob("").await;
    let manifest = client.push_image(1, &[]).await.digest;
    for digest in [small, empty, manifest] {
        assert_eq!(url(&client, &digest).await.unwrap(), None);
    }
    // An engine without links serves the blob itself.
    assert_eq!(stores.client("a").fetch(&large).await.unwrap(), Some(blob_of(1, LARGE)));
}

#[tokio::test]
async fn nobody_is_sent_where_nothing_is() {
    let stores = Stores::new();
    let client = linking(stores.engine());
    let digest = client.push_blob(blob_of(2, LARGE)).await;
    client.repository("b").push_blob(blob_of(2, LARGE)).await;
    let at = BlobAddress { key: BlobKey::shared(&digest), place: stores.places()[0].clone() };
    stores.blobs.delete(&at).await.unwrap();
    assert!(matches!(url(&client, &digest).await, Err(RegistryError::Internal(_))));
    // A push stores the blob again, in another place. The registry then also serves it for rows
    // that refer to the first place.
    client.repository("c").push_blob(blob_of(2, LARGE)).await;
    assert_eq!(client.fetch(&digest).await.unwrap(), Some(blob_of(2, LARGE)));
    assert!(url(&client.repository("c"), &digest).await.unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_cached_is_served() {
    let (stores, directory) = (Stores::new(), tempfile::tempdir().unwrap());
    let cache = BlobCache::open(directory.path().join("cache"), 100 << 20).unwrap();
    let blobs: Arc<dyn BlobStore> =
        Arc::new(CachedBlobs::new(stores.blobs.clone(), cache, "store"));
    let engine = Stores { blobs, ..stores.clone() }.engine();
    let client = linking(engine);
    let digest = client.push_blob(blob_of(3, LARGE)).await;
    assert!(url(&client, &digest).await.unwrap().is_some());
    // The cache stores nothing until it knows what it has.
    while url(&client, &digest).await.unwrap().is_some() {
        assert_eq!(client.read(&digest).await.unwrap(), blob_of(3, LARGE));
    }
    assert_eq!(client.fetch(&digest).await.unwrap(), Some(blob_of(3, LARGE)));
}
