//! Records beside the queues: the recent deliveries of each webhook, and the robot accounts whose
//! expiry was announced.

use std::time::Duration;

use uuid::Builder;
use zot_contract::{CallContext, DeliveryOutcome, WEBHOOK_DELIVERIES_MAX, WebhookDelivery};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName};
use zot_ports::metadata::{TableKey, retry_for_value};

use super::EventOutbox;
use crate::{
    Result,
    tables::{
        EventRecordTable,
        rows::{DeliveryField, EventRecordRow},
    },
};

/// How long a record stays after the last delivery, or after the robot account has expired.
const KEPT_FOR: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// Rows read at a time.
const PAGE: usize = 100;

impl From<WebhookDelivery> for DeliveryField {
    fn from(delivery: WebhookDelivery) -> Self {
        Self {
            unix_ms: delivery.unix_ms,
            event_id: delivery.event_id,
            event_type: delivery.event_type,
            repository: delivery.repository,
            reference: delivery.reference,
            outcome: delivery.outcome.as_str().to_owned(),
            attempts: delivery.attempts,
            duration_ms: delivery.duration_ms,
            response: delivery.response,
        }
    }
}

impl From<DeliveryField> for WebhookDelivery {
    fn from(field: DeliveryField) -> Self {
        Self {
            unix_ms: field.unix_ms,
            event_id: field.event_id,
            event_type: field.event_type,
            repository: field.repository,
            reference: field.reference,
            outcome: DeliveryOutcome::named(&field.outcome).unwrap_or(DeliveryOutcome::Failed),
            attempts: field.attempts,
            duration_ms: field.duration_ms,
            response: field.response,
        }
    }
}

impl EventOutbox {
    /// Returns the recent deliveries of a sink or webhook, newest first.
    #[boxed]
    pub async fn recent_deliveries(&self, webhook: u64) -> Result<Vec<WebhookDelivery>> {
        Ok(deliveries_in(self.content.metadata.value(deliveries_key(webhook)).await?))
    }

    /// Adds attempts, oldest first, to the recent deliveries. One replaces the entry of an earlier
    /// attempt at the same event.
    #[boxed]
    pub async fn record_deliveries(&self, webhook: u64, new: &[WebhookDelivery]) -> Result<()> {
        let add = |row| {
            let mut deliveries = deliveries_in(row);
            for delivery in new {
                let earlier = deliveries.iter().position(|it| it.event_id == delivery.event_id);
                let before = earlier.map_or(0, |earlier| deliveries.remove(earlier).attempts);
                let attempts = before.saturating_add(delivery.attempts);
                deliveries.push(WebhookDelivery { attempts, ..delivery.clone() });
            }
            deliveries.sort_unstable();
            deliveries.truncate(WEBHOOK_DELIVERIES_MAX);
            let deliveries = deliveries.into_iter().map(DeliveryField::from).collect();
            Some(EventRecordRow { unix_ms: self.content.wall.unix_ms(), deliveries })
        };
        self.content.metadata.update(deliveries_key(webhook), add).await
    }

    /// Writes the event that a robot account of a project expires soon, unless a process has done
    /// so. `created_revision` tells it from an earlier robot of its name. Returns `false` if no sink
    /// or webhook wants the event.
    #[boxed]
    pub async fn announce_expiry(
        &self,
        project: &RepositoryName,
        robot: &str,
        created_revision: u64,
        expires_unix_ms: u64,
    ) -> Result<bool> {
        let name = format!("robots/{robot}/{created_revision}/{expires_unix_ms}");
        // A node with local storage that takes the project over repeats the event, with this ID.
        let hash = Digest::sha256(format!("events/{name}").as_bytes());
        let id = Builder::from_random_bytes(
            hash.value().first_chunk::<16>().copied().unwrap_or_default(),
        );
        let id = id.into_uuid();
        let key = EventRecordTable::key(&name);
        retry_for_value(|| async {
            let events = self.new_events(&CallContext::internal(), project).await?;
            let mut save = events.robot_expiring(id, robot, expires_unix_ms);
            if save.is_empty() {
                return Ok(Some(false));
            }
            if self.content.metadata.exists(key.clone()).await? {
                return Ok(Some(true));
            }
            let row = EventRecordRow { unix_ms: expires_unix_ms, deliveries: Vec::new() };
            save.push(key.clone().create(&row));
            if self.content.metadata.apply(save).await? {
                self.wake();
                return Ok(Some(true));
            }
            Ok(None)
        })
        .await
    }

    /// Removes the records that are 30 days old, such as those of deleted webhooks.
    #[boxed]
    pub async fn prune_event_records(&self) -> Result<()> {
        let oldest = self.content.wall.unix_ms().saturating_sub(KEPT_FOR.as_secs() * 1000);
        let mut rows = self.content.metadata.rows(EventRecordTable::starting_with("", None), PAGE);
        while let Some((_, row)) = rows.next().await? {
            if row.unix_ms < oldest {
                // After a conflict, the record is in use again.
                self.content.metadata.apply([row.delete()]).await?;
            }
        }
        Ok(())
    }
}

fn deliveries_key(webhook: u64) -> TableKey<EventRecordTable> {
    EventRecordTable::key(&format!("deliveries/{webhook:016x}"))
}

fn deliveries_in(row: Option<EventRecordRow>) -> Vec<WebhookDelivery> {
    row.unwrap_or_default().deliveries.into_iter().map(Into::into).collect()
}
