//! Sends an internal operation to all members of a cluster.

use std::time::Duration;

use futures::future::join_all;
use serde_json::Value;
use tokio::time::timeout;
use zot_admin::{AdminCall, AdminOperation, collect_items};
use zot_cluster::ClusterView;
use zot_macros::boxed;

use crate::{ClusterClient, NodeDialer};

/// Has each member execute an operation. One that does not respond `within` a time misses it, and so
/// does one of an older release.
#[boxed]
pub async fn notify_members(
    dialer: &NodeDialer,
    view: &ClusterView,
    operation: AdminOperation,
    within: Duration,
) {
    let call = AdminCall::from(operation);
    let mut notifying = Vec::new();
    for member in &view.members {
        notifying.push(timeout(within, notify(dialer, &member.address, &call)));
    }
    join_all(notifying).await;
}

async fn notify(dialer: &NodeDialer, address: &str, call: &AdminCall) -> Option<()> {
    let client = ClusterClient::dial(dialer, address).ok()?;
    // Dropping the messages would cancel the operation.
    let messages = client.run_operation(call).await.ok()?;
    collect_items::<Value>(messages).await.ok().map(drop)
}
