//! Refusals of requests that never reach the registry behind the gateway.

use std::time::Duration;

use axum::http::{Method, StatusCode, header};
use zot_auth::{authn::LoginRejection, rate::TooManyRequests};
use zot_contract::{BoxError, RegistryError};
use zot_oci::{ErrorCode, InvalidDigest, MediaType, RangeError, media_types};
use zot_runtime::fairness::QueueFull;

use super::{ApiErrorCode, HttpRefusal, seconds};
use crate::http::{
    header::value,
    route::{Route, RouteError},
    uri::{percent::InvalidEscape, query::RepeatedParameter},
};

/// The wait before a retry while the process starts.
const STARTING_RETRY_AFTER: Duration = Duration::from_secs(5);

/// The wait before a retry while logins cannot be checked.
const AUTHENTICATION_RETRY_AFTER: Duration = Duration::from_secs(5);

/// The wait before a retry while the client's tenant has too many transfers.
const CROWDED_RETRY_AFTER: Duration = Duration::from_secs(5);

/// Docker's manifests, which are refused only where the configuration does not allow them.
const DOCKER: [MediaType; 2] = [media_types::DOCKER_MANIFEST, media_types::DOCKER_MANIFEST_LIST];

impl HttpRefusal {
    /// A path without an endpoint. The status depends on the method too: an invalid tag is not
    /// found by GET, and invalid in a PUT.
    pub(crate) fn unroutable(reason: RouteError, method: &Method) -> Self {
        let (status, code) = match &reason {
            RouteError::Unknown => (StatusCode::NOT_FOUND, ErrorCode::Unsupported),
            RouteError::Escape(_) | RouteError::Name(_) => {
                (StatusCode::BAD_REQUEST, ErrorCode::NameInvalid)
            }
            RouteError::Digest(_) => (StatusCode::BAD_REQUEST, ErrorCode::DigestInvalid),
            RouteError::Tag(_) if *method == Method::PUT => {
                (StatusCode::BAD_REQUEST, ErrorCode::ManifestInvalid)
            }
            RouteError::Tag(_) => (StatusCode::NOT_FOUND, ErrorCode::ManifestUnknown),
            RouteError::Upload => (StatusCode::NOT_FOUND, ErrorCode::BlobUploadUnknown),
        };
        Self::new(status, code).detail("reason", reason)
    }

    /// Reports an unknown repository as Distribution does: as the manifest or blob that the request
    /// names.
    pub(crate) fn like_distribution(self, route: &Route, method: &Method) -> Self {
        if self.0.code != ApiErrorCode::Spec(ErrorCode::NameUnknown) || *method == Method::PUT {
            return self;
        }
        match route.clone() {
            Route::Manifest { repository, reference } => {
                RegistryError::ManifestUnknown { repository, reference }.into()
            }
            Route::Blob { repository, digest } => {
                RegistryError::BlobUnknown { repository, digest }.into()
            }
            _ => self,
        }
    }

    /// A method that the endpoint does not have.
    pub(crate) fn method(route: &Route) -> Self {
        Self::new(StatusCode::METHOD_NOT_ALLOWED, ErrorCode::Unsupported)
            .detail("allow", route.allow())
            .header(header::ALLOW, value(route.allow().to_owned()))
    }

    /// A malformed request.
    pub(crate) fn bad_request(code: ErrorCode, reason: impl ToString) -> Self {
        Self::new(StatusCode::BAD_REQUEST, code).detail("reason", reason)
    }

    /// A `Range` that cannot be satisfied for content of `size` bytes.
    pub(crate) fn range(reason: RangeError, size: u64) -> Self {
        let status = match reason {
            // podman asks for fewer after this status only.
            RangeError::TooMany => StatusCode::BAD_REQUEST,
            RangeError::Malformed | RangeError::Unsatisfiable => StatusCode::RANGE_NOT_SATISFIABLE,
        };
        Self::new(status, ErrorCode::SizeInvalid)
            .detail("reason", reason)
            .header(header::CONTENT_RANGE, value(format!("bytes */{size}")))
    }

