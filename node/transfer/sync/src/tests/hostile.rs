//! Upstreams that send the wrong content, and hosts that try to obtain credentials.

use std::sync::atomic::{AtomicBool, Ordering};

use futures::TryStreamExt as _;
use zot_config::{Secret, extensions::SyncRegistry};
use zot_contract::{Blobs as _, Manifests as _, RegistryError, UntrustedTokenService};
use zot_oci::ManifestReference;

use super::*;

#[tokio::test]
async fn content_of_another_digest_is_neither_passed_on_whole_nor_kept() {
    let there = Scripted::start(|asked| part(asked, &Bytes::from(vec![6; 100_000]))).await;
    let (here, digest) = (Here::before(&there.section()), Digest::sha256(&vec![7; 100_000]));
    // If all has come before it is examined, nothing is passed on at all.
    if let Ok(body) = here.through.read_blob(&cx(), &app(), &digest, None).await {
        let (mut length, mut pieces) = (0, body.in_memory());
        let ended = loop {
            match pieces.try_next().await {
                Ok(Some(piece)) => length += piece.len(),
                ended => break ended,
            }
        };
        assert!(ended.is_err() && length < 100_000, "{length} bytes, then {ended:?}");
    }
    assert!(here.memory.stat_blob(&cx(), &app(), &digest).await.is_err());
    let manifest =
        here.through.get_manifest(&cx(), &app(), &ManifestReference::Digest(digest)).await;
    assert!(matches!(manifest, Err(RegistryError::Unavailable { .. })), "{manifest:?}");
}

