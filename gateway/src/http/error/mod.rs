//! The only place that chooses statuses and error codes.
//!
//! A client gets the messages that it can act on. The details of an internal error go to the log,
//! once; the client gets the request ID to ask about it.

mod login;
mod project;
mod quota;
mod render;
mod request;

use std::time::Duration;

use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use zot_contract::{RegistryError, UntrustedTokenService, UploadId};
use zot_oci::{Digest, ErrorCode, ManifestReference};
use zot_rpc::StartingNode;
use zot_runtime::progress::{SlowTransfer, StalledTransfer};
use zot_timing::rfc3339;

use super::header::value;

pub(crate) use self::login::{LoginTrouble, sessions_unavailable};

/// The wait before a retry after a repository has moved: by then all gateways have the new view.
const MOVED_RETRY_AFTER: Duration = Duration::from_secs(2);

/// The wait before a retry after other requests kept changing the same record.
const CHANGED_RETRY_AFTER: Duration = Duration::from_secs(2);

/// The reason why a request was refused or failed.
#[derive(Debug)]
pub(crate) struct HttpRefusal(Box<RefusalReason>);

#[derive(Debug)]
struct RefusalReason {
    status: StatusCode,
    code: ApiErrorCode,
    detail: Vec<(&'static str, String)>,
    headers: Vec<(HeaderName, HeaderValue)>,
    denial: bool,
    /// The cause, for the log only.
    fault: Option<RegistryError>,
}

/// The value of `code`. The specification has codes for mistakes of clients; the rest are docker's,
/// which clients know.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ApiErrorCode {
    Spec(ErrorCode),
    Unknown,
    Unavailable,
}

impl ApiErrorCode {
    fn as_str(self) -> &'static str {
        match self {
            Self::Spec(code) => code.as_str(),
            Self::Unknown => "UNKNOWN",
            Self::Unavailable => "UNAVAILABLE",
        }
    }

    fn message(self) -> &'static str {
        match self {
            Self::Spec(code) => code.message(),
            Self::Unknown => {
                "internal error; the registry's log has the cause under the request ID"
            }
            Self::Unavailable => "temporarily unavailable",
        }
    }
}

impl HttpRefusal {
    /// A refusal that the client can act on.
    pub(crate) fn new(status: StatusCode, code: ErrorCode) -> Self {
        Self::of(status, ApiErrorCode::Spec(code))
    }

    /// A request that panicked.
    pub(crate) fn panicked() -> Self {
        Self::of(StatusCode::INTERNAL_SERVER_ERROR, ApiErrorCode::Unknown)
    }

    fn of(status: StatusCode, code: ApiErrorCode) -> Self {
        let denial = [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&status);
        Self(Box::new(RefusalReason {
            status,
            code,
            detail: Vec::new(),
            headers: Vec::new(),
            denial,
            fault: None,
        }))
    }

    /// Adds a detail.
    pub(crate) fn detail(mut self, key: &'static str, text: impl ToString) -> Self {
        self.0.detail.push((key, text.to_string()));
        self
    }

    /// Adds a header to the response.
    pub(crate) fn header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.0.headers.push((name, value));
        self
    }

    /// Marks the refusal as a denial for the audit log, whatever its status is.
    pub(crate) fn denied(mut self) -> Self {
        self.0.denial = true;
        self
    }

    /// Marks a 401 as the response to a client that asks how to log in. The audit log has no line
    /// for it.
    pub(crate) fn expected(mut self) -> Self {
        self.0.denial = false;
        self
    }

    /// Whether the audit log has a line for it.
    pub(crate) fn is_denial(&self) -> bool {
        self.0.denial
    }

    /// Turns it into a 401: the client is anonymous, and may be allowed more after a login.
    pub(crate) fn unproved(mut self) -> Self {
        (self.0.status, self.0.code) =
            (StatusCode::UNAUTHORIZED, ApiErrorCode::Spec(ErrorCode::Unauthorized));
        self
    }

    /// The status of the response.
    pub(crate) fn status(&self) -> StatusCode {
        self.0.status
    }

    /// The cause, for the log.
    pub(crate) fn fault(&self) -> Option<&RegistryError> {
        self.0.fault.as_ref()
    }

    fn fault_of(self, error: RegistryError) -> Self {
        let mut reason = self.0;
        reason.fault = Some(error);
        Self(reason)
    }
}

