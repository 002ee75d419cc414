//! Signs images without a key of one's own, as jobs at GitHub and others do with sigstore: an
//! authority, a log of its certificates, and either a transparency log or an authority of time
//! stamps. Everything has the form that the real services and cosign write.

mod der;
pub mod oracle;
mod signer;
mod time_stamp;

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use aws_lc_rs::digest::{SHA256, digest};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, CustomExtension, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PublicKeyData as _, SanType,
    SigningKey as _,
};
use serde_json::{Value, json};

use self::der::{OCTETS, inside, written};
pub use self::signer::{GITHUB, Signer};

/// How long a signer may use a certificate.
const VALID_FOR: Duration = Duration::from_secs(600);

/// The type of a signed statement.
const STATEMENT: &str = "application/vnd.in-toto+json";

/// How others learn when a signature was made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Witness {
    /// A public log notes it, as for public projects.
    Log,
    /// A Rekor v2 log notes it without a time, which a timestamp adds.
    TiledLog,
    /// An authority of time stamps confirms it, as for private projects at GitHub.
    TimeStamps,
}

/// A signing service with its own authorities and logs.
pub struct Sigstore {
    witness: Witness,
    root: Authority,
    /// Issues the certificates of signers.
    issuer: Authority,
    stamps: time_stamp::TimeStampAuthority,
    log: KeyPair,
    certificate_log: KeyPair,
}

struct Authority {
    certificate: Certificate,
    issuer: Issuer<'static, KeyPair>,
}

/// A certificate for some minutes, with its key.
struct SigningCertificate {
    certificate: Certificate,
    key: KeyPair,
}

impl Default for Sigstore {
    fn default() -> Self {
        Self::new(Witness::Log)
    }
}

impl Sigstore {
    /// A service with new keys.
    pub fn new(witness: Witness) -> Self {
        let key = || KeyPair::generate().expect("a key");
        let (root_key, root) = (key(), authority("root"));
        let certificate = root.self_signed(&root_key).expect("a certificate");
        let root = Authority { certificate, issuer: Issuer::new(root, root_key) };
        let (issuer_key, issuer) = (key(), authority("issuer"));
        let certificate = issuer.signed_by(&issuer_key, &root.issuer).expect("a certificate");
        let issuer = Authority { certificate, issuer: Issuer::new(issuer, issuer_key) };
        let stamps = time_stamp::TimeStampAuthority::below(&root.issuer);
        Self { witness, root, issuer, stamps, log: key(), certificate_log: key() }
    }

    /// The file `trusted_root.json` for this service.
    pub fn trusted_root(&self) -> Value {
        let from = json!({ "start": "2020-01-01T00:00:00.000Z" });
        let log = |url: &str, key: &KeyPair| {
            json!({
                "baseUrl": url,
                "hashAlgorithm": "SHA2_256",
                "publicKey": { "rawBytes": encoded(&key.subject_public_key_info()), "keyDetails": "PKIX_ECDSA_P256_SHA_256", "validFor": from },
                "logId": { "keyId": encoded(&id(key)) },
            })
        };
        let authority = |chain: [&Certificate; 2]| {
            let chain = chain.map(|certificate| json!({ "rawBytes": encoded(certificate.der()) }));
            json!({ "uri": "https://ca.test", "certChain": { "certificates": chain }, "validFor": from })
        };
        let (logs, certificate_logs) = match self.witness {
            Witness::Log | Witness::TiledLog => (
                vec![log("https://log.test", &self.log)],
                vec![log("https://ct.test", &self.certificate_log)],
            ),
            Witness::TimeStamps => Default::default(),
        };
        json!({
            "mediaType": "application/vnd.dev.sigstore.trustedroot+json;version=0.1",
            "tlogs": logs,
            "ctlogs": certificate_logs,
            "certificateAuthorities": [authority([&self.issuer.certificate, &self.root.certificate])],
            "timestampAuthorities": [authority([&self.stamps.certificate, &self.root.certificate])],
        })
    }

