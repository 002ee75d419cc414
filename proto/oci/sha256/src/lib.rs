//! SHA-256 of many streams at a time, for CPUs with SIMD instructions but without SHA extensions.
//!
//! It is a crate of its own so that development builds optimise it and little else. The tests of
//! `zot-oci`'s hasher compare it with two libraries.

mod kernel;
mod schedules;
mod stream;
mod word;

pub use kernel::SimdInstructions;
pub use stream::{Sha256, StreamInput, update_all};
pub use word::LANES;