/// A registry that demands a token of the realm, and redirects blobs; what `elsewhere` saw of it is
/// asserted by the tests.
async fn demanding(realm: String, storage: String) -> Scripted {
    Scripted::start(move |asked| {
        if asked.header("authorization") != "Bearer the-token" {
            return Answer::new(401).header(
                "www-authenticate",
                format!(r#"Bearer realm="{realm}",service="registry""#),
            );
        }
        Answer::new(307).header("location", format!("{storage}/object"))
    })
    .await
}

fn with_credentials(there: &Scripted, file: &tempfile::NamedTempFile) -> SyncConfig {
    std::fs::write(
        file,
        format!(r#"{{"127.0.0.1:{}": {{"username": "alice", "password": "secret"}}}}"#, there.port),
    )
    .unwrap();
    SyncConfig { credentials_file: Some(file.path().to_owned()), ..there.section() }
}

#[tokio::test]
async fn credentials_go_to_token_services_of_the_same_host_or_named_ones_and_tokens_to_the_registry_alone()
 {
    let shown = "Basic YWxpY2U6c2VjcmV0";
    for (host, is_trusted, expected) in
        [("127.0.0.1", false, shown), ("localhost", false, ""), ("localhost", true, shown)]
    {
        let tokens = Scripted::start(|_| {
            Answer::new(200).body(r#"{"token": "the-token", "expires_in": 300}"#)
        })
        .await;
        let storage = Scripted::start(|_| Answer::new(200).body("layer")).await;
        let there = demanding(format!("http://{host}:{}/token", tokens.port), storage.url()).await;
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut section = with_credentials(&there, &file);
        if is_trusted {
            section.registries[0].trusted_token_hosts = vec![format!("{host}:{}", tokens.port)];
        }
        let here = Here::before(&section);
        let body =
            here.through.read_blob(&cx(), &app(), &Digest::sha256(b"layer"), None).await.unwrap();
        assert_eq!(body.in_memory().try_collect::<Vec<_>>().await.unwrap().concat(), b"layer");
        let [asked] = &tokens.received_requests()[..] else { panic!("one token is enough") };
        assert_eq!(
            (asked.header("authorization"), &*asked.path),
            (expected, "/token?service=registry&scope=repository%3Aapp%3Apull")
        );
        assert!(
            storage
                .received_requests()
                .iter()
                .all(|asked| asked.header("authorization").is_empty())
        );
    }
}

#[tokio::test]
async fn an_untrusted_token_service_is_named_and_public_images_are_served() {
    let tokens = Scripted::start(|asked| match asked.path.contains("tokenless") {
        true => Answer::new(401),
        false => Answer::new(200).body(r#"{"token": "anonymous"}"#),
    })
    .await;
    let (image, service) = (Image::new(b"a layer"), format!("localhost:{}", tokens.port));
    let challenge = format!(r#"Bearer realm="http://{service}/token""#);
    let there = Scripted::start(move |asked| {
        if asked.header("authorization").is_empty() || asked.path.contains("private") {
            return Answer::new(401).header("www-authenticate", &challenge);
        }
        image.answer(asked)
    })
    .await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let here = Here::before(&with_credentials(&there, &file));
    let pull = async |name: &str, tag: &str| {
        here.through.get_manifest(&cx(), &name.parse().unwrap(), &tag.parse().unwrap()).await
    };
    // No backoff hides the cause from the second client.
    for (name, tag) in [("tokenless", "v1"), ("app", "private"), ("app", "private")] {
        let error = pull(name, tag).await.unwrap_err();
        let reason = UntrustedTokenService::behind(&error).unwrap_or_else(|| panic!("{error:?}")).0;
        assert!(reason.contains(&format!("add `{service}` to `trustedTokenHosts`")), "{reason}");
    }
    pull("app", "v1").await.unwrap();
    assert!(zot_registry_client::is_absence(&pull("app", "absent").await.unwrap_err()));
    assert!(tokens.received_requests().iter().all(|it| it.header("authorization").is_empty()));
}

#[tokio::test]
async fn a_mirror_that_never_answers_leaves_time_for_the_registry() {
    let (_hold, held_by) = tokio::sync::watch::channel(());
    let mirror = Scripted::start(move |_| Answer::new(404).held_by(held_by.clone())).await;
    let there = Image::new(b"a layer").start().await;
    let registry = SyncRegistry {
        urls: [there.url(), mirror.url()].map(Secret::new).to_vec(),
        on_demand: true,
        response_header_timeout: std::time::Duration::from_secs(4),
        ..SyncRegistry::default()
    };
    let here = Here::before(&SyncConfig { registries: vec![registry], ..SyncConfig::default() });
    assert_eq!(blob(&here, &Digest::sha256(b"a layer"), None).await.unwrap(), "a layer");
    assert_eq!(mirror.requests().len(), 1);
}

#[tokio::test]
async fn a_mirror_is_asked_first_and_the_registry_has_the_last_word() {
    let image = Image::new(b"a layer");
    let mirror = Scripted::start(|_| Answer::new(404)).await;
    let there = image.start().await;
    let registry = SyncRegistry {
        urls: [there.url(), mirror.url()].map(Secret::new).to_vec(),
        on_demand: true,
        ..SyncRegistry::default()
    };
    let here = Here::before(&SyncConfig { registries: vec![registry], ..SyncConfig::default() });
    here.through
        .stat_manifest(&cx(), &app(), &"v1".parse::<zot_oci::Tag>().unwrap().into())
        .await
        .unwrap();
    assert_eq!(
        mirror.requests(),
        [format!("GET /v2/app/manifests/v1?ns=127.0.0.1%3A{}", there.port)]
    );
    assert_eq!(there.requests(), ["GET /v2/app/manifests/v1"]);
}

/// Caches of distribution send nothing after the header if a download of theirs broke off
/// (distribution issue 4191).
#[tokio::test]
async fn a_mirror_that_sends_damaged_blobs_does_not_hide_those_of_the_registry() {
    for is_empty in [true, false] {
        let mirror = Scripted::start(move |asked| {
            let damaged = part(asked, &Bytes::from_static(b"a laser"));
            if is_empty { damaged.breaking_after(0) } else { damaged }
        })
        .await;
        let there = Image::new(b"a layer").start().await;
        let registry = SyncRegistry {
            urls: [there.url(), mirror.url()].map(Secret::new).to_vec(),
            on_demand: true,
            ..SyncRegistry::default()
        };
        let here =
            Here::before(&SyncConfig { registries: vec![registry], ..SyncConfig::default() });
        comes_at_the_next_attempt(&here).await;
    }
}

#[tokio::test]
async fn a_mirror_that_broke_off_is_asked_again_if_the_registry_fails() {
    let is_first = AtomicBool::new(true);
    let mirror = Scripted::start(move |asked| {
        let whole = part(asked, &Bytes::from_static(b"a layer"));
        if is_first.swap(false, Ordering::Relaxed) { whole.breaking_after(0) } else { whole }
    })
    .await;
    let there = Scripted::start(|_| Answer::new(503)).await;
    let registry = SyncRegistry {
        urls: [there.url(), mirror.url()].map(Secret::new).to_vec(),
        on_demand: true,
        ..SyncRegistry::default()
    };
    comes_at_the_next_attempt(&Here::before(&SyncConfig {
        registries: vec![registry],
        ..SyncConfig::default()
    }))
    .await;
}

/// Fails the test unless a client gets the layer, but not at its first attempt.
async fn comes_at_the_next_attempt(here: &Here) {
    let layer = Digest::sha256(b"a layer");
    blob(here, &layer, None).await.unwrap_err();
    let next = async {
        // The first download may still be ending.
        while blob(here, &layer, None).await.is_err() {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(20), next)
        .await
        .expect("no host is asked that could send the layer");
}
