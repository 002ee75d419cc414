//! A node's report for `zot doctor`: its stores, its background work, and what the other processes
//! have told it. It costs a few point reads, whatever the size of the registry.

mod background;
mod disks;
mod image_use;
mod notes;
mod stores;

use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;
use zot_admin::{AdminResponses, HealthCheck, HealthFinding};
use zot_contract::BoxError;
use zot_macros::boxed;
use zot_timing::now_unix_ms;

use crate::StorageNode;

pub(super) use notes::PeerNotes;

/// How long a store or a disk may take to respond.
const READ_WITHIN: Duration = Duration::from_secs(2);

/// Sends the report of this node, and then those of the gateways.
#[boxed]
pub(super) async fn report(
    node: &StorageNode,
    notes: &PeerNotes,
    responses: &AdminResponses,
) -> Result<(), BoxError> {
    let mut reading = Vec::new();
    for store in node.stores() {
        reading.push(stores::read(store));
    }
    let (readings, spaces, sites, redis, sources) = tokio::join!(
        join_all(reading),
        timeout(READ_WITHIN, disks::examine(node)),
        timeout(READ_WITHIN, background::failing_sites(node)),
        async { HealthFinding::of_redis(node.redis.as_ref()?.ping()).await },
        timeout(READ_WITHIN, node.image_use.sources()),
    );
    let mut report = zot_process::process_report();
    report.findings.extend(redis);
    let is_readable = readings.iter().all(Result::is_ok);
    stores::describe(node, readings, &mut report);
    match (spaces, sites, sources) {
        (Ok(spaces), Ok(sites), Ok(Ok(sources))) => {
            report.add_findings(spaces);
            report.add_findings(sites);
            report.add_findings(sources.iter().filter_map(image_use::silence).collect());
            report.add_findings(sources.iter().filter_map(image_use::missing_images).collect());
        }
        _ if is_readable => {
            let cause = "the disks, the quotas, the sources of images in use or the replication queues could not be read in time";
            report.findings.push(HealthCheck::UNCHECKED.problem("", cause));
        }
        // The finding about the store says why.
        _ => {}
    }
    background::describe(node, &mut report);
    report.stopped_nodes = notes.stopped_nodes();
    report.unix_ms = now_unix_ms();
    responses.item(&report).await?;
    for gateway in notes.gateways() {
        responses.item(&gateway).await?;
    }
    Ok(())
}
