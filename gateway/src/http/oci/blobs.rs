//! Blobs, whole and in parts (end-2, end-10).
//!
//! Every blob is served as `application/octet-stream`, whatever a manifest calls it: otherwise a
//! pushed blob could run as a page on the registry's origin.

use axum::{
    http::{HeaderMap, StatusCode, header},
    response::Response,
};
use zot_contract::{BlobUrl, FetchedBlob, RegistryError};
use zot_oci::{ByteRange, Digest, RangeError, RangeRequest, RepositoryName};

use super::parts;
use crate::http::{
    context::HandlerContext,
    error::HttpRefusal,
    header::{OCTET_STREAM, value},
    request::condition,
    response::{
        exact_body::ExactBody,
        render::{describe_blob, empty, identify, not_modified, response},
    },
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
    let blob = match fetch(call, repository, digest).await? {
        FetchedBlob::Here(blob) => blob,
        FetchedBlob::Elsewhere(url) => return Ok(elsewhere(&url, digest)),
    };
    let mut response =
        response(StatusCode::OK, ExactBody::of(blob.stream, blob.size, call.outlet.clone()));
    describe_blob(response.headers_mut(), digest, OCTET_STREAM);
    // The server would add it, but over HTTP/2 not for an empty blob.
    response.headers_mut().insert(header::CONTENT_LENGTH, blob.size.into());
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

/// Requests with `Range` are never redirected, as with zot.
async fn fetch(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    digest: &Digest,
) -> Result<FetchedBlob, RegistryError> {
    if call.headers().contains_key(header::RANGE) {
        return call
            .registry
            .read_blob(call.cx, repository, digest, None)
            .await
            .map(FetchedBlob::Here);
    }
    call.registry.fetch_blob(call.cx, repository, digest).await
}

fn elsewhere(url: &BlobUrl, digest: &Digest) -> Response {
    let mut response = empty(StatusCode::TEMPORARY_REDIRECT);
    identify(response.headers_mut(), digest);
    response.headers_mut().insert(header::LOCATION, value(url.as_str().to_owned()));
    response
}

async fn ranges(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    digest: &Digest,
) -> Result<Response, HttpRefusal> {
    let size = size(call, repository, digest).await?;
    let ranges = wanted(call.headers(), size).map_err(|reason| HttpRefusal::range(reason, size))?;
    let mut response = match ranges.as_slice() {
        [range] => one_part(call, repository, digest, *range).await?,
        _ => parts::multipart(call, repository, digest, ranges, size),
    };
    *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    Ok(response)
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
    let blob = call.registry.read_blob(call.cx, repository, digest, Some(range)).await?;
    let mut response = response(
        StatusCode::PARTIAL_CONTENT,
        ExactBody::of(blob.stream, range.length(), call.outlet.clone()),
    );
    describe_blob(response.headers_mut(), digest, OCTET_STREAM);
    let content_range = format!("bytes {}-{}/{}", range.first(), range.last(), blob.size);
    response.headers_mut().insert(header::CONTENT_RANGE, value(content_range));
    Ok(response)
}
