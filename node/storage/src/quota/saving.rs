//! Stores the usage of quotas in the background.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::sleep;
use zot_macros::boxed;
use zot_ports::metadata::MetadataStore;
use zot_runtime::telemetry::chain;

use super::{Quotas, space_change::GATHERED_FOR, usage::QuotaCounters};
use crate::Result;

impl Quotas {
    /// Replaces the quotas, in all handles. A quota whose patterns are unchanged keeps its usage.
    #[boxed]
    pub async fn replace(&self, quotas: Option<QuotaCounters>) {
        save_last(self.swap(quotas), self.content.metadata.as_ref()).await;
    }

    pub(super) fn swap(&self, quotas: Option<QuotaCounters>) -> Option<Arc<QuotaCounters>> {
        if quotas.is_some() {
            self.open_uploads.get_or_init(Mutex::default);
        }
        self.counters.swap(quotas.map(Arc::new))
    }

    /// Whether any group of repositories has a quota, whose usage is stored.
    pub fn has_quotas(&self) -> bool {
        self.counters.load().as_ref().is_some_and(|quotas| !quotas.counters.is_empty())
    }

    /// Whether open uploads count against any limit: a quota, or that of each repository.
    pub fn counts_open_uploads(&self) -> bool {
        self.counters.load().as_ref().is_some_and(|quotas| {
            quotas.repository_sizes.is_some() || quotas.counters.iter().any(|it| it.is_limited())
        })
    }

    /// Stores what is counted about once a second while it changes, until the future is dropped.
    /// Start it again after the limits were replaced.
    #[boxed]
    pub async fn keep_saving_usage(&self) {
        keep_saving(self.counters.load_full(), self.content.metadata.as_ref()).await;
    }

    /// Stores the usage of quotas.
    pub(crate) async fn save_usage(&self) -> Result<()> {
        match self.counters.load_full() {
            Some(quotas) => quotas.save(self.content.metadata.as_ref()).await.map(drop),
            None => Ok(()),
        }
    }
}

pub(super) async fn keep_saving(quotas: Option<Arc<QuotaCounters>>, metadata: &dyn MetadataStore) {
    let Some(quotas) = quotas else { return };
    loop {
        quotas.changed.notified().await;
        sleep(GATHERED_FOR).await;
        let saved = quotas.save(metadata).await;
        if let Err(error) = &saved {
            tracing::debug!(error = %chain(error), "could not store the usage of quotas; next try in a second");
        }
        if !matches!(saved, Ok(true)) {
            quotas.changed.notify_one();
        }
    }
}

/// Stores what replaced counters have gathered. If that fails, the next recount corrects the usage.
pub(super) async fn save_last(replaced: Option<Arc<QuotaCounters>>, metadata: &dyn MetadataStore) {
    if let Some(replaced) = replaced {
        replaced.save(metadata).await.ok();
    }
}
