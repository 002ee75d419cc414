//! Stores the usage of quotas in the background.

use std::sync::Arc;

use futures::future::join;
use parking_lot::Mutex;
use tokio::time::sleep;
use zot_macros::boxed;

use super::{space_change::GATHERED_FOR, usage::QuotaCounters};
use crate::{ContentStore, Result, error::chain};

impl ContentStore {
    /// Replaces the quotas and the size of the pull-through cache, in all handles. A quota whose
    /// patterns are unchanged keeps its usage.
    #[boxed]
    pub async fn replace_limits(&self, quotas: Option<QuotaCounters>, size_of_copies: Option<u64>) {
        let replaced = [self.swap_quotas(quotas), self.swap_size_of_copies(size_of_copies)];
        for replaced in replaced.into_iter().flatten() {
            // If this fails, the next recount corrects the usage.
            replaced.save(self.metadata.as_ref()).await.ok();
        }
    }

    pub(crate) fn swap_quotas(&self, quotas: Option<QuotaCounters>) -> Option<Arc<QuotaCounters>> {
        if quotas.is_some() {
            self.open_uploads.get_or_init(Mutex::default);
        }
        self.quotas.swap(quotas.map(Arc::new))
    }

    pub(crate) fn swap_size_of_copies(&self, size: Option<u64>) -> Option<Arc<QuotaCounters>> {
        self.copies.swap(size.map(QuotaCounters::of_copies).map(Arc::new))
    }

    /// Whether any group of repositories has a quota, whose usage is stored.
    pub fn has_quotas(&self) -> bool {
        self.quotas.load().as_ref().is_some_and(|quotas| !quotas.counters.is_empty())
    }

    /// Whether open uploads count against any limit: a quota, or that of each repository.
    pub fn counts_open_uploads(&self) -> bool {
        self.quotas.load().as_ref().is_some_and(|quotas| {
            quotas.repository_sizes.is_some() || quotas.counters.iter().any(|it| it.is_limited())
        })
    }

    /// Stores what is counted about once a second while it changes, until the future is dropped.
    /// Start it again after the limits were replaced.
    #[boxed]
    pub async fn keep_saving_usage(&self) {
        join(self.keep_saving(self.quotas.load_full()), self.keep_saving(self.copies.load_full()))
            .await;
    }

    async fn keep_saving(&self, quotas: Option<Arc<QuotaCounters>>) {
        let Some(quotas) = quotas else { return };
        loop {
            quotas.changed.notified().await;
            sleep(GATHERED_FOR).await;
            let saved = quotas.save(self.metadata.as_ref()).await;
            if let Err(error) = &saved {
                tracing::debug!(error = %chain(error), "could not store the usage of quotas; next try in a second");
            }
            if !matches!(saved, Ok(true)) {
                quotas.changed.notify_one();
            }
        }
    }

    /// Stores the usage of quotas.
    pub(crate) async fn save_usage(&self) -> Result<()> {
        match self.quotas.load_full() {
            Some(quotas) => quotas.save(self.metadata.as_ref()).await.map(drop),
            None => Ok(()),
        }
    }
}
