//! The pause that the receiver of a project's webhook has asked for. Its owner cannot read the log,
//! so the recent deliveries show the backlog, and a successful test ends the pause.

use std::time::Duration;

use tokio::{sync::watch, time::sleep};
use zot_contract::{DeliveryOutcome, WebhookDelivery};
use zot_storage::Engine;

use super::{message::TEST_TYPE, receiver::EventReceiver};

/// How often a paused webhook looks for new events and for a successful test.
const CHECK_EVERY: Duration = Duration::from_secs(10);

/// Waits until a receiver may get the events of `content`. `written` signals new ones.
pub(super) async fn wait_until_ready(
    receiver: &EventReceiver,
    engine: &Engine,
    written: &mut watch::Receiver<()>,
) {
    let records = receiver.project.as_ref().and_then(|project| project.records.as_ref());
    let Some((records, cause)) = records.zip(receiver.take_pause_cause()) else {
        return receiver.ready().await;
    };
    let mut reported = None;
    written.mark_changed();
    while !receiver.pause().is_zero() {
        if written.has_changed().unwrap_or(false) {
            written.mark_unchanged();
            let counted = engine.replication.count_waiting(receiver.id).await.ok();
            let waiting = counted.map(|all| all.values().map(|it| it.count).sum::<u64>());
            if let Some(count) = waiting.filter(|_| waiting != reported) {
                reported = waiting;
                let response = format!("{}; events waiting: {count}", cause.response);
                let update = WebhookDelivery { attempts: 0, response, ..cause.clone() };
                receiver.history.add(receiver.id, update);
            }
        }
        sleep(receiver.pause().min(CHECK_EVERY)).await;
        let recent = records.events.recent_deliveries(receiver.id).await.unwrap_or_default();
        let mut tests = recent.iter().filter(|it| it.event_type == TEST_TYPE);
        if tests.any(|it| it.outcome == DeliveryOutcome::Delivered && it.unix_ms >= cause.unix_ms) {
            receiver.resume();
        }
    }
}
