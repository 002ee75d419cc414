//! Names and values of headers.

use axum::http::{HeaderName, HeaderValue};
use bytes::Bytes;
use zot_contract::UploadId;
use zot_oci::{Digest, MediaType, media_types};

/// `Docker-Content-Digest`: the digest of what was stored or is served.
pub(crate) const DOCKER_CONTENT_DIGEST: HeaderName =
    HeaderName::from_static("docker-content-digest");
/// `Docker-Distribution-API-Version`: how docker recognises a registry.
pub(crate) const DOCKER_API_VERSION: HeaderName =
    HeaderName::from_static("docker-distribution-api-version");
/// The version of docker's API, which is the specification's.
pub(crate) const API_VERSION: HeaderValue = HeaderValue::from_static("registry/2.0");
/// `X-ZOT-API-CLIENT`: which of zot's clients sends the request.
pub(crate) const ZOT_API_CLIENT: HeaderName = HeaderName::from_static("x-zot-api-client");
/// The web UI, in that header.
pub(crate) const ZOT_UI: HeaderValue = HeaderValue::from_static("zot-ui");
/// `Docker-Upload-UUID`: the identifier of an upload, docker's name for it.
pub(crate) const DOCKER_UPLOAD_UUID: HeaderName = HeaderName::from_static("docker-upload-uuid");
/// `Blob-Upload-UUID`: the identifier of an upload, zot's name for it.
pub(crate) const BLOB_UPLOAD_UUID: HeaderName = HeaderName::from_static("blob-upload-uuid");
/// `OCI-Subject`: the subject under which a pushed manifest is listed as a referrer.
pub(crate) const OCI_SUBJECT: HeaderName = HeaderName::from_static("oci-subject");
/// `OCI-Tag`: a tag that was pushed with a manifest by digest.
pub(crate) const OCI_TAG: HeaderName = HeaderName::from_static("oci-tag");
/// `OCI-Namespace`: the registry whose content is requested from a mirror, and served.
pub(crate) const OCI_NAMESPACE: HeaderName = HeaderName::from_static("oci-namespace");
/// `OCI-Filters-Applied`: which filters a list of referrers went through.
pub(crate) const OCI_FILTERS_APPLIED: HeaderName = HeaderName::from_static("oci-filters-applied");
/// `Zot-Pushed`: whether a client is known to have pushed the tag or the manifest here. Registries
/// that copy each other do not restore what was deleted where it was pushed.
pub(crate) const PUSHED: HeaderName = HeaderName::from_static("zot-pushed");
/// `Zot-Use`: a `HEAD` of a manifest is made for a client that runs the image. Caches send it.
pub(crate) const USE: HeaderName = HeaderName::from_static("zot-use");
/// `X-Request-Id`: the request's ID, as in the log.
pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
/// `traceparent`: the trace that the request belongs to (W3C Trace Context section 3.2).
pub(crate) const TRACE_PARENT: HeaderName = HeaderName::from_static("traceparent");

/// The content type of error bodies and lists.
pub(crate) const JSON: HeaderValue = HeaderValue::from_static("application/json");
/// The content type of every blob.
pub(crate) const OCTET_STREAM: HeaderValue = HeaderValue::from_static("application/octet-stream");
/// The content type of a list of referrers.
pub(crate) const OCI_INDEX: HeaderValue =
    HeaderValue::from_static("application/vnd.oci.image.index.v1+json");
/// Ranges are in bytes.
pub(crate) const BYTES: HeaderValue = HeaderValue::from_static("bytes");
/// No cache may store the response. Some CDNs honour only `private`.
pub(crate) const NO_STORE: HeaderValue = HeaderValue::from_static("private, no-store");

const NOTHING: HeaderValue = HeaderValue::from_static("");

/// Makes a value of names, digests and numbers, which are always valid in a header.
pub(crate) fn value(text: String) -> HeaderValue {
    HeaderValue::try_from(text).unwrap_or(NOTHING)
}

/// A digest as a value.
pub(crate) fn digest(digest: &Digest) -> HeaderValue {
    value(digest.to_string())
}

/// A digest as a strong entity tag (RFC 9110 section 8.8.3), because its content never changes, and
/// as a plain value.
pub(crate) fn etag_and_digest(digest: &Digest) -> (HeaderValue, HeaderValue) {
    let quoted = Bytes::from(format!("\"{digest}\""));
    let bare = quoted.slice(1..quoted.len() - 1);
    (shared(quoted), shared(bare))
}

fn shared(bytes: Bytes) -> HeaderValue {
    HeaderValue::from_maybe_shared(bytes).unwrap_or(NOTHING)
}

/// An upload as a value.
pub(crate) fn upload(upload: UploadId) -> HeaderValue {
    value(upload.to_string())
}

/// A media type as a value.
pub(crate) fn media_type(media_type: &MediaType) -> HeaderValue {
    const OCI_MANIFEST: HeaderValue =
        HeaderValue::from_static("application/vnd.oci.image.manifest.v1+json");
    match media_type {
        known if *known == media_types::OCI_MANIFEST => OCI_MANIFEST,
        known if *known == media_types::OCI_INDEX => OCI_INDEX,
        other => value(other.to_string()),
    }
}
