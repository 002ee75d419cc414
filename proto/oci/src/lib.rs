//! The terms of the OCI distribution and image specifications as types that only have valid values.
//!
//! Everything here is pure: no I/O, no clock, and no allocation larger than the input. Strings are
//! parsed once, where they enter the process.
//!
//! `hasher/` computes digests, and `referrer.rs` classifies referrers for all features.

mod descriptor;
mod digest;
mod error_code;
mod hasher;
mod manifest;
mod media_type;
mod name;
#[cfg(test)]
mod properties;
mod range;
mod reference;
mod referrer;
mod serde_text;
mod tag;
mod version;

pub use descriptor::{Annotations, Descriptor};
pub use digest::{Digest, DigestAlgorithm, InvalidDigest};
pub use error_code::ErrorCode;
pub use hasher::{DigestHasher, InvalidHashState, STREAMS_TOGETHER};
pub use manifest::{InvalidManifest, MANIFEST_DEPTH_MAX, Manifest, ManifestKind};
pub use media_type::{InvalidMediaType, MediaType, media_types};
pub use name::{InvalidName, NAME_LENGTH_MAX, RepositoryName};
pub use range::{ByteRange, RangeError, RangeRequest};
pub use reference::{InvalidReference, ManifestReference};
pub use referrer::{COSIGN_SIGNATURE_PREDICATE, ReferrerKind};
pub use tag::{InvalidTag, TAG_LENGTH_MAX, Tag};
pub use version::{TagVersion, natural_order};
