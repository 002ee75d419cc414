//! Collects every member's activity for administrators, and reports audited changes to the members.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;
use zot_cluster::{AuditedChange, BackgroundActivity, ClusterState, Member};
use zot_pages::{StorageOverview, StorageProcess};
use zot_rpc::{ClusterClient, PlaneError};
use zot_runtime::telemetry::chain;

use super::ClusterRegistry;

/// How long a member may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

impl ClusterRegistry {
    /// Describes all members of the cluster. A member that does not respond is described by the
    /// others.
    pub async fn overview(&self) -> StorageOverview {
        let Ok(placement) = self.directory.placement() else { return StorageOverview::default() };
        let asked =
            join_all(placement.view().members.iter().map(|member| self.describe_member(member)))
                .await;
        let (statuses, processes): (Vec<_>, Vec<_>) = asked.into_iter().unzip();
        let newest = statuses.into_iter().flatten().max_by_key(ClusterState::knowledge);
        StorageOverview {
            status: newest,
            shares: placement.shares(),
            processes,
            placement: Some(placement),
            ..StorageOverview::default()
        }
    }

    /// Reports recent entries in the audit log of this gateway to all members. One that does not
    /// respond learns them later.
    pub(crate) async fn report_audit(&self, changes: &[AuditedChange]) {
        let Ok(placement) = self.directory.placement() else { return };
        let reports = placement.view().members.iter().map(|member| async {
            let client = ClusterClient::dial(self.members.dialer(), &member.address).ok()?;
            timeout(RESPONSE_TIMEOUT, client.report_audit(changes.to_vec())).await.ok()?.ok()
        });
        join_all(reports).await;
    }

    async fn describe_member(&self, member: &Member) -> (Option<ClusterState>, StorageProcess) {
        let asking = async {
            let client = ClusterClient::dial(self.members.dialer(), &member.address)
                .map_err(|error| error.to_string())?;
            let (status, activity) = tokio::join!(client.status(), client.activity());
            Ok::<_, String>((status.ok(), activity.map_err(reason)))
        };
        let response = timeout(RESPONSE_TIMEOUT, asking)
            .await
            .unwrap_or_else(|_| Err("it does not respond".to_owned()));
        let (status, activity): (Option<ClusterState>, Result<BackgroundActivity, String>) =
            response.unwrap_or_else(|reason| (None, Err(reason)));
        (status, StorageProcess { node: Some(member.id), activity })
    }
}

fn reason(error: PlaneError) -> String {
    match error {
        PlaneError::Unavailable(_) => "it does not respond".to_owned(),
        error => chain(&error).to_string(),
    }
}
