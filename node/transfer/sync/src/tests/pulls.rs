//! Tests which requests go to the upstream registry, and how often.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use futures::future::join_all;
use parking_lot::Mutex;
use tokio::sync::watch;
use zot_contract::{
    Blobs as _, Catalog as _, Manifests as _, PageRequest, suite::content::push_of,
};
use zot_oci::{ManifestReference, Tag, media_types};

use super::*;

fn v1() -> ManifestReference {
    ManifestReference::Tag("v1".parse().unwrap())
}

/// Waits until the registry has stored `app:v1`.
async fn kept(here: &Here, digest: Digest) {
    kept_as(here, &v1(), digest).await;
}

/// Waits until the registry has stored an image of `app` under a tag.
async fn kept_as(here: &Here, tag: &ManifestReference, digest: Digest) {
    while !matches!(here.memory.stat_manifest(&cx(), &app(), tag).await, Ok(info) if info.digest == digest)
    {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn an_image_comes_once_and_is_kept() {
    let image = Image::new(b"a layer");
    let (there, layer) = (
        Scripted::start({
            let image = image.clone();
            move |asked| image.answer(asked)
        })
        .await,
        Digest::sha256(b"a layer"),
    );
    let here = Here::before(&there.section());
    assert!(matches!(
        blob(&here, &Digest::sha256(b"no layer"), None).await,
        Err(RegistryError::NameUnknown { .. } | RegistryError::BlobUnknown { .. })
    ));
    for _ in 0..2 {
        let manifest = here.through.get_manifest(&cx(), &app(), &v1()).await.unwrap();
        assert_eq!(
            (manifest.info.digest, manifest.info.media_type.as_str()),
            (image.digest(), MANIFEST)
        );
        assert_eq!(
            here.through.get_manifest(&cx(), &app(), &image.digest().into()).await.unwrap(),
            manifest
        );
        assert_eq!(here.through.stat_blob(&cx(), &app(), &layer).await.unwrap().size, 7);
        assert_eq!(blob(&here, &layer, None).await.unwrap(), "a layer");
        assert_eq!(blob(&here, &layer, ByteRange::new(2, 3)).await.unwrap(), "la");
        kept(&here, image.digest()).await;
    }
    let mut requests = there.requests();
    requests.sort();
    let unknown = format!("GET /v2/app/blobs/{}", Digest::sha256(b"no layer"));
    let mut expected = ["GET /v2/app/manifests/v1", "HEAD /v2/app/manifests/v1", &unknown]
        .map(str::to_owned)
        .to_vec();
    expected
        .extend([layer, Digest::sha256(b"{}")].map(|digest| format!("GET /v2/app/blobs/{digest}")));
    expected.sort();
    assert_eq!(
        requests, expected,
        "the manifest and each blob come once, and the second pull asks only whether the tag has moved"
    );
}

#[tokio::test]
async fn head_moves_a_tag_to_an_image_that_is_here_and_fetches_none_that_is_not() {
    let [absent, old, new] = [b"absent".as_slice(), b"old", b"new"].map(Image::new);
    let current = Arc::new(Mutex::new(absent.clone()));
    let there = Scripted::start({
        let current = Arc::clone(&current);
        // Both tags point to the same image.
        move |asked| {
            current
                .lock()
                .answer(&Asked { path: asked.path.replace("/other", "/v1"), ..asked.clone() })
        }
    })
    .await;
    let (here, other) =
        (Here::before(&there.section()), ManifestReference::Tag("other".parse().unwrap()));
    let head =
        async || in_no_time(here.through.stat_manifest(&cx(), &app(), &v1())).await.unwrap().digest;
    assert_eq!(head().await, absent.digest());
    *current.lock() = old.clone();
    here.through.get_manifest(&cx(), &app(), &v1()).await.unwrap();
    kept(&here, old.digest()).await;
    *current.lock() = new.clone();
    here.through.get_manifest(&cx(), &app(), &other).await.unwrap();
    kept_as(&here, &other, new.digest()).await;
    let before = there.requests().len();
    assert_eq!(head().await, new.digest());
    kept(&here, new.digest()).await;
    assert_eq!(there.requests()[before..], ["HEAD /v2/app/manifests/v1"]);
    let layer = Digest::sha256(&absent.layer).to_string();
    assert!(there.requests().iter().all(|request| !request.ends_with(&layer)));
}

#[tokio::test]
async fn a_tag_moves_also_if_its_lookups_take_longer_than_clients_wait() {
    let (old, new, step) = (Image::new(b"old"), Image::new(b"new"), Arc::new(AtomicUsize::new(0)));
    let (hold, held_by) = watch::channel(());
    let there = Scripted::start({
        let (old, new, step) = (old.clone(), new.clone(), Arc::clone(&step));
        move |asked| match step.load(Ordering::Relaxed) {
            0 => old.answer(asked),
            1 => new.answer(asked),
            _ => new.answer(asked).held_by(held_by.clone()),
        }
    })
    .await;
    let here = Here::before(&there.section());
    here.through.get_manifest(&cx(), &app(), &v1()).await.unwrap();
    kept(&here, old.digest()).await;
    // This response stands for one that came after its client had stopped waiting.
    step.store(1, Ordering::Relaxed);
    assert_eq!(
        in_no_time(here.through.stat_manifest(&cx(), &app(), &v1())).await.unwrap().digest,
        new.digest()
    );
    step.store(2, Ordering::Relaxed);
    // The clock jumps to the end of the client's patience.
    tokio::time::pause();
    let pulled = here.through.get_manifest(&cx(), &app(), &v1()).await.unwrap();
    tokio::time::resume();
    assert_eq!(pulled.info.digest, new.digest());
    drop(hold);
    kept(&here, new.digest()).await;
}

#[tokio::test]
async fn many_who_want_the_same_have_it_come_once() {
    let image = Image::new(b"a layer");
    let there = image.start().await;
    let here = Here::before(&there.section());
    let (tag, layer) = (v1(), Digest::sha256(b"a layer"));
    let pulls = (0..50).map(|_| async {
        here.through.get_manifest(&cx(), &app(), &tag).await.unwrap();
        blob(&here, &layer, None).await.unwrap()
    });
    assert!(join_all(pulls).await.iter().all(|bytes| bytes == "a layer"));
    kept(&here, image.digest()).await;
    let layers =
        there.requests().iter().filter(|request| request.ends_with(&layer.to_string())).count();
    assert_eq!(layers, 1);
}

#[tokio::test]
async fn a_blob_that_breaks_off_goes_on_where_it_stopped() {
    let (whole, breaks) = (Bytes::from(vec![7; 100_000]), AtomicUsize::new(0));
    let there = Scripted::start({
        let whole = whole.clone();
        move |asked| match breaks.fetch_add(1, Ordering::Relaxed) {
            0 => part(asked, &whole).breaking_after(60_000),
            _ => part(asked, &whole),
        }
    })
    .await;
    let here = Here::before(&there.section());
    assert!(blob(&here, &Digest::sha256(&whole), None).await.unwrap() == whole);
    assert_eq!(
        there
            .received_requests()
            .iter()
            .map(|asked| asked.header("range").to_owned())
            .collect::<Vec<_>>(),
        ["", "bytes=60000-"]
    );
}

#[tokio::test]
async fn a_blob_may_break_off_again_and_again_if_it_gets_on() {
    const STEP: usize = 1 << 20;
    let whole = Bytes::from(vec![7; 4 * STEP]);
    let there = Scripted::start({
        let whole = whole.clone();
        move |asked| {
            let is_last = asked.header("range") == format!("bytes={}-", 3 * STEP);
            if is_last { part(asked, &whole) } else { part(asked, &whole).breaking_after(STEP) }
        }
    })
    .await;
    let mut section = there.section();
    section.registries[0].max_retries = Some(1);
    assert!(blob(&Here::before(&section), &Digest::sha256(&whole), None).await.unwrap() == whole);
}

#[test]
fn a_download_that_waits_takes_no_thread_from_others() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(1)
        .build()
        .unwrap();
    runtime.block_on(async {
        let (hold, held_by) = tokio::sync::watch::channel(());
        let there = Scripted::start(move |asked| {
            let is_held = asked.path.ends_with(&Digest::sha256(b"held").to_string());
            if is_held {
                part(asked, &Bytes::from("held")).held_by(held_by.clone())
            } else {
                part(asked, &Bytes::from("quick"))
            }
        })
        .await;
        let here = Here::before(&there.section());
        let (held, quick) = (Digest::sha256(b"held"), Digest::sha256(b"quick"));
        let quick = async {
            let come =
                tokio::time::timeout(Duration::from_secs(10), blob(&here, &quick, None)).await;
            drop(hold);
            come
        };
        let (held, quick) = tokio::join!(blob(&here, &held, None), quick);
        assert_eq!(quick.expect("the other download has the only thread").unwrap(), "quick");
        assert_eq!(held.unwrap(), "held");
    });
}

#[tokio::test]
async fn a_blob_is_found_without_its_manifest_by_head_and_by_range() {
    let whole = Bytes::from(vec![7; 100_000]);
    let there = Scripted::start({
        let whole = whole.clone();
        move |asked| part(asked, &whole)
    })
    .await;
    let (here, digest) = (Here::before(&there.section()), Digest::sha256(&whole));
    assert_eq!(here.through.stat_blob(&cx(), &app(), &digest).await.unwrap().size, 100_000);
    assert!(blob(&here, &digest, ByteRange::new(60_000, 99_999)).await.unwrap() == whole[60_000..]);
    assert_eq!(there.requests(), [format!("GET /v2/app/blobs/{digest}")]);
}

#[tokio::test]
async fn a_manifest_is_pushed_with_blobs_that_only_the_other_registry_has() {
    let image = Image::new(b"a layer");
    let there = image.start().await;
    let here = Here::before(&there.section());
    let pushed = push_of(&media_types::OCI_MANIFEST, image.manifest.clone(), &["mine"]);
    here.through.put_manifest(&cx(), &app(), pushed.clone()).await.unwrap();
    assert_eq!(
        here.memory.stat_blob(&cx(), &app(), &Digest::sha256(b"a layer")).await.unwrap().size,
        7
    );
    let elsewhere = here.through.put_manifest(&cx(), &"other".parse().unwrap(), pushed).await;
    assert!(matches!(elsewhere, Err(RegistryError::ManifestBlobUnknown { .. })), "{elsewhere:?}");
}

#[tokio::test]
async fn clients_can_push_while_the_other_registry_fails() {
    let there = Scripted::start(|_| Answer::new(500)).await;
    let here = Here::before(&there.section());
    let answer = here.through.stat_blob(&cx(), &app(), &Digest::sha256(b"new")).await;
    assert!(
        matches!(answer, Err(RegistryError::NameUnknown { .. })),
        "an error would stop the push: {answer:?}"
    );
}

#[tokio::test]
async fn a_manifest_with_a_wrong_size_is_kept() {
    let mut image = Image::new(b"a layer");
    image.manifest = String::from_utf8(image.manifest.to_vec())
        .unwrap()
        .replace(r#""size": 7"#, r#""size": 2802"#)
        .into();
    let there = image.start().await;
    let here = Here::before(&there.section());
    here.through.get_manifest(&cx(), &app(), &v1()).await.unwrap();
    assert_eq!(
        here.through.stat_blob(&cx(), &app(), &Digest::sha256(b"a layer")).await.unwrap().size,
        7
    );
    kept(&here, image.digest()).await;
}

#[tokio::test]
async fn what_is_here_is_served_while_the_others_fail_and_they_are_left_in_peace() {
    let image = Image::new(b"a layer");
    let fails = Arc::new(AtomicUsize::new(0));
    let there = Scripted::start({
        let (image, fails) = (image.clone(), Arc::clone(&fails));
        move |asked| {
            if fails.load(Ordering::Relaxed) == 0 {
                image.answer(asked)
            } else {
                Answer::new(429).header("retry-after", 60)
            }
        }
    })
    .await;
    let here = Here::before(&there.section());
    here.through.get_manifest(&cx(), &app(), &v1()).await.unwrap();
    kept(&here, image.digest()).await;
    let before = there.requests().len();
    fails.store(1, Ordering::Relaxed);
    for _ in 0..20 {
        assert_eq!(
            here.through.get_manifest(&cx(), &app(), &v1()).await.unwrap().info.digest,
            image.digest()
        );
        let new =
            here.through.get_manifest(&cx(), &app(), &"v2".parse::<Tag>().unwrap().into()).await;
        assert!(
            matches!(new, Err(RegistryError::Unavailable { retry_after, .. }) if retry_after > Duration::from_secs(50)),
            "{new:?}"
        );
    }
    assert_eq!(
        there.requests().len(),
        before + 2,
        "it asked for a pause, once for digests and once for manifests"
    );
}

#[tokio::test]
async fn a_tag_that_cannot_be_read_here_is_not_taken_from_elsewhere() {
    let image = Image::new(b"a layer");
    let there = image.start().await;
    // Another cache stands in for the storage that fails.
    let (fails, directory) =
        (Scripted::start(|_| Answer::new(503)).await, tempfile::tempdir().unwrap());
    let storage = Arc::new(Here::before(&fails.section()).through);
    let (deleted, tasks) = (Arc::new(NothingDeleted), BackgroundTasks::new());
    let waiting = Arc::<RememberedCooldowns>::default();
    let through = PullThrough::new(
        storage,
        deleted,
        HeldBackImages::new(waiting, None),
        &there.section(),
        directory.path(),
        &tasks,
    )
    .unwrap();
    let tagged = through.get_manifest(&cx(), &app(), &v1()).await;
    assert!(matches!(tagged, Err(RegistryError::Unavailable { .. })), "{tagged:?}");
    assert_eq!(
        through.get_manifest(&cx(), &app(), &image.digest().into()).await.unwrap().bytes,
        image.manifest
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blob_that_nobody_has_has_no_size_right_after_it_was_asked_for_either() {
    let there = Scripted::start(|_| Answer::new(404)).await;
    let here = Here::before(&there.section());
    for number in 0..200_u8 {
        let digest = Digest::sha256(&[number]);
        blob(&here, &digest, None).await.unwrap_err();
        here.through.stat_blob(&cx(), &app(), &digest).await.unwrap_err();
    }
}

#[tokio::test]
async fn a_question_that_a_registry_does_not_take_does_not_speak_against_it() {
    let there = Scripted::start(|asked| {
        if asked.path.contains("sha512") { Answer::new(400) } else { Answer::new(404) }
    })
    .await;
    let here = Here::before(&there.section());
    let mut hasher = zot_oci::DigestHasher::new(zot_oci::DigestAlgorithm::Sha512);
    hasher.update(b"x");
    for reference in [hasher.finish().into(), v1()] {
        let answer = here.through.get_manifest(&cx(), &app(), &reference).await;
        assert!(
            matches!(
                answer,
                Err(RegistryError::NameUnknown { .. } | RegistryError::ManifestUnknown { .. })
            ),
            "{answer:?}"
        );
    }
}

#[tokio::test]
async fn a_tag_that_nobody_has_is_not_asked_for_all_the_time() {
    let there = Scripted::start(|_| Answer::new(404)).await;
    let here = Here::before(&there.section());
    for _ in 0..20 {
        assert!(here.through.get_manifest(&cx(), &app(), &v1()).await.is_err());
    }
    assert_eq!(there.requests(), ["GET /v2/app/manifests/v1"]);
}

#[tokio::test]
async fn referrers_of_registries_without_such_a_list_are_found_under_their_tag() {
    let subject = Digest::sha256(b"subject");
    let there = Scripted::start(move |asked| match &*asked.path {
        path if path == format!("/v2/app/manifests/{}", subject.to_string().replace(':', "-")) => {
            let entry = format!(
                r#"{{"mediaType": "{MANIFEST}", "digest": "{}", "size": 9}}"#,
                Digest::sha256(b"signature")
            );
            Answer::new(200)
                .header("content-type", "application/vnd.oci.image.index.v1+json")
                .body(format!(r#"{{"manifests": [{entry}]}}"#))
        }
        _ => Answer::new(404),
    })
    .await;
    let here = Here::before(&there.section());
    let listed = here
        .through
        .list_referrers(&cx(), &app(), &subject, &PageRequest::first(10))
        .await
        .unwrap();
    assert_eq!(
        listed.entries.iter().map(|entry| entry.digest).collect::<Vec<_>>(),
        [Digest::sha256(b"signature")]
    );
}
