//! Behaviour of Azure that Azurite lacks, with a server whose responses a test chooses.

use std::{
    io::{BufReader, Read as _, Write as _},
    net::TcpListener,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::{Duration, SystemTime},
};

use zot_bucket::{BucketLimits, ObjectStore as _, login::AccessTokenCache};
use zot_config::storage::AzureConfig;
use zot_ports::drivers::OpenBucketError;
use zot_services::request::read_head;

use crate::{
    AzureDriver,
    container::AzureContainer,
    login::{AzureLogin, EntraIdentity},
};

/// A request: method and target, the header `Authorization`, and the body.
struct Request {
    line: String,
    token: String,
    body: String,
}

type Response = (u16, String);

fn blob(name: &str, kind: &str) -> String {
    format!(
        "<Blob><Name>{name}</Name><Properties><ResourceType>{kind}</ResourceType></Properties></Blob>"
    )
}

fn page(names: &[&str], marker: &str) -> Response {
    list(
        &names
            .iter()
            .map(|name| format!("<Blob><Name>{name}</Name></Blob>"))
            .collect::<Vec<_>>()
            .concat(),
        marker,
    )
}

fn list(blobs: &str, marker: &str) -> Response {
    (
        200,
        format!(
            "<EnumerationResults><Blobs>{blobs}</Blobs><NextMarker>{marker}</NextMarker></EnumerationResults>"
        ),
    )
}

fn token(token: &str) -> Response {
    (200, format!(r#"{{"access_token": "{token}", "expires_in": "86400"}}"#))
}

/// The response to an identity with `Storage Blob Data Contributor` on an empty container.
fn usual(request: &Request) -> Response {
    match &request.line {
        line if line.starts_with("GET /identity") => token("t"),
        line if line.contains("comp=list") => page(&[], ""),
        _ => (403, String::new()),
    }
}

/// Opens a container as a managed identity, at a server that responds by a rule or as usual.
async fn open(
    rule: impl Fn(&Request) -> Option<Response> + Send + 'static,
) -> Result<AzureContainer, OpenBucketError> {
    open_with_stall(Duration::from_secs(60), rule).await
}

/// Like [`open`], but a request fails after it made no progress for `stall`.
async fn open_with_stall(
    stall: Duration,
    rule: impl Fn(&Request) -> Option<Response> + Send + 'static,
) -> Result<AzureContainer, OpenBucketError> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let mut reader = BufReader::new(stream);
            let Some((line, headers)) = read_head(&mut reader) else { continue };
            let mut body =
                vec![0; headers.get("content-length").map_or(0, |it| it.parse().unwrap())];
            reader.read_exact(&mut body).unwrap();
            let token = headers.get("authorization").cloned().unwrap_or_default();
            let request = Request { line, token, body: String::from_utf8(body).unwrap() };
            let (status, body) = rule(&request).unwrap_or_else(|| usual(&request));
            let head = format!(
                "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}",
                body.len()
            );
            // The client may have given up.
            write!(reader.into_inner(), "{head}\r\n\r\n{body}").ok();
        }
    });
    let identity = EntraIdentity::Machine { url: format!("{endpoint}/identity"), header: None };
    let login = AzureLogin::Token(Box::new(identity), AccessTokenCache::default());
    let config = AzureConfig {
        account_name: "acme".into(),
        container: "images".into(),
        root_directory: "/zot".into(),
        service_url: Some(endpoint),
        ..AzureConfig::default()
    };
    let limits = BucketLimits { attempts_max: 1, stall, ..BucketLimits::default() };
    AzureDriver::new(&config).open_container(login, limits).await
}

/// The names below `p`, by both ways to list.
async fn names(container: &AzureContainer) -> [Option<Vec<String>>; 2] {
    let mut visited = Vec::new();
    let is_whole = container.visit("p", &mut |blob| visited.push(blob.what)).await.is_ok();
    let page = container.page("p", None, 100).await.ok();
    [is_whole.then_some(visited), page.map(|page| page.into_iter().map(|blob| blob.what).collect())]
}

