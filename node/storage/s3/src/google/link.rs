//! Presigned URLs for objects in Google Cloud Storage.

use std::{
    fmt::Write as _,
    sync::Arc,
    time::{Duration, SystemTime},
};

use aws_lc_rs::digest::{SHA256, digest};
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, utf8_percent_encode};
use tokio::time::Instant;
use zot_bucket::{http::ServiceHttpClient, login::LoginError};

use super::{
    GoogleLogin,
    escaping::{ESCAPED, encoded},
};

const ESCAPED_IN_PATHS: &AsciiSet = &ESCAPED.remove(b'/');

/// How long no presigned URLs are signed after that failed. Clients get blobs from the registry
/// meanwhile.
const PAUSE: Duration = Duration::from_secs(60);

/// Signs presigned URLs to the objects of a bucket. Only service accounts can.
#[derive(Debug, Clone)]
pub(crate) struct GoogleLinks {
    login: Arc<GoogleLogin>,
    client: ServiceHttpClient,
    /// The address of the service.
    endpoint: String,
    bucket: String,
    /// The last failure.
    failed: Arc<Mutex<Option<Instant>>>,
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        // Writing to text cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}

impl GoogleLinks {
    pub(crate) fn new(
        login: Arc<GoogleLogin>,
        client: ServiceHttpClient,
        endpoint: String,
        bucket: String,
    ) -> Self {
        Self { login, client, endpoint, bucket, failed: Arc::default() }
    }

    /// Returns a presigned URL that is valid from `now` on. Returns `None` if the login cannot sign
    /// one.
    pub(crate) async fn sign(
        &self,
        object: &str,
        now: SystemTime,
        valid_for: Duration,
    ) -> Option<String> {
        if self.failed.lock().is_some_and(|failed| failed.elapsed() < PAUSE) {
            return None;
        }
        match self.try_sign(object, now, valid_for).await {
            Ok(link) => link,
            Err(error) => {
                tracing::warn!(
                    error = &error as &dyn std::error::Error,
                    "could not presign a blob URL: clients get blobs from the registry, and the next attempt is in a minute. \
                     A service account without a key file needs the role `Service Account Token Creator` for itself, and a VM the access scope `cloud-platform`"
                );
                *self.failed.lock() = Some(Instant::now());
                None
            }
        }
    }

    async fn try_sign(
        &self,
        object: &str,
        now: SystemTime,
        valid_for: Duration,
    ) -> Result<Option<String>, LoginError> {
        let credentials = self.login.credentials();
        let Some(account) = credentials.service_account(&self.client).await? else {
            return Ok(None);
        };
        let now: String = humantime::format_rfc3339_seconds(now)
            .to_string()
            .chars()
            .filter(|character| !matches!(character, '-' | ':'))
            .collect();
        let scope = format!("{}/auto/storage/goog4_request", now.get(..8).unwrap_or_default());
        let path = format!("/{}/{object}", self.bucket);
        let path = utf8_percent_encode(&path, ESCAPED_IN_PATHS);
        let query = format!(
            "X-Goog-Algorithm=GOOG4-RSA-SHA256&X-Goog-Credential={}&X-Goog-Date={now}&X-Goog-Expires={}&X-Goog-SignedHeaders=host",
            encoded(&format!("{account}/{scope}")),
            valid_for.as_secs(),
        );
        let host = self.endpoint.split_once("://").map_or("", |(_, host)| host);
        let request = format!("GET\n{path}\n{query}\nhost:{host}\n\nhost\nUNSIGNED-PAYLOAD");
        let hashed = hex(digest(&SHA256, request.as_bytes()).as_ref());
        let text = format!("GOOG4-RSA-SHA256\n{now}\n{scope}\n{hashed}");
        let signature = hex(&credentials.sign(&self.client, account, text.as_bytes()).await?);
        Ok(Some(format!("{}{path}?{query}&X-Goog-Signature={signature}", self.endpoint)))
    }
}
