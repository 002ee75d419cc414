//! The reasons why a store cannot be opened or served.

use std::path::Path;

use zot_contract::BoxError;

/// A store, or a service of the stores, cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error("open `{location}`")]
pub struct OpenStoreError {
    location: String,
    #[source]
    source: BoxError,
}

impl OpenStoreError {
    pub(crate) fn new(location: impl Into<String>, source: impl Into<BoxError>) -> Self {
        Self { location: location.into(), source: source.into() }
    }

    /// The directory that another process has locked, if that is the reason.
    #[must_use]
    pub fn locked(&self) -> Option<&Path> {
        match self.source.downcast_ref() {
            Some(zot_storage::Error::InUse { path }) => Some(path),
            _ => None,
        }
    }
}

/// The reason why the projects of a store would not be enforced.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UnenforcedProjects {
    /// The file has them off.
    #[error(
        "the registry has projects, but they are off, so `http.accessControl` alone would decide who may use their repositories, \
         and their immutable tags would end: set `projects.enable`, or accept that with `projects.ignoreStored`"
    )]
    Off,
    /// The marker at this location has outlasted them.
    #[error(
        "the projects were lost with the metadata, so `http.accessControl` alone would decide who may use their repositories: \
         run `zot restore` before you start the registry, or delete {0}, after which only the projects with a marker in \
         `_zot/projects/` stay closed"
    )]
    Lost(String),
}
