//! Webhooks and events: delivers the events that the stores have recorded to the sinks of
//! `extensions.events` and to the webhooks of projects.
//!
//! | file | has |
//! |---|---|
//! | `hub.rs` | the open sinks, and the test of one |
//! | `routing.rs` | the filters, which stores apply when they write an event |
//! | `delivery.rs`, `receiver.rs`, `pause.rs` | the order and the retries for one sink or webhook |
//! | `webhooks.rs` | the tasks of projects' webhooks |
//! | `format.rs`, `message.rs` | the payloads |
//! | `history.rs`, `limits.rs` | the recent deliveries, and the limits of queues |
//! | `robots.rs` | the event before a robot account expires |

mod delivery;
mod format;
mod history;
mod hub;
mod limits;
mod message;
mod pause;
mod receiver;
mod robots;
mod routing;
mod webhooks;

use std::sync::Arc;

use futures::{FutureExt as _, future::BoxFuture};
use zot_config::{Config, ConfigProblem, KeyPath};
use zot_process::ConfigFindings;
use zot_runtime::{schedule::Scheduler, tasks::BackgroundTasks, telemetry::chain};

use crate::StorageNode;
use delivery::EventDelivery;
pub(crate) use hub::EventHub;
use webhooks::WebhookDispatcher;

/// The sinks whose settings cannot be used.
pub(crate) fn check(config: &Config) -> ConfigFindings {
    let sinks = config.extensions.event_sinks().iter().enumerate();
    let unusable = sinks.filter_map(|(index, sink)| Some((index, zot_events::open(sink).err()?)));
    let problem = |(index, error)| ConfigProblem {
        path: KeyPath::of("extensions.events.sinks").index(index),
        message: chain(&error).to_string(),
    };
    unusable.map(problem).collect::<Vec<_>>().into()
}

/// Starts to send the events of each store to each sink and webhook, and limits how many wait.
pub(crate) fn start(node: &Arc<StorageNode>, scheduler: &Scheduler, tasks: &BackgroundTasks) {
    let spawn = |name: &'static str, work: BoxFuture<'static, ()>| {
        let stop = tasks.stop();
        tasks.spawn(name, async move {
            stop.run_until_cancelled(work).await;
        });
    };
    let (hub, has_projects) = (node.events(), node.events().projects.is_enabled());
    let sinks = hub.sinks();
    for store in node.stores() {
        let engine = &store.engine;
        for sink in &sinks {
            let delivery = EventDelivery::new(engine.clone(), Arc::clone(sink));
            spawn("send-events", delivery.run().boxed());
        }
        if has_projects {
            let webhooks = WebhookDispatcher::new(Arc::clone(hub), engine.clone(), tasks.clone());
            spawn("dispatch-webhook-events", webhooks.run(store.engine.watchers()).boxed());
        }
    }
    if has_projects {
        let node = Arc::clone(node);
        spawn("announce-expiries", async move { robots::keep_announcing(&node).await }.boxed());
    }
    let has_events = has_projects || !sinks.is_empty();
    if let Some(default) = hub.stores.first().filter(|_| has_events) {
        let (history, engine) = (Arc::clone(&hub.history), default.clone());
        spawn("save-deliveries", async move { history.keep_saving(&engine).await }.boxed());
    }
    limits::start(node, scheduler, has_events);
}

#[cfg(test)]
mod project_tests;
#[cfg(test)]
mod tests;
