//! The request of `zot restore`.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use zot_oci::RepositoryName;

use super::RegistryOrigin;
use crate::admin::TextValue;

/// The content to restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreRequest {
    /// The directory with the backups.
    pub directory: PathBuf,
    /// The backup; the last one of this registry without it.
    pub backup: Option<String>,
    /// The repositories; all of them, and all users, if there are none.
    pub repositories: Vec<TextValue<RepositoryName>>,
    /// Whether tags that clients have pushed since are replaced.
    pub replaces_tags: bool,
    /// Whether nothing is changed.
    pub is_dry_run: bool,
    /// The registry that is restored. Commands of earlier releases send none.
    #[serde(default)]
    pub registry: Option<RegistryOrigin>,
}
