//! Lets `tests/fuzz` verify generated signatures.

use std::collections::HashSet;

use zot_contract::TrustedKey;
use zot_oci::Digest;

use crate::{
    TrustedSigner,
    cosign::{BUNDLE, PAYLOAD},
    keyring::{SignatureKeyring, StoredSignature},
    notation::{COSE, JWS},
    timestamp::confirmed,
};

/// Reads a signature in each format. Returns the signers that are trusted.
pub fn signers(keys: &[TrustedKey], signature: &[u8], image: &Digest) -> Vec<TrustedSigner> {
    let keyring = SignatureKeyring::of(keys);
    assert_eq!(
        confirmed(signature, image.value(), &HashSet::new()),
        None,
        "no authority is trusted"
    );
    [PAYLOAD, BUNDLE, JWS, COSE]
        .into_iter()
        .filter_map(|format| {
            let stored = match format {
                PAYLOAD => StoredSignature::Payload(signature, "AAAA"),
                BUNDLE => StoredSignature::Bundle(signature),
                format => StoredSignature::Envelope(signature, format),
            };
            keyring.signer(&stored, image)
        })
        .collect()
}