    /// Signs a statement, and returns a bundle of release 0.3.
    pub fn bundle(&self, signer: Signer<'_>, statement: &Value) -> Value {
        let payload = statement.to_string().into_bytes();
        let certified = self.certify(signer);
        let signature = certified.key.sign(&envelope_message(&payload)).expect("a signature");
        let envelope = envelope(&payload, &signature);
        let mut material = json!({
            "certificate": { "rawBytes": encoded(certified.certificate.der()) },
        });
        match self.witness {
            Witness::Log => {
                let logged = json!({ "signature": encoded(&signature), "verifier": encoded(certified.certificate.pem().as_bytes()) });
                let spec = json!({ "envelopeHash": hash(envelope.to_string().as_bytes()), "payloadHash": hash(&payload), "signatures": [logged] });
                let body = json!({ "apiVersion": "0.0.1", "kind": "dsse", "spec": spec });
                material["tlogEntries"] = json!([self.logged(&body)]);
            }
            Witness::TiledLog => {
                let verifier = json!({ "keyDetails": "PKIX_ECDSA_P256_SHA_256", "x509Certificate": material["certificate"] });
                let hash = digest(&SHA256, &envelope_message(&payload));
                let record = json!({
                    "data": { "algorithm": "SHA2_256", "digest": encoded(hash.as_ref()) },
                    "signature": { "content": encoded(&signature), "verifier": verifier },
                });
                let body = json!({ "apiVersion": "0.0.2", "kind": "hashedrekord", "spec": { "hashedRekordV002": record } });
                material["tlogEntries"] = json!([self.logged(&body)]);
            }
            Witness::TimeStamps => {}
        }
        if self.witness != Witness::Log {
            material["timestampVerificationData"] = self.timestamps(&signature, SystemTime::now());
        }
        json!({
            "mediaType": "application/vnd.dev.sigstore.bundle.v0.3+json",
            "verificationMaterial": material,
            "dsseEnvelope": envelope,
        })
    }

    /// Returns the `timestampVerificationData` of a bundle with a signature.
    pub fn timestamps(&self, signature: &[u8], time: SystemTime) -> Value {
        let stamp = json!({ "signedTimestamp": encoded(&self.stamps.stamp(signature, time)) });
        json!({ "rfc3161Timestamps": [stamp] })
    }

    /// Signs a statement for a `.att` tag, as Tekton Chains and cosign 2 do. Returns the envelope and
    /// the annotations of its layer.
    pub fn attestation(
        &self,
        signer: Signer<'_>,
        statement: &Value,
    ) -> (Vec<u8>, BTreeMap<String, String>) {
        let payload = statement.to_string().into_bytes();
        let certified = self.certify(signer);
        let signature = certified.key.sign(&envelope_message(&payload)).expect("a signature");
        let envelope = envelope(&payload, &signature).to_string().into_bytes();
        let pem = certified.certificate.pem();
        let (name, proof) = if self.witness == Witness::Log {
            let content = json!({ "hash": hash(&envelope), "payloadHash": hash(&payload) });
            let spec = json!({ "content": content, "publicKey": encoded(pem.as_bytes()) });
            let body = json!({ "apiVersion": "0.0.1", "kind": "intoto", "spec": spec });
            ("bundle", self.annotated_entry(&body))
        } else {
            let stamp = encoded(&self.stamps.stamp(&envelope, SystemTime::now()));
            ("rfc3161timestamp", json!({ "SignedRFC3161Timestamp": stamp }))
        };
        let annotations = BTreeMap::from([
            ("dev.cosignproject.cosign/signature".to_owned(), String::new()),
            ("dev.sigstore.cosign/certificate".to_owned(), pem),
            (format!("dev.sigstore.cosign/{name}"), proof.to_string()),
        ]);
        (envelope, annotations)
    }

    /// Signs a payload as cosign before release 3 does, and returns the annotations of its layer.
    pub fn annotations(&self, signer: Signer<'_>, payload: &[u8]) -> BTreeMap<String, String> {
        let certified = self.certify(signer);
        let signature = certified.key.sign(payload).expect("a signature");
        let pem = certified.certificate.pem();
        let signed = json!({ "content": encoded(&signature), "publicKey": { "content": encoded(pem.as_bytes()) } });
        let spec = json!({ "data": { "hash": hash(payload) }, "signature": signed });
        let body = json!({ "apiVersion": "0.0.1", "kind": "hashedrekord", "spec": spec });
        let entry = self.annotated_entry(&body);
        BTreeMap::from([
            ("dev.cosignproject.cosign/signature".to_owned(), encoded(&signature)),
            ("dev.sigstore.cosign/certificate".to_owned(), pem),
            ("dev.sigstore.cosign/bundle".to_owned(), entry.to_string()),
        ])
    }

    /// Logs an entry, and returns it as cosign's annotations have it.
    fn annotated_entry(&self, body: &Value) -> Value {
        let (body, time) = (encoded(body.to_string().as_bytes()), seconds());
        let (id, promise) = (hex(&id(&self.log)), self.promise(&body, time, 7));
        let logged = json!({ "body": body, "integratedTime": time, "logIndex": 7, "logID": id });
        json!({ "SignedEntryTimestamp": encoded(&promise), "Payload": logged })
    }

