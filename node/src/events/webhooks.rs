//! Delivers the events of a store to the webhooks of projects.
//!
//! There may be thousands, so a webhook costs nothing until it has an event. It then gets a task
//! and a connection of its own, and waits for no other webhook. One poll for all of them finds the
//! events that other processes have written.

use std::{
    collections::{BTreeSet, HashMap},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt as _, stream};
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::DropGuard;
use zot_projects::{ProjectDirectory, ProjectEntry, ProjectSnapshot, ProjectWebhook};
use zot_runtime::{tasks::BackgroundTasks, telemetry::chain};
use zot_storage::{ChangeWatchers, Engine};

use super::{
    delivery::{EventDelivery, POLL_EVERY},
    hub::EventHub,
};

/// A queue that stays non-empty is read only after this many polls: its receiver is probably down.
const POLLS_PER_READ: u64 = 6;

/// The tasks that send the events of one store.
pub(super) struct WebhookDispatcher {
    hub: Arc<EventHub>,
    engine: Engine,
    tasks: BackgroundTasks,
    snapshot: Arc<ProjectSnapshot>,
    /// The project of each enabled webhook in `snapshot`.
    projects: HashMap<u64, Arc<ProjectEntry>>,
    senders: HashMap<u64, WebhookSender>,
}

/// The task of one webhook. It ends when this is dropped.
struct WebhookSender {
    /// The project, as it was when the task started.
    project: Arc<ProjectEntry>,
    written: watch::Sender<()>,
    _stop: DropGuard,
}

impl WebhookDispatcher {
    pub(super) fn new(hub: Arc<EventHub>, engine: Engine, tasks: BackgroundTasks) -> Self {
        let snapshot = hub.projects.current();
        let projects = projects_by_webhook(&snapshot);
        Self { hub, engine, tasks, snapshot, projects, senders: HashMap::new() }
    }

    /// Sends events until the future is dropped.
    pub(super) async fn run(mut self, watchers: ChangeWatchers) {
        let (engine, directory) = (self.engine.clone(), self.hub.projects.clone());
        let mut snapshots = directory.changes();
        let mut polls = pin!(stream::unfold(0_u64, move |number| {
            let (engine, directory) = (engine.clone(), directory.clone());
            async move {
                sleep(if number == 0 { Duration::ZERO } else { POLL_EVERY }).await;
                Some(((number, poll(&engine, &directory).await), number + 1))
            }
        }));
        let mut polled = BTreeSet::new();
        loop {
            tokio::select! {
                written = watchers.written_queues() => self.wake(written),
                Ok(()) = snapshots.changed() => self.follow(),
                Some((number, waiting)) = polls.next() => {
                    let is_due = |id: &u64| {
                        number % POLLS_PER_READ == 0
                            || !polled.contains(id)
                            || !self.senders.contains_key(id)
                    };
                    let due = waiting.iter().copied().filter(is_due).collect();
                    self.wake(due);
                    polled = waiting;
                }
            }
        }
    }

    /// Makes the webhooks among these queues send their events.
    fn wake(&mut self, queues: BTreeSet<u64>) {
        // The change may have seen a newer snapshot.
        self.follow();
        for id in queues {
            match self.senders.get(&id) {
                Some(sender) => sender.written.send_replace(()),
                None => self.start(id),
            }
        }
    }

    /// Ends the tasks of deleted and disabled webhooks, and restarts those of changed ones.
    fn follow(&mut self) {
        let snapshot = self.hub.projects.current();
        if Arc::ptr_eq(&snapshot, &self.snapshot) {
            return;
        }
        let has_same_hosts =
            snapshot.config().limits.webhook_hosts == self.snapshot.config().limits.webhook_hosts;
        (self.projects, self.snapshot) = (projects_by_webhook(&snapshot), snapshot);
        let is_unchanged = |id: u64, old: &ProjectEntry| {
            self.projects.get(&id).is_some_and(|new| {
                has_same_hosts
                    && new.visibility == old.visibility
                    && settings(new, id) == settings(old, id)
            })
        };
        let changed = self.senders.iter().filter(|(id, it)| !is_unchanged(**id, &it.project));
        let changed: Vec<u64> = changed.map(|(id, _)| *id).collect();
        for id in changed {
            self.senders.remove(&id);
            self.start(id);
        }
    }

    /// Starts the task of a queue, if it belongs to an enabled webhook.
    fn start(&mut self, id: u64) {
        let Some(project) = self.projects.get(&id) else { return };
        let Some(entry) = project.webhooks().find(|entry| entry.id == id) else { return };
        let hosts = &self.snapshot.config().limits.webhook_hosts;
        let delivery =
            EventDelivery::new(self.engine.clone(), self.hub.open_webhook(project, entry, hosts));
        let ((written, signal), stop) = (watch::channel(()), self.tasks.stop().child_token());
        let sender = WebhookSender {
            project: Arc::clone(project),
            written,
            _stop: stop.clone().drop_guard(),
        };
        self.tasks.spawn("send-webhook-events", async move {
            stop.run_until_cancelled(delivery.run_on(signal)).await;
        });
        self.senders.insert(id, sender);
    }
}

fn projects_by_webhook(snapshot: &ProjectSnapshot) -> HashMap<u64, Arc<ProjectEntry>> {
    let mut projects = HashMap::new();
    for project in snapshot.projects() {
        let enabled = project.webhooks().filter(|entry| entry.webhook.enable);
        projects.extend(enabled.map(|entry| (entry.id, Arc::clone(project))));
    }
    projects
}

fn settings(project: &ProjectEntry, id: u64) -> Option<&ProjectWebhook> {
    project.webhooks().find(|entry| entry.id == id).map(|entry| entry.webhook)
}

/// Returns the queues that have events. Without webhooks, it reads nothing.
async fn poll(engine: &Engine, directory: &ProjectDirectory) -> BTreeSet<u64> {
    let snapshot = directory.fresh().await.unwrap_or_else(|_| directory.current());
    if snapshot.projects().all(|entry| entry.project.webhooks.is_empty()) {
        return BTreeSet::new();
    }
    engine.events.waiting_queues().await.unwrap_or_else(|error| {
        tracing::debug!(error = %chain(&error), "could not poll for the events of webhooks");
        BTreeSet::new()
    })
}
