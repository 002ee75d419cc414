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
use tokio::time::{Instant, sleep};
use zot_events::{CloudEvent, CloudEventSink, SendError};

use super::{message::EventNaming, notification::NotificationFormat};

/// A sink, which all stores share.
#[derive(Debug)]
pub(crate) struct EventReceiver {
    /// Identifies it in the stores.
    pub(super) id: u64,
    /// Its type, as in the configuration.
    pub(super) kind: &'static str,
    /// Its address for logs, without secrets.
    pub(super) place: String,
    pub(super) naming: EventNaming,
    /// Its settings for Distribution's format, if it gets that instead of CloudEvents.
    pub(super) notifications: Option<NotificationFormat>,
    sink: Arc<dyn CloudEventSink>,
    /// Whether the log says that it fails.
    pub(super) is_failing: AtomicBool,
    /// The end of the pause that it asked for.
    paused_until: Mutex<Option<Instant>>,
    /// Whether it wants no more events.
    is_gone: AtomicBool,
}

impl EventReceiver {
    pub(super) fn new(
        id: u64,
        kind: &'static str,
        place: String,
        naming: EventNaming,
        sink: Arc<dyn CloudEventSink>,
    ) -> Self {
        let (is_failing, is_gone) = (AtomicBool::default(), AtomicBool::default());
        Self {
            id,
            kind,
            place,
            naming,
            notifications: None,
            sink,
            is_failing,
            paused_until: Mutex::default(),
            is_gone,
        }
    }

    /// Sends an event. If the response is about all events, it counts for all stores.
    pub(super) async fn send(&self, event: &CloudEvent) -> Result<(), SendError> {
        let sent = self.sink.send(event).await;
        match &sent {
            Err(SendError::Busy { pause, .. }) => {
                let mut until = self.paused_until.lock();
                *until = (*until).max(Instant::now().checked_add(*pause));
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
        sent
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
