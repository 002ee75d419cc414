//! Distribution's notifications about pulls and blobs, which gateways send.
//!
//! They are too many to store, so they wait in memory, as all of Distribution's do. Each sink has a
//! queue of its own, and a request never waits for one.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    time::{Instant, sleep},
};
use tokio_util::sync::{CancellationToken, DropGuard};
use zot_config::{Config, RepositoryPatternList, extensions::EventSink};
use zot_runtime::{tasks::BackgroundTasks, telemetry::chain};
use zot_timing::ExponentialBackoff;

use crate::{
    CloudEventSink, DistributionEvent, OpenSinkError, RegistryAddress, SendError, count_events,
    identifier, open, place,
};

/// The memory for the queue of one sink. Further notifications are dropped.
const QUEUE_BYTES_MAX: usize = 16 << 20;

/// The memory of a notification without its manifest.
const NOTIFICATION_BYTES: usize = 1024;

/// The age after which a notification is not tried again.
const AGE_MAX: Duration = Duration::from_secs(60 * 60);

/// How long the rest of a queue is sent when the process ends or its sinks change.
const FLUSH_WITHIN: Duration = Duration::from_secs(1);

/// The pauses after failed attempts.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// The sink type in metrics.
const KIND: &str = "http";

/// The queues of the sinks that get notifications from gateways. They end when it is dropped.
#[derive(Debug)]
pub struct GatewayNotifier {
    sinks: Vec<NotifiedSink>,
    _stop: DropGuard,
}

#[derive(Debug)]
struct NotifiedSink {
    id: u64,
    settings: EventSink,
    /// All repositories if absent.
    repositories: Option<RepositoryPatternList>,
    queue: mpsc::UnboundedSender<QueuedNotification>,
    /// The free bytes of the queue.
    room: Arc<Semaphore>,
    /// Whether the log says that the queue is full.
    is_full: AtomicBool,
}

#[derive(Debug)]
struct QueuedNotification {
    notification: Arc<DistributionEvent>,
    queued: Instant,
    _room: OwnedSemaphorePermit,
}

/// Sends the queue of one sink.
struct NotificationSender {
    sink: Arc<dyn CloudEventSink>,
    settings: EventSink,
    registry: RegistryAddress,
    queue: mpsc::UnboundedReceiver<QueuedNotification>,
    /// Whether the log says that the sink fails.
    is_failing: bool,
}

impl GatewayNotifier {
    /// Starts to send to the sinks of a configuration. Returns nothing if none of them wants that.
    pub fn start(config: &Config, tasks: &BackgroundTasks) -> Result<Option<Self>, OpenSinkError> {
        let (stop, mut sinks) = (tasks.stop().child_token(), Vec::new());
        let guard = stop.clone().drop_guard();
        let all = config.extensions.event_sinks().iter();
        for settings in all.filter(|sink| sink.is_notified_by_gateways()) {
            let (queue, queued) = mpsc::unbounded_channel();
            let sender = NotificationSender {
                sink: open(settings)?,
                settings: settings.clone(),
                registry: RegistryAddress::of(config),
                queue: queued,
                is_failing: false,
            };
            tasks.spawn("send-notifications", sender.run(stop.clone()));
            sinks.push(NotifiedSink {
                id: identifier(settings),
                settings: settings.clone(),
                repositories: crate::repositories(settings)?,
                queue,
                room: Arc::new(Semaphore::new(QUEUE_BYTES_MAX)),
                is_full: AtomicBool::default(),
            });
        }
        Ok((!sinks.is_empty()).then_some(Self { sinks, _stop: guard }))
    }

    /// Whether a sink may want notifications with this action.
    pub fn wants_action(&self, action: &str) -> bool {
        self.sinks.iter().any(|sink| sink.settings.ignore_actions.iter().all(|it| it != action))
    }

    /// Whether a sink wants the notification.
    pub fn wants(&self, notification: &DistributionEvent) -> bool {
        self.sinks.iter().any(|sink| sink.wants(notification))
    }

