//! Other servers and processes, and the configuration.

use std::{
    path::Path,
    sync::LazyLock,
    time::{Duration, SystemTime},
};

use futures::FutureExt as _;
use url::Url;
use zot_cluster::{ClaimKey, ClaimKeys, ClusterCall};
use zot_config::{Config, plain_json, text::decode};
use zot_oci::{Digest, ManifestReference};

use crate::requests::{first_line, read_headers};

/// Names of files, which tell the format of a configuration. The last one tells none.
const FILES: [&str; 4] = ["config.json", "config.yaml", "config.toml", "config"];

static KEYS: LazyLock<ClaimKeys> = LazyLock::new(|| {
    ClaimKeys::new([ClaimKey::new(b"the newer secret"), ClaimKey::new(b"the older secret")])
});

/// The answer of another registry: its status in the first line, then its headers, an empty line
/// and the body.
pub(crate) fn answer(input: &[u8]) {
    let Some((status, rest)) = first_line(input) else { return };
    let status = str::from_utf8(status).ok().and_then(|status| status.parse().ok()).unwrap_or(200);
    let end = rest.windows(2).position(|two| two == b"\n\n").unwrap_or(rest.len());
    let (headers, body) = (read_headers(&rest[..end]), rest.get(end + 2..).unwrap_or_default());
    let Ok(from) = Url::parse("https://registry.example/v2/app/manifests/latest") else { return };
    let digest = ManifestReference::Digest(Digest::sha256(body));
    for reference in ["latest".parse().ok(), Some(digest)].into_iter().flatten() {
        let read =
            zot_registry_client::fuzzing::read_response(&from, status, &headers, body, &reference);
        // Everything has arrived, so nothing waits.
        if let Some(Some(target)) = read.now_or_never() {
            assert_eq!(target.scheme(), "https", "a redirect from https is followed to {target}");
        }
    }
}

/// The lines that a server of NATS sends.
pub(crate) fn nats(input: &[u8]) {
    let _ = zot_events::fuzzing::publish(input.to_vec(), b"{}").now_or_never();
}

/// Claims, proofs and notes of processes that do not know the secret of the cluster.
pub(crate) fn claim(input: &[u8]) {
    let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000);
    assert!(KEYS.open_at(input, now).is_err());
    assert!(KEYS.open_note(input).is_none());
    assert!(KEYS.check(ClusterCall::Status, &[input]).is_err());
    assert_eq!(KEYS.open_note(&KEYS.seal_note(input)).as_deref(), Some(input));
}

/// A configuration in each format.
pub(crate) fn configuration(input: &[u8]) {
    let _ = plain_json(input);
    let Ok(text) = decode(input) else { return };
    for file in FILES {
        match Config::parse(Path::new(file), &text) {
            Ok(loaded) => assert!(loaded.config.differences(&loaded.config).is_empty()),
            Err(error) => assert!(!error.to_string().is_empty()),
        }
    }
}
