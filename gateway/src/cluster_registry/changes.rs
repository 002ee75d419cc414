//! Reports the changes that members make in the stores, as one stream.
//!
//! Every member of the view is followed. If one leaves it, or cannot be followed for a while, its
//! reports are lost: then anything may have changed.

use std::{collections::HashMap, pin::pin, sync::Arc, time::Duration};

use futures::{TryStreamExt as _, stream::BoxStream};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep},
};
use tokio_util::task::AbortOnDropHandle;
use zot_contract::RegistryChanges;
use zot_rpc::{ClusterClient, NodeDialer, PlaneError};
use zot_runtime::tasks::spawn;

use super::{ClusterRegistry, owner_directory::OwnerDirectory};

/// Reports that wait to be taken. A node gathers further ones.
const REPORTS_WAITING_MAX: usize = 16;

/// The pause before a member is followed again.
const PAUSE: Duration = Duration::from_secs(1);

/// How long a member that was followed may be gone until its last changes count as lost. If it
/// returns sooner, anything may have changed anyway.
const GONE_MAX: Duration = Duration::from_secs(10);

impl ClusterRegistry {
    /// Reports everything that the members change from now on.
    pub fn changes(&self) -> BoxStream<'static, RegistryChanges> {
        let (reports, mut received) = mpsc::channel(REPORTS_WAITING_MAX);
        let following = AbortOnDropHandle::new(spawn(follow_all(
            Arc::clone(&self.directory),
            self.members.dialer().clone(),
            reports,
        )));
        Box::pin(futures::stream::poll_fn(move |cx| {
            let _following = &following;
            received.poll_recv(cx)
        }))
    }
}

/// Follows the members of each view.
async fn follow_all(
    directory: Arc<OwnerDirectory>,
    dialer: NodeDialer,
    reports: mpsc::Sender<RegistryChanges>,
) {
    let mut followed: HashMap<String, AbortOnDropHandle<()>> = HashMap::new();
    loop {
        let mut changed = pin!(directory.changed());
        // Polled once before the view is read, so that no change is missed.
        let is_changed = futures::poll!(&mut changed).is_ready();
        if let Ok(placement) = directory.placement() {
            let members = &placement.view().members;
            let before = followed.len();
            followed.retain(|address, _| members.iter().any(|member| member.address == *address));
            let has_left = followed.len() < before;
            for member in members {
                followed.entry(member.address.clone()).or_insert_with(|| {
                    AbortOnDropHandle::new(spawn(follow(
                        dialer.clone(),
                        member.address.clone(),
                        reports.clone(),
                    )))
                });
            }
            if has_left {
                // Its last report may not have come, and it may still finish a request.
                sleep(PAUSE).await;
                reports.send(RegistryChanges::of_anything()).await.ok();
            }
        }
        if !is_changed {
            changed.await;
        }
    }
}

/// Follows one member until it is dropped.
async fn follow(dialer: NodeDialer, address: String, reports: mpsc::Sender<RegistryChanges>) {
    // When the member ended, if its last changes may not have been reported.
    let mut ended: Option<Instant> = None;
    loop {
        let mut is_followed = false;
        if let Err(error) = follow_once(&dialer, &address, &reports, &mut is_followed).await {
            tracing::debug!(address, %error, "cannot watch a node's changes, retrying");
        }
        if is_followed {
            ended = Some(Instant::now());
        }
        if ended.take_if(|ended| ended.elapsed() > GONE_MAX).is_some() {
            reports.send(RegistryChanges::of_anything()).await.ok();
        }
        sleep(PAUSE).await;
    }
}

/// Passes the reports of a member on, until it stops. Whatever it changed before is unknown.
async fn follow_once(
    dialer: &NodeDialer,
    address: &str,
    reports: &mpsc::Sender<RegistryChanges>,
    is_followed: &mut bool,
) -> Result<(), PlaneError> {
    let client = ClusterClient::dial(dialer, address)
        .map_err(|error| PlaneError::Unavailable(error.into()))?;
    let mut changes = client.watch_changes().await?;
    // The first report says that the node has begun to watch.
    changes.try_next().await?;
    *is_followed = true;
    reports.send(RegistryChanges::of_anything()).await.ok();
    while let Some(report) = changes.try_next().await? {
        if !report.is_empty() {
            reports.send(report).await.ok();
        }
    }
    Ok(())
}