    /// A manifest larger than the limit.
    pub(crate) fn manifest_too_large(bytes_max: u64) -> Self {
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, ErrorCode::ManifestInvalid)
            .detail("reason", format_args!("manifest is larger than {bytes_max} bytes"))
    }

    /// Any other request body larger than the limit.
    pub(crate) fn body_too_large(bytes_max: u64) -> Self {
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, ErrorCode::SizeInvalid)
            .detail("reason", format_args!("body is larger than {bytes_max} bytes"))
    }

    /// A login that cannot be checked at the moment.
    pub(crate) fn authentication_unavailable(what: &'static str, source: BoxError) -> Self {
        RegistryError::Unavailable { what, retry_after: AUTHENTICATION_RETRY_AFTER, source }.into()
    }

    /// A request that arrives while the process starts.
    pub(crate) fn starting() -> Self {
        Self::of(StatusCode::SERVICE_UNAVAILABLE, ApiErrorCode::Unavailable)
            .detail("unavailable", "the registry is starting")
            .header(header::RETRY_AFTER, seconds(STARTING_RETRY_AFTER))
    }

    /// A request while one of `http.maintenanceFiles` exists.
    pub(crate) fn in_maintenance() -> Self {
        Self::of(StatusCode::SERVICE_UNAVAILABLE, ApiErrorCode::Unavailable)
            .detail("unavailable", "the registry is out of service for maintenance")
    }

    /// A manifest of a type that is not accepted.
    pub(crate) fn manifest_type(media_type: &str) -> Self {
        let reason = if DOCKER.iter().any(|docker| docker.as_str() == media_type) {
            "docker schema 2 is accepted only with `docker2s2` in `http.compat`"
        } else {
            "manifests of this media type are not accepted"
        };
        Self::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, ErrorCode::ManifestInvalid)
            .detail("mediaType", media_type)
            .detail("reason", reason)
    }

    /// More tags with one manifest than the limit.
    pub(crate) fn too_many_tags(tags_max: usize) -> Self {
        Self::new(StatusCode::URI_TOO_LONG, ErrorCode::ManifestInvalid)
            .detail("reason", format_args!("more than {tags_max} tags in one request"))
    }
}

/// A login failed.
impl From<LoginRejection> for HttpRefusal {
    fn from(rejected: LoginRejection) -> Self {
        match rejected {
            LoginRejection::Invalid(_) | LoginRejection::Wrong | LoginRejection::Refused(_) => {
                Self::new(StatusCode::UNAUTHORIZED, ErrorCode::Unauthorized)
                    .detail("reason", rejected)
            }
            LoginRejection::Unavailable { what, source } => {
                Self::authentication_unavailable(what, source)
            }
        }
    }
}

/// A client sent too many requests, and learns when to retry (RFC 6585 section 4).
impl From<TooManyRequests> for HttpRefusal {
    fn from(too_many: TooManyRequests) -> Self {
        Self::new(StatusCode::TOO_MANY_REQUESTS, ErrorCode::TooManyRequests)
            .detail("limit", too_many.per_second)
            .detail("reason", too_many)
            .header(header::RETRY_AFTER, seconds(too_many.retry_after))
            .denied()
    }
}

impl From<QueueFull> for HttpRefusal {
    fn from(full: QueueFull) -> Self {
        Self::of(StatusCode::SERVICE_UNAVAILABLE, ApiErrorCode::Unavailable)
            .detail("reason", full)
            .header(header::RETRY_AFTER, seconds(CROWDED_RETRY_AFTER))
    }
}

impl From<InvalidEscape> for HttpRefusal {
    fn from(reason: InvalidEscape) -> Self {
        Self::bad_request(ErrorCode::Unsupported, reason)
    }
}

impl From<RepeatedParameter> for HttpRefusal {
    fn from(reason: RepeatedParameter) -> Self {
        Self::bad_request(ErrorCode::Unsupported, reason)
    }
}

impl From<InvalidDigest> for HttpRefusal {
    fn from(reason: InvalidDigest) -> Self {
        Self::bad_request(ErrorCode::DigestInvalid, reason)
    }
}
