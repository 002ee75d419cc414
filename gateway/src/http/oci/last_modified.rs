//! `Last-Modified` of manifests. Dependabot's cooldown takes the age of an image from it.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::{
    http::{HeaderMap, header},
    response::Response,
};
use zot_contract::ManifestInfo;
use zot_oci::{Digest, RepositoryName};

use crate::http::{context::HandlerContext, header::value};

/// Adds the header if the time is known. It is never in the future (RFC 9110 section 8.8.2.1).
pub(super) fn describe(headers: &mut HeaderMap, info: &ManifestInfo) {
    if let Some(unix_ms) = info.modified_unix_ms {
        let now = SystemTime::now();
        let time = UNIX_EPOCH.checked_add(Duration::from_millis(unix_ms)).unwrap_or(now).min(now);
        headers.insert(header::LAST_MODIFIED, value(httpdate::fmt_http_date(time)));
    }
}

/// Adds the header to a blob that is a manifest, for Dependabot, which requests the manifests of
/// single-platform images so. Other clients are spared the second lookup.
pub(crate) async fn describe_blob(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    digest: &Digest,
    mut response: Response,
) -> Response {
    let agent = call.headers().get(header::USER_AGENT).and_then(|agent| agent.to_str().ok());
    // Its registry client sends the name of its HTTP library.
    if agent.is_some_and(|agent| agent.starts_with("rest-client/") || agent.contains("dependabot"))
        && let Ok(info) = call.registry.stat_manifest(call.cx, repository, &(*digest).into()).await
    {
        describe(response.headers_mut(), &info);
    }
    response
}
