//! A listing is complete, or it fails.

use std::time::Duration;

use zot_bucket::{BucketBlobs, BucketLimits};
use zot_config::storage::S3Config;
use zot_contract::UploadId;
use zot_ports::{
    Error, blobs::BlobStore as _, layouts::LayoutStore as _, sessions::MemorySessions,
};
use zot_s3::open_s3_bucket;

use crate::{
    mock::{Reply, Request, bucket},
    server::{config, key},
};

async fn open(rule: impl Fn(&Request) -> Option<Reply> + Send + Sync + 'static) -> BucketBlobs {
    let config = S3Config { root_directory: "/r".into(), ..config(&bucket(rule).await) };
    open_s3_bucket(&config, BucketLimits { attempts_max: 1, ..BucketLimits::default() })
        .await
        .unwrap()
}

/// A result page with keys. `next` is the token of a truncated page; an empty one is left out.
fn page(keys: &[String], next: Option<&str>) -> Reply {
    let keys: Vec<_> =
        keys.iter().map(|key| format!("<Contents><Key>{key}</Key></Contents>")).collect();
    let token = next.filter(|token| !token.is_empty());
    let token =
        token.map(|token| format!("<NextContinuationToken>{token}</NextContinuationToken>"));
    let body = format!(
        "<ListBucketResult><IsTruncated>{}</IsTruncated>{}{}</ListBucketResult>",
        next.is_some(),
        token.unwrap_or_default(),
        keys.concat()
    );
    Reply { status: 200, body, ..Reply::default() }
}

fn layout(name: &str) -> [String; 2] {
    ["index.json", "oci-layout"].map(|file| format!("r/r/{name}/{file}"))
}

async fn repositories(store: &BucketBlobs) -> zot_ports::Result<Vec<String>> {
    Ok(store.layouts().repositories().await?.iter().map(ToString::to_string).collect())
}

#[tokio::test]
async fn empty_pages_and_missing_tokens_do_not_end_a_listing() {
    let store = open(|request| {
        let has = |part: &str| request.line.contains(part);
        has("list-type").then(|| match () {
            () if has("start-after=r%2Fr%2Fb%2F") => page(&layout("c"), None),
            () if has("continuation-token=two") => page(&layout("b"), Some("")),
            () if has("continuation-token=one") => page(&[], Some("two")),
            () => page(&layout("a"), Some("one")),
        })
    });
    assert_eq!(repositories(&store.await).await.unwrap(), ["a", "b", "c"]);
}

#[tokio::test]
async fn a_listing_that_cannot_go_on_fails() {
    for (keys, token) in [(Vec::new(), ""), (Vec::new(), "same"), (layout("a").to_vec(), "")] {
        let store =
            open(move |request| request.is("GET", "list-type").then(|| page(&keys, Some(token))))
                .await;
        assert!(matches!(repositories(&store).await, Err(Error::Remote { .. })));
        // This one visits all objects, instead of asking for pages.
        assert!(matches!(store.staged().await, Err(Error::Remote { .. })));
    }
}

#[tokio::test]
async fn an_empty_page_does_not_make_a_denied_object_absent() {
    let store = open(|request| {
        let prefix = request.line.split(['?', '&', ' ']).find_map(|it| it.strip_prefix("prefix="));
        match prefix.map(|prefix| prefix.replace("%2F", "/")) {
            Some(key) if request.line.contains("continuation-token") => Some(page(&[key], None)),
            Some(_) => Some(page(&[], Some("more"))),
            None => request.is("HEAD", "/r/r/").then(|| Reply::error(403, "AccessDenied")),
        }
    });
    store.await.size(&key(b"denied").into()).await.unwrap_err();
}

#[tokio::test]
async fn an_outage_of_listing_is_not_reported_as_denied_access() {
    let endpoint = bucket(|request| {
        Some(if request.is("HEAD", "") {
            Reply::error(403, "AccessDenied")
        } else {
            Reply::error(503, "SlowDown")
        })
    });
    let limits = BucketLimits { attempts_max: 1, ..BucketLimits::default() };
    let failed = open_s3_bucket(&config(&endpoint.await), limits).await.unwrap_err();
    assert!(failed.passes(), "{failed:?}");
}

#[tokio::test]
async fn multipart_uploads_behind_an_empty_page_are_found() {
    let uploads = |rest: &str| Reply {
        status: 200,
        body: format!("<ListMultipartUploadsResult>{rest}</ListMultipartUploadsResult>"),
        ..Reply::default()
    };
    let reap = async |store: BucketBlobs| {
        store.reap(Duration::ZERO, &MemorySessions::shared(), |_| false).await
    };
    let truncated = "<IsTruncated>true</IsTruncated>";
    let with_marker = format!(
        "{truncated}<NextKeyMarker>k</NextKeyMarker><NextUploadIdMarker>i</NextUploadIdMarker>"
    );
    let (first, upload) = (with_marker.clone(), UploadId::random());
    let store = open(move |request| {
        let entry = format!(
            "<Upload><Key>r/r/_uploaded/{upload}/1</Key><UploadId>u</UploadId><Initiated>2020-01-01T00:00:00Z</Initiated></Upload>"
        );
        let is_second = request.line.contains("key-marker=k");
        request.is("GET", "?uploads").then(|| uploads(if is_second { &entry } else { &first }))
    });
    assert_eq!(reap(store.await).await.unwrap(), 1);
    for stuck in [truncated.to_owned(), with_marker] {
        let store = open(move |request| request.is("GET", "?uploads").then(|| uploads(&stuck)));
        assert!(matches!(reap(store.await).await, Err(Error::Remote { .. })));
    }
}
