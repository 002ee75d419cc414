//! The usage of quotas. With local storage, each member counts only its own repositories.

use std::sync::Arc;

use zot_cluster::MemberStorage;
use zot_contract::{CallContext, CallEffect, QuotaStatus, Result};
use zot_oci::RepositoryName;

use super::{ClusterRegistry, members::MemberBackend};

impl ClusterRegistry {
    /// Returns the quotas of a repository, with their usage in the whole cluster.
    pub(super) async fn quotas(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
    ) -> Result<Vec<QuotaStatus>> {
        let read = |node: Arc<MemberBackend>, cx: CallContext| async move {
            node.get_quotas(&cx, repository).await
        };
        let placement = self.directory.placement()?;
        if placement.view().storage == MemberStorage::Shared {
            return self.call_owner(cx, repository, CallEffect::Read, read).await;
        }
        let mut sums: Vec<QuotaStatus> = Vec::new();
        for quota in self.call_all_owners(&placement, cx, &read).await?.into_iter().flatten() {
            match sums.iter_mut().find(|sum| sum.kind == quota.kind && sum.name == quota.name) {
                Some(sum) => {
                    let add =
                        |one: Option<u64>, other: Option<u64>| Some(one?.saturating_add(other?));
                    sum.used_bytes = add(sum.used_bytes, quota.used_bytes);
                    sum.manifest_bytes = add(sum.manifest_bytes, quota.manifest_bytes);
                }
                None => sums.push(quota),
            }
        }
        Ok(sums)
    }
}
