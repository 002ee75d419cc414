//! Signatures of an image in a registry, which may have many of them, or not be able to read them.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use zot_contract::{
    CallContext, DESCRIBED_REFERRERS_MAX, MemoryRegistry, Registry, RegistryCall, RegistryError,
    RegistryGate, RegistryMethod, Result,
    suite::{
        SuiteClient,
        content::{CONFIG, ManifestBuilder, describe},
    },
};

use super::*;

/// A registry that fails reads of blobs, if the test sets one.
#[derive(Debug, Default)]
struct Faulty {
    memory: MemoryRegistry,
    fault: Mutex<Option<fn() -> RegistryError>>,
    /// Whether no tag can be looked up, as in a cache while the upstream does not respond.
    has_no_tags: Mutex<bool>,
    /// Whether only an upstream has the content, which this one caches.
    is_elsewhere: Mutex<bool>,
    nothing: MemoryRegistry,
}

impl RegistryGate for Faulty {
    fn admit(&self, _: &CallContext, call: RegistryCall<'_>) -> Result<&dyn Registry> {
        if *self.has_no_tags.lock() && call.method == RegistryMethod::StatManifest {
            return Err(NO_ANSWER());
        }
        let reads_stored =
            matches!(call.method, RegistryMethod::DescribeImages | RegistryMethod::ListImages);
        if reads_stored && *self.is_elsewhere.lock() {
            return Ok(&self.nothing);
        }
        let is_read = call.method == RegistryMethod::ReadBlob;
        match *self.fault.lock() {
            Some(fault) if is_read => Err(fault()),
            _ => Ok(&self.memory),
        }
    }
}

/// An image in a registry that trusts a key.
struct Signing {
    registry: Arc<Faulty>,
    client: SuiteClient,
    image: Descriptor,
    key: KeyPair,
    trust: SignatureVerifier,
}

impl Signing {
    async fn new() -> Self {
        let registry = Arc::new(Faulty::default());
        let client = SuiteClient::new(&(registry.clone() as Arc<dyn Registry>), "app");
        let (document, key, trust) = (
            client.image(1).await,
            KeyPair::generate().unwrap(),
            SignatureVerifier::new(vec![SigningTool::Cosign, SigningTool::Notation]),
        );
        let image = document.descriptor();
        client.put(document.push(&["v1"])).await.unwrap();
        for blob in ["{}".to_owned(), payload(&image.digest)] {
            client.push_blob(blob).await;
        }
        trust.use_keys(&[trusted(TrustStore::Cosign, key.public_key_pem())]);
        Self { registry, client, image, key, trust }
    }

    /// A signature of the image as cosign stores it. It is none of the trusted key if it is a given
    /// `forgery`.
    fn layer(&self, forgery: Option<usize>) -> Descriptor {
        let text = payload(&self.image.digest);
        let signature = forgery.map_or_else(
            || self.key.sign(text.as_bytes()).unwrap(),
            |number| number.to_be_bytes().to_vec(),
        );
        let mut layer = describe(cosign::PAYLOAD, text.as_bytes());
        layer.annotations.insert(cosign::SIGNATURE.to_owned(), STANDARD.encode(signature));
        layer
    }

    /// A manifest that refers to the image, with a signature.
    fn referrer(&self, forgery: Option<usize>) -> ManifestBuilder {
        let signature = ManifestBuilder::image(&describe(CONFIG, b"{}"), &[self.layer(forgery)])
            .subject(&self.image);
        signature.artifact_type("application/vnd.dev.cosign.artifact.sig.v1+json")
    }

    async fn push(&self, document: &ManifestBuilder, tags: &[&str]) {
        self.client.put(document.push(tags)).await.unwrap();
    }

    /// Whether clients may pull the image from a repository that wants signatures.
    async fn is_signed(&self) -> Result<bool> {
        let SuiteClient { registry, cx, repository } = &self.client;
        let repository = SignedRepository { registry: &**registry, cx, name: repository };
        let (image, wanted) = (self.image.digest, WantedSigner::with_key());
        let signer = self.trust.find_signer(repository, image, None, &wanted).await?;
        Ok(signer.is_ok())
    }

