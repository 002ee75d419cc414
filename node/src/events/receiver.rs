//! The state of a sink that all stores of this process share: whether it is healthy, and whether it
//! currently accepts events.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep, timeout},
};
use zot_contract::{DeliveryOutcome, WebhookDelivery};
use zot_events::{CloudEvent, CloudEventSink, SendError};
use zot_projects::UtcTime;
use zot_storage::{Engine, Event, EventKind};
use zot_timing::now_unix_ms;

use super::{format::EventFormat, history::DeliveryHistory, message, routing::WebhookFilter};

/// The longest wait for the response to a test, whatever the sink's timeout is.
const TEST_WITHIN: Duration = Duration::from_secs(10);

/// The pause of a project's webhook that wants no more events.
const GONE_FOR: Duration = Duration::from_secs(60 * 60);

/// A sink, which all stores share, or the webhook of a project.
#[derive(Debug)]
pub(super) struct EventReceiver {
    /// Identifies it in the stores.
    pub(super) id: u64,
    /// Its type, as in the configuration.
    pub(super) kind: &'static str,
    /// Its address for logs, without secrets.
    pub(super) place: String,
    pub(super) format: EventFormat,
    /// Its project, unless it is a sink of the file.
    pub(super) project: Option<ReceivingProject>,
    pub(super) history: Arc<DeliveryHistory>,
    sink: Arc<dyn CloudEventSink>,
    /// Whether the log says that it fails.
    pub(super) is_failing: AtomicBool,
    /// The end of the pause that it asked for.
    paused_until: Mutex<Option<Instant>>,
    /// The attempt that began the pause.
    pause_cause: Mutex<Option<WebhookDelivery>>,
    /// Whether it wants no more events.
    is_gone: AtomicBool,
}

/// The project of a webhook.
#[derive(Debug)]
pub(super) struct ReceivingProject {
    /// Decides which of the queued events are sent.
    pub(super) filter: WebhookFilter,
    /// The connections that all failing webhooks share.
    pub(super) retries: Arc<Semaphore>,
    /// The store with the recent deliveries.
    pub(super) records: Option<Engine>,
}

impl EventReceiver {
    pub(super) fn new(
        id: u64,
        kind: &'static str,
        place: String,
        format: EventFormat,
        sink: Arc<dyn CloudEventSink>,
    ) -> Self {
        let (is_failing, is_gone) = (AtomicBool::default(), AtomicBool::default());
        Self {
            id,
            kind,
            place,
            format,
            project: None,
            history: Arc::default(),
            sink,
            is_failing,
            paused_until: Mutex::default(),
            pause_cause: Mutex::default(),
            is_gone,
        }
    }

    /// Sends an event. If the response is about all events, it counts for all stores.
    pub(super) async fn send(&self, event: &Event, message: &CloudEvent) -> Result<(), SendError> {
        let _turn = match self.project.as_ref().filter(|_| self.is_failing.load(Relaxed)) {
            Some(project) => project.retries.acquire().await.ok(),
            None => None,
        };
        let started = Instant::now();
        let sent = self.sink.send(message).await;
        let outcome = match &sent {
            Ok(_) => DeliveryOutcome::Delivered,
            Err(SendError::Refused(_)) => DeliveryOutcome::Dropped,
            Err(_) => DeliveryOutcome::Failed,
        };
        let response = sent.as_ref().map_or_else(SendError::summary, String::clone);
        let mut attempt = delivery(event, started, outcome, response);
        match &sent {
            Err(SendError::Busy { pause, .. }) => self.begin_pause(*pause, &mut attempt),
            Err(SendError::Gone(_)) if self.project.is_some() => {
                self.begin_pause(GONE_FOR, &mut attempt);
            }
            Err(SendError::Gone(reason)) if !self.is_gone.swap(true, Relaxed) => {
                tracing::error!(
                    sink = self.place,
                    reason,
                    "the sink wants no more events, and gets none until the registry restarts or its sinks change: remove it from `extensions.events.sinks`"
                );
            }
            _ => {}
        }
        if self.is_gone() {
            attempt.response.push_str("; disabled until the registry restarts or its sinks change");
        }
        self.history.add(self.id, attempt);
        sent.map(drop)
    }

    fn begin_pause(&self, pause: Duration, attempt: &mut WebhookDelivery) {
        let mut until = self.paused_until.lock();
        *until = (*until).max(Instant::now().checked_add(pause));
        attempt.response += &format!("; paused until {}", UtcTime::now().after(pause));
        *self.pause_cause.lock() = Some(attempt.clone());
    }

    /// Returns the attempt that began the last pause, once.
    pub(super) fn take_pause_cause(&self) -> Option<WebhookDelivery> {
        self.pause_cause.lock().take()
    }

    /// Ends the pause.
    pub(super) fn resume(&self) {
        *self.paused_until.lock() = None;
    }

    /// Sends a test event. The response changes nothing for other events.
    pub(super) async fn test(&self, event: &Event, message: &CloudEvent) -> WebhookDelivery {
        let started = Instant::now();
        let (outcome, response) = match timeout(TEST_WITHIN, self.sink.send(message)).await {
            Ok(Ok(status)) => (DeliveryOutcome::Delivered, status),
            Ok(Err(error)) => (DeliveryOutcome::Failed, error.summary()),
            Err(_) => (DeliveryOutcome::Failed, "timed out".to_owned()),
        };
        delivery(event, started, outcome, response)
    }

    /// Whether it wants no more events.
    pub(super) fn is_gone(&self) -> bool {
        self.is_gone.load(Relaxed)
    }

    /// Returns what is left of the pause that it asked for.
    pub(super) fn pause(&self) -> Duration {
        self.paused_until
            .lock()
            .map(|until| until.saturating_duration_since(Instant::now()))
            .unwrap_or_default()
    }

    /// Whether it may get events now.
    pub(super) fn is_ready(&self) -> bool {
        !self.is_gone() && self.pause().is_zero()
    }

    /// Waits until it may get events. That is never if it wants no more.
    pub(super) async fn ready(&self) {
        while !self.pause().is_zero() {
            sleep(self.pause()).await;
        }
        if self.is_gone() {
            pending().await
        }
    }
}

/// Describes an attempt that has just ended.
fn delivery(
    event: &Event,
    started: Instant,
    outcome: DeliveryOutcome,
    response: String,
) -> WebhookDelivery {
    let reference = match &event.kind {
        EventKind::RobotExpiring(robot, _) => robot.clone(),
        _ => message::image(event).map(|image| image.reference.clone()).unwrap_or_default(),
    };
    WebhookDelivery {
        unix_ms: now_unix_ms(),
        event_id: event.id.clone(),
        event_type: message::type_name(event).to_owned(),
        repository: event.repository.to_string(),
        reference,
        outcome,
        attempts: 1,
        duration_ms: u32::try_from(started.elapsed().as_millis()).unwrap_or(u32::MAX),
        response,
    }
}
