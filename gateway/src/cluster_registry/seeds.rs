//! The configured nodes (*seeds*). Machines are replaced over the years, and a gateway that starts
//! finds no cluster if none of the seeds is left. So gateways warn in time, and remember the
//! members for those that start later.

use std::{pin::pin, sync::Arc, time::Duration};

use tokio::time::{sleep, timeout};
use zot_cluster::ClusterView;
use zot_rpc::{LostNodes, NodeDialer, fetch_views};

use super::{ClusterRegistry, memory::ViewMemory, owner_directory::OwnerDirectory};

/// How often the seeds are compared with the members if no view is new.
const POLL_INTERVAL: Duration = Duration::from_secs(3600);

/// How long the gateway waits for further changes of the members: they often come several at a
/// time.
const SETTLES_WITHIN: Duration = Duration::from_secs(1);

/// Warns of lost seeds and remembers the members, until it is dropped. `correction` writes the
/// setting that names some addresses.
pub(super) async fn watch(
    directory: Arc<OwnerDirectory>,
    dialer: NodeDialer,
    seeds: Vec<String>,
    correction: fn(&[String]) -> String,
    memory: Option<Arc<dyn ViewMemory>>,
) {
    loop {
        let mut changed = pin!(directory.changed());
        // Polled once before the view is read, so that no change is missed.
        let is_changed = futures::poll!(&mut changed).is_ready();
        if let Ok(placement) = directory.placement() {
            let view = placement.view();
            if let Some(LostNodes { lost, members }) = LostNodes::find(&dialer, &seeds, view).await
            {
                warn(&lost, seeds.len(), &correction(&members));
            }
            if let Some(memory) = &memory
                && may_remember(&seeds, view, memory.recall().await.as_ref())
            {
                memory.remember(view).await;
            }
            sleep(SETTLES_WITHIN).await;
        }
        if !is_changed {
            timeout(POLL_INTERVAL, changed).await.ok();
        }
    }
}

fn warn(lost: &[String], seeds: usize, correction: &str) {
    tracing::warn!(
        lost = lost.join(", "),
        "{} of the {seeds} nodes that the configuration names are no longer members of the \
         cluster: a gateway may not find it after a restart. Update the file: {correction}",
        lost.len()
    );
}

/// Returns whether a view may replace the remembered one. The gateway may follow a single node that
/// belongs to another cluster, as long as most seeds do not respond.
fn may_remember(seeds: &[String], view: &ClusterView, remembered: Option<&ClusterView>) -> bool {
    let named = seeds
        .iter()
        .filter(|seed| view.members.iter().any(|member| member.address == **seed))
        .count();
    named * 2 > seeds.len()
        || remembered.is_none_or(|remembered| !remembered.is_of_another_cluster(view))
}

/// Finds the cluster by the remembered members, if no seed leads to one. Returns whether one of
/// them still belongs to it.
pub(super) async fn recall(
    directory: &OwnerDirectory,
    dialer: &NodeDialer,
    memory: &dyn ViewMemory,
) -> bool {
    let Some(view) = find_remembered(dialer, memory).await else { return false };
    tracing::warn!(
        view = view.number,
        "no configured node leads to the cluster: found it through the nodes saved in Redis"
    );
    directory.take(view);
    true
}

/// Returns the newest view that the remembered members name, if they still belong to the same
/// cluster.
pub(super) async fn find_remembered(
    dialer: &NodeDialer,
    memory: &dyn ViewMemory,
) -> Option<ClusterView> {
    let remembered = memory.recall().await?;
    let addresses: Vec<String> =
        remembered.members.iter().map(|member| member.address.clone()).collect();
    let reported = fetch_views(dialer, &addresses).await.into_values();
    reported
        .filter(|view| view.cluster.is_some() && view.cluster == remembered.cluster)
        .max_by_key(|view| view.number)
}

impl ClusterRegistry {
    /// Compares the configured nodes with the members, without following them. Returns `None` if
    /// enough nodes lead to the cluster, or if it cannot be found at all.
    pub async fn lost_nodes(
        dialer: &NodeDialer,
        seeds: &[String],
        memory: Option<&dyn ViewMemory>,
    ) -> Option<LostNodes> {
        let reported =
            fetch_views(dialer, seeds).await.into_values().max_by_key(|view| view.number);
        let view = match (reported, memory) {
            (Some(view), _) => view,
            (None, Some(memory)) => find_remembered(dialer, memory).await?,
            (None, None) => return None,
        };
        LostNodes::find(dialer, seeds, &view).await
    }
}

#[cfg(test)]
mod tests {
    use zot_cluster::{ClusterId, Member, MemberState, MemberStorage, NodeId};

    use super::*;

    fn view(cluster: &str, addresses: &[&str]) -> ClusterView {
        let member = |(id, address): (u64, &&str)| Member {
            id: NodeId(id),
            name: String::new(),
            address: (*address).to_owned(),
            state: MemberState::Up,
        };
        let members = (1..).zip(addresses).map(member).collect();
        ClusterView {
            cluster: Some(ClusterId::new(cluster)),
            number: 1,
            storage: MemberStorage::Shared,
            members,
        }
    }

    #[test]
    fn a_single_node_of_another_cluster_does_not_replace_what_is_remembered() {
        let seeds = ["a", "b", "c"].map(str::to_owned);
        let (ours, newer, alone) =
            (view("ours", &["a", "b", "d"]), view("ours", &["d", "e"]), view("alone", &["c"]));
        assert!(
            may_remember(&seeds, &ours, Some(&alone))
                && may_remember(&seeds, &newer, Some(&ours))
                && may_remember(&seeds, &newer, None)
        );
        assert!(!may_remember(&seeds, &alone, Some(&ours)));
    }
}
