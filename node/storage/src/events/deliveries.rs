//! Records beside the queues: the recent deliveries of each webhook, and the robot accounts whose
//! expiry was announced.

use std::time::Duration;

use prost::Message;
use uuid::Builder;
use zot_contract::{CallContext, DeliveryOutcome, WEBHOOK_DELIVERIES_MAX, WebhookDelivery};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName};

use crate::{
    ContentStore, Result,
    attempts::ConflictRetries,
    metadata::{CommitOutcome, RowCondition, RowKey, RowRange, Transaction},
};

/// The start of the names of these rows.
const PREFIX: &str = "events/";

/// How long a record stays after the last delivery, or after the robot account has expired.
const KEPT_FOR: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// Rows read at a time.
const PAGE: usize = 100;

/// Row of [`RowKey::Progress`] for a webhook or a robot account.
#[derive(Clone, PartialEq, Message)]
struct EventRecordRow {
    /// The time of the last delivery, or of the expiry.
    #[prost(uint64, tag = "1")]
    unix_ms: u64,
    /// The newest first.
    #[prost(message, repeated, tag = "2")]
    deliveries: Vec<DeliveryField>,
}

/// A [`WebhookDelivery`] within a row.
#[derive(Clone, PartialEq, Message)]
struct DeliveryField {
    #[prost(uint64, tag = "1")]
    unix_ms: u64,
    #[prost(string, tag = "2")]
    event_id: String,
    #[prost(string, tag = "3")]
    event_type: String,
    #[prost(string, tag = "4")]
    repository: String,
    #[prost(string, tag = "5")]
    reference: String,
    #[prost(string, tag = "6")]
    outcome: String,
    #[prost(uint32, tag = "7")]
    attempts: u32,
    #[prost(uint32, tag = "8")]
    duration_ms: u32,
    #[prost(string, tag = "9")]
    response: String,
}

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

impl ContentStore {
    /// Returns the recent deliveries of a sink or webhook, newest first.
    #[boxed]
    pub async fn recent_deliveries(&self, webhook: u64) -> Result<Vec<WebhookDelivery>> {
        Ok(self.read_deliveries(&deliveries_key(webhook)).await?.0)
    }

    /// Adds attempts, oldest first, to the recent deliveries. One replaces the entry of an earlier
    /// attempt at the same event.
    #[boxed]
    pub async fn record_deliveries(&self, webhook: u64, new: &[WebhookDelivery]) -> Result<()> {
        let (key, mut retries) = (deliveries_key(webhook), ConflictRetries::default());
        loop {
            let (mut deliveries, expect) = self.read_deliveries(&key).await?;
            for delivery in new {
                let earlier = deliveries.iter().position(|it| it.event_id == delivery.event_id);
                let before = earlier.map_or(0, |earlier| deliveries.remove(earlier).attempts);
                let attempts = before.saturating_add(delivery.attempts);
                deliveries.push(WebhookDelivery { attempts, ..delivery.clone() });
            }
            deliveries.sort_unstable();
            deliveries.truncate(WEBHOOK_DELIVERIES_MAX);
            let deliveries = deliveries.into_iter().map(DeliveryField::from).collect();
            let row = EventRecordRow { unix_ms: self.wall.unix_ms(), deliveries };
            let mut save = Transaction::new();
            save.put(key.clone(), expect, row.encode_to_vec());
            if self.metadata.commit(save).await? == CommitOutcome::Committed {
                return Ok(());
            }
            retries.again().await?;
        }
    }

    async fn read_deliveries(&self, key: &RowKey) -> Result<(Vec<WebhookDelivery>, RowCondition)> {
        let Some(row) = self.metadata.get(key).await? else {
            return Ok((Vec::new(), RowCondition::Absent));
        };
        let deliveries = row.read::<EventRecordRow>(key)?.deliveries;
        Ok((deliveries.into_iter().map(Into::into).collect(), RowCondition::Version(row.version)))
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
        let name = format!("{PREFIX}robots/{robot}/{created_revision}/{expires_unix_ms}");
        // A node with local storage that takes the project over repeats the event, with this ID.
        let hash = Digest::sha256(name.as_bytes());
        let id = Builder::from_random_bytes(
            hash.value().first_chunk::<16>().copied().unwrap_or_default(),
        );
        let (key, id) = (RowKey::Progress(name), id.into_uuid());
        let mut retries = ConflictRetries::default();
        loop {
            let events = self.new_events(&CallContext::internal(), project).await?;
            let mut save = Transaction::of(events.robot_expiring(id, robot, expires_unix_ms));
            if save.is_empty() {
                return Ok(false);
            }
            if self.metadata.get(&key).await?.is_some() {
                return Ok(true);
            }
            let row = EventRecordRow { unix_ms: expires_unix_ms, deliveries: Vec::new() };
            save.put(key.clone(), RowCondition::Absent, row.encode_to_vec());
            if self.metadata.commit(save).await? == CommitOutcome::Committed {
                self.wake();
                return Ok(true);
            }
            retries.again().await?;
        }
    }

    /// Removes the records that are 30 days old, such as those of deleted webhooks.
    #[boxed]
    pub async fn prune_event_records(&self) -> Result<()> {
        let oldest = self.wall.unix_ms().saturating_sub(KEPT_FOR.as_secs() * 1000);
        let mut rows = self.metadata.scan_all(RowRange::Progress(PREFIX.to_owned(), None), PAGE);
        while let Some((key, row)) = rows.next().await? {
            if row.read::<EventRecordRow>(&key)?.unix_ms < oldest {
                let mut removal = Transaction::new();
                removal.delete(key, RowCondition::Version(row.version));
                // After a conflict, the record is in use again.
                self.metadata.commit(removal).await?;
            }
        }
        Ok(())
    }
}

fn deliveries_key(webhook: u64) -> RowKey {
    RowKey::Progress(format!("{PREFIX}deliveries/{webhook:016x}"))
}
