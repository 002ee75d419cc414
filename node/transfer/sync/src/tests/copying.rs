//! Copies of whole repositories.

use std::{sync::Arc, time::Duration};

use serde_json::json;
use tokio::{sync::watch, time::sleep};
use zot_config::extensions::{SyncContent, SyncRegistry, SyncTags};
use zot_contract::{Manifests as _, PageRequest, StoredManifest, suite::SuiteClient};
use zot_oci::{ManifestReference, Tag};

use super::{
    there::{INDEX, There, entry},
    *,
};
use crate::{CopyCounts, RegistryCopier};

pub(super) const NOTATION: &str = "application/vnd.cncf.notary.signature";

pub(super) fn content(prefix: &str) -> SyncContent {
    SyncContent { prefix: prefix.to_owned(), ..SyncContent::default() }
}

/// Runs a scheduled sync of a registry's `content`.
pub(super) fn schedule(
    there: &Scripted,
    content: Vec<SyncContent>,
    change: impl FnOnce(&mut SyncRegistry),
) -> Here {
    let mut section = there.section();
    let registry = &mut section.registries[0];
    (registry.on_demand, registry.poll_interval, registry.content) =
        (false, Some(Duration::from_secs(3600)), content);
    change(registry);
    Here::before(&section)
}

impl Here {
    pub(super) fn copying(&self) -> Arc<RegistryCopier> {
        self.through.copies().remove(0)
    }

    /// Copies everything now. Returns the sum and the failures.
    pub(super) async fn copy(&self) -> (CopyCounts, Vec<String>) {
        let outcomes = self.copying().copy_all(&|_| true, &|_| {}).await;
        let failures = outcomes
            .iter()
            .filter_map(|(name, outcome)| Some(format!("{name}: {}", outcome.failure.as_ref()?)));
        let failures = failures.collect();
        (
            outcomes
                .into_iter()
                .fold(CopyCounts::default(), |sum, (_, outcome)| sum + outcome.copied),
            failures,
        )
    }

    pub(super) async fn tagged(&self, repository: &str, tag: &str) -> Option<StoredManifest> {
        let tag = ManifestReference::Tag(tag.parse::<Tag>().unwrap());
        self.memory.get_manifest(&cx(), &repository.parse().unwrap(), &tag).await.ok()
    }

    pub(super) async fn referrers(&self, repository: &str, subject: &Digest) -> Vec<Digest> {
        let page = PageRequest::first(100);
        let listed = self
            .memory
            .list_referrers(&cx(), &repository.parse().unwrap(), subject, &page)
            .await
            .unwrap();
        listed.entries.into_iter().map(|entry| entry.digest).collect()
    }
}

#[tokio::test]
async fn the_repositories_and_tags_of_the_configuration_are_copied_and_then_only_what_has_changed()
{
    let there = There::default();
    for (repository, tag) in [
        ("team/app", "1.0"),
        ("team/app", "1.1"),
        ("team/app", "latest"),
        ("team/db", "1.0"),
        ("other/app", "1.0"),
    ] {
        there.image(repository, Some(tag), b"a layer");
    }
    let registry = there.start().await;
    let team = SyncContent {
        destination: Some("/mirror".to_owned()),
        strip_prefix: true,
        tags: Some(SyncTags { semver: true, ..SyncTags::default() }),
        ..content("team/**")
    };
    let here = schedule(&registry, vec![team], |_| ());
    let (copied, failures) = here.copy().await;
    assert_eq!((copied.images, copied.unchanged, failures), (3, 0, Vec::new()));
    assert!(
        here.tagged("mirror/app", "1.1").await.is_some()
            && here.tagged("mirror/db", "1.0").await.is_some()
    );
    assert!(
        here.tagged("mirror/app", "latest").await.is_none()
            && here.tagged("other/app", "1.0").await.is_none()
    );

    let moved = there.image("team/app", Some("1.1"), b"another layer");
    there.image("team/app", Some("1.2"), b"a layer");
    there.0.lock().manifests.remove(&("team/db".to_owned(), "1.0".to_owned()));
    let before = registry.requests().len();
    let (copied, failures) = here.copy().await;
    assert_eq!((copied.images, copied.unchanged, failures), (2, 1, Vec::new()));
    assert_eq!(here.tagged("mirror/app", "1.1").await.unwrap().info.digest, moved);
    assert!(here.tagged("mirror/db", "1.0").await.is_some(), "what is deleted there stays here");
    let layers =
        registry.requests()[before..].iter().filter(|request| request.contains("/blobs/")).count();
    assert_eq!(layers, 1, "only the new layer");

    let before = registry.requests().len();
    here.copy().await;
    let mut requests = registry.requests()[before..].to_vec();
    requests.retain(|request| !request.contains("_catalog") && !request.contains("tags/list"));
    requests.sort();
    assert_eq!(
        requests,
        ["1.0", "1.1", "1.2"].map(|tag| format!("HEAD /v2/team/app/manifests/{tag}"))
    );
}

