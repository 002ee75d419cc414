//! Several upstreams whose repositories have the same local names. The one that a client names
//! serves the pull.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use zot_contract::Manifests as _;
use zot_oci::{ManifestReference, Tag};

use super::{there::There, *};

/// Two registries behind one cache, the first of which responds to clients that name none.
struct Both {
    here: Here,
    first: Scripted,
    second: Scripted,
    is_second_away: Arc<AtomicBool>,
}

impl Both {
    async fn start(first: &There, second: &There) -> Self {
        let (first, is_second_away) = (first.start().await, Arc::new(AtomicBool::new(false)));
        let (there, is_away) = (second.clone(), Arc::clone(&is_second_away));
        let answer = move |asked: &Asked| {
            if is_away.load(Ordering::Relaxed) { Answer::new(503) } else { there.answer(asked) }
        };
        let second = Scripted::start(answer).await;
        let mut section = first.section();
        section.registries.extend(second.section().registries);
        Self { here: Here::before(&section), first, second, is_second_away }
    }

    /// Pulls an image from the registry that the client names, and returns its digest if there is
    /// one.
    async fn pull(&self, repository: &str, tag: &str, from: Option<&Scripted>) -> Option<Digest> {
        let (host, tag) = (
            from.map(|registry| format!("127.0.0.1:{}", registry.port)),
            ManifestReference::Tag(tag.parse::<Tag>().unwrap()),
        );
        let (cx, repository) = (cx().wanted_from(host.as_deref()), repository.parse().unwrap());
        let manifest =
            in_no_time(self.here.through.get_manifest(&cx, &repository, &tag)).await.ok()?;
        // The next pull finds it here.
        while self
            .here
            .memory
            .stat_manifest(&cx, &repository, &manifest.info.digest.into())
            .await
            .is_err()
        {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Some(manifest.info.digest)
    }
}

#[tokio::test]
async fn the_registry_that_the_client_names_answers_and_no_other_one_is_asked() {
    let (one, other) = (There::default(), There::default());
    let images =
        [one.image("app", Some("v1"), b"one"), other.image("app", Some("v1"), b"other")].map(Some);
    let (old, private) =
        (one.image("app", Some("old"), b"one"), other.image("private", Some("v1"), b"private"));
    let both = Both::start(&one, &other).await;
    let (first, second) = (Some(&both.first), Some(&both.second));
    for _ in 0..2 {
        assert_eq!(
            [both.pull("app", "v1", second).await, both.pull("app", "v1", first).await],
            [images[1], images[0]]
        );
        assert_eq!(both.pull("app", "v1", None).await, images[0]);
    }
    assert_eq!(
        [both.pull("private", "v1", first).await, both.pull("private", "v1", second).await],
        [None, Some(private)]
    );
    assert_eq!(
        both.first.requests().iter().filter(|request| request.contains("/private/")).count(),
        1,
        "only the first client named it"
    );
    assert_eq!(
        [both.pull("app", "old", first).await, both.pull("app", "old", second).await],
        [Some(old), None],
        "it is here, and of the other one"
    );

    both.is_second_away.store(true, Ordering::Relaxed);
    assert_eq!(
        both.pull("app", "v1", second).await,
        images[1],
        "it is still here, although the tag leads to the other image"
    );
}