#[tokio::test]
async fn an_empty_page_does_not_end_a_listing() {
    let container = open(|request| match &request.line {
        line if line.contains("marker=two") => Some(page(&["pb"], "")),
        line if line.contains("marker=one") => Some(page(&[], "two")),
        line => line.contains("prefix=p").then(|| page(&["pa"], "one")),
    });
    let all = Some(vec!["pa".to_owned(), "pb".to_owned()]);
    assert_eq!(names(&container.await.unwrap()).await, [all.clone(), all]);
}

#[tokio::test]
async fn a_listing_that_may_be_incomplete_fails() {
    for wrong in [
        page(&[], "same"),
        (200, "<html></html>".to_owned()),
        // The order and the entries of a hierarchical namespace.
        page(&["p/app/index.json", "p/app-x/index.json"], ""),
        list(&blob("p/app", "directory"), ""),
    ] {
        let sent = wrong.clone();
        let container =
            open(move |request| request.line.contains("prefix=p").then(|| sent.clone()));
        assert_eq!(names(&container.await.unwrap()).await, [None, None], "{wrong:?}");
    }
}

#[tokio::test]
async fn a_hierarchical_namespace_is_refused_without_the_right_to_read_the_account() {
    let blobs = blob("zot/_blobs", "directory") + &blob("zot/_blobs/a", "file");
    let refused = open(move |request| request.line.contains("comp=list").then(|| list(&blobs, "")));
    let refused = refused.await.unwrap_err();
    assert!(refused.to_string().contains("hierarchical namespace"), "{refused}");
}

#[tokio::test]
async fn a_list_may_take_longer_than_other_requests() {
    const STALL: Duration = Duration::from_secs(2);
    let slow = |request: &Request| {
        if request.line.contains("comp=list") {
            thread::sleep(STALL + Duration::from_millis(300));
        }
        None
    };
    open_with_stall(STALL, slow).await.unwrap();
}

#[tokio::test]
async fn a_rejected_token_is_replaced_once() {
    for (accepted, opens) in [("Bearer 1", true), ("none", false)] {
        let issued = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&issued);
        let opened = open(move |request| {
            if request.line.starts_with("GET /identity") {
                return Some(token(&counter.fetch_add(1, Ordering::Relaxed).to_string()));
            }
            (request.token != accepted).then(|| (401, String::new()))
        });
        assert_eq!((opened.await.is_ok(), issued.load(Ordering::Relaxed)), (opens, 2));
    }
}

#[tokio::test]
async fn the_start_waits_for_an_identity_endpoint_that_is_being_updated() {
    for (status, is_temporary) in [(404, true), (410, true), (400, false)] {
        let refused = open(move |_| Some((status, String::new()))).await.unwrap_err();
        assert_eq!(refused.is_temporary, is_temporary, "{status}");
    }
}

#[tokio::test]
async fn without_the_delegator_role_clients_get_no_links() {
    let requests = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&requests);
    let container = open(move |request| {
        counter
            .fetch_add(usize::from(request.line.contains("userdelegationkey")), Ordering::Relaxed);
        None
    });
    let container = container.await.unwrap();
    for _ in 0..3 {
        assert_eq!(container.signed_url("a", Duration::from_secs(60)).await.unwrap(), None);
    }
    assert_eq!(requests.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn a_delegation_key_is_valid_on_servers_whose_clocks_are_behind() {
    let container = open(|request| {
        let (_, rest) = request.body.split_once("<Start>")?;
        let start = humantime::parse_rfc3339(rest.split_once('<')?.0).ok()?;
        let key = "<UserDelegationKey><Value>a2V5</Value></UserDelegationKey>";
        (start < SystemTime::now() - Duration::from_secs(600)).then(|| (200, key.to_owned()))
    });
    let link = container.await.unwrap().signed_url("a", Duration::from_secs(60)).await;
    assert!(link.unwrap().is_some());
}
