//! Shows the nodes of a cluster, and adds, drains or removes them.

use anyhow::Context as _;
use serde_json::{Value, json};
use zot_admin::{AdminOperation, ChangedNode, ClusterStatus};
use zot_cluster::{ContentLossPolicy, MemberStorage};
use zot_config::cluster::ClusterConfig;
use zot_macros::boxed;

use super::{newest_status::NewestStatus, status::cluster_status};

/// The members of a cluster, as a configuration leads to them.
#[derive(Debug)]
pub struct ClusterMembership<'a> {
    /// The section `cluster`.
    pub cluster: &'a ClusterConfig,
    /// The name of the configuration in errors.
    pub source: String,
    /// The `host:port` of the only node to ask.
    pub node: Option<String>,
}

impl ClusterMembership<'_> {
    /// Executes an operation on the members, and returns its item.
    #[boxed]
    pub async fn execute(&self, operation: &AdminOperation) -> anyhow::Result<Value> {
        let mut newest = self.newest().await?;
        let node = match operation {
            AdminOperation::ShowCluster => {
                newest.probe_stores().await;
                return Ok(json!(status(&newest)));
            }
            AdminOperation::JoinNode { address } => {
                // The node would accept the invitation, and only its log would have the refusal.
                anyhow::ensure!(
                    newest.status.view.storage == MemberStorage::Shared
                        || newest.member(address).is_ok(),
                    "could not add {address}: a cluster whose nodes keep images on their own disks takes no new node. To grow, it needs shared storage"
                );
                let joined = newest.client.join(address).await;
                joined.with_context(|| format!("could not add {address}"))?;
                address.clone()
            }
            AdminOperation::DrainNode { node } => {
                let (id, name) = newest.member(node)?;
                newest.client.drain(id).await.with_context(|| format!("could not drain {name}"))?;
                name
            }
            AdminOperation::UndrainNode { node } => {
                let (id, name) = newest.member(node)?;
                let undrained = newest.client.undrain(id).await;
                undrained.with_context(|| format!("could not undrain {name}"))?;
                name
            }
            AdminOperation::RemoveNode { node, lose_repositories } => {
                let (id, name) = newest.member(node)?;
                let loss = match lose_repositories {
                    true => ContentLossPolicy::Accepted,
                    false => ContentLossPolicy::Refused,
                };
                let removed = newest.client.remove(id, loss).await;
                removed.with_context(|| format!("could not remove {name}"))?;
                name
            }
            other => anyhow::bail!("{other:?} is no operation on the members of a cluster"),
        };
        Ok(json!(ChangedNode { node }))
    }

    /// Returns the status without probing any store. Fails unless the responding node is up and in
    /// contact with the leader.
    #[boxed]
    pub async fn expect_ready(&self) -> anyhow::Result<ClusterStatus> {
        let newest = self.newest().await?;
        newest.expect_up()?;
        Ok(status(&newest))
    }

    async fn newest(&self) -> anyhow::Result<NewestStatus> {
        NewestStatus::find(self.cluster, self.node.as_deref(), &self.source).await
    }
}

fn status(newest: &NewestStatus) -> ClusterStatus {
    cluster_status(newest.status.clone(), newest.details(), newest.refusals.clone())
}
