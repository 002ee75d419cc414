//! Drops the oldest events if too many wait, or if they wait for too long.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::Instant;
use uuid::Uuid;
use zot_contract::{DeliveryOutcome, WebhookDelivery};
use zot_events::{count_events, set_waiting_events};
use zot_runtime::schedule::{BoxError, Job, JobContext, JobReport, JobScope, JobTiming, Scheduler};
use zot_storage::EventLimits;
use zot_timing::now_unix_ms;

use super::hub::{EventHub, PROJECT_KIND, place};
use crate::StorageNode;

/// How often waiting events are counted, and dropped if there are too many.
const LIMIT_EVERY: Duration = Duration::from_secs(60);

/// The same if no events are sent: stores may have some from before. Old records are also removed
/// this often.
const LIMIT_RARELY: Duration = Duration::from_secs(60 * 60);

/// The longest that one count may take.
const LIMIT_MAX: Duration = Duration::from_secs(60 * 60);

/// The most events that wait for the webhook of a project, for each node and store.
const WEBHOOK_EVENTS_MAX: usize = 1000;

/// Starts the job. `has_events` says whether this node may send events.
pub(super) fn start(node: &Arc<StorageNode>, scheduler: &Scheduler, has_events: bool) {
    let period = if has_events || node.replicator().is_some() { LIMIT_EVERY } else { LIMIT_RARELY };
    let pruned = Mutex::new(Instant::now());
    let job = LimitEvents { node: Arc::clone(node), has_events, pruned };
    scheduler.start(job, JobTiming { period, run_max: LIMIT_MAX });
}

struct LimitEvents {
    node: Arc<StorageNode>,
    has_events: bool,
    /// When old records were last removed.
    pruned: Mutex<Instant>,
}

/// The sinks and webhooks that exist, by identifier, each with its type and its name for logs.
pub(super) struct KnownQueues(HashMap<u64, (&'static str, String)>);

impl KnownQueues {
    pub(super) fn of(hub: &EventHub) -> Self {
        let mut known = HashMap::new();
        for project in hub.projects.current().projects() {
            let webhooks = project.webhooks();
            known.extend(webhooks.map(|entry| (entry.id, (PROJECT_KIND, place(project, entry)))));
        }
        known.extend(hub.sinks().iter().map(|sink| (sink.id, (sink.kind, sink.place.clone()))));
        Self(known)
    }

    pub(super) fn limits(&self, id: u64) -> EventLimits {
        match self.0.get(&id) {
            Some((PROJECT_KIND, _)) => {
                EventLimits { events: WEBHOOK_EVENTS_MAX, ..EventLimits::default() }
            }
            _ => EventLimits::default(),
        }
    }

    /// Reports dropped events in the log, the metrics and the recent deliveries.
    fn report_dropped(&self, hub: &EventHub, id: u64, count: usize) {
        let known = self.0.get(&id);
        let sink = known.map_or("one that is no longer configured", |(_, place)| place.as_str());
        tracing::warn!(
            sink,
            count,
            "dropped the oldest events, because a sink's queue is full or they were queued for a day"
        );
        count_events(known.map_or("none", |(kind, _)| *kind), "dropped", count);
        if known.is_some() {
            let dropped = WebhookDelivery {
                unix_ms: now_unix_ms(),
                event_id: Uuid::new_v4().to_string(),
                event_type: String::new(),
                repository: String::new(),
                reference: String::new(),
                outcome: DeliveryOutcome::Dropped,
                attempts: 0,
                duration_ms: 0,
                response: format!("{count} events: the queue was full, or they waited for a day"),
            };
            hub.history.add(id, dropped);
        }
    }
}

impl Job for LimitEvents {
    const NAME: &'static str = "limit-events";
    const SCOPE: JobScope = JobScope::EveryNode;

    async fn run(&self, _: &JobContext) -> Result<JobReport, BoxError> {
        let hub = self.node.events();
        let known = KnownQueues::of(hub);
        let mut waiting: BTreeMap<_, _> = known.0.values().map(|(kind, _)| (*kind, 0)).collect();
        let prunes = self.has_events && self.pruned.lock().elapsed() >= LIMIT_RARELY;
        let mut dropped = 0;
        for store in self.node.stores() {
            let engine = &store.engine;
            let queues = engine.events.limit_events(&|id| known.limits(id)).await?;
            for (id, limited) in queues {
                if self.node.replicator().is_some_and(|it| it.note_dropped(id, limited.dropped)) {
                    continue;
                }
                if let Some((kind, _)) = known.0.get(&id) {
                    *waiting.entry(*kind).or_default() += limited.waiting;
                }
                if limited.dropped > 0 {
                    known.report_dropped(hub, id, limited.dropped);
                }
                dropped += limited.dropped;
            }
            engine.events.trim_audit_logs().await?;
            if prunes {
                *self.pruned.lock() = Instant::now();
                engine.events.prune_event_records().await?;
                if hub.projects.is_enabled() {
                    let snapshot = hub.projects.fresh().await?;
                    let logs: HashSet<_> =
                        snapshot.projects().map(|it| it.image_audit_log()).collect();
                    engine.events.prune_audit_logs(&|log| logs.contains(log)).await?;
                }
            }
        }
        waiting.iter().for_each(|(kind, count)| set_waiting_events(kind, *count));
        if dropped == 0 {
            Ok(JobReport::nothing())
        } else {
            Ok(JobReport::did(format!("dropped {dropped} events")))
        }
    }
}