/// The table of the contract's errors. Exhaustive: a new error does not compile until it is decided
/// here.
impl From<RegistryError> for HttpRefusal {
    fn from(error: RegistryError) -> Self {
        use ErrorCode as C;
        use StatusCode as S;
        // No retry helps, and clients show the reason of a 403.
        if let Some(untrusted) = UntrustedTokenService::behind(&error) {
            return Self::new(S::FORBIDDEN, C::Denied).detail("reason", untrusted);
        }
        match error {
            RegistryError::NameUnknown { repository } => Self::new(S::NOT_FOUND, C::NameUnknown).detail("name", repository),
            RegistryError::BlobUnknown { digest, .. } => Self::new(S::NOT_FOUND, C::BlobUnknown).detail("digest", digest),
            RegistryError::BlobReferenced { digest, manifest, .. } => still_needed(digest, "manifest", manifest),
            RegistryError::ManifestReferenced { digest, index, .. } => still_needed(digest, "index", index),
            RegistryError::ManifestUnknown { reference, .. } => Self::new(S::NOT_FOUND, C::ManifestUnknown).detail("reference", reference),
            RegistryError::ImageTooNew { reference, until_unix_ms, .. } => too_new(&reference, until_unix_ms),
            RegistryError::ManifestInvalid { reason } => Self::new(S::BAD_REQUEST, C::ManifestInvalid).detail("reason", reason),
            // The specification names the code and leaves the status open; docker's registry and
            // zot return 400.
            RegistryError::ManifestBlobUnknown { digest, .. } => Self::new(S::BAD_REQUEST, C::ManifestBlobUnknown).detail("digest", digest),
            // zot's text in `missingAnnotations`; the handler adds its `reference`.
            RegistryError::AnnotationsMissing { manifest, config, annotations } => Self::new(S::BAD_REQUEST, C::ManifestInvalid)
                .detail("reason", format_args!("the image lacks annotations that this registry requires: {}", annotations.join(", ")))
                .detail(
                    "missingAnnotations",
                    format_args!(
                        "linter: manifest {manifest} or config {config} is missing the next annotations: [{}]",
                        annotations.join(" ")
                    ),
                ),
            RegistryError::TagExists { tag, .. } => Self::new(S::FORBIDDEN, C::Denied)
                .detail("tag", &tag)
                .detail("reason", format_args!("tag {tag} exists, and you may not move it")),
            RegistryError::TagUnknown { tag, .. } => Self::new(S::FORBIDDEN, C::Denied)
                .detail("tag", &tag)
                .detail("reason", format_args!("tag {tag} does not exist, and you may not create it")),
            RegistryError::TagImmutable { ref tag, digest, .. } => Self::new(S::FORBIDDEN, C::Denied)
                .detail("tag", tag)
                .detail("digest", digest)
                .detail("reason", &error),
            RegistryError::ImageInUse { workloads, .. } => Self::new(S::CONFLICT, C::Denied).detail("workloads", workloads).detail("reason", &error),
            RegistryError::ReportRefused { reason } => Self::new(S::CONFLICT, C::Denied).detail("reason", reason),
            // Scripts for zot look for its status and the code's own message, which a `reason`
            // would replace.
            RegistryError::ManifestTagged { digest, tags, .. } => Self::new(S::CONFLICT, C::ManifestInvalid)
                .detail("digest", digest)
                .detail("description", format_args!("{tags} tags point to this manifest; delete the tags one by one"))
                .denied(),
            // zot's status, code and detail.
            RegistryError::TooManyRepositories { repository, limit } => Self::new(S::TOO_MANY_REQUESTS, C::TooManyRequests)
                .detail("reason", format_args!("cannot create {repository}: this registry has {limit} repositories, which is its limit"))
                .detail("limit", limit),
            RegistryError::QuotaExceeded { quota, limit, used, needed } => Self::new(S::FORBIDDEN, C::Denied)
                .detail("reason", quota::reason(&quota, limit, used, needed))
                .detail("quota", quota)
                .detail("limitBytes", limit)
                .detail("usedBytes", used),
            // The specification's status for an algorithm that a registry does not support.
            RegistryError::OlderMember { .. } => Self::new(S::BAD_REQUEST, C::Unsupported).detail("reason", error),
            RegistryError::DigestMismatch { expected, found } => Self::new(S::BAD_REQUEST, C::DigestInvalid).detail("digest", expected).detail("found", found),
            RegistryError::UploadUnknown { upload } => Self::new(S::NOT_FOUND, C::BlobUploadUnknown).detail("upload", upload),
            RegistryError::UploadOffset { upload, expected, found } => misplaced(upload, expected, found),
            // The client that lost the race may ask for the upload's status and continue from
            // there, or leave it to the other one.
            RegistryError::UploadBusy { upload } => Self::new(S::CONFLICT, C::BlobUploadInvalid)
                .detail("upload", upload)
                .detail("reason", "another request is writing to the upload"),
            RegistryError::UserChanged { .. } => Self::of(S::SERVICE_UNAVAILABLE, ApiErrorCode::Unavailable)
                .detail("unavailable", "the record of this user, which other requests are changing")
                .header(header::RETRY_AFTER, seconds(CHANGED_RETRY_AFTER))
                .fault_of(error),
            RegistryError::UserTooLarge { .. } => Self::new(S::PAYLOAD_TOO_LARGE, C::SizeInvalid)
                .detail("reason", "the record of this user would be too large; delete some API keys first"),
            RegistryError::BodyBroken(source) if source.is::<StalledTransfer>() || source.is::<SlowTransfer>() => {
                Self::new(S::REQUEST_TIMEOUT, C::SizeInvalid)
                    .detail("reason", source)
                    .header(header::CONNECTION, HeaderValue::from_static("close"))
            }
            RegistryError::BodyBroken(source) => Self::new(S::BAD_REQUEST, C::SizeInvalid).detail("reason", source),
            // The gateway follows one move by itself. This repository has moved twice.
            RegistryError::Moved { .. } => Self::of(S::SERVICE_UNAVAILABLE, ApiErrorCode::Unavailable)
                .detail("unavailable", "the repository, which is moving to another node")
                .header(header::RETRY_AFTER, seconds(MOVED_RETRY_AFTER))
                .fault_of(error),
            RegistryError::Unavailable { what, retry_after, .. } => {
                let refusal = Self::of(S::SERVICE_UNAVAILABLE, ApiErrorCode::Unavailable).detail("unavailable", what);
                let refusal = match StartingNode::behind(&error) {
                    Some(starting) => refusal.detail("reason", starting),
                    None => refusal,
                };
                refusal.header(header::RETRY_AFTER, seconds(retry_after)).fault_of(error)
            }
            RegistryError::Internal(_) => Self::panicked().fault_of(error),
        }
    }
}

