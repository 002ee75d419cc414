//! Deliveries to webhooks, on the wire.

use zot_contract::{DeliveryOutcome, ListPage, WebhookDelivery};

use super::{FromWire, IntoWire, MalformedMessage, Parsed};
use crate::v1;

same_fields! {
    WebhookDelivery {
        unix_ms, event_id, event_type, repository, reference, outcome as "known outcome", attempts,
        duration_ms, response,
    }
}

impl IntoWire<String> for DeliveryOutcome {
    fn into_wire(self) -> String {
        self.as_str().to_owned()
    }
}

impl FromWire<String> for DeliveryOutcome {
    fn from_wire(wire: String, field: &'static str) -> Parsed<Self> {
        Self::named(&wire).ok_or(MalformedMessage::Missing { field })
    }
}

/// There is only one result page.
impl IntoWire<Vec<v1::WebhookDelivery>> for ListPage<WebhookDelivery> {
    fn into_wire(self) -> Vec<v1::WebhookDelivery> {
        self.entries.into_wire()
    }
}

impl FromWire<Vec<v1::WebhookDelivery>> for ListPage<WebhookDelivery> {
    fn from_wire(wire: Vec<v1::WebhookDelivery>, field: &'static str) -> Parsed<Self> {
        Ok(Self { entries: FromWire::from_wire(wire, field)?, more: false })
    }
}
