//! First pulls from upstreams that take their time.

use std::time::Duration;

use futures::future::{join, join_all};
use tokio::{
    sync::{Semaphore, watch},
    time::advance,
};
use zot_contract::{Manifests as _, StoredManifest};
use zot_runtime::fairness::RequestFlow;

use super::*;

/// Pulls an uncached image while the response to the first request for `slow` takes `seconds`. The
/// repository has a number of further upstreams, which lack the image.
async fn pull(
    slow: &'static str,
    seconds: u64,
    others: usize,
) -> Result<StoredManifest, RegistryError> {
    let (image, (hold, held)) = (Image::new(b"a layer"), watch::channel(()));
    let arrived = Arc::new(Semaphore::new(0));
    let arriving = Arc::clone(&arrived);
    let there = Scripted::start(move |asked| {
        let answer = if asked.path.starts_with("/token") {
            Answer::new(200).body(r#"{"token": "for-pulls"}"#)
        } else if asked.header("authorization").is_empty() {
            let challenge = format!(r#"Bearer realm="http://{}/token""#, asked.header("host"));
            return Answer::new(401).header("www-authenticate", challenge);
        } else {
            image.answer(asked)
        };
        if !asked.path.contains(slow) {
            return answer;
        }
        arriving.add_permits(1);
        answer.held_by(held.clone())
    })
    .await;
    let mut section = there.section();
    for _ in 0..others {
        section.registries.extend(Scripted::start(|_| Answer::new(404)).await.section().registries);
    }
    let (here, cx, app, tag) = (Here::before(&section), cx(), app(), "v1".parse().unwrap());
    let meanwhile = async {
        arrived.acquire().await.unwrap().forget();
        advance(Duration::from_secs(seconds)).await;
        drop(hold);
    };
    in_no_time(join(here.through.get_manifest(&cx, &app, &tag), meanwhile)).await.0
}

#[tokio::test]
async fn the_first_pull_waits_for_a_slow_manifest_or_token() {
    for (slow, seconds, others) in
        [("/manifests/", 24, 0), ("/token", 24, 0), ("/manifests/", 14, 1), ("/manifests/", 14, 5)]
    {
        let pulled = pull(slow, seconds, others).await;
        assert!(pulled.is_ok(), "{slow}, {seconds} s: {pulled:?}");
    }
}

#[tokio::test]
async fn the_first_pull_fails_before_containerd_gives_up() {
    let pulled = pull("/manifests/", 26, 0).await;
    assert!(matches!(pulled, Err(RegistryError::Unavailable { .. })), "{pulled:?}");
}

#[tokio::test]
async fn a_crawler_leaves_upstream_requests_for_other_tenants() {
    let (image, (hold, held)) = (Image::new(b"a layer"), watch::channel(()));
    let arrived = Arc::new(Semaphore::new(0));
    let arriving = Arc::clone(&arrived);
    let there = Scripted::start(move |asked| {
        if !asked.path.contains("/absent") {
            return image.answer(asked);
        }
        arriving.add_permits(1);
        Answer::new(404).held_by(held.clone())
    })
    .await;
    let (here, cx, app) = (Here::before(&there.section()), cx(), app());
    let get = async |tag: String| here.through.get_manifest(&cx, &app, &tag.parse().unwrap()).await;
    let crawler = RequestFlow::of_address([192, 0, 2, 1].into());
    let crawling = crawler.scope(join_all((0..100).map(|number| get(format!("absent{number}")))));
    let pulling = async {
        arrived.acquire_many(64).await.unwrap().forget();
        get("v1".to_owned()).await.unwrap();
        assert_eq!(arrived.available_permits(), 0, "the crawler's other requests wait");
        drop(hold);
    };
    let (crawled, ()) = in_no_time(join(crawling, pulling)).await;
    assert!(!crawled.iter().any(|it| matches!(it, Err(RegistryError::Unavailable { .. }))));
}
