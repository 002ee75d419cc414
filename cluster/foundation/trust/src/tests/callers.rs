//! Rules about keyless signers are checked against the certificate, which a job cannot forge.

use zot_services::sigstore::{GITHUB, Signer, Sigstore};

use super::{
    keyless::{keyring, signer, statement},
    *,
};

const ACME: &str = "https://github.com/acme/*";
const APP: &str = "https://github.com/acme/app";
const STRANGER: &str = "https://github.com/stranger/app";
const REUSABLE: &str = "https://github.com/acme/workflows/.github/workflows/build.yml@refs/tags/v1";
const OWN: &str = "https://github.com/acme/app/.github/workflows/test.yml@refs/heads/main";
const GENERATOR: &str = "https://github.com/slsa-framework/slsa-github-generator/.github/workflows";

fn verified(who: Signer<'_>, kind: &str, predicate: &serde_json::Value) -> TrustedSigner {
    let service = Sigstore::default();
    signer(&keyring(&service), &service.bundle(who, &statement(kind, predicate))).unwrap()
}

fn signed(who: Signer<'_>) -> TrustedSigner {
    verified(who, statement::IS_SIGNED, &json!({}))
}

fn attested(who: Signer<'_>, builder: &str, source: &str) -> TrustedSigner {
    let predicate = json!({
        "buildDefinition": { "externalParameters": { "workflow": { "repository": source } } },
        "runDetails": { "builder": { "id": builder } },
    });
    verified(who, "https://slsa.dev/provenance/v1", &predicate)
}

fn entry(issuer: &str, identity: &str) -> KeylessSigner {
    let (issuer, identity) = (issuer.to_owned(), identity.to_owned());
    KeylessSigner { issuer, identity, ..KeylessSigner::default() }
}

fn rule(signer: KeylessSigner) -> WantedSigner {
    WantedSigner { keyless: vec![signer], ..WantedSigner::with_key() }
}

fn with_provenance(signer: KeylessSigner, builder: Option<&str>, source: &str) -> WantedSigner {
    let (builder, source) = (builder.map(str::to_owned), Some(source.to_owned()));
    WantedSigner { provenance: vec![WantedProvenance { builder, source }], ..rule(signer) }
}

#[test]
fn only_named_signers_and_wanted_provenance_make_an_image_good() {
    let job = Signer::new(GITHUB, OWN);
    let (signed, built, other) =
        (signed(job), attested(job, OWN, APP), "https://github.com/other/*");
    let acme = || entry(GITHUB, ACME);
    assert!(rule(acme()).check(&signed).is_ok() && rule(acme()).check(&built).is_ok());
    assert!(rule(entry("https://gitlab.com", ACME)).check(&signed).is_err());
    assert!(rule(entry(GITHUB, other)).check(&signed).is_err());
    assert!(WantedSigner::with_key().check(&signed).is_err(), "anybody can sign without a key");
    assert!(with_provenance(acme(), None, ACME).check(&built).is_ok());
    assert!(with_provenance(acme(), None, ACME).check(&signed).is_err(), "it names no source");
    assert!(with_provenance(acme(), None, other).check(&built).is_err());
}

#[test]
fn owner_and_repository_refuse_a_stranger_who_calls_a_reusable_workflow() {
    let text = |text: &str| Some(text.to_owned());
    let any = entry(GITHUB, ACME);
    let of_owner = KeylessSigner { owner: text("https://github.com/ACME"), ..any.clone() };
    let of_repository = KeylessSigner { repository: text(APP), ..any.clone() };
    let of_ref = |name: &str| KeylessSigner { git_ref: text(name), ..any.clone() };
    let workflow = Signer::new(GITHUB, REUSABLE);
    for workflow in [workflow, workflow.legacy()] {
        for (entry, caller, expected) in [
            (&any, STRANGER, true),
            (&of_owner, APP, true),
            (&of_owner, STRANGER, false),
            (&of_owner, "https://github.com/acme-evil/app", false),
            (&of_repository, APP, true),
            (&of_repository, "https://github.com/acme/other", false),
            (&of_ref("refs/heads/main"), APP, true),
            // That is the ref of the called workflow.
            (&of_ref("refs/tags/v*"), APP, false),
        ] {
            let checked = rule(entry.clone()).check(&signed(workflow.called_by(caller)));
            assert_eq!(checked.is_ok(), expected, "{entry:?} {caller}");
        }
    }
    let (issuer, address) = ("https://accounts.google.com", "ann@example.com");
    let of_owner = KeylessSigner { owner: of_owner.owner, ..entry(issuer, address) };
    let person = signed(Signer::new(issuer, address));
    assert!(rule(of_owner).check(&person).is_err(), "the certificate names no owner");
}

#[test]
fn provenance_counts_only_if_the_certificate_confirms_it() {
    let wanted =
        with_provenance(entry(GITHUB, ACME), Some("https://github.com/acme/workflows/*"), ACME);
    let workflow = Signer::new(GITHUB, REUSABLE);
    for workflow in [workflow, workflow.legacy()] {
        assert_eq!(wanted.check(&attested(workflow.called_by(APP), REUSABLE, APP)), Ok(()));
        let of_fork = attested(workflow.called_by(APP), REUSABLE, STRANGER);
        assert_eq!(wanted.check(&of_fork), Err(SignatureRejection::Untrusted));
    }
    for forger in [workflow.called_by(STRANGER), Signer::new(GITHUB, OWN)] {
        let checked = wanted.check(&attested(forger, REUSABLE, APP));
        assert!(matches!(checked, Err(SignatureRejection::OtherOrigin(_))), "{forger:?}");
        assert!(wanted.of_index().check(&signed(forger)).is_err(), "{forger:?}");
    }
    assert_eq!(wanted.of_index().check(&signed(workflow.called_by(APP))), Ok(()));
}

#[test]
fn provenance_of_shared_builders_and_of_signers_without_a_repository_counts() {
    let generator = format!("{GENERATOR}/generator_container_slsa3.yml@refs/tags/v2.1.0");
    let delegator = format!("{GENERATOR}/delegator_generic_slsa3.yml@refs/tags/v2.1.0");
    for (issuer, identity, builder) in [
        (GITHUB, generator.as_str(), generator.as_str()),
        (GITHUB, &delegator, REUSABLE),
        (GITHUB, REUSABLE, "https://github.com/acme/workflows/.github/workflows/build.yml"),
        (GITHUB, OWN, "https://github.com/actions/runner/github-hosted"),
        (GITHUB, OWN, "https://github.com/acme/app/actions/runs/7"),
        ("https://accounts.google.com", "chains@example.com", "https://tekton.dev/chains/v2"),
    ] {
        let wanted = with_provenance(entry(issuer, identity), Some(builder), APP);
        let job = Signer::new(issuer, identity);
        assert_eq!(wanted.check(&attested(job.called_by(APP), builder, APP)), Ok(()), "{builder}");
        let forged = wanted.check(&attested(job.called_by(STRANGER), builder, APP));
        assert_eq!(forged.is_err(), issuer == GITHUB, "{builder}");
    }
}