    /// Issues a certificate, which the log of certificates has signed before it was complete.
    fn certify(&self, signer: Signer<'_>) -> SigningCertificate {
        let identity = signer.identity;
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::default();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.serial_number = Some(seconds().into());
        params.not_before = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds() - 2);
        params.not_after = params.not_before + VALID_FOR;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning];
        let name: rcgen::string::Ia5String = identity.try_into().expect("an identity in ASCII");
        let is_address = identity.contains("://");
        params.subject_alt_names =
            vec![if is_address { SanType::URI(name) } else { SanType::Rfc822Name(name) }];
        params.custom_extensions = signer.extensions();
        let incomplete = params.signed_by(&key, &self.issuer.issuer).expect("a certificate");
        let signed = self.certificate_signature(inside(incomplete.der())[0]);
        let place = [1, 3, 6, 1, 4, 1, 11129, 2, 4, 2];
        params.custom_extensions.push(CustomExtension::from_oid_content(&place, signed));
        let certificate = params.signed_by(&key, &self.issuer.issuer).expect("a certificate");
        SigningCertificate { certificate, key }
    }

    /// The signature of the log of certificates (RFC 6962 section 3.2), as an extension has it.
    fn certificate_signature(&self, certificate: &[u8]) -> Vec<u8> {
        let time = (seconds() * 1000).to_be_bytes();
        let issuer = self.issuer.issuer.key().subject_public_key_info();
        let length = u32::try_from(certificate.len()).expect("a short certificate").to_be_bytes();
        let issuer = digest(&SHA256, &issuer);
        let message =
            [&[0, 0][..], &time, &[0, 1], issuer.as_ref(), &length[1..], certificate, &[0, 0]]
                .concat();
        let signature = self.certificate_log.sign(&message).expect("a signature");
        let with_length = |bytes: Vec<u8>| {
            let length = u16::try_from(bytes.len()).expect("a short signature").to_be_bytes();
            [&length[..], &bytes].concat()
        };
        // The last two zeros say that there are no extensions. 4 and 3 stand for SHA-256 and ECDSA.
        let id = id(&self.certificate_log);
        let signed = [&[0][..], &id, &time, &[0, 0], &[4, 3], &with_length(signature)].concat();
        written(OCTETS, &[&with_length(with_length(signed))])
    }

    /// Notes an entry in the log, as the second of three.
    fn logged(&self, body: &Value) -> Value {
        let kind = json!({ "kind": body["kind"], "version": body["apiVersion"] });
        let body = &body.to_string().into_bytes()[..];
        let origin = if self.witness == Witness::Log { "log.test - 1" } else { "log.test" };
        let node = |parts: &[&[u8]]| digest(&SHA256, &parts.concat()).as_ref().to_vec();
        let leaf = |entry: &[u8]| node(&[&[0], entry]);
        let (before, after) = (leaf(b"before"), leaf(b"after"));
        let root = node(&[&[1], &node(&[&[1], &before, &leaf(body)]), &after]);
        let text = format!("{origin}\n3\n{}\n", encoded(&root));
        let signature = self.log.sign(text.as_bytes()).expect("a signature");
        let signature = [&id(&self.log)[..4], &signature].concat();
        let checkpoint = format!("{text}\n\u{2014} log.test {}\n", encoded(&signature));
        let (encoded_body, time) = (encoded(body), seconds());
        let mut entry = json!({
            "logIndex": "1",
            "logId": { "keyId": encoded(&id(&self.log)) },
            "kindVersion": kind,
            "inclusionProof": {
                "logIndex": "1",
                "rootHash": encoded(&root),
                "treeSize": "3",
                "hashes": [encoded(&before), encoded(&after)],
                "checkpoint": { "envelope": checkpoint },
            },
            "canonicalizedBody": encoded_body,
        });
        if self.witness == Witness::Log {
            // Rekor v1 counts the entries of its earlier trees too.
            let promise = encoded(&self.promise(&encoded_body, time, 1001));
            entry["logIndex"] = json!("1001");
            entry["integratedTime"] = json!(time.to_string());
            entry["inclusionPromise"] = json!({ "signedEntryTimestamp": promise });
        }
        entry
    }

    /// The log's signature of an entry with its time.
    fn promise(&self, body: &str, time: u64, index: u64) -> Vec<u8> {
        // Keys are in order, as in canonical JSON.
        let entry = json!({ "body": body, "integratedTime": time, "logID": hex(&id(&self.log)), "logIndex": index });
        self.log.sign(entry.to_string().as_bytes()).expect("a signature")
    }
}

fn authority(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

fn envelope(payload: &[u8], signature: &[u8]) -> Value {
    json!({
        "payload": encoded(payload),
        "payloadType": STATEMENT,
        "signatures": [{ "sig": encoded(signature) }],
    })
}

/// The bytes that the signature of a statement covers.
fn envelope_message(payload: &[u8]) -> Vec<u8> {
    let start = format!("DSSEv1 {} {STATEMENT} {} ", STATEMENT.len(), payload.len());
    [start.as_bytes(), payload].concat()
}

/// The identifier of a log: the hash of its key.
fn id(key: &KeyPair) -> Vec<u8> {
    digest(&SHA256, &key.subject_public_key_info()).as_ref().to_vec()
}

fn hash(bytes: &[u8]) -> Value {
    json!({ "algorithm": "sha256", "value": hex(digest(&SHA256, bytes).as_ref()) })
}

fn encoded(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs())
}