    /// The signature in a manifest as people see it, and whether it could be read.
    async fn shown(
        &self,
        tool: SigningTool,
        manifest: &ManifestBuilder,
    ) -> (ImageSignature, Result<()>) {
        let SuiteClient { registry, cx, repository } = &self.client;
        let candidates = vec![(tool, manifest.descriptor().digest)];
        let (mut found, read) =
            self.trust.signatures(&**registry, cx, repository, self.image.digest, candidates).await;
        (found.pop().unwrap(), read)
    }
}

const NO_ANSWER: fn() -> RegistryError = || RegistryError::Unavailable {
    what: "storage",
    retry_after: Duration::ZERO,
    source: "no answer".into(),
};

#[tokio::test]
async fn a_damaged_signature_does_not_count_until_it_can_be_read() {
    let signing = Signing::new().await;
    signing.push(&signing.referrer(None), &[]).await;
    *signing.registry.fault.lock() = Some(|| RegistryError::internal("the file is damaged"));
    assert!(!signing.is_signed().await.unwrap());
    *signing.registry.fault.lock() = Some(NO_ANSWER);
    assert!(
        matches!(signing.is_signed().await, Err(RegistryError::Unavailable { .. })),
        "the signature may be good"
    );
    *signing.registry.fault.lock() = None;
    assert!(signing.is_signed().await.unwrap());
}

#[tokio::test]
async fn a_signature_counts_while_no_tag_can_be_looked_up() {
    let signing = Signing::new().await;
    *signing.registry.has_no_tags.lock() = true;
    assert!(
        matches!(signing.is_signed().await, Err(RegistryError::Unavailable { .. })),
        "there may be a signature under a tag"
    );
    signing.push(&signing.referrer(None), &[]).await;
    assert!(signing.is_signed().await.unwrap());
}

#[tokio::test]
async fn signatures_at_another_registry_count_for_an_image_on_its_way_from_there() {
    let mut signing = Signing::new().await;
    *signing.registry.is_elsewhere.lock() = true;
    assert!(!signing.is_signed().await.unwrap());
    let index = ManifestBuilder::index(std::slice::from_ref(&signing.image)).descriptor();
    signing.client.push_blob(payload(&index.digest)).await;
    let image = std::mem::replace(&mut signing.image, index);
    signing.push(&signing.referrer(None), &[]).await;
    assert!(signing.is_signed().await.unwrap());
    let SuiteClient { registry, cx, repository } = &signing.client;
    let is_signed = async |listed_by| {
        let repository = SignedRepository { registry: &**registry, cx, name: repository };
        let wanted = WantedSigner::with_key();
        let signer = signing.trust.find_signer(repository, image.digest, listed_by, &wanted).await;
        signer.unwrap().is_ok()
    };
    assert_eq!([is_signed(None).await, is_signed(Some(signing.image.digest)).await], [false, true]);
}

#[tokio::test]
async fn a_signature_that_is_pushed_after_the_first_question_counts() {
    let signing = Signing::new().await;
    let signature = signing.referrer(None);
    let (before, read) = signing.shown(SigningTool::Cosign, &signature).await;
    assert!(before.signed_by().is_none() && read.is_ok());
    signing.push(&signature, &[]).await;
    assert!(signing.shown(SigningTool::Cosign, &signature).await.0.signed_by().is_some());
}

#[tokio::test]
async fn the_newest_of_many_signatures_under_one_tag_counts() {
    let signing = Signing::new().await;
    let mut layers: Vec<Descriptor> = (0..60).map(|number| signing.layer(Some(number))).collect();
    layers.push(signing.layer(None));
    let tag = format!("{}.sig", signing.image.digest).replace(':', "-");
    signing.push(&ManifestBuilder::image(&describe(CONFIG, b"{}"), &layers), &[&tag]).await;
    // It is here, so that no upstream is asked for it.
    *signing.registry.has_no_tags.lock() = true;
    assert!(signing.is_signed().await.unwrap());
}

#[tokio::test]
async fn a_signature_counts_after_more_referrers_than_a_description_has() {
    let signing = Signing::new().await;
    let middle: Digest = format!("sha256:8{}", "0".repeat(63)).parse().unwrap();
    let signature = std::iter::repeat_with(|| signing.referrer(None))
        .find(|signature| signature.descriptor().digest > middle)
        .unwrap();
    let others = (0..).map(|number: u32| {
        ManifestBuilder::index(&[])
            .subject(&signing.image)
            .annotation("number", &number.to_string())
    });
    for other in
        others.filter(|other| other.descriptor().digest < middle).take(DESCRIBED_REFERRERS_MAX)
    {
        signing.push(&other, &[]).await;
    }
    signing.push(&signature, &[]).await;
    assert!(signing.is_signed().await.unwrap());
}

