//! Sigstore bundles, which hold a signature or an attestation.

use serde_json::{Value, json};
use zot_contract::Manifests as _;

use super::{
    there::{INDEX, There, entry},
    *,
};

const BUNDLE: &str = "application/vnd.dev.sigstore.bundle.v0.3+json";
const ATTESTS: &str = "dev.sigstore.bundle.predicateType";
const SIGNED: &str = "https://sigstore.dev/cosign/sign/v1";
const PROVENANCE: &str = "https://slsa.dev/provenance/v1";

/// Whether `onlySigned` lets clients have an image with such bundles. The list of its referrers has
/// their annotations if `is_annotated`.
async fn is_served(attested: &[Option<&str>], is_annotated: bool) -> bool {
    let there = There::default();
    there.0.lock().lists_referrers = true;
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
        entry["artifactType"] = BUNDLE.into();
        entry["annotations"] = annotations;
        listed.push(entry);
    }
    let list = json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": listed}).to_string();
    let registry =
        Scripted::start(move |asked| match is_annotated && asked.path.contains("/referrers/") {
            true => Answer::new(200).header("content-type", INDEX).body(list.clone()),
            false => there.answer(asked),
        })
        .await;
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
    for is_annotated in [true, false] {
        for (attested, expected) in [
            (&[Some(SIGNED)][..], true),
            (&[Some(PROVENANCE)][..], false),
            (&[Some(PROVENANCE), Some("https://spdx.dev/Document")][..], false),
            (&[Some(PROVENANCE), Some(SIGNED)][..], true),
            (&[None][..], true),
        ] {
            assert_eq!(
                is_served(attested, is_annotated).await,
                expected,
                "{attested:?}, with annotations in the list: {is_annotated}"
            );
        }
    }
}
