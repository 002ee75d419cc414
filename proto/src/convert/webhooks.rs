//! Deliveries to webhooks, on the wire.

use zot_contract::{DeliveryOutcome, WebhookDelivery};

use super::MalformedMessage;
use crate::v1;

impl From<WebhookDelivery> for v1::WebhookDelivery {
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

impl TryFrom<v1::WebhookDelivery> for WebhookDelivery {
    type Error = MalformedMessage;

    fn try_from(wire: v1::WebhookDelivery) -> Result<Self, MalformedMessage> {
        let outcome = DeliveryOutcome::named(&wire.outcome);
        Ok(Self {
            unix_ms: wire.unix_ms,
            event_id: wire.event_id,
            event_type: wire.event_type,
            repository: wire.repository,
            reference: wire.reference,
            outcome: outcome.ok_or(MalformedMessage::Missing { field: "known outcome" })?,
            attempts: wire.attempts,
            duration_ms: wire.duration_ms,
            response: wire.response,
        })
    }
}
