//! The parameters of operations that only a command on the registry's host can start.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use zot_oci::RepositoryName;

/// The content to restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreRequest {
    /// The directory with the backups.
    pub directory: PathBuf,
    /// The backup; the last one of this registry without it.
    pub backup: Option<String>,
    /// The repositories; all of them, and all users, if there are none.
    pub repositories: Vec<RepositoryName>,
    /// Whether tags that clients have pushed since are replaced.
    pub replaces_tags: bool,
    /// Whether nothing is changed.
    pub is_dry_run: bool,
    /// The registry that is restored. Commands of earlier releases send none.
    #[serde(default)]
    pub registry: Option<RegistryOrigin>,
}

/// A registry, as its backups record it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegistryOrigin {
    /// The locations of its stores, for people.
    pub source: String,
    /// Distinguishes it from other registries, including copies of it.
    pub origin: String,
}

/// A protection of adopted content that the operator can end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReleaseSubject {
    /// Distribution's files.
    Storage,
    /// The hold on images without a tag.
    Untagged,
}

/// The request to end a protection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseRequest {
    /// The protection.
    pub subject: ReleaseSubject,
    /// Whether to count only.
    pub is_dry_run: bool,
    /// Whether to delete content that could not be adopted too.
    pub is_forced: bool,
    /// Whether Distribution is known to have stopped, although it has written lately.
    pub is_source_stopped: bool,
}
