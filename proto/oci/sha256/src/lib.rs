//! SHA-256 of many streams at a time, for CPUs with SIMD instructions but without SHA extensions.
//!
//! It is a crate of its own so that development builds optimise it and little else. The tests of
//! `zot-oci`'s hasher compare it with two libraries.

#[cfg(feature = "simd")]
mod kernel;
#[cfg(not(feature = "simd"))]
mod scalar_kernel;
#[cfg(feature = "simd")]
mod schedules;
mod stream;
#[cfg(feature = "simd")]
mod word;

#[cfg(feature = "simd")]
pub use kernel::SimdInstructions;
#[cfg(not(feature = "simd"))]
pub use scalar_kernel::SimdInstructions;
pub use stream::{Sha256, StreamInput, update_all};

/// The number of blocks that are processed together.
pub const LANES: usize = 8;

/// The unit of hashing.
type Block = [u8; 64];

/// The hash state of a stream between two blocks.
type Words = [u32; 8];
