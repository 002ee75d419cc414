//! Support for end-to-end tests: a sandbox that runs the real `zot` binary, a client that shows the
//! exact responses, and content to push.
#![expect(
    clippy::expect_used,
    clippy::panic,
    reason = "test support: a failure here is a failed test, and should say where it happened"
)]

pub mod browser;
pub mod client;
pub mod cluster;
pub mod content;
pub mod distribution_tree;
pub mod front;
mod gc_window;
mod print_note;
pub mod sandbox;
pub mod shapes;
mod started_once;
pub mod transfers;

use std::path::Path;

pub use zot_services::{needs, stall, wait};

pub use crate::{
    client::{Client, Reply},
    cluster::Cluster,
    content::{Image, Manifest, digest_of},
    front::Front,
    gc_window::closed_gc_window,
    print_note::print_note,
    sandbox::Sandbox,
    shapes::Registry,
};

/// A file for `http.auth.htpasswd` with the users `root`, `alice` and `bob`, whose password is
/// `secret`.
pub const PASSWORDS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/users.htpasswd");

/// Returns the root directory of the repository.
pub fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("this crate is in the repository")
}
