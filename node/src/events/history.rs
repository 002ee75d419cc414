//! Saves the recent deliveries of sinks and webhooks, at most once a second for each.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tokio::{sync::Notify, time::sleep};
use zot_contract::{WEBHOOK_DELIVERIES_MAX, WebhookDelivery};
use zot_runtime::telemetry::chain;
use zot_storage::Engine;

/// The pause between two saves.
const SAVE_EVERY: Duration = Duration::from_secs(1);

/// The attempts of this node that are not saved yet.
#[derive(Debug, Default)]
pub(super) struct DeliveryHistory {
    /// By the identifier of the sink or webhook, oldest first.
    unsaved: Mutex<BTreeMap<u64, Vec<WebhookDelivery>>>,
    added: Notify,
}

impl DeliveryHistory {
    pub(super) fn add(&self, webhook: u64, delivery: WebhookDelivery) {
        let mut unsaved = self.unsaved.lock();
        let deliveries = unsaved.entry(webhook).or_default();
        if deliveries.len() == WEBHOOK_DELIVERIES_MAX {
            deliveries.remove(0);
        }
        deliveries.push(delivery);
        self.added.notify_one();
    }

    /// Saves attempts in a store, until the future is dropped.
    pub(super) async fn keep_saving(&self, engine: &Engine) {
        loop {
            self.added.notified().await;
            let unsaved = std::mem::take(&mut *self.unsaved.lock());
            for (webhook, deliveries) in unsaved {
                save(engine, webhook, &deliveries).await;
            }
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
