//! Sends a blob that a node is still fetching from an upstream.
//!
//! Only the end of its stream shows whether the bytes are right. After a pause, the rest may come from
//! a later fetch, which says nothing about the earlier bytes. So the gateway either never pauses such
//! a download, or hashes what it sends.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream::BoxStream};
use zot_contract::{BlobBody, BlobPiece, BlobStream, DigestCheck, RegistryError, Result};
use zot_oci::ByteRange;

use super::{BlobDownload, BlobSource};
use crate::zero_copy_queue::ZeroCopyQueue;

/// Returns the frames of `all` bytes of a blob. The last one comes only if they match the digest.
pub(crate) fn unverified_frames(
    source: Arc<BlobSource>,
    all: ByteRange,
    opened: BlobStream,
    outlet: Option<ZeroCopyQueue>,
) -> BoxStream<'static, Result<Bytes>> {
    let (digest, size) = (source.digest, all.length());
    if let Some(slot) = source.limits.unpaused_downloads.try_acquire_for(source.flow, 1) {
        return BlobDownload::unpaused(&source, (opened, size), slot, outlet).boxed();
    }
    // Frames for an outlet do not contain their bytes.
    let frames = BlobDownload::new(source, all, Some(opened), None).map_ok(BlobPiece::Bytes);
    let checked = DigestCheck::new(digest, size).apply(frames.boxed(), move |error| async move {
        RegistryError::internal(format!("blob {digest} is damaged: {error}"))
    });
    BlobBody::of_pieces(size, checked).in_memory()
}
