//! The limit on the number of repositories (`storage.maxRepos`).
//!
//! Only a push to a new repository counts the others. Pushes at the same time may all find room for
//! one, so there can be more repositories than the limit, at most by the number of these pushes.

use std::sync::Arc;

use zot_contract::RegistryError;
use zot_oci::RepositoryName;
use zot_ports::metadata::MetadataStore;
use zot_runtime::telemetry::chain;

use crate::{ContentStore, Result, tables::RepositoryTable};

/// Repositories counted at a time.
const PAGE: usize = 1000;

/// The most repositories that several stores may have together.
#[derive(Debug, Clone)]
pub struct RepositoryLimit {
    limit: u64,
    stores: Arc<[Arc<dyn MetadataStore>]>,
}

impl RepositoryLimit {
    /// Allows `limit` repositories in all `stores` together. Zero allows any number.
    pub fn new<'a>(limit: u64, stores: impl IntoIterator<Item = &'a ContentStore>) -> Option<Self> {
        (limit > 0).then(|| Self {
            limit,
            stores: stores.into_iter().map(|store| store.metadata.clone()).collect(),
        })
    }

    /// Fails if a repository that does not exist yet would be one too many. If a store does not
    /// respond, allows it.
    pub(crate) async fn admit(&self, repository: &RepositoryName) -> zot_contract::Result<()> {
        let limit = self.limit;
        match self.is_reached().await {
            Ok(false) => Ok(()),
            Ok(true) => {
                tracing::warn!(%repository, limit, "repository quota limit reached, rejecting push");
                Err(RegistryError::TooManyRepositories { repository: repository.clone(), limit })
            }
            Err(error) => {
                tracing::warn!(%repository, error = %chain(&error), "could not count the repositories, accepting a new one");
                Ok(())
            }
        }
    }

    async fn is_reached(&self) -> Result<bool> {
        let mut left = self.limit;
        for store in &*self.stores {
            let mut names = store
                .ids(RepositoryTable::after(None), usize::try_from(left).unwrap_or(PAGE).min(PAGE));
            while names.next().await?.is_some() {
                left -= 1;
                if left == 0 {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
