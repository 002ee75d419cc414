//! Warns of repositories on this node's own disk that clients cannot reach, because another member
//! owns them.
//!
//! A cluster without shared storage places its repositories when it forms. A disk may have some
//! from before: from zot, from a registry of one process, or from a cluster that was formed anew.

use std::sync::Arc;

use tokio::sync::watch;
use zot_cluster::{NodeId, RepositoryPlacement};
use zot_contract::{Registry, Result};
use zot_oci::RepositoryName;
use zot_runtime::telemetry::chain;

use crate::repositories::all_repositories;

/// The most repositories that the log names.
const NAMED_MAX: usize = 10;

/// Looks for such repositories once the members are known.
pub(super) async fn warn(
    registry: Arc<dyn Registry>,
    node: NodeId,
    mut placements: watch::Receiver<Arc<RepositoryPlacement>>,
) {
    let known = placements
        .wait_for(|placement| placement.view().number > 0)
        .await
        .map(|placement| Arc::clone(&placement));
    let Ok(placement) = known else { return };
    match hidden(&*registry, node, &placement).await {
        Ok(hidden) if hidden.is_empty() => {}
        Ok(hidden) => {
            let named: Vec<&str> =
                hidden.iter().take(NAMED_MAX).map(RepositoryName::as_str).collect();
            let (count, named) = (hidden.len(), named.join(", "));
            tracing::warn!(
                count,
                "{count} repositories on this disk belong to other nodes, so clients do not get what is here: {named}"
            );
        }
        Err(error) => {
            tracing::warn!(error = %chain(&error), "could not check for repositories that belong to other nodes")
        }
    }
}

/// Returns the repositories that `registry` has and another member owns.
async fn hidden(
    registry: &dyn Registry,
    node: NodeId,
    placement: &RepositoryPlacement,
) -> Result<Vec<RepositoryName>> {
    let mut names = all_repositories(registry).await?;
    names.retain(|name| placement.owner(name).is_some_and(|owner| owner.id != node));
    Ok(names)
}

#[cfg(test)]
mod tests {
    use zot_cluster::{ClusterView, HashKey, Member, MemberState, MemberStorage};
    use zot_contract::{MemoryRegistry, suite::SuiteClient};

    use super::*;

    #[tokio::test]
    async fn repositories_that_others_own_are_found() {
        let registry: Arc<dyn Registry> = Arc::new(MemoryRegistry::default());
        for number in 0..20 {
            SuiteClient::new(&registry, &format!("app-{number}")).push_image(1, &["v1"]).await;
        }
        let member = |id| Member {
            id: NodeId(id),
            name: format!("n{id}"),
            address: format!("n{id}:1"),
            state: MemberState::Up,
        };
        for (nodes, is_shared_out) in [(1, false), (2, true)] {
            let view = ClusterView {
                cluster: None,
                number: 1,
                storage: MemberStorage::Local,
                members: (1..=nodes).map(member).collect(),
            };
            let placement = RepositoryPlacement::new(view, HashKey::new(*b"loremipsumdolors"));
            let hidden = hidden(&*registry, NodeId(1), &placement).await.unwrap();
            assert_eq!((1..20).contains(&hidden.len()), is_shared_out, "{nodes} nodes: {hidden:?}");
        }
    }
}
