//! The source of `zot migrate`. Nothing that it withholds may pass for absent.

use serde_json::json;
use zot_oci::Digest;
use zot_registry_client::{PeerError, SourceClient, SourceManifest};

use super::{
    Answer, Scripted, app,
    there::{INDEX, entry},
};

fn client(registry: &Scripted) -> SourceClient {
    SourceClient::new(&registry.section().registries[0], None).unwrap()
}

/// The number of the requested result page, and a link to the next one.
fn paging(path: &str) -> (usize, String) {
    let page = path.split_once("?page=").map_or(0, |(_, page)| page.parse().unwrap());
    (page, format!("</?page={}>; rel=next", page + 1))
}

#[tokio::test]
async fn only_404_means_that_a_manifest_is_absent() {
    // Harbor responds with 412 if a pull policy blocks an image.
    for status in [403, 404, 412] {
        let registry = Scripted::start(move |_| Answer::new(status)).await;
        match client(&registry).manifest(&app(), &Digest::sha256(b"arm64").into()).await {
            Ok(SourceManifest::Absent) if status == 404 => {}
            Err(error) if status != 404 && error.to_string().contains(&format!("({status}")) => {}
            other => panic!("{status}: {other:?}"),
        }
    }
}

#[tokio::test]
async fn only_404_for_its_first_page_means_that_a_tag_list_is_absent() {
    for (refused_page, status) in [(0, 404), (0, 403), (1, 404), (1, 403)] {
        let registry = Scripted::start(move |asked| match paging(&asked.path) {
            (page, _) if page == refused_page => Answer::new(status),
            (_, next) => Answer::new(200).header("link", next).body(r#"{"tags": ["v1"]}"#),
        })
        .await;
        match (client(&registry).tags(&app()).await, refused_page, status) {
            (Err(PeerError::Absent), 0, 404)
            | (Err(PeerError::Denied(_)), 0, 403)
            | (Err(PeerError::Failed { .. }), 1, _) => {}
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn a_tag_list_beyond_the_page_limit_is_an_error() {
    let registry = Scripted::start(|asked| {
        let (page, next) = paging(&asked.path);
        let tags = json!({"tags": [format!("v{page}")]});
        Answer::new(200).header("link", next).body(tags.to_string())
    })
    .await;
    let error = client(&registry).tags(&app()).await.unwrap_err().to_string();
    assert!(error.contains("more than 1000 result pages"), "{error}");
}

#[tokio::test]
async fn a_catalog_with_a_lower_page_limit_is_listed() {
    let registry = Scripted::start(|asked| match asked.path.as_str() {
        "/v2/_catalog" => Answer::new(200)
            .header("link", r#"</v2/_catalog?last=a&n=1>; rel="next""#)
            .body(r#"{"repositories": ["a"]}"#),
        "/v2/_catalog?last=a&n=1" => Answer::new(200).body(r#"{"repositories": ["b"]}"#),
        _ => Answer::new(400),
    })
    .await;
    assert_eq!(client(&registry).repositories().await.unwrap(), ["a", "b"]);
}

#[tokio::test]
async fn referrers_are_listed_completely_or_not_at_all() {
    for (last_status, expected) in [(200, Some(21)), (404, None)] {
        let registry = Scripted::start(move |asked| {
            let (page, next) = paging(&asked.path);
            let response = match page {
                _ if !asked.path.contains("/referrers/") => return Answer::new(404),
                20 => Answer::new(last_status),
                _ => Answer::new(200).header("link", next),
            };
            let list = json!({"manifests": [entry(&Digest::sha256(&page.to_le_bytes()))]});
            response.header("content-type", INDEX).body(list.to_string())
        })
        .await;
        let listed = client(&registry).referrers(&app(), &Digest::sha256(b"image")).await;
        assert_eq!(listed.ok().map(|listed| listed.len()), expected);
    }
}
