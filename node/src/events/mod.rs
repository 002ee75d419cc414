//! Webhooks and events (`extensions.events`): opens the sinks, and delivers the events that the
//! stores have recorded.

mod delivery;
mod message;
mod metrics;
mod notification;
mod receiver;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use zot_config::{
    Config, ConfigProblem, KeyPath,
    extensions::{EventSink, SinkKind},
};
use zot_process::ConfigFindings;
use zot_runtime::{
    schedule::{BoxError, Job, JobContext, JobReport, JobScope, JobTiming, Scheduler},
    tasks::BackgroundTasks,
    telemetry::chain,
};
use zot_storage::EventLimits;

use crate::{OpenStoreError, StorageNode};
use delivery::EventDelivery;
pub(crate) use receiver::EventReceiver;

/// How often waiting events are counted, and dropped if there are too many.
const LIMIT_EVERY: Duration = Duration::from_secs(60);

/// The same if no events are sent. Stores may have some from before.
const LIMIT_RARELY: Duration = Duration::from_secs(60 * 60);

/// The longest that one count may take.
const LIMIT_MAX: Duration = Duration::from_secs(60 * 60);

fn settings(config: &Config) -> impl Iterator<Item = (usize, &EventSink)> {
    config
        .extensions
        .events
        .iter()
        .filter(|events| events.enable)
        .flat_map(|events| &events.sinks)
        .enumerate()
}

/// The identifiers of the sinks for which stores write events.
pub(crate) fn sinks(config: &Config) -> Vec<u64> {
    let mut ids: Vec<u64> =
        settings(config).map(|(_, sink)| zot_events::identifier(sink)).collect();
    // One that is listed twice gets each event once.
    ids.sort_unstable();
    ids.dedup();
    ids
}

/// The sinks whose settings cannot be used.
pub(crate) fn check(config: &Config) -> ConfigFindings {
    let unusable =
        settings(config).filter_map(|(index, sink)| Some((index, zot_events::open(sink).err()?)));
    let problem = |(index, error)| ConfigProblem {
        path: KeyPath::of("extensions.events.sinks").index(index),
        message: chain(&error).to_string(),
    };
    unusable.map(problem).collect::<Vec<_>>().into()
}

/// Prepares the sinks.
pub(crate) fn open(config: &Config) -> Result<Vec<Arc<EventReceiver>>, OpenStoreError> {
    let mut receivers = BTreeMap::new();
    for (index, settings) in settings(config) {
        let sink = zot_events::open(settings).map_err(|error| {
            OpenStoreError::new(format!("extensions.events.sinks[{index}]"), error)
        })?;
        let id = zot_events::identifier(settings);
        let kind = settings.kind.map(SinkKind::name).unwrap_or_default();
        let place = zot_events::place(settings);
        let naming =
            config.extensions.events.as_ref().map(message::EventNaming::of).unwrap_or_default();
        let mut receiver = EventReceiver::new(id, kind, place, naming, sink);
        receiver.notifications = notification::NotificationFormat::of(config, settings);
        receivers.entry(id).or_insert_with(|| Arc::new(receiver));
    }
    Ok(receivers.into_values().collect())
}

/// Starts to send the events of each store to each sink, and limits how many wait.
pub(crate) fn start(node: &Arc<StorageNode>, scheduler: &Scheduler, tasks: &BackgroundTasks) {
    for receiver in node.receivers() {
        for store in node.stores() {
            let delivery = EventDelivery::new(store.engine.content.clone(), Arc::clone(&receiver));
            let stop = tasks.stop();
            tasks.spawn("send-events", async move {
                stop.run_until_cancelled(delivery.run()).await;
            });
        }
    }
    let is_unused = node.receivers().is_empty() && node.replicator().is_none();
    let period = if is_unused { LIMIT_RARELY } else { LIMIT_EVERY };
    scheduler
        .start(LimitEvents { node: Arc::clone(node) }, JobTiming { period, run_max: LIMIT_MAX });
}

/// Drops the oldest events if too many wait, or if they wait for too long.
struct LimitEvents {
    node: Arc<StorageNode>,
}

impl Job for LimitEvents {
    const NAME: &'static str = "limit-events";
    const SCOPE: JobScope = JobScope::EveryNode;

    async fn run(&self, _: &JobContext) -> Result<JobReport, BoxError> {
        let receivers = self.node.receivers();
        let mut waiting = BTreeMap::from_iter(receivers.iter().map(|receiver| (receiver.kind, 0)));
        let mut dropped = 0;
        for store in self.node.stores() {
            for (id, limited) in store.engine.content.limit_events(EventLimits::default()).await? {
                if self.node.replicator().is_some_and(|it| it.note_dropped(id, limited.dropped)) {
                    continue;
                }
                let receiver = receivers.iter().find(|receiver| receiver.id == id);
                if let Some(receiver) = receiver {
                    *waiting.entry(receiver.kind).or_default() += limited.waiting;
                }
                if limited.dropped > 0 {
                    let sink = receiver
                        .map_or("one that is no longer configured", |receiver| &receiver.place);
                    tracing::warn!(
                        sink,
                        count = limited.dropped,
                        "dropped the oldest events, because a sink's queue is full or they were queued for a day"
                    );
                    metrics::ended(
                        receiver.map_or("none", |receiver| receiver.kind),
                        "dropped",
                        limited.dropped,
                    );
                }
                dropped += limited.dropped;
            }
        }
        waiting.iter().for_each(|(kind, count)| metrics::wait(kind, *count));
        if dropped == 0 {
            Ok(JobReport::nothing())
        } else {
            Ok(JobReport::did(format!("dropped {dropped} events")))
        }
    }
}

#[cfg(test)]
mod tests;
