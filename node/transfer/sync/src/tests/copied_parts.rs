//! Which parts of images scheduled sync copies, and when: platforms, referrers, and what lists
//! omit.

use std::time::Duration;

use serde_json::json;

use super::{
    copying::{NOTATION, content, schedule},
    there::{INDEX, There, entry},
    *,
};

#[tokio::test]
async fn the_last_requests_that_a_registry_allows_are_not_for_new_referrers_which_come_later() {
    let there = There::default();
    there.0.lock().lists_referrers = true;
    let image = there.image("app", Some("v1"), b"a layer");
    let registry = there.start().await;
    // Longer than the time after which referrers are looked for again.
    let interval = Duration::from_secs(3 * 24 * 3600);
    let here = schedule(&registry, vec![content("app")], |registry| {
        registry.poll_interval = Some(interval)
    });
    assert_eq!(here.copying().copy_now(&app(), None, &|_| {}).await.unwrap().copied.images, 1);
    let signature = there.referrer("app", &image, NOTATION);
    for (left, expected) in [(Some(19), Vec::new()), (None, vec![signature])] {
        there.0.lock().left = left;
        let (copied, failures) = here.copy().await;
        assert_eq!((copied.unchanged, failures), (1, Vec::new()), "{left:?}");
        assert_eq!(here.referrers("app", &image).await, expected, "{left:?}");
    }
}

/// Registries leave out what a user may not see, also if nothing is left of a result page.
#[tokio::test]
async fn an_empty_page_does_not_end_a_list() {
    let there = There::default();
    there.image("app", Some("v1"), b"a layer");
    let registry = Scripted::start({
        let there = there.clone();
        move |asked| match asked.path.split_once("?n=1000") {
            Some((path, "")) => Answer::new(200)
                .body("{}")
                .header("link", format!(r#"<{path}?n=1000&last=a>; rel="next""#)),
            _ => there.answer(asked),
        }
    })
    .await;
    let here = schedule(&registry, vec![content("**")], |_| ());
    let (copied, failures) = here.copy().await;
    assert_eq!((copied.images, failures), (1, Vec::new()));
}

#[tokio::test]
async fn lists_of_referrers_are_no_images_also_under_a_shortened_digest() {
    let there = There::default();
    let image = there.image("app", Some("v1"), b"a layer");
    let signature = there.referrer("app", &image, NOTATION);
    let mut listed = entry(&signature);
    listed["artifactType"] = NOTATION.into();
    let tag = format!("sha512-{}", "0123456789abcdef".repeat(4));
    there.add(
        "app",
        Some(&tag),
        &json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": [listed]}),
    );
    let registry = there.start().await;
    let here = schedule(&registry, vec![content("app")], |_| ());
    assert_eq!(here.copy().await.0.images, 1);
    assert!(here.tagged("app", &tag).await.is_none());
}

#[tokio::test]
async fn only_the_wanted_platforms_are_copied_and_others_when_they_are_added() {
    let there = There::default();
    let platforms =
        [("amd64", b"amd64".as_slice()), ("arm64", b"arm64")].map(|(architecture, layer)| {
            let mut listed = entry(&there.image("app", None, layer));
            listed["platform"] = json!({"os": "linux", "architecture": architecture});
            listed
        });
    let index = there.add(
        "app",
        Some("v1"),
        &json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": platforms}),
    );
    let registry = there.start().await;
    let here = schedule(&registry, vec![content("app")], |registry| {
        registry.platforms = vec!["linux/amd64".to_owned()]
    });
    for (images, unchanged) in [(1, 0), (0, 1)] {
        let (copied, failures) = here.copy().await;
        assert_eq!((copied.images, copied.unchanged, failures), (images, unchanged, Vec::new()));
        assert_eq!(here.tagged("app", "v1").await.unwrap().info.digest, index);
    }
    let is_here = async |layer: &[u8]| {
        here.memory.stat_blob(&cx(), &app(), &Digest::sha256(layer)).await.is_ok()
    };
    assert!(is_here(b"amd64").await && !is_here(b"arm64").await);
    assert!(here.copying().copy_now(&app(), None, &|_| {}).await.unwrap().failure.is_none());
    assert!(is_here(b"arm64").await, "a copy on request has all platforms");
}
