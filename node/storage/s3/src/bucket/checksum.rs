//! Sends bodies to buckets that require a checksum, such as those with Object Lock.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use aws_sdk_s3::error::ProvideErrorMetadata;
use aws_smithy_runtime_api::client::{orchestrator::HttpResponse, result::SdkError};
use base64::{Engine, prelude::BASE64_STANDARD};
use md5::{Digest, Md5};
use zot_bucket::ResendableBody;

/// The error codes with which S3 and compatible servers reject a body without a checksum.
const REFUSALS: [&str; 2] = ["InvalidRequest", "MissingContentMD5"];

/// Whether the bucket requires a checksum, learned from its responses. All servers know
/// `Content-MD5`, and some know no other checksum. It takes half as much CPU time as SHA-256, so
/// only buckets that require it get it.
#[derive(Debug, Clone, Default)]
pub(crate) struct ChecksumRequirement {
    wanted: Arc<AtomicBool>,
}

impl ChecksumRequirement {
    /// Sends a body. Sends it again with its MD5 if the bucket requires a checksum.
    pub(super) async fn send<T, E, F>(
        &self,
        body: &ResendableBody,
        send: impl Fn(Option<String>) -> F,
    ) -> Result<T, SdkError<E, HttpResponse>>
    where
        E: ProvideErrorMetadata,
        F: Future<Output = Result<T, SdkError<E, HttpResponse>>>,
    {
        if self.wanted.load(Ordering::Relaxed) {
            return send(md5(body).await).await;
        }
        match send(None).await {
            Err(error) if is_for_want_of_checksum(&error) => {
                let sent = send(md5(body).await).await;
                if sent.is_ok() && !self.wanted.swap(true, Ordering::Relaxed) {
                    tracing::info!(
                        "the bucket requires checksums, as buckets with Object Lock do: sending an MD5 with all content"
                    );
                }
                sent
            }
            sent => sent,
        }
    }
}

fn is_for_want_of_checksum<E: ProvideErrorMetadata>(error: &SdkError<E, HttpResponse>) -> bool {
    error.raw_response().is_some_and(|response| response.status().as_u16() == 400)
        && error.code().is_some_and(|code| REFUSALS.contains(&code))
}

/// Returns the `Content-MD5` of a body. Returns `None` if the computing thread ends early, as it
/// does at shutdown.
async fn md5(body: &ResendableBody) -> Option<String> {
    let body = body.clone();
    let hashed = tokio::task::spawn_blocking(move || {
        let mut hasher = Md5::new();
        body.pieces().for_each(|piece| hasher.update(&piece));
        BASE64_STANDARD.encode(hasher.finalize())
    });
    hashed.await.ok()
}
