//! Compares our verifier with the `sigstore-verify` crate, on good bundles and on every bundle that
//! differs from a good one in one place.

use serde_json::Value as Json;
use zot_services::sigstore::{GITHUB, Signer, Sigstore, Witness, oracle};

use super::{
    keyless::{keyring, signer, statement},
    *,
};

/// Unsigned copies of values in the checkpoint and in the log entry. We read the signed originals.
const UNREAD: [&str; 2] = ["/inclusionProof/rootHash", "/kindVersion"];

/// Returns the JSON pointers of all values below `place`.
fn places(value: &Json, place: &str) -> Vec<String> {
    let children: Vec<(String, &Json)> = match value {
        Json::Object(members) => members.iter().map(|(key, value)| (key.clone(), value)).collect(),
        Json::Array(items) => (0..).map(|index: usize| index.to_string()).zip(items).collect(),
        _ => Vec::new(),
    };
    let with_children = |(key, child)| {
        let place = format!("{place}/{key}");
        places(child, &place).into_iter().chain([place])
    };
    children.into_iter().flat_map(with_children).collect()
}

/// Returns `good` with one value removed, overwritten, or taken from one of `others`.
fn mutants(good: &Json, others: &[Json]) -> Vec<(String, Json)> {
    let mut mutants = Vec::new();
    let is_read = |place: &String| !UNREAD.iter().any(|unread| place.contains(unread));
    for place in places(good, "").into_iter().filter(is_read) {
        let foreign = others.iter().filter_map(|other| other.pointer(&place).cloned());
        for value in foreign.chain([Json::Null, json!("AAAA"), json!("1")]) {
            let mut mutant = good.clone();
            *mutant.pointer_mut(&place).unwrap() = value;
            if mutant != *good {
                mutants.push((place.clone(), mutant));
            }
        }
    }
    mutants
}

#[test]
#[ignore = "needs sigstore-oracle"]
fn what_we_accept_sigstore_verify_accepts_too() {
    let job = Signer::new(GITHUB, "https://github.com/acme/app/.github/workflows/ci.yml@main");
    let signed = statement(statement::IS_SIGNED, &json!({}));
    let mut differences = Vec::new();
    for witness in [Witness::Log, Witness::TiledLog, Witness::TimeStamps] {
        let (service, stranger) = (Sigstore::new(witness), Sigstore::new(witness));
        let (root, keyring) = (service.trusted_root(), keyring(&service));
        let good = service.bundle(job, &signed);
        let others = [service.bundle(job, &signed), stranger.bundle(job, &signed)];
        let of_good = oracle::verify("image", &root, std::slice::from_ref(&good));
        assert_eq!(of_good, [Ok(GITHUB.to_owned())], "{witness:?}");
        assert!(signer(&keyring, &good).is_some(), "{witness:?}");

        let (places, bundles): (Vec<_>, Vec<_>) = mutants(&good, &others).into_iter().unzip();
        let verdicts = oracle::verify("image", &root, &bundles);
        assert_eq!(verdicts.len(), bundles.len());
        for ((place, bundle), verdict) in places.iter().zip(&bundles).zip(verdicts) {
            if let (Some(_), Err(reason)) = (signer(&keyring, bundle), verdict) {
                let value = bundle.pointer(place).unwrap().to_string();
                differences.push(format!("{witness:?} {place} = {value:.20}: {reason}"));
            }
        }
    }
    assert!(differences.is_empty(), "{differences:#?}");
}
