//! Presigned URLs for blobs: shared access signatures (SAS).

use std::time::{Duration, SystemTime};

use percent_encoding::utf8_percent_encode;
use tokio::{sync::Mutex, time::Instant};

use crate::{
    escaping::ESCAPED,
    responses::{DelegationKey, iso},
    signature::AccountKey,
};

/// The version of the service whose rules presigned URLs follow.
const VERSION: &str = "2021-12-02";

/// How long Azure lends a key for presigned URLs, and how long before its end it is replaced.
pub(crate) const LENT_FOR: Duration = Duration::from_secs(24 * 3600);
const RENEW_BEFORE: Duration = Duration::from_secs(2 * 3600);

/// How long no key is requested after that failed.
const PAUSE: Duration = Duration::from_secs(60);

/// The last key that Azure lent.
#[derive(Debug, Default)]
pub(crate) struct LentKey(Mutex<LentKeyState>);

#[derive(Debug, Default)]
struct LentKeyState {
    /// The key, with its end.
    key: Option<(DelegationKey, SystemTime)>,
    failed_at: Option<Instant>,
}

impl LentKey {
    /// Returns a key that outlasts a presigned URL. Asks for another one with `fetch` if its end is
    /// near. Without a key, clients get blobs from the registry.
    pub(crate) async fn current(
        &self,
        now: SystemTime,
        valid_for: Duration,
        fetch: impl Future<Output = zot_ports::Result<DelegationKey>> + Send,
    ) -> Option<DelegationKey> {
        let mut state = self.0.lock().await;
        let is_due = state.key.as_ref().is_none_or(|(_, end)| now + RENEW_BEFORE >= *end);
        if is_due && state.failed_at.is_none_or(|at| at.elapsed() >= PAUSE) {
            match fetch.await {
                Ok(key) => state.key = Some((key, now + LENT_FOR)),
                Err(error) => {
                    tracing::warn!(
                        error = &error as &dyn std::error::Error,
                        "cannot get a key for presigned URLs: without one, clients get blobs from the registry; retrying in a minute. \
                         The identity needs the role `Storage Blob Delegator` on the account, not on the container"
                    );
                    state.failed_at = Some(Instant::now());
                }
            }
        }
        state.key.as_ref().filter(|(_, end)| now + valid_for <= *end).map(|(key, _)| key.clone())
    }
}

/// Returns the query of a presigned URL to a blob. `blob` is `account/container/name`. `lent` is
/// the key that Azure lent, if the login has none of its own.
pub(crate) fn query(
    blob: &str,
    key: &AccountKey,
    lent: Option<&DelegationKey>,
    now: SystemTime,
    valid_for: Duration,
) -> String {
    let ends_at = iso(now + valid_for);
    let fields = lent.map(|lent| lent.fields.as_slice()).unwrap_or_default();
    let field = |name: &str| {
        fields.iter().find(|(found, _)| *found == name).map_or("", |(_, value)| value.as_str())
    };
    // Permission, start, end and blob come first.
    let mut lines = vec!["r".to_owned(), String::new(), ends_at.clone(), format!("/blob/{blob}")];
    if lent.is_some() {
        let names = ["skoid", "sktid", "skt", "ske", "sks", "skv"];
        lines.extend(names.map(|name| field(name).to_owned()));
        // Two users and a correlation.
        lines.extend([(); 3].map(|()| String::new()));
    } else {
        // A stored policy.
        lines.push(String::new());
    }
    // Addresses and protocol; version and kind; snapshot, encryption scope, and five headers.
    lines.extend([String::new(), String::new(), VERSION.to_owned(), "b".to_owned()]);
    lines.extend([(); 7].map(|()| String::new()));
    let signature = key.sign(&lines.join("\n"));
    let own = [("sv", VERSION), ("sr", "b"), ("sp", "r"), ("se", &ends_at), ("sig", &signature)];
    let lent = fields.iter().map(|(name, value)| (*name, value.as_str()));
    own.into_iter()
        .chain(lent)
        .map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, ESCAPED)))
        .collect::<Vec<_>>()
        .join("&")
}
