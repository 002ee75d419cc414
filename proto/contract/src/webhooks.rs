//! Deliveries of events to webhooks.

use std::cmp::Ordering;

/// The number of recent deliveries that the registry keeps for each webhook.
pub const WEBHOOK_DELIVERIES_MAX: usize = 30;

/// The last attempt to deliver an event. Newer deliveries sort first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WebhookDelivery {
    /// The time of the attempt, in milliseconds since the Unix epoch.
    pub unix_ms: u64,
    /// The event's ID, which the receiver gets too.
    pub event_id: String,
    /// The event's type, such as `image.updated`.
    pub event_type: String,
    /// The repository, or the project if the event is about a robot account.
    pub repository: String,
    /// The tag, digest or robot account; empty if the event has none.
    pub reference: String,
    /// The result.
    pub outcome: DeliveryOutcome,
    /// The number of attempts so far.
    pub attempts: u32,
    /// How long the attempt took.
    pub duration_ms: u32,
    /// The status of the response, or why there was none. The receiver wrote nothing of this text.
    pub response: String,
}

/// The result of an attempt to deliver an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DeliveryOutcome {
    /// The receiver accepted the event.
    Delivered,
    /// The attempt failed. The event is sent again, unless it is a test.
    Failed,
    /// The receiver refused the event, or the event was queued for too long.
    Dropped,
}

impl DeliveryOutcome {
    /// Returns the name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Delivered => "delivered",
            Self::Failed => "failed",
            Self::Dropped => "dropped",
        }
    }

    /// Returns the outcome with this name.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Delivered, Self::Failed, Self::Dropped].into_iter().find(|it| it.as_str() == name)
    }
}

impl WebhookDelivery {
    /// The fields that order deliveries of the same millisecond.
    fn details(&self) -> ([&String; 5], DeliveryOutcome, u32, u32) {
        let Self { event_id, event_type, repository, reference, response, .. } = self;
        let texts = [event_id, event_type, repository, reference, response];
        (texts, self.outcome, self.attempts, self.duration_ms)
    }
}

impl Ord for WebhookDelivery {
    fn cmp(&self, other: &Self) -> Ordering {
        other.unix_ms.cmp(&self.unix_ms).then_with(|| self.details().cmp(&other.details()))
    }
}

impl PartialOrd for WebhookDelivery {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
