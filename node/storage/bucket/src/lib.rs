//! Stores blobs, image layouts and backups in a bucket. Implements the ports
//! [`zot_ports::blobs::BlobStore`], [`zot_ports::layouts::LayoutStore`] and
//! [`zot_ports::backups::BackupFiles`] over [`ObjectStore`], which each service implements.
//!
//! No client's request lists the bucket. Only background work does: [`BucketBlobs::reap`],
//! [`BucketBlobs::placed`], [`zot_ports::blobs::BlobStore::staged`], reading layouts, and
//! discarding an upload whose state is unknown.
//!
//! # Requests per push and pull
//! | action | requests |
//! |---|---|
//! | a layer that fits into one part, sent in one request or chunk | 1 [`RequestKind::Put`] |
//! | the same in several chunks | one for each chunk and one for the whole; later, a [`RequestKind::Delete`] for each chunk in the background |
//! | a larger layer of n parts | n [`RequestKind::UploadPart`], [`RequestKind::CreateMultipart`], [`RequestKind::CompleteMultipart`]; a [`RequestKind::Put`] for each acknowledged chunk |
//! | a layer's entry in the image layout, in the background | 1 [`RequestKind::Put`] |
//! | a read | 1 [`RequestKind::Get`] |
//! | a presigned URL | 1 [`RequestKind::Head`] |
//! | an existence check | 1 [`RequestKind::Head`]; with S3, another one if the object is absent |
//!
//! # Files
//! | file | has |
//! |---|---|
//! | `object_store.rs` | the port to the service |
//! | `keys.rs` | all object keys |
//! | `staged/` | multipart uploads |
//! | `http/` | the HTTP client |
//! | `testing/` | the suite that every service must pass |

mod backups;
mod blobs;
mod buffer;
mod distribution;
mod failure;
pub mod http;
mod image_bucket;
mod keys;
mod layouts;
mod limits;
mod listing;
pub mod login;
mod memory;
mod object_store;
mod parts;
mod read;
mod requests;
mod staged;
mod store;
#[cfg(feature = "testing")]
pub mod testing;

pub use backups::BucketBackups;
pub use blobs::{BucketBlobs, PlacedBlob};
pub use buffer::{ResendableBody, ResendableBodyFrames};
pub use failure::{ServiceRefusal, no_response_error};
pub use keys::prefix_of;
pub use layouts::BucketLayouts;
pub use limits::{BucketLimits, SLOW_REQUEST_FACTOR};
pub use listing::{IncompleteListing, ListingProgress};
pub use object_store::{
    BoxedBody, BucketListEntry, MultipartCompletion, MultipartUpload, MultipartsPage,
    ObjectResponse, ObjectStore,
};
pub use parts::PART_BYTES_DEFAULT;
pub use requests::{RequestCounters, RequestCounts, RequestKind};
pub use zot_contract::BoxError;
