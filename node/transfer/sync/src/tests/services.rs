//! Mock registries that behave like well-known services.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use futures::TryStreamExt as _;
use tempfile::NamedTempFile;
use zot_config::extensions::SyncContent;
use zot_contract::{Blobs as _, Catalog as _, Manifests as _, PageRequest, RegistryError};
use zot_oci::{ManifestReference, Tag};

use super::*;

fn tag(name: &str) -> ManifestReference {
    ManifestReference::Tag(name.parse::<Tag>().unwrap())
}

async fn layer(here: &Here, image: &Image) -> Result<Vec<u8>, RegistryError> {
    let body = here.through.read_blob(&cx(), &app(), &Digest::sha256(&image.layer), None).await?;
    Ok(body.in_memory().try_collect::<Vec<_>>().await?.concat())
}

/// Writes the credentials for a registry.
fn credentials(file: &NamedTempFile, there: &Scripted, password: &str) {
    std::fs::write(
        file,
        format!(
            r#"{{"127.0.0.1:{}": {{"username": "AWS", "password": "{password}"}}}}"#,
            there.port
        ),
    )
    .unwrap();
}

#[tokio::test]
async fn a_registry_that_moved_leads_to_another_one_that_wants_a_token_of_its_own() {
    let image = Image::new(b"a layer");
    let tokens = Scripted::start(|_| Answer::new(200).body(r#"{"token": "for-pulls"}"#)).await;
    let challenge = format!(r#"Bearer realm="{}/token",service="new""#, tokens.url());
    let new = Scripted::start({
        let image = image.clone();
        move |asked| {
            if asked.header("authorization") == "Bearer for-pulls" {
                image.answer(asked)
            } else {
                Answer::new(401).header("www-authenticate", &challenge)
            }
        }
    })
    .await;
    let url = new.url();
    let old = Scripted::start(move |asked| {
        Answer::new(307).header("location", format!("{url}{}", asked.path))
    })
    .await;
    let file = NamedTempFile::new().unwrap();
    credentials(&file, &old, "secret");
    let here = Here::before(&SyncConfig {
        credentials_file: Some(file.path().to_owned()),
        ..old.section()
    });
    assert_eq!(
        here.through.get_manifest(&cx(), &app(), &tag("v1")).await.unwrap().bytes,
        image.manifest
    );
    assert_eq!(layer(&here, &image).await.unwrap(), b"a layer");
    assert!(
        old.received_requests()
            .iter()
            .chain(&tokens.received_requests())
            .all(|asked| asked.header("authorization").is_empty())
    );
    assert_eq!(tokens.requests(), ["GET /token?service=new&scope=repository%3Aapp%3Apull"]);
}

#[tokio::test]
async fn a_store_that_refuses_a_layer_does_not_make_it_unknown() {
    let store = Scripted::start(|_| Answer::new(403)).await;
    let url = store.url();
    let there =
        Scripted::start(move |_| Answer::new(307).header("location", format!("{url}/object")))
            .await;
    let layer = blob(&Here::before(&there.section()), &Digest::sha256(b"a layer"), None).await;
    assert!(matches!(layer, Err(RegistryError::Unavailable { .. })), "{layer:?}");
}

#[tokio::test]
async fn tags_are_followed_where_head_is_refused_which_is_remembered() {
    let (old, new, has_moved) =
        (Image::new(b"old"), Image::new(b"new"), Arc::new(AtomicBool::new(false)));
    let there = Scripted::start({
        let (old, new, has_moved) = (old.clone(), new.clone(), Arc::clone(&has_moved));
        move |asked| match &asked.method {
            &http::Method::HEAD => Answer::new(404),
            _ if has_moved.load(Ordering::Relaxed) => new.answer(asked),
            _ => old.answer(asked),
        }
    })
    .await;
    let here = Here::before(&there.section());
    let pull = async || here.pull(&tag("v1")).await.unwrap().bytes;
    assert_eq!(pull().await, old.manifest);
    has_moved.store(true, Ordering::Relaxed);
    assert_eq!([pull().await, pull().await], [new.manifest.clone(), new.manifest]);
    assert_eq!(there.requests().iter().filter(|request| request.starts_with("HEAD")).count(), 1);
}

#[tokio::test]
async fn a_token_that_is_refused_for_one_repository_says_nothing_of_others() {
    let image = Image::new(b"a layer");
    let tokens = Scripted::start(|asked| match asked.path.contains("typo") {
        true => Answer::new(403),
        false => Answer::new(200).body(r#"{"token": "for-pulls"}"#),
    })
    .await;
    let challenge = format!(r#"Bearer realm="{}/token",service="there""#, tokens.url());
    let there = Scripted::start(move |asked| match asked.header("authorization") {
        "" => Answer::new(401).header("www-authenticate", &challenge),
        _ => image.answer(asked),
    })
    .await;
    let here = Here::before(&there.section());
    let typo = here.through.get_manifest(&cx(), &"typo".parse().unwrap(), &tag("v1")).await;
    assert!(
        matches!(
            typo,
            Err(RegistryError::NameUnknown { .. } | RegistryError::ManifestUnknown { .. })
        ),
        "{typo:?}"
    );
    here.through.get_manifest(&cx(), &app(), &tag("v1")).await.unwrap();
}

/// Harbor demands a password after each token that may not pull, and refuses that too.
#[tokio::test]
async fn an_image_that_the_user_may_not_pull_holds_up_no_other() {
    let image = Image::new(b"a layer");
    let tokens = Scripted::start(|asked| {
        let token = if asked.path.contains("secret") { "for-nothing" } else { "for-pulls" };
        Answer::new(200).body(format!(r#"{{"token": "{token}"}}"#))
    })
    .await;
    let challenge =
        format!(r#"Bearer realm="{}/service/token",service="harbor-registry""#, tokens.url());
    let there = Scripted::start(move |asked| match asked.header("authorization") {
        "" => Answer::new(401).header("www-authenticate", &challenge),
        "Bearer for-pulls" => image.answer(asked),
        _ => Answer::new(401).header("www-authenticate", r#"Basic realm="harbor""#),
    })
    .await;
    let file = NamedTempFile::new().unwrap();
    credentials(&file, &there, "right");
    let here = Here::before(&SyncConfig {
        credentials_file: Some(file.path().to_owned()),
        ..there.section()
    });
    here.through.get_manifest(&cx(), &app(), &tag("v1")).await.unwrap();
    for (repository, name) in [("secret/app", "v1"), ("app", "v2")] {
        let absent =
            here.through.get_manifest(&cx(), &repository.parse().unwrap(), &tag(name)).await;
        assert!(
            matches!(
                absent,
                Err(RegistryError::NameUnknown { .. } | RegistryError::ManifestUnknown { .. })
            ),
            "{repository}: {absent:?}"
        );
    }
}

#[tokio::test]
async fn a_failure_concerns_only_what_failed() {
    let image = Image::new(b"a layer");
    let page =
        Scripted::start(|_| Answer::new(429).header("retry-after", 60).body("slow down")).await;
    let url = page.url();
    let there = Scripted::start({
        let image = image.clone();
        move |asked| match &*asked.path {
            path if path.starts_with("/v2/broken/") => Answer::new(500).header("retry-after", 60),
            path if path.contains("/referrers/") => {
                Answer::new(303).header("location", format!("{url}/packages"))
            }
            path if path.ends_with("/manifests/limited") => {
                Answer::new(429).header("retry-after", 60)
            }
            _ => image.answer(asked),
        }
    })
    .await;
    let here = Here::before(&there.section());
    let broken = here.through.get_manifest(&cx(), &"broken".parse().unwrap(), &tag("v1")).await;
    assert!(matches!(broken, Err(RegistryError::Unavailable { .. })), "{broken:?}");
    let referrers = here
        .through
        .list_referrers(&cx(), &app(), &image.digest(), &PageRequest::first(10))
        .await
        .unwrap();
    assert_eq!((referrers.entries, page.requests().len()), (Vec::new(), 1));
    here.through.get_manifest(&cx(), &app(), &tag("v1")).await.unwrap();
    let limited = here.through.get_manifest(&cx(), &app(), &tag("limited")).await;
    assert!(matches!(limited, Err(RegistryError::Unavailable { .. })), "{limited:?}");
    assert_eq!(layer(&here, &image).await.unwrap(), b"a layer");
}

/// Quay lists nothing to strangers, and its token service knows no scope for the list.
#[tokio::test]
async fn the_list_of_repositories_is_that_of_the_user_also_if_the_registry_demands_no_login() {
    let image = Image::new(b"a layer");
    let tokens = Scripted::start(|asked| {
        if asked.path.contains("catalog") {
            Answer::new(400)
        } else {
            Answer::new(200).body(r#"{"token": "of-the-user"}"#)
        }
    })
    .await;
    let challenge = format!(r#"Bearer realm="{}/v2/auth",service="quay""#, tokens.url());
    let there = Scripted::start(move |asked| {
        match (asked.header("authorization"), asked.path.split('?').next().unwrap()) {
            ("", "/v2/_catalog") => Answer::new(200).body(r#"{"repositories": []}"#),
            ("Bearer of-the-user", "/v2/_catalog") => {
                Answer::new(200).body(r#"{"repositories": ["app"]}"#)
            }
            ("Bearer of-the-user", "/v2/app/tags/list") => {
                Answer::new(200).body(r#"{"tags": ["v1"]}"#)
            }
            ("Bearer of-the-user", _) => image.answer(asked),
            _ => Answer::new(401).header("www-authenticate", &challenge),
        }
    })
    .await;
    let file = NamedTempFile::new().unwrap();
    credentials(&file, &there, "secret");
    let mut section =
        SyncConfig { credentials_file: Some(file.path().to_owned()), ..there.section() };
    section.registries[0].poll_interval = Some(Duration::from_secs(3600));
    section.registries[0].content =
        vec![SyncContent { prefix: "**".to_owned(), ..SyncContent::default() }];
    let here = Here::before(&section);
    let copied = here.through.copies()[0].copy_all(&|_| true, &|_| {}).await;
    let images: Vec<_> =
        copied.iter().map(|(name, outcome)| (name.as_str(), outcome.copied.images)).collect();
    assert_eq!(images, [("app", 1)]);
}

#[tokio::test]
async fn a_password_that_expired_is_read_again() {
    let (image, is_expired) = (Image::new(b"a layer"), Arc::new(AtomicBool::new(false)));
    let there = Scripted::start({
        let (image, is_expired) = (image.clone(), Arc::clone(&is_expired));
        move |asked| match (asked.header("authorization"), is_expired.load(Ordering::Relaxed)) {
            ("", _) => Answer::new(401).header(
                "www-authenticate",
                r#"Basic realm="https://ecr.example/",service="ecr.amazonaws.com""#,
            ),
            // `AWS:old` and `AWS:new`
            ("Basic QVdTOm9sZA==", false) | ("Basic QVdTOm5ldw==", true) => image.answer(asked),
            _ => Answer::new(403),
        }
    })
    .await;
    let file = NamedTempFile::new().unwrap();
    credentials(&file, &there, "old");
    let here = Here::before(&SyncConfig {
        credentials_file: Some(file.path().to_owned()),
        ..there.section()
    });
    here.through.get_manifest(&cx(), &app(), &tag("v1")).await.unwrap();
    is_expired.store(true, Ordering::Relaxed);
    credentials(&file, &there, "new");
    assert_eq!(layer(&here, &image).await.unwrap(), b"a layer");
}

#[tokio::test]
async fn a_refused_password_is_an_error_and_is_not_shown_again_at_once() {
    let tokens = Scripted::start(|_| Answer::new(401)).await;
    let challenge = format!(r#"Bearer realm="{}/token",service="there""#, tokens.url());
    let there =
        Scripted::start(move |_| Answer::new(401).header("www-authenticate", &challenge)).await;
    let file = NamedTempFile::new().unwrap();
    credentials(&file, &there, "wrong");
    let here = Here::before(&SyncConfig {
        credentials_file: Some(file.path().to_owned()),
        ..there.section()
    });
    for name in ["v1", "v2"] {
        let refused = here.through.get_manifest(&cx(), &app(), &tag(name)).await;
        assert!(matches!(refused, Err(RegistryError::Unavailable { .. })), "{refused:?}");
    }
    assert_eq!(tokens.requests().len(), 1, "services lock accounts after a few attempts");
}

/// The whole digest is too long for a tag (distribution-spec, "Referrers Tag Schema").
#[tokio::test]
async fn referrers_of_an_image_with_a_sha512_digest_are_listed_under_a_shorter_tag() {
    let (subject, signature) =
        (format!("sha512:{}", "0123456789abcdef".repeat(8)), Digest::sha256(b"a signature"));
    let index = format!(
        r#"{{"schemaVersion": 2, "manifests": [{{"mediaType": "a/b", "digest": "{signature}", "size": 1}}]}}"#
    );
    let tag = format!("/v2/app/manifests/sha512-{}", "0123456789abcdef".repeat(4));
    let there = Scripted::start(move |asked| {
        if asked.path == tag { Answer::new(200).body(index.clone()) } else { Answer::new(404) }
    })
    .await;
    let here = Here::before(&there.section());
    let listed = here
        .through
        .list_referrers(&cx(), &app(), &subject.parse().unwrap(), &PageRequest::first(10))
        .await
        .unwrap();
    assert_eq!(listed.entries.iter().map(|entry| entry.digest).collect::<Vec<_>>(), [signature]);
}

#[tokio::test]
async fn a_subject_is_none_of_its_own_referrers() {
    let text = format!(
        r#"{{"schemaVersion": 2, "manifests": [{{"mediaType": "a/b", "digest": "{}", "size": 1}}]}}"#,
        Digest::sha256(b"x")
    );
    let subject = Digest::sha256(text.as_bytes());
    let there = Scripted::start(move |asked| {
        let is_asked_by_tag = asked.path.ends_with(&subject.to_string().replace(':', "-"));
        if is_asked_by_tag { Answer::new(200).body(text.clone()) } else { Answer::new(404) }
    })
    .await;
    let here = Here::before(&there.section());
    let listed = here
        .through
        .list_referrers(&cx(), &app(), &subject, &PageRequest::first(10))
        .await
        .unwrap();
    assert_eq!(listed.entries, Vec::new());
}
