//! The messages and services of `zot/v1/*.proto`. Only `zot-rpc` uses them.
//!
//! `generated.rs` is part of the repository, so that nobody has to compile the generator. After a
//! change, `cargo test --lib generated` regenerates it.
#![expect(
    missing_docs,
    clippy::large_enum_variant,
    clippy::too_many_lines,
    reason = "the code is generated"
)]

#[rustfmt::skip]
mod generated;

pub use generated::*;

#[cfg(test)]
mod tests;
