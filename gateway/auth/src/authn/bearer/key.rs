//! The public keys of token issuers, in PEM or as a JSON web key set (RFC 7517). Shared secrets are
//! not accepted.

use std::{
    collections::{BTreeMap, HashSet},
    fmt,
};

use aws_lc_rs::signature::{
    self as algorithms, ParsedPublicKey, RsaParameters, RsaPublicKeyComponents,
    VerificationAlgorithm,
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use serde::Deserialize;
use x509_parser::{
    pem::Pem,
    prelude::{FromDer as _, X509Certificate},
    public_key::PublicKey,
    x509::SubjectPublicKeyInfo,
};

use super::{KEYS_BYTES_MAX, KEYS_MAX, claims::now};

/// The smallest accepted RSA key. Smaller ones can be broken.
const RSA_BITS_MIN: usize = 2048;

/// The algorithms of RSA keys (RFC 7518 section 3.1).
const RSA: [(&str, &RsaParameters); 6] = [
    ("RS256", &algorithms::RSA_PKCS1_2048_8192_SHA256),
    ("RS384", &algorithms::RSA_PKCS1_2048_8192_SHA384),
    ("RS512", &algorithms::RSA_PKCS1_2048_8192_SHA512),
    ("PS256", &algorithms::RSA_PSS_2048_8192_SHA256),
    ("PS384", &algorithms::RSA_PSS_2048_8192_SHA384),
    ("PS512", &algorithms::RSA_PSS_2048_8192_SHA512),
];

/// The other types of keys: the identifier of the type or curve in a certificate, its name in JSON,
/// and its one algorithm.
const CURVES: [(&str, &str, &str, &dyn VerificationAlgorithm); 4] = [
    ("1.2.840.10045.3.1.7", "P-256", "ES256", &algorithms::ECDSA_P256_SHA256_FIXED),
    ("1.3.132.0.34", "P-384", "ES384", &algorithms::ECDSA_P384_SHA384_FIXED),
    ("1.3.132.0.35", "P-521", "ES512", &algorithms::ECDSA_P521_SHA512_FIXED),
    (ED25519, "Ed25519", "EdDSA", &algorithms::ED25519),
];

const ED25519: &str = "1.3.101.112";
const ELLIPTIC: &str = "1.2.840.10045.2.1";

/// A public key, with the algorithms that it may be used with.
pub(super) struct JwtVerificationKey {
    id: Option<String>,
    checks: Vec<(&'static str, ParsedPublicKey)>,
}

/// The keys of one issuer.
#[derive(Debug, Default)]
pub(crate) struct KeySet {
    keys: Vec<JwtVerificationKey>,
    /// The certificates, in DER, that may certify further keys.
    authorities: HashSet<Vec<u8>>,
}

/// A text has no usable keys.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidJwtKeys {
    /// It is neither PEM nor a JSON web key set.
    #[error("neither a certificate or public key in PEM nor a JSON web key set")]
    Unknown,
    /// A bundle has no certificate.
    #[error("no certificate in PEM")]
    NoCertificate,
    /// It is a private key. The registry only needs the public one.
    #[error("a private key: give its public key or certificate")]
    Private,
    /// A certificate or a public key is malformed.
    #[error("the {0} is malformed")]
    Malformed(&'static str),
    /// The key's type cannot sign tokens.
    #[error("the key is neither RSA, nor on one of the curves P-256, P-384, P-521 and Ed25519")]
    Type,
    /// The RSA key is too small to be safe.
    #[error("the RSA key has {0} bits, fewer than {RSA_BITS_MIN}")]
    Small(usize),
    /// The set has no usable key.
    #[error("the set has no public key that signs tokens")]
    Empty,
    /// The text is too large for keys.
    #[error("the keys exceed {KEYS_BYTES_MAX} bytes")]
    TooLarge,
    /// A name has several keys.
    #[error("an entry of the secret contains more than one key")]
    Several,
    /// The set has too many keys.
    #[error("the set has more than {KEYS_MAX} keys")]
    TooMany,
}

impl KeySet {
    fn of(keys: Vec<JwtVerificationKey>) -> Self {
        Self { keys, authorities: HashSet::new() }
    }

    /// Parses a bundle of certificates. Each may sign tokens itself, or certify a key that does.
    pub(super) fn parse_bundle(text: &[u8]) -> Result<Self, InvalidJwtKeys> {
        let (mut bundle, mut unusable) = (Self::default(), InvalidJwtKeys::NoCertificate);
        for block in Pem::iter_from_buffer(text) {
            let block = block.map_err(|_| InvalidJwtKeys::NoCertificate)?;
            if block.label != "CERTIFICATE" {
                continue;
            }
            // Old bundles have certificates with weak keys: one that is usable is enough.
            match JwtVerificationKey::of_certificate(&block.contents) {
                Ok(key) => {
                    bundle.keys.push(key);
                    bundle.authorities.insert(block.contents);
                }
                Err(error) => unusable = error,
            }
        }
        match bundle.keys.len() {
            0 => Err(unusable),
            1..=KEYS_MAX => Ok(bundle),
            _ => Err(InvalidJwtKeys::TooMany),
        }
    }

    /// The key of the first certificate of `chain`, if the set's certificates certify it now.
    pub(super) fn certified(&self, chain: &[Vec<u8>]) -> Option<JwtVerificationKey> {
        let first = chain.first().filter(|_| !self.authorities.is_empty())?;
        zot_trust::chains_to_trusted(chain, &self.authorities, now() as i64)
            .then(|| JwtVerificationKey::of_certificate(first).ok())?
    }

    /// Parses a certificate, a public key or a JSON web key set. Keys of a set that have other
    /// purposes are ignored.
    pub(crate) fn parse(text: &[u8]) -> Result<Self, InvalidJwtKeys> {
        if text.trim_ascii_start().first() == Some(&b'{') {
            Self::parse_json(text)
        } else {
            Self::parse_pem(text)
        }
    }

    /// Takes the first key of a file, as zot does. Further certificates may be the first one's
    /// chain, and their CAs issue no tokens.
    fn parse_pem(text: &[u8]) -> Result<Self, InvalidJwtKeys> {
        for block in Pem::iter_from_buffer(text) {
            let block = block.map_err(|_| InvalidJwtKeys::Unknown)?;
            let key = match block.label.as_str() {
                "CERTIFICATE" => JwtVerificationKey::of_certificate(&block.contents)?,
                "PUBLIC KEY" => {
                    let spki = SubjectPublicKeyInfo::from_der(&block.contents)
                        .map_err(|_| InvalidJwtKeys::Malformed("public key"))?;
                    JwtVerificationKey::of_spki(&spki.1)?
                }
                "RSA PUBLIC KEY" => JwtVerificationKey::rsa_der(&block.contents)?,
                label if label.ends_with("PRIVATE KEY") => return Err(InvalidJwtKeys::Private),
                _ => continue,
            };
            return Ok(Self::of(vec![key]));
        }
        Err(InvalidJwtKeys::Unknown)
    }

    fn parse_json(text: &[u8]) -> Result<Self, InvalidJwtKeys> {
        let set: JwkSet = serde_json::from_slice(text).map_err(|_| InvalidJwtKeys::Unknown)?;
        if set.keys.len() > KEYS_MAX {
            return Err(InvalidJwtKeys::TooMany);
        }
        let keys: Vec<JwtVerificationKey> =
            set.keys.iter().filter_map(|value| Jwk::deserialize(value).ok()?.key()).collect();
        if keys.is_empty() { Err(InvalidJwtKeys::Empty) } else { Ok(Self::of(keys)) }
    }

    /// Parses the text of an AWS secret: as zot has it, a JSON object with a name for each key (in
    /// PEM, or as a set of one); or the same as a file.
    pub(super) fn parse_named(text: &[u8]) -> Result<Self, InvalidJwtKeys> {
        let Ok(named) = serde_json::from_slice::<BTreeMap<String, String>>(text) else {
            return Self::parse(text);
        };
        if named.len() > KEYS_MAX {
            return Err(InvalidJwtKeys::TooMany);
        }
        let keys =
            named.into_iter().map(
                |(name, text)| match &mut Self::parse(text.as_bytes())?.keys[..] {
                    [key] => Ok(JwtVerificationKey {
                        id: Some(name),
                        checks: std::mem::take(&mut key.checks),
                    }),
                    _ => Err(InvalidJwtKeys::Several),
                },
            );
        let keys: Vec<JwtVerificationKey> = keys.collect::<Result<_, _>>()?;
        if keys.is_empty() { Err(InvalidJwtKeys::Empty) } else { Ok(Self::of(keys)) }
    }

    /// Whether the set has a key with this ID.
    pub(super) fn knows(&self, id: &str) -> bool {
        self.keys.iter().any(|key| key.id.as_deref() == Some(id))
    }

    /// The keys that may have signed a token which names the key `id`. Keys without an ID are
    /// always tried, and so is the only key of a set, because issuers give an ID in their tokens
    /// even if they publish the key in PEM, without one.
    pub(super) fn candidates(&self, id: Option<&str>) -> impl Iterator<Item = &JwtVerificationKey> {
        let known = id.filter(|id| self.knows(id));
        let only = self.keys.len() == 1;
        self.keys.iter().filter(move |key| match known {
            Some(id) => key.id.as_deref() == Some(id),
            None => only || id.is_none() || key.id.is_none(),
        })
    }
}

impl JwtVerificationKey {
    /// Checks a signature with one algorithm of the key.
    pub(super) fn verifies(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        self.checks
            .iter()
            .any(|(name, key)| *name == algorithm && key.verify_sig(message, signature).is_ok())
    }

    fn of_certificate(der: &[u8]) -> Result<Self, InvalidJwtKeys> {
        let (_, certificate) =
            X509Certificate::from_der(der).map_err(|_| InvalidJwtKeys::Malformed("certificate"))?;
        Self::of_spki(certificate.public_key())
    }

    fn of_spki(spki: &SubjectPublicKeyInfo<'_>) -> Result<Self, InvalidJwtKeys> {
        let kind = spki.algorithm.algorithm.to_id_string();
        let bytes = &spki.subject_public_key.data;
        if matches!(spki.parsed(), Ok(PublicKey::RSA(_))) {
            return Self::rsa_der(bytes);
        }
        let curve = match kind.as_str() {
            ELLIPTIC => spki
                .algorithm
                .parameters
                .as_ref()
                .and_then(|curve| curve.as_oid().ok())
                .map(|curve| curve.to_id_string()),
            _ => Some(kind),
        };
        let known = curve
            .and_then(|curve| CURVES.iter().find(|(oid, ..)| *oid == curve))
            .ok_or(InvalidJwtKeys::Type)?;
        Self::on_curve(known.2, known.3, bytes)
    }

    fn on_curve(
        name: &'static str,
        algorithm: &'static dyn VerificationAlgorithm,
        point: &[u8],
    ) -> Result<Self, InvalidJwtKeys> {
        let key = ParsedPublicKey::new(algorithm, point)
            .map_err(|_| InvalidJwtKeys::Malformed("public key"))?;
        Ok(Self { id: None, checks: vec![(name, key)] })
    }

    fn rsa_der(der: &[u8]) -> Result<Self, InvalidJwtKeys> {
        let (_, key) = x509_parser::public_key::RSAPublicKey::from_der(der)
            .map_err(|_| InvalidJwtKeys::Malformed("public key"))?;
        Self::rsa(key.modulus, key.exponent)
    }

    fn rsa(modulus: &[u8], exponent: &[u8]) -> Result<Self, InvalidJwtKeys> {
        let [n, e] = [modulus, exponent].map(without_leading_zeros);
        let bits = n.len() * 8 - n.first().map_or(0, |first| first.leading_zeros() as usize);
        if bits < RSA_BITS_MIN {
            return Err(InvalidJwtKeys::Small(bits));
        }
        let parts = RsaPublicKeyComponents { n, e };
        let check =
            |(name, algorithm)| parts.to_parsed_public_key(algorithm).map(|key| (name, key));
        let checks = RSA
            .into_iter()
            .map(check)
            .collect::<Result<_, _>>()
            .map_err(|_| InvalidJwtKeys::Malformed("public key"))?;
        Ok(Self { id: None, checks })
    }
}

fn without_leading_zeros(number: &[u8]) -> &[u8] {
    &number[number.iter().take_while(|byte| **byte == 0).count()..]
}

#[derive(Deserialize)]
struct JwkSet {
    keys: Vec<serde_json::Value>,
}

/// A key in JSON, with the members that are used here.
#[derive(Deserialize)]
struct Jwk {
    kty: String,
    kid: Option<String>,
    #[serde(rename = "use")]
    purpose: Option<String>,
    alg: Option<String>,
    crv: Option<String>,
    #[serde(default)]
    n: String,
    #[serde(default)]
    e: String,
    #[serde(default)]
    x: String,
    #[serde(default)]
    y: String,
}

impl Jwk {
    /// The key, if it can sign tokens.
    fn key(&self) -> Option<JwtVerificationKey> {
        if self.purpose.as_deref().is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let mut key = match self.kty.as_str() {
            "RSA" => JwtVerificationKey::rsa(&number(&self.n)?, &number(&self.e)?).ok()?,
            "EC" => {
                let [x, y] = [number(&self.x)?, number(&self.y)?];
                self.curve(&[&[4], &x[..], &y[..]].concat())?
            }
            "OKP" => self.curve(&number(&self.x)?)?,
            _ => return None,
        };
        if let Some(algorithm) = &self.alg {
            key.checks.retain(|(name, _)| name == algorithm);
        }
        key.id.clone_from(&self.kid);
        (!key.checks.is_empty()).then_some(key)
    }

    fn curve(&self, point: &[u8]) -> Option<JwtVerificationKey> {
        let curve = self.crv.as_deref()?;
        let (oid, _, name, algorithm) =
            CURVES.into_iter().find(|(_, known, ..)| *known == curve)?;
        let expected = if oid == ED25519 { "OKP" } else { "EC" };
        (self.kty == expected).then(|| JwtVerificationKey::on_curve(name, algorithm, point).ok())?
    }
}

fn number(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text).ok()
}

impl fmt::Debug for JwtVerificationKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let algorithms: Vec<_> = self.checks.iter().map(|(name, _)| name).collect();
        f.debug_struct("JwtVerificationKey")
            .field("id", &self.id)
            .field("algorithms", &algorithms)
            .finish()
    }
}
