//! Verifies that a signature is in a transparency log (Sigstore's Rekor, v1 and v2).
//!
//! The log signs either the entry itself, with its time, or the root of a Merkle tree (RFC 6962)
//! that includes the entry.

use aws_lc_rs::digest::{Algorithm, SHA256, SHA384, SHA512, digest};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::Value;
use x509_parser::pem::Pem;

use super::{
    KeylessError, SignedMessage, SigningMaterial,
    material::{InclusionProof, LogEntry},
    trusted_log::TrustedLog,
};

/// The maximum number of signatures of a root that are tried. Witnesses of the log sign it too.
const ROOT_SIGNATURES_MAX: usize = 16;

/// The line that separates the text of a signed root from its signatures, and their beginning.
const SEPARATOR: &str = "\n\n";
const SIGNATURE: &str = "\u{2014} ";

/// The first byte of what is hashed for an entry, and for two hashes.
const LEAF: u8 = 0;
const NODE: u8 = 1;

/// Verifies that `log` has an entry for a signature. Every proof that is present must hold. Returns
/// the time of the entry if the log has signed it, which Rekor v2 does not.
pub(super) fn verify(
    entry: &LogEntry,
    log: &TrustedLog,
    material: &SigningMaterial,
    signed: &SignedMessage<'_>,
) -> Result<Option<i64>, KeylessError> {
    let problem = match (&entry.proof, &entry.promise) {
        _ if entry.log_index.0 < 0 => "has a negative index",
        _ if !records(&entry.body.0, &material.certificate, signed) => {
            "is for another signature, or of an unsupported kind"
        }
        (None, promise) if material.needs_inclusion_proof || promise.is_none() => {
            "has no inclusion proof"
        }
        (Some(proof), _) if !is_included(entry, proof, log) => "has an invalid inclusion proof",
        (_, Some(_)) if !is_promised(entry, log) => "has an invalid signed entry timestamp",
        (_, promise) => return Ok(promise.as_ref().map(|_| entry.integrated_time.0)),
    };
    Err(KeylessError::LogEntry(problem))
}

