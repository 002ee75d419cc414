//! This crate has no code. Cargo enables the features of development dependencies only for tests,
//! and would compile the registry and most of its dependencies a second time for them. As ordinary
//! dependencies of this member of the workspace, they are enabled for `cargo run` too.
//!
//! `cargo install` and builds with `-p zot` do not include this crate, and so have none of them.
