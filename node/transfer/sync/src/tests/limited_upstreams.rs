//! Copies from registries that do not list, have or allow everything.

use std::time::Duration;

use zot_contract::RegistryError;
use zot_oci::Digest;

use super::{
    Answer, Asked, Scripted, app,
    copying::{content, schedule},
    there::There,
};

#[tokio::test]
async fn repositories_with_an_exact_name_are_copied_also_if_the_registry_lists_none() {
    let there = There::default();
    there.image("app", Some("v1"), b"a layer");
    let registry = Scripted::start({
        let there = there.clone();
        move |asked| {
            if asked.path.contains("_catalog") { Answer::new(401) } else { there.answer(asked) }
        }
    })
    .await;
    let here = schedule(&registry, vec![content("library/*"), content("app")], |_| ());
    for (images, unchanged) in [(1, 0), (0, 1)] {
        let (copied, failures) = here.copy().await;
        assert_eq!((copied.images, copied.unchanged, failures), (images, unchanged, Vec::new()));
        let states = here.copying().states();
        assert!(
            states[0].repository.is_none() && states[0].failure.is_some(),
            "the list is missing: {states:?}"
        );
    }
}

#[tokio::test]
async fn a_list_without_end_is_given_up() {
    let registry = Scripted::start(|asked| {
        let page = asked.path.len();
        let name = |number| format!("{page}/{number}/{}", "a".repeat(30_000));
        let names: Vec<String> = (0..1000).map(name).collect();
        let next = format!("</v2/_catalog?{}>; rel=\"next\"", "a".repeat(page));
        let list = format!(r#"{{"repositories": ["{}"]}}"#, names.join(r#"", ""#));
        Answer::new(200).header("link", next).body(list)
    })
    .await;
    let here = schedule(&registry, vec![content("**")], |_| ());
    here.copy().await;
    let states = here.copying().states();
    assert!(states[0].repository.is_none() && states[0].failure.is_some(), "{states:?}");
    assert!(registry.requests().len() < 10, "{} pages", registry.requests().len());
}

#[tokio::test]
async fn a_single_tag_is_copied_without_the_list_of_tags() {
    let there = There::default();
    let image = there.image("app", Some("v1"), b"a layer");
    let signature = there.signature("app", &image);
    let answer = move |asked: &Asked| {
        if asked.path.contains("/tags/list") { Answer::new(401) } else { there.answer(asked) }
    };
    let registry = Scripted::start(answer).await;
    let here = schedule(&registry, vec![content("app")], |_| ());
    let copy = async |tag: &str| {
        here.copying().copy_now(&app(), Some(&tag.parse().unwrap()), &|_| {}).await.unwrap()
    };
    let outcome = copy("v1").await;
    assert!(outcome.copied.images == 1 && outcome.failure.is_none(), "{outcome:?}");
    assert!(
        here.tagged("app", "v1").await.is_some() && here.tagged("app", &signature).await.is_some()
    );
    let outcome = copy("v2").await;
    assert!(matches!(outcome.failure, Some(RegistryError::NameUnknown { .. })), "{outcome:?}");
}

#[tokio::test]
async fn a_mirror_that_has_a_part_of_the_images_hides_none_of_the_others() {
    let (there, cache) = (There::default(), There::default());
    for (repository, tag) in [("app", "v1"), ("app", "v2"), ("db", "v1")] {
        there.image(repository, Some(tag), b"a layer");
    }
    cache.image("app", Some("v1"), b"a layer");
    let (registry, mirror) = (there.start().await, cache.start().await);
    let here = schedule(&registry, vec![content("**")], |registry| {
        registry.urls.push(zot_config::Secret::new(mirror.url()))
    });
    let (copied, failures) = here.copy().await;
    assert_eq!((copied.images, failures), (3, Vec::new()));
}

#[tokio::test]
async fn an_image_that_always_fails_costs_no_requests_for_the_referrers_of_others() {
    let there = There::default();
    there.0.lock().lists_referrers = true;
    there.image("app", Some("broken"), b"a lost layer");
    there.image("app", Some("v1"), b"a layer");
    there.0.lock().blobs.remove(&Digest::sha256(b"a lost layer").to_string());
    let registry = there.start().await;
    // Longer than the time after which referrers are looked for again.
    let interval = Duration::from_secs(3 * 24 * 3600);
    let here = schedule(&registry, vec![content("app")], |registry| {
        registry.poll_interval = Some(interval)
    });
    for (images, unchanged) in [(1, 0), (0, 1)] {
        let before = registry.requests().len();
        let (copied, failures) = here.copy().await;
        assert_eq!((copied.images, copied.unchanged, failures.len()), (images, unchanged, 1));
        let are_looked_for =
            registry.requests()[before..].iter().any(|request| request.contains("/referrers/"));
        assert_eq!(are_looked_for, images == 1, "only those of a new image");
    }
    assert!(
        here.copying().states()[0].copied_at.is_none(),
        "the status shows only complete copies"
    );
}

/// Quay still has such images.
#[tokio::test]
async fn an_image_in_dockers_first_format_is_no_failure() {
    let there = There::default();
    there.image("app", Some("v1"), b"a layer");
    there.image("app", Some("first"), b"an old layer");
    let without_signatures = Digest::sha256(b"the manifest without its signatures");
    let registry = Scripted::start({
        let there = there.clone();
        move |asked| {
            if !asked.path.ends_with("/first")
                && !asked.path.ends_with(&without_signatures.to_string())
            {
                return there.answer(asked);
            }
            let answer = Answer::new(200).header(
                "content-type",
                "application/vnd.docker.distribution.manifest.v1+prettyjws",
            );
            answer
                .header("docker-content-digest", without_signatures)
                .body(r#"{"schemaVersion": 1, "signatures": []}"#)
        }
    })
    .await;
    let here = schedule(&registry, vec![content("app")], |_| ());
    let (copied, failures) = here.copy().await;
    assert_eq!((copied.images, copied.absent, failures), (1, 1, Vec::new()));
}

#[tokio::test]
async fn a_registry_that_lists_nothing_and_one_that_allows_little_say_so() {
    let refusing = Scripted::start(|_| Answer::new(401)).await;
    let here = schedule(&refusing, vec![content("library/*")], |_| ());
    here.copy().await;
    let states = here.copying().states();
    assert!(
        states[0].failure.as_ref().unwrap().contains("name each in a `prefix` without `*`"),
        "{states:?}"
    );

    let there = There::default();
    there.image("app", Some("v1"), b"a layer");
    there.0.lock().left = Some(19);
    let registry = there.start().await;
    let here = schedule(&registry, vec![content("app")], |_| ());
    let (copied, _) = here.copy().await;
    assert_eq!((copied.images, here.copying().allowance().unwrap().left), (0, 19));
    assert!(
        here.copying().states()[0]
            .failure
            .as_ref()
            .unwrap()
            .contains("19 more requests, which are left to clients")
    );
    let outcome = here.copying().copy_now(&app(), None, &|_| {}).await.unwrap();
    assert_eq!(
        (outcome.copied.images, outcome.failure.is_none()),
        (1, true),
        "an operator may use them"
    );

    // As with a paid account.
    there.0.lock().left = None;
    there.image("app", Some("v2"), b"another layer");
    assert_eq!(here.copy().await.0.images, 1);
}
