//! Buckets with special rules, and proxies in front of them.

use std::{
    process::Command,
    sync::{Arc, Mutex},
    time::Duration,
};

use zot_bucket::BucketLimits;
use zot_contract::UploadId;
use zot_ports::{Error, blobs::BlobStore};
use zot_s3::open_s3_bucket;

use crate::{
    mock::{Reply, bucket},
    server::{config, content, key, open},
};

#[tokio::test]
async fn a_bucket_with_object_lock_gets_the_checksums_that_it_wants() {
    let seen = Arc::<Mutex<Vec<String>>>::default();
    let noted = seen.clone();
    let endpoint = bucket(move |request| {
        let checksum = request
            .headers
            .lines()
            .find_map(|line| line.strip_prefix("content-md5: "))
            .map(str::to_owned);
        let refused = request.is("PUT", "") && checksum.is_none();
        noted.lock().unwrap().extend(checksum);
        refused.then(|| Reply::error(400, "InvalidRequest"))
    });
    let store = open(&config(&endpoint.await)).await;
    let bytes = bytes::Bytes::from_static(b"a layer");
    for _ in 0..2 {
        store.put(&key(&bytes), bytes.clone()).await.unwrap();
    }
    // The first request was refused and sent again.
    assert_eq!(store.calls().put, 3);
    assert_eq!(*seen.lock().unwrap(), ["hdi0I/vsChPOCxRud0HYhg=="; 2].map(str::to_lowercase));
    let mut staged = store.stage(UploadId::random()).await.unwrap();
    staged.write(vec![content(12 << 20)]).await.unwrap();
    staged.commit(&key(b"any")).await.unwrap();
}

#[tokio::test]
async fn a_policy_that_allows_listing_below_the_root_directory_only_is_enough() {
    let config_of = |endpoint: &str| zot_config::storage::S3Config {
        root_directory: "/below".into(),
        ..config(endpoint)
    };
    let endpoint = bucket(|request| {
        let listed = request.line.contains("list-type") && request.line.contains("prefix=below%2F");
        let denied = request.is("HEAD", "") || request.is("GET", "") && !listed;
        denied.then(|| Reply::error(403, "AccessDenied"))
    });
    let store = open(&config_of(&endpoint.await)).await;
    assert_eq!(store.size(&key(b"absent").into()).await.unwrap(), None);
}

/// Stores an object of two parts in a bucket that completes it with this response.
async fn complete(answer: Reply, limits: BucketLimits) -> zot_ports::Result<String> {
    let endpoint = bucket(move |request| request.is("POST", "uploadId=").then(|| answer.clone()));
    let store = open_s3_bucket(&config(&endpoint.await), limits).await.unwrap();
    let mut staged = store.stage(UploadId::random()).await.unwrap();
    staged.write(vec![content(7 << 20)]).await?;
    staged.commit(&key(b"any")).await
}

#[tokio::test]
async fn an_error_in_a_200_is_judged_by_its_code() {
    let limits = BucketLimits { attempts_max: 1, ..BucketLimits::default() };
    // The client should try again.
    let passing = complete(Reply::error(200, "InternalError"), limits).await;
    assert!(matches!(passing, Err(Error::Unavailable { .. })), "{passing:?}");
    let refused = complete(Reply::error(200, "AccessDenied"), limits).await;
    assert!(matches!(refused, Err(Error::Remote { .. })), "{refused:?}");
}

/// Returns limits that a pause of 900 ms exceeds in every attempt of an ordinary request. Retries
/// stay on, because a machine under load may hold up any request for that long.
fn hasty() -> BucketLimits {
    BucketLimits { stall: Duration::from_millis(500), ..BucketLimits::default() }
}

#[tokio::test]
async fn the_body_of_the_answer_to_a_completion_may_take_as_long_as_its_headers() {
    let body =
        "<CompleteMultipartUploadResult><ETag>e</ETag></CompleteMultipartUploadResult>".to_owned();
    let late = Reply { status: 200, body, pause: Duration::from_millis(900) };
    complete(late, hasty()).await.unwrap();
}

#[tokio::test]
async fn a_list_may_take_as_long_as_a_completion() {
    let endpoint = bucket(|request| {
        let body =
            "<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>".to_owned();
        request.is("GET", "list-type=2").then(|| Reply {
            status: 200,
            body,
            pause: Duration::from_millis(900),
        })
    });
    let store = open_s3_bucket(&config(&endpoint.await), hasty()).await.unwrap();
    assert_eq!(store.placed(Duration::ZERO, None, 10).await.unwrap(), (Vec::new(), None));
}

/// Set for the separate process that has a proxy in its environment. The value is the endpoint.
const ENDPOINT: &str = "S3_TEST_ENDPOINT";

#[tokio::test(flavor = "multi_thread")]
async fn the_proxy_of_the_environment_is_used() {
    if let Ok(endpoint) = std::env::var(ENDPOINT) {
        let once = BucketLimits { attempts_max: 1, ..BucketLimits::default() };
        let opened = open_s3_bucket(&config(&endpoint), once).await;
        return assert_eq!(opened.is_ok(), endpoint.starts_with("http://"));
    }
    let lines = Arc::<Mutex<Vec<String>>>::default();
    let noted = lines.clone();
    let proxy = bucket(move |request| {
        assert!(request.headers.contains("proxy-authorization: basic dtpw"), "{}", request.headers);
        noted.lock().unwrap().push(request.line.clone());
        request.is("CONNECT", "").then(|| Reply { status: 502, ..Reply::default() })
    });
    let proxy = proxy.await.replace("http://", "http://u:p@");
    for endpoint in ["http://s3.example.test", "https://s3.example.test"] {
        let mut alone = Command::new(std::env::current_exe().unwrap());
        alone
            .args(["--exact", "rules::the_proxy_of_the_environment_is_used"])
            .env(ENDPOINT, endpoint)
            .env_remove("NO_PROXY")
            .env_remove("no_proxy");
        alone.env("HTTP_PROXY", &proxy).env("HTTPS_PROXY", &proxy);
        let ended = tokio::task::spawn_blocking(move || alone.output().unwrap()).await.unwrap();
        assert!(ended.status.success(), "{endpoint}: {}", String::from_utf8_lossy(&ended.stdout));
    }
    let lines = lines.lock().unwrap();
    assert!(lines[0].starts_with("HEAD http://s3.example.test/registry"), "{lines:?}");
    assert_eq!(lines.last().unwrap(), "CONNECT s3.example.test:443 HTTP/1.1");
}
