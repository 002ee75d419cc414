//! Several ranges of a blob in one response: `multipart/byteranges` (RFC 9110 section 14.6).

use std::{
    hash::{BuildHasher as _, RandomState},
    sync::Arc,
};

use axum::{http::StatusCode, response::Response};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use zot_oci::ByteRange;

use super::blob_body::RequestedBlob;
use crate::{
    http::{
        error::HttpRefusal,
        header::value,
        response::render::{describe_blob, response},
    },
    transfers::BlobDownload,
};

/// The response with all ranges. Each is opened when the previous one has been sent.
pub(super) fn multipart(
    blob: RequestedBlob<'_>,
    ranges: Vec<ByteRange>,
    size: u64,
) -> Result<Response, HttpRefusal> {
    let digest = blob.digest;
    // The boundary is random, so that no content can contain it on purpose.
    let boundary = format!("zot-{:016x}", RandomState::new().hash_one(digest));
    let parts: Vec<(Bytes, ByteRange)> =
        ranges.into_iter().map(|range| (heading(&boundary, range, size), range)).collect();
    let end = Bytes::from(format!("\r\n--{boundary}--\r\n"));
    let length =
        parts.iter().map(|(heading, range)| heading.len() as u64 + range.length()).sum::<u64>()
            + end.len() as u64;
    let (source, outlet) = (blob.source(None), blob.call.outlet.clone());
    let frames = stream::iter(parts).flat_map(move |(heading, range)| {
        let download = BlobDownload::new(Arc::clone(&source), range, None, outlet.clone());
        stream::iter([Ok(heading)]).chain(download)
    });
    let body = blob.body(frames.chain(stream::iter([Ok(end)])), length)?;
    let mut response = response(StatusCode::PARTIAL_CONTENT, body);
    describe_blob(
        response.headers_mut(),
        digest,
        value(format!("multipart/byteranges; boundary={boundary}")),
    );
    Ok(response)
}

fn heading(boundary: &str, range: ByteRange, size: u64) -> Bytes {
    let (first, last) = (range.first(), range.last());
    format!("\r\n--{boundary}\r\nContent-Type: application/octet-stream\r\nContent-Range: bytes {first}-{last}/{size}\r\n\r\n").into()
}
