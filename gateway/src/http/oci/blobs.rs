//! Blobs, whole and in parts (end-2, end-10).
//!
//! Every blob is served as `application/octet-stream`, whatever a manifest calls it: otherwise a
//! pushed blob could run as a page on the registry's origin.

use axum::{
    http::{HeaderMap, StatusCode, header},
    response::Response,
};
use zot_contract::{BlobBody, BlobRequest, DigestCheck, FetchedBlob, RegistryError};
use zot_oci::{ByteRange, Digest, RangeError, RangeRequest, RepositoryName};

use super::{blob_body::RequestedBlob, parts};
use crate::http::{
    context::HandlerContext,
    error::HttpRefusal,
    header::{OCTET_STREAM, value},
    request::condition,
    response::render::{describe_blob, empty, identify, not_modified, response},
};

/// `GET /v2/<name>/blobs/<digest>`.
pub(crate) async fn get(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    digest: &Digest,
) -> Result<Response, HttpRefusal> {
    if condition::is_known(call.headers(), digest) {
        call.registry.stat_blob(call.cx, repository, digest).await?;
        return Ok(not_modified(digest));
    }
    if call.headers().contains_key(header::RANGE)
        && condition::range_applies(call.headers(), digest)
    {
        return ranges(call, repository, digest).await;
    }
    // A `Range` that does not apply would follow the client to the presigned URL.
    let accepts_url = !call.headers().contains_key(header::RANGE);
    let request = BlobRequest { accepts_url, ..BlobRequest::default() };
    let fetch = call.registry.fetch_blob(call.cx, repository, digest, &request);
    let (fetched, check) = DigestCheck::observe(digest, fetch).await;
    let blob @ BlobBody { size, .. } = match fetched? {
        FetchedBlob::Here(blob) => blob,
        other => return redirect(other, digest),
    };
    let mut response = response(
        StatusCode::OK,
        RequestedBlob::new(call, repository, digest).full_body(blob, check)?,
    );
    describe_blob(response.headers_mut(), digest, OCTET_STREAM);
    // The server would add it, but over HTTP/2 not for an empty blob.
    response.headers_mut().insert(header::CONTENT_LENGTH, size.into());
    Ok(response)
}

/// `HEAD /v2/<name>/blobs/<digest>`.
pub(crate) async fn head(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    digest: &Digest,
) -> Result<Response, HttpRefusal> {
    call.permit.require_login_for_helm3(repository)?;
    let info = call.registry.stat_blob(call.cx, repository, digest).await?;
    if condition::is_known(call.headers(), digest) {
        return Ok(not_modified(digest));
    }
    let mut response = empty(StatusCode::OK);
    describe_blob(response.headers_mut(), digest, OCTET_STREAM);
    response.headers_mut().insert(header::CONTENT_LENGTH, info.size.into());
    Ok(response)
}

/// `DELETE /v2/<name>/blobs/<digest>`.
pub(crate) async fn delete(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    digest: &Digest,
) -> Result<Response, HttpRefusal> {
    call.registry.delete_blob(call.cx, repository, digest).await?;
    Ok(empty(StatusCode::ACCEPTED))
}

/// Sends the client to the presigned URL of a blob.
fn redirect(fetched: FetchedBlob, digest: &Digest) -> Result<Response, HttpRefusal> {
    let FetchedBlob::Elsewhere(url) = fetched else {
        return Err(RegistryError::internal("a blob has neither bytes nor a URL").into());
    };
    let mut response = empty(StatusCode::TEMPORARY_REDIRECT);
    identify(response.headers_mut(), digest);
    response.headers_mut().insert(header::LOCATION, value(url.as_str().to_owned()));
    Ok(response)
}

/// Returns whether every object store understands the request's range as this registry does: it is
/// one range with a first byte, and has no condition on this registry's `ETag`.
fn is_plain_range(headers: &HeaderMap) -> bool {
    let range =
        headers.get(header::RANGE).and_then(|range| range.as_bytes().strip_prefix(b"bytes="));
    let is_plain = |range: &[u8]| {
        !range.starts_with(b"-") && range.iter().all(|byte| byte.is_ascii_digit() || *byte == b'-')
    };
    range.is_some_and(is_plain) && !headers.contains_key(header::IF_RANGE)
}

async fn ranges(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    digest: &Digest,
) -> Result<Response, HttpRefusal> {
    let size = size(call, repository, digest).await?;
    let ranges = wanted(call.headers(), size).map_err(|reason| HttpRefusal::range(reason, size))?;
    match ranges.as_slice() {
        [range] => one_part(call, repository, digest, *range).await,
        _ => parts::multipart(RequestedBlob::new(call, repository, digest), ranges, size),
    }
}

/// The size of a blob. If there seems to be none, a read decides: only a read fails when an
/// upstream that may have the blob does not respond.
async fn size(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    digest: &Digest,
) -> Result<u64, RegistryError> {
    match call.registry.stat_blob(call.cx, repository, digest).await {
        Err(RegistryError::BlobUnknown { .. } | RegistryError::NameUnknown { .. }) => {
            Ok(call.registry.read_blob(call.cx, repository, digest, None).await?.size)
        }
        known => Ok(known?.size),
    }
}

/// zot returns 416 for a range that makes no sense, where RFC 9110 would also allow to ignore it;
/// so do we.
fn wanted(headers: &HeaderMap, size: u64) -> Result<Vec<ByteRange>, RangeError> {
    let mut values = headers.get_all(header::RANGE).iter();
    let text =
        values.next().and_then(|value| value.to_str().ok()).filter(|_| values.next().is_none());
    RangeRequest::parse(text.ok_or(RangeError::Malformed)?)?.resolve(size)
}

async fn one_part(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    digest: &Digest,
    range: ByteRange,
) -> Result<Response, HttpRefusal> {
    let accepts_url = is_plain_range(call.headers());
    let request = BlobRequest { range: Some(range), accepts_url, ..BlobRequest::default() };
    let fetch = call.registry.fetch_blob(call.cx, repository, digest, &request);
    let (fetched, check) = DigestCheck::observe(digest, fetch).await;
    let blob @ BlobBody { size, .. } = match fetched? {
        FetchedBlob::Here(blob) => blob,
        other => return redirect(other, digest),
    };
    let mut response = response(
        StatusCode::PARTIAL_CONTENT,
        RequestedBlob::new(call, repository, digest).range_body(blob, range, check)?,
    );
    describe_blob(response.headers_mut(), digest, OCTET_STREAM);
    let content_range = format!("bytes {}-{}/{size}", range.first(), range.last());
    response.headers_mut().insert(header::CONTENT_RANGE, value(content_range));
    Ok(response)
}