/// Whether the log has signed the entry with its time.
fn is_promised(entry: &LogEntry, log: &TrustedLog) -> bool {
    let Some(promise) = &entry.promise else { return false };
    // Canonical JSON: keys in order, and no space.
    let body = STANDARD.encode(&entry.body.0);
    let (time, index) = (entry.integrated_time.0, entry.log_index.0);
    let id = hex::encode(&entry.log_id.key_id.0);
    let message =
        format!(r#"{{"body":"{body}","integratedTime":{time},"logID":"{id}","logIndex":{index}}}"#);
    log.key.verifies(message.as_bytes(), &promise.signed_entry_timestamp.0)
}

/// Whether the entry leads to a root that the log has signed.
fn is_included(entry: &LogEntry, proof: &InclusionProof, log: &TrustedLog) -> bool {
    let Some((text, signatures)) = proof.checkpoint.envelope.split_once(SEPARATOR) else {
        return false;
    };
    // The name of the log, the number of entries, and the root. Other lines may follow.
    let mut lines = text.lines();
    // Rekor v1 appends the ID of its tree to its name.
    let origin = lines.next().unwrap_or_default();
    let names = [origin, origin.split_once(" - ").map_or(origin, |(name, _)| name)];
    let (size, root) = (lines.next(), lines.next().and_then(|root| STANDARD.decode(root).ok()));
    let signed = format!("{text}\n");
    let is_signed = signatures.lines().take(ROOT_SIGNATURES_MAX).any(|line| {
        let signature = line.strip_prefix(SIGNATURE).and_then(|line| line.rsplit_once(' '));
        let signature = signature.filter(|(name, _)| names.contains(name));
        let signature = signature.and_then(|(_, signature)| STANDARD.decode(signature).ok());
        // The first four bytes say which key signed.
        let signature = signature.as_deref().and_then(|signature| signature.split_at_checked(4));
        signature.is_some_and(|(hint, signature)| {
            log.has_key_hint(hint) && log.key.verifies(signed.as_bytes(), signature)
        })
    });
    let (Ok(index), Ok(tree_size)) =
        (u64::try_from(proof.log_index.0), u64::try_from(proof.tree_size.0))
    else {
        return false;
    };
    let hashes: Vec<&[u8]> = proof.hashes.iter().map(|hash| &hash.0[..]).collect();
    is_signed
        && size.and_then(|size| size.parse().ok()) == Some(tree_size)
        && root.is_some_and(|root| leads_to(&entry.body.0, (index, tree_size), &hashes, &root))
}

/// Whether an entry with this index in a tree of this size leads to its root over these hashes
/// (RFC 9162 section 2.1.3.2).
fn leads_to(entry: &[u8], (index, size): (u64, u64), hashes: &[&[u8]], root: &[u8]) -> bool {
    let Some(mut last) = size.checked_sub(1).filter(|last| index <= *last) else { return false };
    let (mut at, mut hash) = (index, hashed(LEAF, &[entry]));
    for other in hashes {
        if last == 0 {
            return false;
        }
        if at % 2 == 1 || at == last {
            hash = hashed(NODE, &[other, &hash]);
            while at % 2 == 0 && at > 0 {
                (at, last) = (at / 2, last / 2);
            }
        } else {
            hash = hashed(NODE, &[&hash, other]);
        }
        (at, last) = (at / 2, last / 2);
    }
    last == 0 && hash == root
}

fn hashed(first: u8, parts: &[&[u8]]) -> Vec<u8> {
    let mut bytes = vec![first];
    parts.iter().for_each(|part| bytes.extend_from_slice(part));
    digest(&SHA256, &bytes).as_ref().to_vec()
}

/// Whether an entry is about a signature by a certificate.
fn records(entry: &[u8], certificate: &[u8], signed: &SignedMessage<'_>) -> bool {
    let Ok(entry) = serde_json::from_slice::<Value>(entry) else { return false };
    let kind = |key: &str| entry.get(key).and_then(Value::as_str).unwrap_or_default();
    let spec = |place: &str| entry.get("spec").and_then(|spec| spec.pointer(place));
    let has_signature = |signatures: Option<&Value>, [signature, signer]: [&str; 2]| {
        let signatures = match signatures {
            Some(Value::Array(signatures)) => &signatures[..],
            Some(one) => std::slice::from_ref(one),
            None => &[],
        };
        signatures.iter().any(|found| {
            decoded(found.pointer(signature)).is_some_and(|found| is_same(&found, signed.signature))
                && decoded(found.pointer(signer))
                    .is_some_and(|found| found == certificate || is_in_pem(&found, certificate))
        })
    };
    match (kind("kind"), kind("apiVersion")) {
        ("hashedrekord", "0.0.1") => {
            has_signature(spec("/signature"), ["/content", "/publicKey/content"])
                && is_hash(spec("/data/hash"), signed.message)
        }
        ("hashedrekord", "0.0.2") => {
            let signer = "/verifier/x509Certificate/rawBytes";
            has_signature(spec("/hashedRekordV002/signature"), ["/content", signer])
                && is_hash(spec("/hashedRekordV002/data"), signed.message)
        }
        ("dsse", "0.0.1") => {
            has_signature(spec("/signatures"), ["/signature", "/verifier"])
                && is_hash(spec("/payloadHash"), signed.payload)
        }
        ("dsse", "0.0.2") => {
            let signer = "/verifier/x509Certificate/rawBytes";
            has_signature(spec("/dsseV002/signatures"), ["/content", signer])
                && is_hash(spec("/dsseV002/payloadHash"), signed.payload)
        }
        // This kind has no signature of its own: the hash of the envelope covers it.
        ("intoto", "0.0.1") => {
            decoded(spec("/publicKey")).is_some_and(|found| is_in_pem(&found, certificate))
                && signed.envelope.is_some_and(|json| is_hash(spec("/content/hash"), json))
        }
        ("intoto", "0.0.2") => {
            has_signature(spec("/content/envelope/signatures"), ["/sig", "/publicKey"])
                && is_hash(spec("/content/payloadHash"), signed.payload)
        }
        _ => false,
    }
}

/// Whether a logged signature is this one. Entries of the kind `intoto` encode it twice.
fn is_same(logged: &[u8], signature: &[u8]) -> bool {
    logged == signature || STANDARD.decode(logged).is_ok_and(|logged| logged == signature)
}

fn is_in_pem(text: &[u8], certificate: &[u8]) -> bool {
    let first = Pem::iter_from_buffer(text).next();
    first.is_some_and(|block| block.is_ok_and(|block| block.contents == certificate))
}

/// Whether an entry has the hash of a message.
fn is_hash(logged: Option<&Value>, message: &[u8]) -> bool {
    let text = |key: &str| logged?.get(key)?.as_str();
    let algorithm: &Algorithm = match text("algorithm") {
        Some("sha256" | "SHA2_256") => &SHA256,
        Some("sha384" | "SHA2_384") => &SHA384,
        Some("sha512" | "SHA2_512") => &SHA512,
        _ => return false,
    };
    let hash = match (text("value"), text("digest")) {
        (Some(digits), _) => hex::decode(digits).ok(),
        (None, Some(encoded)) => STANDARD.decode(encoded).ok(),
        (None, None) => None,
    };
    hash.is_some_and(|hash| hash == digest(algorithm, message).as_ref())
}

fn decoded(value: Option<&Value>) -> Option<Vec<u8>> {
    STANDARD.decode(value?.as_str()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The root of a tree, and the way to it from the entry with an index (RFC 6962 section 2.1).
    fn tree(entries: &[Vec<u8>], index: usize) -> (Vec<u8>, Vec<Vec<u8>>) {
        if let [entry] = entries {
            return (hashed(LEAF, &[entry]), Vec::new());
        }
        let half = entries.len().next_power_of_two() / 2;
        let (left, right) = entries.split_at(half);
        let ((left, mut way_left), (right, mut way_right)) =
            (tree(left, index), tree(right, index.saturating_sub(half)));
        let root = hashed(NODE, &[&left, &right]);
        if index < half {
            way_left.push(right);
            (root, way_left)
        } else {
            way_right.push(left);
            (root, way_right)
        }
    }

    #[test]
    fn an_entry_leads_to_the_root_of_its_tree_alone() {
        for size in 1..=17_u8 {
            let entries: Vec<Vec<u8>> = (0..size).map(|number| vec![number]).collect();
            for index in 0..usize::from(size) {
                let (root, way) = tree(&entries, index);
                let way: Vec<&[u8]> = way.iter().map(|hash| &hash[..]).collect();
                let place = (index as u64, u64::from(size));
                assert!(leads_to(&entries[index], place, &way, &root), "{index} of {size}");
                assert!(!leads_to(b"other", place, &way, &root));
                assert!(!leads_to(&entries[index], (place.0, 40), &way, &root));
                if let Some((_, shorter)) = way.split_last() {
                    assert!(!leads_to(&entries[index], place, shorter, &root));
                }
            }
        }
    }
}
