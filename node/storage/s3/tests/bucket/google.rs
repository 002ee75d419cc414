//! Google Cloud Storage buckets, with a mock server that follows Google's documentation.

use std::{process::Command, time::Duration};

use zot_bucket::{
    BucketBlobs, RequestCounts,
    testing::{bucket_suite, content, key, patient},
};
use zot_config::storage::GcsConfig;
use zot_contract::UploadId;
use zot_ports::{BlobAddress, blobs::BlobStore, sessions::MemorySessions};
use zot_s3::GcsDriver;
use zot_services::{GoogleStorage, needs};

use crate::server::BUCKET;

fn config(server: &GoogleStorage, root: &str) -> GcsConfig {
    GcsConfig {
        root_directory: root.to_owned(),
        bucket: BUCKET.to_owned(),
        credentials_file: Some(server.key_file()),
        service_url: Some(server.endpoint()),
        chunk_size: Some(1),
    }
}

async fn open(config: &GcsConfig) -> BucketBlobs {
    GcsDriver::new(config).open_blobs(patient()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_of_google_keeps_the_rules_of_all_services() {
    let server = GoogleStorage::start(BUCKET);
    let bucket = async |root: &str| open(&config(&server, root)).await;
    bucket_suite(&bucket).await;
    zot_rebuild_tests::rebuild_suite(&bucket).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_comes_too_soon_is_sent_again() {
    let server = GoogleStorage::start(BUCKET);
    let store = open(&config(&server, "r")).await;
    let (bytes, before) = (content(10), store.calls());
    server.refuse(2);
    store.put(&key(&bytes), bytes.clone()).await.unwrap();
    let made = store.calls().since(&before);
    assert_eq!(made, RequestCounts { put: 3, ..RequestCounts::default() });
}

#[tokio::test(flavor = "multi_thread")]
async fn parts_that_nobody_needs_are_removed() {
    let server = GoogleStorage::start(BUCKET);
    let store = open(&config(&server, "r")).await;
    let mut staged = store.stage(UploadId::random()).await.unwrap();
    staged.write(vec![content(6 << 20)]).await.unwrap();
    staged.flush().await.unwrap();
    drop(staged);
    assert_eq!(server.open_uploads(), 1);
    assert_eq!(store.reap(Duration::ZERO, &MemorySessions::shared(), |_| false).await.unwrap(), 1);
    assert_eq!(server.open_uploads(), 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs curl"]
async fn a_link_has_a_signature_of_the_service_account() {
    let server = GoogleStorage::start(BUCKET);
    let store = open(&config(&server, "r")).await;
    let bytes = content(1000);
    let at = BlobAddress::from(key(&bytes));
    store.put(&at.key, bytes.clone()).await.unwrap();
    let url = store.url(&at, 1000, Duration::from_secs(60)).await.unwrap().unwrap();
    let fetch =
        |url: &str| Command::new(needs::program("curl")).args(["-sSf", url]).output().unwrap();
    let fetched = fetch(url.as_str());
    assert!(fetched.stdout == bytes, "{}", String::from_utf8_lossy(&fetched.stderr));
    let other = url.as_str().replace("X-Goog-Expires=60", "X-Goog-Expires=61");
    assert!(!fetch(&other).status.success());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs curl"]
async fn an_identity_of_another_provider_uses_the_bucket_and_signs_links() {
    let server = GoogleStorage::start(BUCKET);
    for is_at_url in [false, true] {
        let credentials_file = Some(server.external_account_file(is_at_url));
        let store = open(&GcsConfig { credentials_file, ..config(&server, "r") }).await;
        let bytes = content(1000 + usize::from(is_at_url));
        let at = BlobAddress::from(key(&bytes));
        store.put(&at.key, bytes.clone()).await.unwrap();
        let length = bytes.len() as u64;
        let url = store.url(&at, length, Duration::from_secs(60)).await.unwrap().unwrap();
        let fetched =
            Command::new(needs::program("curl")).args(["-sSf", url.as_str()]).output().unwrap();
        assert!(fetched.stdout == bytes, "{}", String::from_utf8_lossy(&fetched.stderr));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_of_google_that_cannot_be_used_is_named() {
    let server = GoogleStorage::start(BUCKET);
    let good = config(&server, "r");
    let refused =
        async |config: GcsConfig| GcsDriver::new(&config).open_blobs(patient()).await.unwrap_err();
    let missing = refused(GcsConfig { bucket: "nowhere".into(), ..good.clone() }).await;
    assert_eq!(missing.wrong_key, Some("bucket"));
    let other = GoogleStorage::start(BUCKET).key_file();
    std::fs::create_dir_all(other.parent().unwrap()).unwrap();
    std::fs::write(&other, "{}").unwrap();
    let unread = refused(GcsConfig { credentials_file: Some(other), ..good.clone() }).await;
    assert_eq!(unread.wrong_key, Some("credentialsFile"));
    assert!(unread.to_string().contains("`type` is missing"), "{unread}");
    let stranger = GoogleStorage::start(BUCKET);
    let denied = GcsConfig { credentials_file: Some(stranger.key_file()), ..good };
    assert!(refused(denied).await.to_string().contains("Storage Object User"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rotated_key_is_used_without_a_restart() {
    let server = GoogleStorage::start(BUCKET);
    let store = open(&config(&server, "r")).await;
    server.rotate_key();
    let bytes = content(10);
    store.put(&key(&bytes), bytes.clone()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_denied_write_names_the_access_scope() {
    let server = GoogleStorage::start(BUCKET);
    server.deny_writes();
    let store = open(&config(&server, "r")).await;
    let denied = store.put(&key(b"any"), content(10)).await.unwrap_err();
    assert!(denied.to_string().contains("access scope `cloud-platform`"), "{denied}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_absent_object_costs_no_denied_request() {
    let server = GoogleStorage::start(BUCKET);
    let store = open(&config(&server, "r")).await;
    let before = store.calls();
    assert_eq!(store.size(&key(b"absent").into()).await.unwrap(), None);
    let made = store.calls().since(&before);
    assert_eq!(made, RequestCounts { head: 1, get: 1, ..RequestCounts::default() });
}
