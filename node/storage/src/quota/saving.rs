//! Stores the usage of quotas in the background.

use futures::future::join;
use tokio::time::sleep;
use zot_macros::boxed;

use super::{
    space_change::{GATHERED_FOR, SpaceChange},
    usage::QuotaCounters,
};
use crate::{ContentStore, Result, error::chain};

impl ContentStore {
    /// Whether any group of repositories has a quota, whose usage is stored.
    pub fn has_quotas(&self) -> bool {
        self.quotas.as_ref().is_some_and(|quotas| !quotas.counters.is_empty())
    }

    /// Whether open uploads count against any limit: a quota, or that of each repository.
    pub fn counts_open_uploads(&self) -> bool {
        self.quotas.is_some()
    }

    /// Whether copies of upstream images have a size.
    pub fn has_size_of_copies(&self) -> bool {
        self.copies.is_some()
    }

    /// Counts a blob that was copied from an upstream.
    pub(crate) fn count_copied(&self, bytes: u64) {
        if let Some((copies, (counter, _))) =
            self.copies.as_ref().and_then(|copies| Some((copies, copies.only()?)))
        {
            copies.gather(counter, SpaceChange { added: bytes, removed: 0 });
        }
    }

    /// Stores what is counted about once a second while it changes, until the future is dropped.
    #[boxed]
    pub async fn keep_saving_usage(&self) {
        join(self.keep_saving(self.quotas.as_deref()), self.keep_saving(self.copies.as_deref()))
            .await;
    }

    async fn keep_saving(&self, quotas: Option<&QuotaCounters>) {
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
        match &self.quotas {
            Some(quotas) => quotas.save(self.metadata.as_ref()).await.map(drop),
            None => Ok(()),
        }
    }
}
