//! The cost of rules for pulls: one signed and scanned image is pulled with and without them.

use std::{fs, path::Path};

use serde_json::{Value, json};
use zot_services::sigstore::{GITHUB, Signer, Sigstore};
use zot_tests::{
    content::{descriptor, media_type},
    digest_of,
};

use super::extensions::{install_scanner, pulls_in_turns, wait_for_scans};
use crate::{
    comparison::Bench,
    content::{BenchImage, BlobFamily},
    plan::KIB,
    session::Session,
};

const REPOSITORY: &str = "ruled";
const BUNDLE: &str = "application/vnd.dev.sigstore.bundle.v0.3+json";
const PROVENANCE: &str = "https://slsa.dev/provenance/v1";
const SOURCE: &str = "https://github.com/acme/app";
const JOB: &str = "https://github.com/acme/app/.github/workflows/release.yml@refs/heads/main";

/// Measures the program under test.
pub(super) fn run(bench: &mut Bench) -> anyhow::Result<()> {
    let Some(side) = bench.sides.iter().find(|side| side.is_us).cloned() else { return Ok(()) };
    let sigstore = Sigstore::default();
    let extensions = extensions(&bench.scratch, &sigstore)?;
    let all = json!({
        "vulnerabilities": { "refuseFrom": "critical" },
        "signedBy": [{ "issuer": GITHUB, "identity": JOB, "repository": SOURCE }],
        "provenance": [{ "source": SOURCE }],
    });
    let image = BenchImage::new(vec![BlobFamily::new(KIB).unique()], REPOSITORY);
    let mut servers = Vec::new();
    for (what, mut rules) in [("pulls without rules", json!({})), ("pulls with all rules", all)] {
        rules["anonymousPolicy"] = json!(["read", "create", "update"]);
        let http = json!({ "accessControl": { "repositories": { "**": rules } } });
        let settings = json!({ "http": http, "extensions": extensions });
        let server = side.clone().with(settings).start(&bench.scratch)?;
        server.session().put_image(REPOSITORY, "v1", &image)?;
        attest(&mut server.session(), &sigstore, &image)?;
        wait_for_scans(&server, 1)?;
        servers.push((what, server));
    }
    pulls_in_turns(bench, &side, &servers, REPOSITORY)
}

/// Returns the extensions that scan images and verify signatures, and writes their files.
fn extensions(directory: &Path, sigstore: &Sigstore) -> anyhow::Result<Value> {
    let root = directory.join("trusted_root.json");
    fs::write(&root, sigstore.trusted_root().to_string())?;
    Ok(json!({
        "search": { "cve": { "program": install_scanner(directory)? } },
        "trust": { "cosign": true, "trustedRoot": root },
    }))
}

/// Attaches signed provenance to the image.
fn attest(session: &mut Session, sigstore: &Sigstore, image: &BenchImage) -> anyhow::Result<()> {
    let digest = digest_of(&image.manifest);
    let statement = json!({
        "_type": "https://in-toto.io/Statement/v1",
        "subject": [{ "digest": { "sha256": digest.trim_start_matches("sha256:") } }],
        "predicateType": PROVENANCE,
        "predicate": { "buildDefinition": { "externalParameters": { "workflow": { "repository": SOURCE } } } },
    });
    let bundle = sigstore.bundle(Signer::new(GITHUB, JOB), &statement).to_string();
    session.put_bytes(REPOSITORY, bundle.as_bytes())?;
    session.put_bytes(REPOSITORY, b"{}")?;
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": media_type::MANIFEST,
        "artifactType": BUNDLE,
        "config": descriptor(media_type::EMPTY, b"{}"),
        "layers": [descriptor(BUNDLE, bundle.as_bytes())],
        "subject": descriptor(media_type::MANIFEST, &image.manifest),
        "annotations": { "dev.sigstore.bundle.predicateType": PROVENANCE },
    });
    let manifest = manifest.to_string().into_bytes();
    session.put_manifest(REPOSITORY, &digest_of(&manifest), &manifest)
}
