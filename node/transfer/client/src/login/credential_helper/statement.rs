//! Signed assertions of this registry's identity (`signingFile`), as JSON Web Tokens.

use std::path::{Path, PathBuf};

use aws_lc_rs::{
    rand::SystemRandom,
    signature::{
        ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED_SIGNING,
        ECDSA_P521_SHA512_FIXED_SIGNING, EcdsaKeyPair, EcdsaSigningAlgorithm,
    },
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, AlgorithmFamily, EncodingKey, Header};
use rustls::pki_types::{PrivateKeyDer, pem::PemObject as _};
use serde::Deserialize;
use serde_json::{Value, json};
use zot_config::plain_json;

use crate::error::PeerError;

/// The algorithms with elliptic curves. The library for tokens has no ES512, and reads keys in PKCS
/// #8 only, which `openssl ecparam -genkey` does not write.
const CURVES: [(&str, &EcdsaSigningAlgorithm); 3] = [
    ("ES256", &ECDSA_P256_SHA256_FIXED_SIGNING),
    ("ES384", &ECDSA_P384_SHA384_FIXED_SIGNING),
    ("ES512", &ECDSA_P521_SHA512_FIXED_SIGNING),
];

/// The file that `signingFile` names. Its keys are zot's.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct OAuth2SigningFile {
    private_key_file: PathBuf,
    algorithm: String,
    #[serde(default)]
    key_id: String,
    #[serde(default)]
    issuer: String,
    #[serde(default)]
    subject: String,
    #[serde(default)]
    audience: String,
}

/// Signs `claims` as `file` says, which may replace the issuer, the subject and the audience.
pub(super) async fn sign(file: &Path, mut claims: Value) -> Result<String, PeerError> {
    let wrong = |reason: String| PeerError::failed(format!("`{}`: {reason}", file.display()));
    // An error of serde may quote a wrong value.
    let signing: OAuth2SigningFile = serde_json::from_slice(&plain_json(read(file).await?.as_bytes())).map_err(|error| {
        wrong(format!("expected `privateKeyFile` and `algorithm`, such as RS256, and line {} has something else", error.line()))
    })?;
    for (name, value) in
        [("iss", &signing.issuer), ("sub", &signing.subject), ("aud", &signing.audience)]
    {
        if !value.is_empty() {
            claims[name] = value.as_str().into();
        }
    }
    let key = read(&signing.private_key_file).await?;
    let key_id = Some(signing.key_id).filter(|id| !id.is_empty());
    let no_key = || {
        wrong(format!(
            "`{}` has no PEM-encoded private key for {}",
            signing.private_key_file.display(),
            signing.algorithm
        ))
    };
    if let Some((name, algorithm)) = CURVES.iter().find(|(name, _)| *name == signing.algorithm) {
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|_| no_key())?;
        let key = EcdsaKeyPair::from_private_key_der(algorithm, key.secret_der())
            .map_err(|_| no_key())?;
        return sign_with_curve(name, key_id, &claims, &key);
    }
    let algorithm: Option<Algorithm> = signing.algorithm.parse().ok();
    let parse = match algorithm.map(Algorithm::family) {
        Some(AlgorithmFamily::Rsa) => EncodingKey::from_rsa_pem,
        Some(AlgorithmFamily::Ed) => EncodingKey::from_ed_pem,
        _ => {
            return Err(wrong(
                "`algorithm` must be one with a private key, such as RS256 or ES256".to_owned(),
            ));
        }
    };
    let key = parse(key.as_bytes()).map_err(|_| no_key())?;
    let header = Header { kid: key_id, ..Header::new(algorithm.unwrap_or_default()) };
    jsonwebtoken::encode(&header, &claims, &key).map_err(PeerError::failed)
}

fn sign_with_curve(
    name: &str,
    key_id: Option<String>,
    claims: &Value,
    key: &EcdsaKeyPair,
) -> Result<String, PeerError> {
    let mut header = json!({"typ": "JWT", "alg": name});
    if let Some(id) = key_id {
        header["kid"] = id.into();
    }
    let signed = [&header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let signature = key.sign(&SystemRandom::new(), signed.as_bytes()).map_err(PeerError::failed)?;
    Ok(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)))
}

