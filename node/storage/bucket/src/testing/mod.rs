//! Tests for the rules of this crate, which each service runs.
#![expect(
    clippy::missing_panics_doc,
    clippy::unwrap_used,
    reason = "this is test code, which other crates' tests can only reach as a library"
)]

mod uploads;

use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use zot_contract::UploadId;
use zot_oci::{ByteRange, Digest};
use zot_ports::testing::{blob_store_suite, layouts_suite};
use zot_ports::{
    BlobAddress, BlobKey,
    blobs::{BlobStore, in_memory},
};

use crate::{BucketBlobs, BucketLimits};

/// Tests a service. `open` opens its bucket below a root directory, as another process would. An
/// upload's first parts must have 5 to 8 MiB.
pub async fn bucket_suite(open: &impl AsyncFn(&str) -> BucketBlobs) {
    blob_store_suite(&open(&root()).await).await;
    let bucket = open(&root()).await;
    layouts_suite(&bucket.layouts(), &bucket).await;
    uploads::suite(open).await;
}

/// Returns the limits for tests that are not about timeouts. On a busy machine, an emulator can
/// take longer than the default allows to work off the parts of several uploads.
#[must_use]
pub fn patient() -> BucketLimits {
    let patience = Duration::from_secs(120);
    BucketLimits { connect: patience, stall: patience, ..BucketLimits::default() }
}

/// Returns the name of a root directory that nothing uses.
#[must_use]
pub fn root() -> String {
    UploadId::random().to_string()
}

/// Returns bytes that do not repeat at short distances.
#[must_use]
pub fn content(length: usize) -> Bytes {
    // The tests need hundreds of megabytes, and BLAKE3 is optimised in debug builds too.
    let mut bytes = vec![0; length];
    blake3::Hasher::new().update(&length.to_le_bytes()).finalize_xof().fill(&mut bytes);
    bytes.into()
}

/// Returns the key of shared content.
#[must_use]
pub fn key(bytes: &[u8]) -> BlobKey {
    BlobKey::shared(&Digest::sha256(bytes))
}

/// Returns all bytes at an address.
pub async fn read(store: &BucketBlobs, at: &BlobAddress, size: usize) -> Vec<u8> {
    let opened = store.read(at, size as u64, ByteRange::full(size as u64).unwrap()).await.unwrap();
    in_memory(opened).try_collect::<Vec<_>>().await.unwrap().concat()
}
