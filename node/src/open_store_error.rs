//! The error of a store that cannot be opened.

use std::path::Path;

use zot_contract::BoxError;

/// A store, or a service of the stores, cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error("open `{place}`")]
pub struct OpenStoreError {
    place: String,
    #[source]
    source: BoxError,
}

impl OpenStoreError {
    pub(crate) fn new(place: impl Into<String>, source: impl Into<BoxError>) -> Self {
        Self { place: place.into(), source: source.into() }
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