    /// Whether a sink wants the notification with the references of its manifest.
    pub fn wants_references(&self, notification: &DistributionEvent) -> bool {
        self.sinks.iter().any(|sink| sink.settings.include_references && sink.wants(notification))
    }

    /// Queues a notification for the sinks that want it.
    pub fn notify(&self, notification: DistributionEvent) {
        let (notification, mut served) = (Arc::new(notification), Vec::new());
        for sink in self.sinks.iter().filter(|sink| sink.wants(&notification)) {
            // One that is listed twice gets it once.
            if !served.contains(&sink.id) {
                served.push(sink.id);
                sink.enqueue(&notification);
            }
        }
    }
}

impl NotifiedSink {
    fn wants(&self, notification: &DistributionEvent) -> bool {
        !notification.is_ignored_by(&self.settings)
            && self.repositories.as_ref().is_none_or(|it| it.matches(&notification.repository))
    }

    fn enqueue(&self, notification: &Arc<DistributionEvent>) {
        if self.room.available_permits() == QUEUE_BYTES_MAX {
            self.is_full.store(false, Relaxed);
        }
        let bytes = NOTIFICATION_BYTES + notification.manifest.as_ref().map_or(0, |it| it.len());
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        let Ok(room) = Arc::clone(&self.room).try_acquire_many_owned(bytes) else {
            if !self.is_full.swap(true, Relaxed) {
                tracing::warn!(
                    sink = place(&self.settings),
                    "dropping notifications about pulls and blobs, because the sink's queue is full"
                );
            }
            return count_events(KIND, "dropped", 1);
        };
        let (notification, queued) = (Arc::clone(notification), Instant::now());
        if self.queue.send(QueuedNotification { notification, queued, _room: room }).is_err() {
            count_events(KIND, "dropped", 1);
        }
    }
}

impl NotificationSender {
    async fn run(mut self, stop: CancellationToken) {
        let deadline = async {
            stop.cancelled().await;
            sleep(FLUSH_WITHIN).await;
        };
        let is_complete = tokio::select! {
            is_complete = self.send_all(&stop) => is_complete,
            () = deadline => false,
        };
        if !is_complete {
            let count = self.queue.len() + 1;
            count_events(KIND, "dropped", count);
            tracing::warn!(
                sink = place(&self.settings),
                count,
                "dropped the queued notifications about pulls and blobs"
            );
        }
    }

    /// Sends notifications until the queue is stopped and empty. Returns `false` if the sink wants
    /// no more.
    async fn send_all(&mut self, stop: &CancellationToken) -> bool {
        loop {
            let next = tokio::select! {
                biased;
                next = self.queue.recv() => next,
                () = stop.cancelled() => None,
            };
            let Some(next) = next else { return true };
            if !self.send(&next).await {
                return false;
            }
        }
    }

    /// Sends one notification, with retries. Returns `false` if the sink wants no more.
    async fn send(&mut self, queued: &QueuedNotification) -> bool {
        let message = queued.notification.message(&self.settings, &self.registry);
        let mut backoff = BACKOFF;
        while queued.queued.elapsed() < AGE_MAX {
            let Err(error) = self.sink.send(&message).await else {
                self.is_failing = false;
                count_events(KIND, "delivered", 1);
                return true;
            };
            if !std::mem::replace(&mut self.is_failing, true) {
                tracing::warn!(sink = place(&self.settings), error = %chain(&error), "could not send a notification about a pull or a blob");
            }
            let pause = match error {
                SendError::Gone(_) => return false,
                SendError::Refused(_) => {
                    count_events(KIND, "refused", 1);
                    return true;
                }
                SendError::Busy { pause, .. } => pause.max(backoff.next_pause()),
                SendError::Failed(_) => backoff.next_pause(),
            };
            count_events(KIND, "failed", 1);
            sleep(pause).await;
        }
        count_events(KIND, "dropped", 1);
        true
    }
}
