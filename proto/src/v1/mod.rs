//! The messages and services of `zot/v1/*.proto`. Only this crate sees them.
//!
//! `generated.rs` is part of the repository, so that nobody has to compile the generator. The test
//! `generated` regenerates it after a change.
#![expect(
    unreachable_pub,
    clippy::large_enum_variant,
    clippy::too_many_lines,
    reason = "the code is generated"
)]

#[rustfmt::skip]
mod generated;

pub use generated::*;
