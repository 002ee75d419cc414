//! Saves the recent deliveries of sinks and webhooks, at most once a second for each.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};
use zot_contract::{DeliveryOutcome, WEBHOOK_DELIVERIES_MAX, WebhookDelivery};
use zot_runtime::telemetry::chain;
use zot_storage::Engine;

/// The pause between two saves.
const SAVE_EVERY: Duration = Duration::from_secs(1);
/// For how long a failed attempt counts. After that, another node has the events, or they are gone.
const FAILED_FOR: Duration = Duration::from_secs(60 * 60);

/// The attempts of this node that are not saved yet.
#[derive(Debug, Default)]
pub(super) struct DeliveryHistory {
    /// By the identifier of the sink or webhook, oldest first.
    unsaved: Mutex<BTreeMap<u64, Vec<WebhookDelivery>>>,
    added: Notify,
    /// The time and the response of the last attempt, for each whose last one failed.
    failed: Mutex<BTreeMap<u64, (Instant, String)>>,
}

impl DeliveryHistory {
    pub(super) fn add(&self, webhook: u64, delivery: WebhookDelivery) {
        if delivery.outcome == DeliveryOutcome::Failed {
            self.failed.lock().insert(webhook, (Instant::now(), delivery.response.clone()));
        } else {
            self.failed.lock().remove(&webhook);
        }
        let mut unsaved = self.unsaved.lock();
        let deliveries = unsaved.entry(webhook).or_default();
        if deliveries.len() == WEBHOOK_DELIVERIES_MAX {
            deliveries.remove(0);
        }
        deliveries.push(delivery);
        self.added.notify_one();
    }

    /// Returns the response to the last attempt, if that has failed lately.
    pub(super) fn failure(&self, webhook: u64) -> Option<String> {
        let failed = self.failed.lock();
        let (at, response) = failed.get(&webhook)?;
        (at.elapsed() < FAILED_FOR).then(|| response.clone())
    }

    /// Saves attempts in a store, until the future is dropped.
    pub(super) async fn keep_saving(&self, engine: &Engine) {
        loop {
            self.added.notified().await;
            let unsaved = std::mem::take(&mut *self.unsaved.lock());
            for (webhook, deliveries) in unsaved {
                save(engine, webhook, &deliveries).await;
            }
            self.failed.lock().retain(|_, (at, _)| at.elapsed() < FAILED_FOR);
            sleep(SAVE_EVERY).await;
        }
    }
}

/// Saves attempts now. If that fails, the history lacks them, and nothing else changes.
pub(super) async fn save(engine: &Engine, webhook: u64, deliveries: &[WebhookDelivery]) {
    if let Err(error) = engine.events.record_deliveries(webhook, deliveries).await {
        tracing::debug!(error = %chain(&error), "could not save the recent deliveries of a webhook");
    }
}