#[tokio::test]
async fn an_image_is_unsigned_only_when_all_its_signatures_were_verified() {
    let signing = Signing::new().await;
    for number in 0..60 {
        signing.push(&signing.referrer(Some(number)), &[]).await;
    }
    assert!(
        matches!(signing.is_signed().await, Err(RegistryError::Unavailable { .. })),
        "a request verifies some of them"
    );
    assert!(!signing.is_signed().await.unwrap(), "the next one verifies the rest");
    signing.push(&signing.referrer(None), &[]).await;
    assert!(signing.is_signed().await.unwrap());
}

#[tokio::test]
async fn a_verdict_says_when_a_certificate_becomes_valid() {
    let signing = Signing::new().await;
    let signers = Signers::new(|params| {
        params.not_before = rcgen::date_time_ymd(2100, 1, 1);
        params.not_after = rcgen::date_time_ymd(2101, 1, 1);
    });
    signing.trust.use_keys(&[trusted(TrustStore::Ca, signers.authority.clone())]);
    let envelope = signers.jws(&signing.image.digest, json!({}));
    let signature = ManifestBuilder::image(&describe(CONFIG, b"{}"), &[describe(JWS, &envelope)]);
    signing.client.push_blob(envelope).await;
    signing.push(&signature, &[]).await;
    let (shown, _) = signing.shown(SigningTool::Notation, &signature).await;
    assert_eq!(shown.signed_by(), None);
    let signer = shown.signer.unwrap();
    assert!(
        signer.is_valid_at(signer.from.unwrap()),
        "it counts then, although the verdict is remembered"
    );
}

#[tokio::test]
async fn provenance_of_buildkit_counts_if_its_index_is_signed() {
    let signing = Signing::new().await;
    let statement = json!({
        "_type": "https://in-toto.io/Statement/v0.1",
        "subject": [{ "name": "app", "digest": { "sha256": signing.image.digest.hex() } }],
        "predicateType": "https://slsa.dev/provenance/v0.2",
        "predicate": { "invocation": { "configSource": { "uri": "https://github.com/acme/app.git#refs/heads/main" } } },
    })
    .to_string();
    signing.client.push_blob(statement.clone()).await;
    let config = describe(CONFIG, b"{}");
    let layer = describe("application/vnd.in-toto+json", statement.as_bytes());
    let attestation = ManifestBuilder::image(&config, &[layer]);
    signing.push(&attestation, &[]).await;
    let mut entry = attestation.descriptor();
    entry.annotations = BTreeMap::from([
        ("vnd.docker.reference.type".to_owned(), "attestation-manifest".to_owned()),
        ("vnd.docker.reference.digest".to_owned(), signing.image.digest.to_string()),
    ]);
    let index = ManifestBuilder::index(&[signing.image.clone(), entry]);
    signing.push(&index, &["all"]).await;
    let sources = async |source: &str| {
        let wanted = WantedProvenance { builder: None, source: Some(source.to_owned()) };
        let wanted = WantedSigner { provenance: vec![wanted], ..WantedSigner::with_key() };
        let SuiteClient { registry, cx, repository } = &signing.client;
        let repository = SignedRepository { registry: &**registry, cx, name: repository };
        let found = signing.trust.find_signer(repository, signing.image.digest, None, &wanted);
        found.await.unwrap().ok().map(|signer| signer.provenance.unwrap().sources.clone())
    };
    let acme = "https://github.com/acme/*";
    assert_eq!(sources(acme).await, None, "anybody can write provenance");
    let text = payload(&index.descriptor().digest);
    signing.client.push_blob(text.clone()).await;
    let mut layer = describe(cosign::PAYLOAD, text.as_bytes());
    let signature = STANDARD.encode(signing.key.sign(text.as_bytes()).unwrap());
    layer.annotations.insert(cosign::SIGNATURE.to_owned(), signature);
    let signature = ManifestBuilder::image(&config, &[layer])
        .subject(&index.descriptor())
        .artifact_type("application/vnd.dev.cosign.artifact.sig.v1+json");
    signing.push(&signature, &[]).await;
    assert_eq!(sources(acme).await, Some(vec!["https://github.com/acme/app".to_owned()]));
    assert_eq!(sources("https://github.com/other/*").await, None);
}
