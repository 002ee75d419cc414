//! Copies of signatures, and of signed images only.

use serde_json::json;
use zot_contract::{Manifests as _, RegistryError};
use zot_oci::Digest;

use super::{
    Here, app,
    copying::{NOTATION, content, schedule},
    cx,
    there::{INDEX, There, entry},
};

#[tokio::test]
async fn signatures_under_cosigns_tags_can_be_left_out() {
    let there = There::default();
    let image = there.image("app", Some("v1"), b"an image");
    let signature = there.signature("app", &image);
    let registry = there.start().await;
    for are_copied in [true, false] {
        let here = schedule(&registry, vec![content("app")], |registry| {
            registry.sync_legacy_cosign_tags = are_copied
        });
        here.copy().await;
        assert!(here.tagged("app", "v1").await.is_some());
        assert_eq!(here.tagged("app", &signature).await.is_some(), are_copied);
    }
}

/// oc-mirror and others name images by the digest that they were asked for, which may be that of an
/// index.
#[tokio::test]
async fn an_image_whose_tag_is_a_digest_is_copied_and_needs_a_signature_like_any_other() {
    let there = There::default();
    there.0.lock().lists_referrers = true;
    let own = there.image("app", None, b"own");
    let tags =
        [own, Digest::sha256(b"an index")].map(|digest| digest.to_string().replace(':', "-"));
    for tag in &tags {
        there.image("app", Some(tag), b"own");
    }
    let disguised = there.signature("app", &own);
    there.image("app", Some(&disguised), b"an image without a signature");
    let registry = there.start().await;
    let here = schedule(&registry, vec![content("app")], |_| ());
    assert_eq!(here.copy().await.0.images, 2);
    assert!(
        here.tagged("app", &tags[0]).await.is_some()
            && here.tagged("app", &tags[1]).await.is_some()
    );

    let here = schedule(&registry, vec![content("app")], |registry| registry.only_signed = true);
    assert_eq!(here.copy().await.0.unsigned, 2);
    let mut section = registry.section();
    section.registries[0].only_signed = true;
    let here = Here::before(&section);
    for tag in tags.iter().chain([&disguised]) {
        assert!(
            here.through.get_manifest(&cx(), &app(), &tag.parse().unwrap()).await.is_err(),
            "{tag}"
        );
    }
}

#[tokio::test]
async fn only_signed_images_are_copied_and_served_if_the_configuration_says_so() {
    let there = There::default();
    there.0.lock().lists_referrers = true;
    let signed = there.image("app", None, b"signed");
    let index = there.add(
        "app",
        Some("index"),
        &json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": [entry(&signed)]}),
    );
    there.referrer("app", &index, NOTATION);
    let by_tag = there.image("app", Some("by-tag"), b"signed by tag");
    there.signature("app", &by_tag);
    let unsigned = there.image("app", Some("unsigned"), b"unsigned");
    there.referrer("app", &unsigned, "application/spdx+json");
    let registry = there.start().await;
    let here = schedule(&registry, vec![content("app")], |registry| registry.only_signed = true);
    let (copied, failures) = here.copy().await;
    assert_eq!((copied.images, copied.unsigned, failures), (2, 1, Vec::new()));
    assert!(here.tagged("app", "unsigned").await.is_none());

    let mut section = registry.section();
    section.registries[0].only_signed = true;
    let here = Here::before(&section);
    let pull = async |reference: &str| {
        here.through.get_manifest(&cx(), &app(), &reference.parse().unwrap()).await
    };
    assert!(matches!(
        pull("unsigned").await,
        Err(RegistryError::NameUnknown { .. } | RegistryError::ManifestUnknown { .. })
    ));
    assert!(
        pull(&signed.to_string()).await.is_err(),
        "without its index it is not known to be signed"
    );
    for reference in ["by-tag", "index", &signed.to_string()] {
        pull(reference).await.unwrap();
    }
}
