//! Sigstore bundles, which hold a signature or an attestation.

use serde_json::{Value, json};
use zot_contract::{Catalog as _, Manifests as _, PageRequest};
use zot_oci::{Digest, ReferrerKind};

use super::{
    there::{INDEX, There, entry},
    *,
};

const BUNDLE: &str = "application/vnd.dev.sigstore.bundle.v0.3+json";
const ATTESTS: &str = "dev.sigstore.bundle.predicateType";
const SIGNED: &str = "https://sigstore.dev/cosign/sign/v1";
const PROVENANCE: &str = "https://slsa.dev/provenance/v1";
const EMPTY: &str = "application/vnd.oci.empty.v1+json";

/// How an upstream lists bundles.
#[derive(Debug, Clone, Copy)]
enum BundleListing {
    /// By the referrers API, with annotations.
    Complete,
    /// The same, and requests for their manifests fail.
    Unreadable,
    /// By the referrers API, without annotations.
    Bare,
    /// Under the fallback tag, with this artifact type and without annotations, as cosign 3 has
    /// done at ghcr.io.
    Tagged(Option<&'static str>),
}

/// Starts an upstream whose `app:v1` has bundles with these predicate types.
async fn with_bundles(attested: &[Option<&str>], listing: BundleListing) -> (Scripted, Digest) {
    let there = There::default();
    there.0.lock().lists_referrers = !matches!(listing, BundleListing::Tagged(_));
    let image = there.image("app", Some("v1"), b"a layer");
    let mut listed = Vec::new();
    for (number, attested) in attested.iter().enumerate() {
        let mut annotations = json!({"number": number.to_string()});
        if let Some(attested) = attested {
            annotations[ATTESTS] = Value::from(*attested);
        }
        let bundle = json!({
            "schemaVersion": 2, "mediaType": MANIFEST, "artifactType": BUNDLE, "annotations": annotations,
            "config": there.blob(b"{}"), "layers": [], "subject": entry(&image),
        });
        let mut entry = entry(&there.add("app", None, &bundle));
        if let BundleListing::Tagged(artifact_type) = listing {
            entry["artifactType"] = artifact_type.into();
        } else {
            entry["artifactType"] = BUNDLE.into();
            entry["annotations"] = annotations;
        }
        listed.push(entry);
    }
    let list = json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": listed});
    there.add("app", Some(&image.to_string().replace(':', "-")), &list);
    let is_unreadable = matches!(listing, BundleListing::Unreadable);
    let is_complete = is_unreadable || matches!(listing, BundleListing::Complete);
    let registry =
        Scripted::start(move |asked| match is_complete && asked.path.contains("/referrers/") {
            true => Answer::new(200).header("content-type", INDEX).body(list.to_string()),
            false if is_unreadable && asked.path.contains("/manifests/sha256:") => Answer::new(500),
            false => there.answer(asked),
        });
    (registry.await, image)
}

/// Whether `onlySigned` lets clients have an image with such bundles.
async fn is_served(attested: &[Option<&str>], listing: BundleListing) -> bool {
    let (registry, _) = with_bundles(attested, listing).await;
    let mut section = registry.section();
    section.registries[0].only_signed = true;
    let pulled =
        Here::before(&section).through.get_manifest(&cx(), &app(), &"v1".parse().unwrap()).await;
    assert!(
        matches!(
            pulled,
            Ok(_) | Err(RegistryError::NameUnknown { .. } | RegistryError::ManifestUnknown { .. })
        ),
        "{pulled:?}"
    );
    pulled.is_ok()
}

#[tokio::test]
async fn a_bundle_is_a_signature_if_it_says_so() {
    let tagged = [Some(BUNDLE), Some(EMPTY), None].map(BundleListing::Tagged);
    for listing in [BundleListing::Complete, BundleListing::Bare].into_iter().chain(tagged) {
        for (attested, expected) in [
            (&[Some(SIGNED)][..], true),
            (&[Some(PROVENANCE)][..], false),
            (&[Some(PROVENANCE), Some("https://spdx.dev/Document")][..], false),
            (&[Some(PROVENANCE), Some(SIGNED)][..], true),
            (&[None][..], true),
        ] {
            assert_eq!(is_served(attested, listing).await, expected, "{attested:?}, {listing:?}");
        }
    }
}

#[tokio::test]
async fn the_cache_lists_referrers_as_their_manifests_describe_them() {
    let listing = BundleListing::Tagged(Some(EMPTY));
    let (registry, image) = with_bundles(&[Some(PROVENANCE)], listing).await;
    let (here, page) = (Here::before(&registry.section()), PageRequest::first(10));
    for _ in 0..2 {
        let listed = here.through.list_referrers(&cx(), &app(), &image, &page).await.unwrap();
        let kinds: Vec<_> = listed.entries.iter().map(|entry| entry.referrer_kind()).collect();
        assert_eq!(kinds, [ReferrerKind::Attestation(PROVENANCE)]);
    }
    let requests = registry.requests();
    assert_eq!(requests.iter().filter(|it| it.contains("/manifests/sha256:")).count(), 1);
}

#[tokio::test]
async fn a_manifest_that_fails_hides_no_signature_and_passes_for_none() {
    for (readable, expected) in [(SIGNED, Some(2)), (PROVENANCE, None)] {
        let attested = [Some(readable), None];
        let (registry, image) = with_bundles(&attested, BundleListing::Unreadable).await;
        let (here, page) = (Here::before(&registry.section()), PageRequest::first(10));
        let listed = here.through.list_referrers(&cx(), &app(), &image, &page).await;
        assert_eq!(listed.ok().map(|listed| listed.entries.len()), expected, "{readable}");
    }
}
