//! Waits for a store that the previous registry still has. In a rolling update, that one is stopped
//! only after this one has passed its probes.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use zot_config::Config;
use zot_contract::BoxError;
use zot_runtime::telemetry::chain;

use super::{bucket_lease::HeldBucket, writers::StoreUser};
use crate::OpenStoreError;

/// The pause between two attempts. Requests wait meanwhile.
const AGAIN_AFTER: Duration = Duration::from_millis(100);

/// The attempts to open one store (`storage.handoverTimeout`).
pub(super) struct StoreHandover {
    begun: Instant,
    timeout: Duration,
    has_waited: bool,
}

impl StoreHandover {
    /// Commands never wait: they ask the process that has the store.
    pub(super) fn begin(config: &Config, user: StoreUser) -> Self {
        let is_server = user == StoreUser::Server;
        let timeout = if is_server { config.storage.all.handover_timeout } else { Duration::ZERO };
        Self { begun: Instant::now(), timeout, has_waited: false }
    }

    /// Pauses after a failed attempt. Returns the failure if another attempt cannot help.
    pub(super) async fn wait(
        &mut self,
        place: String,
        error: BoxError,
    ) -> Result<(), OpenStoreError> {
        let is_in_use = error.is::<HeldBucket>()
            || matches!(error.downcast_ref(), Some(zot_storage::Error::InUse { .. }));
        if !is_in_use || self.begun.elapsed() >= self.timeout {
            return Err(OpenStoreError::new(place, error));
        }
        if !std::mem::replace(&mut self.has_waited, true) {
            tracing::info!(
                store = place,
                reason = %chain(&*error),
                "waiting up to {} s for the previous registry to stop",
                self.timeout.as_secs()
            );
        }
        sleep(AGAIN_AFTER).await;
        Ok(())
    }
}
