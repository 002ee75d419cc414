//! The graph of an image, and the one way to walk and copy it.
//!
//! [`ManifestNeeds`] says what a manifest refers to. [`walk_graph`] follows these edges through a
//! [`GraphSource`], and [`copy_graph`] stores what it finds in a [`GraphDestination`]. A feature that
//! moves images (a *mover*) implements these traits, or uses [`RegistryRepository`], and keeps only
//! its policy: which images, under which tags, and when.
//!
//! # Order
//! 1. All blobs of an image. They may take hours, and garbage collection soon removes a manifest
//!    that no tag leads to.
//! 2. Its manifests, each after those that it lists.
//! 3. Its *attachments*, each in the same order: referrers, cosign's tags, and their attachments.
//!
//! A copy skips what the destination has, so the next copy resumes one that failed. A copy that
//! succeeds has stored everything except the [`OmittedContent`] of its report.
//!
//! # Files
//! `needs.rs` says what a manifest needs, `walk.rs` follows these edges, `copy.rs` is `copy_graph`,
//! and `registry.rs` adapts any `Registry` as a source or destination.

mod copy;
mod error;
mod migration;
mod needs;
mod options;
mod registry;
mod set;
#[cfg(test)]
mod tests;
mod walk;

pub use copy::{CopyReport, DestinationState, GraphDestination, copy_attachments, copy_graph};
pub use error::{GraphError, OmissionReason, OmittedContent};
pub use migration::{FindingKind, MigrationFinding, MigrationReport};
pub use needs::{GraphManifest, ManifestNeeds, cosign_tags};
pub use options::{ChildFilter, GraphOptions, MANIFESTS_MAX, ReferrerFilter, RootWrite};
pub use registry::{BlobSource, RegistryRepository};
pub use set::ManifestSet;
pub use walk::{GraphSource, ImageGraph, MANIFEST_BYTES_MAX, walk_graph};
