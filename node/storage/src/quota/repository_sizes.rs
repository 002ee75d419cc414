//! The space that each repository uses (`storage.maxRepoBytes`): the sum of its links.
//!
//! Nothing is stored. A process counts a repository when it gets a push, and follows its own changes
//! from then on. Other processes change a repository too, above all by garbage collection, so a
//! count expires, and no push is refused because of an old one.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{sync::Mutex as AsyncMutex, time::Instant};
use zot_oci::RepositoryName;
use zot_ports::metadata::MetadataStore;

use super::space_change::{GATHERED_FOR, SpaceChange};
use crate::{Result, tables::LinkTable};

/// Links that are read at a time.
const PAGE: usize = 1000;

/// How long a count is used to admit content.
const COUNT_EVERY: Duration = Duration::from_secs(60);

/// The most repositories whose sizes are kept.
const REPOSITORIES_MAX: usize = 4096;

/// The sizes of the repositories that were pushed to lately, and their limit.
#[derive(Debug)]
pub(super) struct RepositorySizes {
    pub(super) limit: u64,
    sizes: Mutex<HashMap<RepositoryName, Arc<RepositorySize>>>,
}

#[derive(Debug, Default)]
struct RepositorySize {
    /// The bytes, and when they were counted.
    known: Mutex<Option<(u64, Instant)>>,
    /// Held during a count, so that concurrent pushes share it.
    counting: AsyncMutex<()>,
}

impl RepositorySizes {
    pub(super) fn new(limit: u64) -> Self {
        Self { limit, sizes: Mutex::default() }
    }

    /// Returns the used bytes of a repository that is to get `wanted` more.
    pub(super) async fn used(
        &self,
        metadata: &dyn MetadataStore,
        repository: &RepositoryName,
        wanted: u64,
    ) -> Result<u64> {
        let size = self.entry(repository);
        let _counting = size.counting.lock().await;
        let known = *size.known.lock();
        if let Some((used, at)) = known {
            let fits = used.saturating_add(wanted) <= self.limit;
            if at.elapsed() < if fits { COUNT_EVERY } else { GATHERED_FOR } {
                return Ok(used);
            }
        }
        let used = count(metadata, repository).await?;
        *size.known.lock() = Some((used, Instant::now()));
        Ok(used)
    }

    /// Notes that a link was added or removed.
    pub(super) fn change(&self, repository: &RepositoryName, change: SpaceChange) {
        let Some(size) = self.sizes.lock().get(repository).cloned() else { return };
        if let Some((used, _)) = &mut *size.known.lock() {
            *used = used.saturating_add(change.added).saturating_sub(change.removed);
        }
    }

    fn entry(&self, repository: &RepositoryName) -> Arc<RepositorySize> {
        let mut sizes = self.sizes.lock();
        if let Some(size) = sizes.get(repository) {
            return Arc::clone(size);
        }
        if sizes.len() >= REPOSITORIES_MAX {
            sizes.clear();
        }
        Arc::clone(sizes.entry(repository.clone()).or_default())
    }
}

async fn count(metadata: &dyn MetadataStore, repository: &RepositoryName) -> Result<u64> {
    let mut used = 0_u64;
    let mut links = metadata.rows(LinkTable::in_repository(repository), PAGE);
    while let Some((_, link)) = links.next().await? {
        used = used.saturating_add(link.size);
    }
    Ok(used)
}