#[tokio::test]
async fn every_platform_comes_with_signatures_and_whatever_else_refers_to_it() {
    for lists_referrers in [true, false] {
        let there = There::default();
        there.0.lock().lists_referrers = lists_referrers;
        let platforms =
            [b"amd64".as_slice(), b"arm64"].map(|layer| there.image("app", None, layer));
        let absent = Digest::sha256(b"not there");
        let entries = platforms.iter().chain([&absent]).map(entry);
        let index = json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": entries.collect::<Vec<_>>()});
        let index = there.add("app", Some("v1"), &index);
        let tag = |ending: &str| format!("{}{ending}", index.to_string().replace(':', "-"));
        there.signature("app", &index);
        let sbom = there.referrer("app", &platforms[0], "application/spdx+json");
        let signature = there.referrer("app", &sbom, NOTATION);
        if !lists_referrers {
            let list = |digest: &Digest| {
                let mut referrer = entry(digest);
                referrer["artifactType"] = "a/b".into();
                json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": [referrer]})
            };
            there.add("app", Some(&platforms[0].to_string().replace(':', "-")), &list(&sbom));
            there.add("app", Some(&sbom.to_string().replace(':', "-")), &list(&signature));
        }
        let registry = there.start().await;
        let here = schedule(&registry, vec![content("app")], |_| ());
        let (copied, failures) = here.copy().await;
        assert_eq!((copied.images, failures), (1, Vec::new()));
        assert_eq!(here.tagged("app", "v1").await.unwrap().info.digest, index);
        for (number, layer) in
            [b"amd64".as_slice(), b"arm64", b"a signature of cosign"].into_iter().enumerate()
        {
            assert!(
                here.memory.stat_blob(&cx(), &app(), &Digest::sha256(layer)).await.is_ok(),
                "{number}"
            );
        }
        assert!(
            here.tagged("app", &tag(".sig")).await.is_some()
                && here.tagged("app", &tag("")).await.is_none()
        );
        assert_eq!(
            (here.referrers("app", &platforms[0]).await, here.referrers("app", &sbom).await),
            (vec![sbom], vec![signature])
        );
        assert!(
            registry.requests().iter().all(|request| !request.contains("_catalog")),
            "an exact name needs no list"
        );

        let before = registry.requests().len();
        assert_eq!(here.copy().await.0.unchanged, 1);
        let gets = registry.requests()[before..]
            .iter()
            .filter(|request| request.starts_with("GET") && !request.contains("tags/list"))
            .count();
        assert_eq!(gets, 0, "the absent platform is not asked for again");
    }
}

#[tokio::test]
async fn a_pull_does_not_move_a_tag_back_that_a_copy_has_moved() {
    let there = There::default();
    let old = there.image("app", Some("v1"), b"old");
    let registry = there.start().await;
    let here = schedule(&registry, vec![content("app")], |registry| {
        (registry.on_demand, registry.manifest_check_interval) =
            (true, zot_config::CheckInterval::after(Duration::from_secs(3600)));
    });
    let pull = async || {
        here.through
            .get_manifest(&cx(), &app(), &ManifestReference::Tag("v1".parse().unwrap()))
            .await
            .unwrap()
            .info
            .digest
    };
    assert_eq!(pull().await, old);
    while here.tagged("app", "v1").await.is_none() {
        sleep(Duration::from_millis(5)).await;
    }
    let new = there.image("app", Some("v1"), b"new");
    assert_eq!(here.copy().await.0.images, 1);
    assert_eq!(pull().await, new);
    assert_eq!(here.tagged("app", "v1").await.unwrap().info.digest, new);
}

#[tokio::test]
async fn a_negative_check_interval_never_revalidates_a_stored_tag() {
    let there = There::default();
    let old = there.image("app", Some("v1"), b"old");
    let registry = there.start().await;
    let here = schedule(&registry, vec![content("app")], |registry| {
        (registry.on_demand, registry.manifest_check_interval) =
            (true, zot_config::CheckInterval::NEVER);
    });
    // The tag is stored, and no pull has looked it up: as after a restart.
    assert_eq!(here.copy().await.0.images, 1);
    there.image("app", Some("v1"), b"new");
    let (before, tag) = (registry.requests().len(), ManifestReference::Tag("v1".parse().unwrap()));
    let pulled = here.through.get_manifest(&cx(), &app(), &tag).await.unwrap();
    assert_eq!((pulled.info.digest, registry.requests().len()), (old, before));
}

/// Garbage collection would remove the first one, because no index lists it yet.
#[tokio::test]
async fn no_platform_of_an_image_is_here_before_all_layers_are() {
    let there = There::default();
    let platforms = [b"amd64".as_slice(), b"arm64"].map(|layer| there.image("app", None, layer));
    let index = json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": platforms.iter().map(entry).collect::<Vec<_>>()});
    there.add("app", Some("v1"), &index);
    let (hold, held) = watch::channel(());
    let registry = there.start_holding(b"amd64", held).await;
    let here = schedule(&registry, vec![content("app")], |_| ());
    let layer = Digest::sha256(b"amd64").to_string();
    let look = async {
        while !registry.requests().iter().any(|request| request.ends_with(&layer)) {
            sleep(Duration::from_millis(5)).await;
        }
        for platform in platforms {
            assert!(
                here.memory.stat_manifest(&cx(), &app(), &platform.into()).await.is_err(),
                "{platform}"
            );
        }
        drop(hold);
    };
    let ((copied, failures), ()) = tokio::join!(here.copy(), look);
    assert_eq!((copied.images, failures), (1, Vec::new()));
}

#[tokio::test]
async fn a_local_push_overrides_the_upstream_tag_and_returns_a_warning() {
    let there = There::default();
    there.image("app", Some("v1"), b"theirs");
    let registry = there.start().await;
    let here = schedule(&registry, vec![content("app")], |registry| registry.on_demand = true);
    assert_eq!(here.copy().await.0.images, 1);
    let through: Arc<dyn Registry> = Arc::new(here.through);
    let client = SuiteClient::new(&through, "app");
    let own = client.push_image(1, &["v1"]).await;
    let warning = client.put(own.clone()).await.unwrap().warning.unwrap();
    assert!(warning.contains("v1 stays as pushed here"), "{warning}");
    assert_eq!(client.resolve("v1").await, Some(own.digest));
}