/// An upstream image in cooldown. Docker and containerd show the reason of a 403, and not that of a
/// 503.
fn too_new(reference: &ManifestReference, until_unix_ms: Option<u64>) -> HttpRefusal {
    let refusal = HttpRefusal::new(StatusCode::FORBIDDEN, ErrorCode::Denied);
    let refusal = refusal.detail("reference", reference);
    let accept = "an administrator can accept it with `zot sync now --accept`";
    match until_unix_ms {
        Some(until) => {
            let until = rfc3339(until);
            refusal
                .detail(
                    "reason",
                    format_args!(
                        "the image is new upstream and in cooldown until {until}; {accept}"
                    ),
                )
                .detail("until", until)
        }
        None => refusal.detail("reason", format_args!("the image is new upstream; {accept}")),
    }
}

/// zot returns 405, the status that the specification has for deletion that is not possible.
fn still_needed(digest: Digest, kind: &'static str, holder: Digest) -> HttpRefusal {
    HttpRefusal::new(StatusCode::METHOD_NOT_ALLOWED, ErrorCode::Denied)
        .detail("digest", digest)
        .detail(kind, holder)
        .detail(
            "reason",
            format_args!(
                "{kind} {holder} needs this content, so it cannot be deleted before that {kind}"
            ),
        )
        .header(header::ALLOW, HeaderValue::from_static("GET, HEAD"))
}

/// A chunk at another offset than the end of the upload. Without any bytes there is no `Range`:
/// `0-0` would claim one, and regctl would send the second byte for ever.
fn misplaced(upload: UploadId, expected: u64, found: u64) -> HttpRefusal {
    let refusal = HttpRefusal::new(StatusCode::RANGE_NOT_SATISFIABLE, ErrorCode::BlobUploadInvalid)
        .detail("upload", upload)
        .detail(
            "reason",
            format_args!(
                "the chunk starts at byte {found}, but the upload has {expected} bytes so far"
            ),
        );
    if expected > 0 { refusal.header(header::RANGE, accepted(expected)) } else { refusal }
}

/// The `Range` of an upload that has accepted `offset` bytes. The specification has no way to say
/// "none"; `0-0` is what registries say.
pub(crate) fn accepted(offset: u64) -> HeaderValue {
    value(format!("0-{}", offset.saturating_sub(1)))
}

/// Whole seconds, at least one.
fn seconds(duration: Duration) -> HeaderValue {
    HeaderValue::from(duration.as_millis().div_ceil(1000).clamp(1, u128::from(u32::MAX)) as u64)
}

#[cfg(test)]
mod tests;
