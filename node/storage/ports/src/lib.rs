//! The ports of the storage engine: what a storage driver implements, and all that it depends on.
//!
//! Ports only store; all rules about images are above them. [`metadata`], [`blobs`], [`sessions`] and
//! [`layouts`] each have an implementation in memory, and a test suite for their contract.

mod addresses;
pub mod backups;
pub mod blobs;
pub mod distribution;
pub mod drivers;
mod error;
pub mod layouts;
pub mod metadata;
pub mod sessions;
pub mod writers;

/// Test suites for the contracts of the ports. Each implementation runs them against an empty
/// store.
#[cfg(any(test, feature = "testing"))]
pub mod testing {
    pub use crate::{
        blobs::suite::blob_store_suite, layouts::suite::layouts_suite,
        metadata::suite::metadata_suite, sessions::suite::sessions_suite,
    };
}

pub use addresses::{BlobAddress, BlobKey};
pub use error::{Error, Result, blocking};