/// Returns the text of a small file, without the end of its last line.
pub(super) async fn read(file: &Path) -> Result<String, PeerError> {
    let text = tokio::fs::read_to_string(file).await;
    text.map(|text| text.trim().to_owned())
        .map_err(|error| PeerError::failed(format!("`{}` cannot be read: {error}", file.display())))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use aws_lc_rs::signature::{
        ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, ECDSA_P521_SHA512_FIXED,
        EcdsaVerificationAlgorithm, KeyPair as _, UnparsedPublicKey,
    };

    use super::*;

    /// Signs with a key, and returns the token or the reason why there is none.
    async fn signed(key: &str, algorithm: &str) -> Result<String, String> {
        let directory = tempfile::tempdir().unwrap();
        let (key_file, file) =
            (directory.path().join("key.pem"), directory.path().join("signing.json"));
        fs::write(&key_file, key).unwrap();
        fs::write(&file, json!({"privateKeyFile": key_file, "algorithm": algorithm, "keyId": "one", "issuer": "cache"}).to_string())
            .unwrap();
        let claims = json!({"iss": "zot", "sub": "zot"});
        sign(&file, claims)
            .await
            .map_err(|failure| zot_runtime::telemetry::chain(&failure).to_string())
    }

    fn decoded(token: &str, part: usize) -> Vec<u8> {
        URL_SAFE_NO_PAD.decode(token.split('.').nth(part).unwrap()).unwrap()
    }

    /// Writes a key as `openssl ecparam -genkey` does: the curve, then the key in the form of
    /// RFC 5915.
    fn as_openssl_writes(
        algorithm: &'static EcdsaSigningAlgorithm,
        curve: &[u8],
    ) -> (EcdsaKeyPair, String) {
        use aws_lc_rs::encoding::{AsDer as _, EcPrivateKeyRfc5915Der};
        use base64::engine::general_purpose::STANDARD;
        let pair = EcdsaKeyPair::generate(algorithm).unwrap();
        let key: EcPrivateKeyRfc5915Der<'_> = pair.private_key().as_der().unwrap();
        let block = |name: &str, der: &[u8]| {
            let text = STANDARD.encode(der);
            let lines: Vec<&str> =
                text.as_bytes().chunks(64).map(|line| std::str::from_utf8(line).unwrap()).collect();
            format!("-----BEGIN {name}-----\n{}\n-----END {name}-----\n", lines.join("\n"))
        };
        let text = block("EC PARAMETERS", curve) + &block("EC PRIVATE KEY", key.as_ref());
        (pair, text)
    }

    #[tokio::test]
    async fn keys_of_all_curves_sign_in_the_form_in_which_openssl_writes_them() {
        let verify: [&EcdsaVerificationAlgorithm; 3] =
            [&ECDSA_P256_SHA256_FIXED, &ECDSA_P384_SHA384_FIXED, &ECDSA_P521_SHA512_FIXED];
        let curves: [&[u8]; 3] = [
            b"\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07",
            b"\x06\x05\x2b\x81\x04\x00\x22",
            b"\x06\x05\x2b\x81\x04\x00\x23",
        ];
        for (((name, algorithm), verify), curve) in CURVES.into_iter().zip(verify).zip(curves) {
            let (pair, text) = as_openssl_writes(algorithm, curve);
            let token = signed(&text, name).await.unwrap();
            let header: Value = serde_json::from_slice(&decoded(&token, 0)).unwrap();
            assert_eq!(header, json!({"typ": "JWT", "alg": name, "kid": "one"}));
            assert_eq!(
                serde_json::from_slice::<Value>(&decoded(&token, 1)).unwrap(),
                json!({"iss": "cache", "sub": "zot"})
            );
            let (content, _) = token.rsplit_once('.').unwrap();
            UnparsedPublicKey::new(verify, pair.public_key())
                .verify(content.as_bytes(), &decoded(&token, 2))
                .unwrap();
            let wrong = signed(&text, "RS256").await.unwrap_err();
            assert!(wrong.contains("has no PEM-encoded private key for RS256"), "{wrong}");
        }
    }

    #[tokio::test]
    async fn other_keys_sign_too_and_what_cannot_sign_is_named() {
        let key = |algorithm| rcgen::KeyPair::generate_for(algorithm).unwrap().serialize_pem();
        for (algorithm, key) in [
            ("RS512", key(&rcgen::PKCS_RSA_SHA256)),
            ("PS256", key(&rcgen::PKCS_RSA_SHA256)),
            ("EdDSA", key(&rcgen::PKCS_ED25519)),
        ] {
            let token = signed(&key, algorithm).await.unwrap();
            assert_eq!(
                serde_json::from_slice::<Value>(&decoded(&token, 0)).unwrap()["alg"],
                algorithm
            );
        }
        let curve = key(&rcgen::PKCS_ECDSA_P256_SHA256);
        for (algorithm, expected) in [
            ("ES384", "for ES384"),
            ("HS256", "such as RS256 or ES256"),
            ("none", "such as RS256 or ES256"),
        ] {
            let wrong = signed(&curve, algorithm).await.unwrap_err();
            assert!(wrong.contains(expected), "{wrong}");
        }
        assert!(signed(&curve, "ES256").await.is_ok(), "PKCS #8 works too");
    }
}
