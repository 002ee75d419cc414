//! Follows the cluster's views: those of one node at a time, and of another one when that node
//! stops, falls silent or lags behind.

use std::{collections::BTreeSet, error::Error as _, pin::pin, sync::Arc, time::Duration};

use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{BoxStream, FuturesUnordered},
};
use tokio::time::sleep;
use zot_cluster::{ClusterId, ClusterView, MemberState};
use zot_rpc::{ClusterClient, NodeDialer, PlaneError, fetch_views};
use zot_runtime::telemetry::chain;
use zot_timing::ExponentialBackoff;

use super::{
    census,
    memory::ViewMemory,
    owner_directory::{OwnerDirectory, ViewComparison},
    seeds::recall,
};

/// How long one node is followed. A node that is cut off from the others would repeat its last view
/// forever.
const FOLLOWED_MAX: Duration = Duration::from_secs(30);
/// How long a node may take before the next one is asked as well.
const FIRST_VIEW_WITHIN: Duration = Duration::from_millis(200);
/// The pause after no node could be followed. It doubles each time.
const PAUSE_FIRST: Duration = Duration::from_millis(100);
/// The longest pause.
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// The same while no node has named a view yet. The cluster may just be forming, and clients get
/// 503 until then.
const PAUSE_UNKNOWN_MAX: Duration = Duration::from_millis(200);

/// The error when a node ends its stream.
const ENDED: &str = "the node ended its stream of views";

/// The error when a node belongs to another cluster.
const OF_ANOTHER_CLUSTER: &str = "the node belongs to another cluster";

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A node whose views can be followed.
struct FollowedNode<'a> {
    address: &'a str,
    views: BoxStream<'static, Result<ClusterView, PlaneError>>,
}

/// Follows the views until it is dropped.
pub(super) async fn follow(
    directory: Arc<OwnerDirectory>,
    dialer: NodeDialer,
    seeds: Vec<String>,
    memory: Option<Arc<dyn ViewMemory>>,
) {
    let (mut turn, mut pause, mut settled, mut strangers) =
        (0_usize, PAUSE_FIRST, false, BTreeSet::new());
    loop {
        let known = directory.placement().ok();
        let mut sources =
            sources(known.as_deref().map(zot_cluster::RepositoryPlacement::view), &seeds);
        let first = turn % sources.len().max(1);
        sources.rotate_left(first);
        turn = turn.wrapping_add(1);
        let (reported, met_stranger) = first_to_respond(&directory, &dialer, &sources).await;
        if (met_stranger || !settled)
            && find_successor(&directory, &dialer, (&sources, &seeds), &mut settled, &mut strangers)
                .await
        {
            continue;
        }
        match reported {
            Ok(source) => {
                pause = PAUSE_FIRST;
                let address = source.address;
                if let Err(error) = follow_one(&directory, source).await {
                    tracing::warn!(address, error = %chain(&*error), "a node stopped sending the cluster's views: trying another one");
                }
            }
            Err(error) => {
                directory.lose();
                tracing::debug!(error = %chain(&*error), "could not follow the cluster's views");
                if let Some(memory) = memory.as_ref().filter(|_| known.is_none())
                    && recall(&directory, &dialer, &**memory).await
                {
                    continue;
                }
                sleep(pause).await;
                pause = longer(pause, known.is_some());
            }
        }
    }
}

/// Returns the pause after this one. `has_view` says whether clients can be served meanwhile.
fn longer(pause: Duration, has_view: bool) -> Duration {
    let longest = if has_view { PAUSE_MAX } else { PAUSE_UNKNOWN_MAX };
    ExponentialBackoff::new(PAUSE_FIRST, longest).after(pause)
}

/// Returns the first node that names its view, and whether another one named a different cluster
/// before. Asks the next node when one takes long.
async fn first_to_respond<'a>(
    directory: &OwnerDirectory,
    dialer: &NodeDialer,
    addresses: &'a [String],
) -> (Result<FollowedNode<'a>, BoxError>, bool) {
    let (mut failed, mut asked): (BoxError, _) =
        ("no node is known".into(), FuturesUnordered::new());
    let (mut addresses, mut met_stranger) = (addresses.iter(), false);
    loop {
        let next = addresses.next();
        let is_last = next.is_none();
        asked.extend(next.map(|address| request_views(directory, dialer, address)));
        let mut late = pin!(sleep(FIRST_VIEW_WITHIN));
        loop {
            tokio::select! {
                reported = asked.next() => match reported {
                    Some(Ok((source, ViewComparison::Newer | ViewComparison::Known))) => return (Ok(source), met_stranger),
                    Some(Ok((_, ViewComparison::OfAnotherCluster))) => (failed, met_stranger) = (OF_ANOTHER_CLUSTER.into(), true),
                    Some(Err(error)) => failed = error,
                    None if is_last => return (Err(failed), met_stranger),
                    None => break,
                },
                () = &mut late, if !is_last => break,
            }
        }
    }
}

/// Asks a node for its views and notes the first one.
async fn request_views<'a>(
    directory: &OwnerDirectory,
    dialer: &NodeDialer,
    address: &'a str,
) -> Result<(FollowedNode<'a>, ViewComparison), BoxError> {
    let response = ClusterClient::dial(dialer, address)?.watch_views().await;
    directory.note_start(
        address,
        response.as_ref().err().and_then(|error| error.source()?.downcast_ref()),
    );
    let mut views = match response {
        Err(PlaneError::Disbelieved(why)) => {
            directory.note_refusal(address, why);
            return Err(PlaneError::Disbelieved(why).into());
        }
        response => response?,
    };
    directory.note_welcome(address);
    let reported = note(directory, views.try_next().await?.ok_or(ENDED)?);
    Ok((FollowedNode { address, views }, reported))
}

/// Changes to the cluster that replaced the known one, and returns whether there was one. The known
/// cluster is `settled` once most of the configured nodes have named it; before that, it may be the
/// cluster of a single node that the others do not know. `strangers` are the nodes that named
/// another cluster the last time.
async fn find_successor(
    directory: &OwnerDirectory,
    dialer: &NodeDialer,
    (sources, seeds): (&[String], &[String]),
    settled: &mut bool,
    strangers: &mut BTreeSet<String>,
) -> bool {
    let Ok(known) = directory.placement() else { return false };
    let census = fetch_views(dialer, sources).await;
    let successor = if *settled { census::successor } else { census::of_most };
    if let Some(successor) = successor(known.view(), &census, seeds) {
        let (before, after) = (name(known.view()), name(successor));
        tracing::warn!(
            before,
            after,
            "most of the configured nodes belong to cluster {after}: this process uses it from now on, instead of {before}"
        );
        directory.replace(successor.clone());
        *settled = true;
        return true;
    }
    *settled |= census::has_most(known.view(), &census, seeds);
    let reported = census.iter().filter(|(_, view)| view.is_of_another_cluster(known.view()));
    let now: BTreeSet<String> = reported.map(|(address, _)| address.clone()).collect();
    if *strangers != now && !now.is_empty() {
        tracing::warn!(addresses = ?now, "these nodes belong to another cluster, and get no requests");
    }
    *strangers = now;
    false
}

fn name(view: &ClusterView) -> &str {
    view.cluster.as_ref().map_or("unknown", ClusterId::as_str)
}

/// Follows the views of a node until it is another one's turn.
async fn follow_one(
    directory: &OwnerDirectory,
    FollowedNode { mut views, .. }: FollowedNode<'_>,
) -> Result<(), BoxError> {
    let mut long_enough = pin!(sleep(FOLLOWED_MAX));
    loop {
        tokio::select! {
            view = views.try_next() => {
                if note(directory, view?.ok_or(ENDED)?) == ViewComparison::OfAnotherCluster {
                    return Err(OF_ANOTHER_CLUSTER.into());
                }
            }
            () = directory.fell_behind() => return Ok(()),
            () = &mut long_enough => return Ok(()),
        }
    }
}

fn note(directory: &OwnerDirectory, view: ClusterView) -> ViewComparison {
    let (number, members) = (view.number, view.members.len());
    let reported = directory.take(view);
    if reported == ViewComparison::Newer {
        tracing::info!(view = number, members, "got a new list of the cluster's nodes");
    }
    if reported != ViewComparison::OfAnotherCluster {
        directory.hear();
    }
    reported
}

/// Returns the nodes to follow, in order: members that are up, other members, then configured nodes
/// that are no members.
fn sources(view: Option<&ClusterView>, seeds: &[String]) -> Vec<String> {
    let mut members: Vec<_> = view.iter().flat_map(|view| &view.members).collect();
    members.sort_by_key(|member| member.state != MemberState::Up);
    let mut sources: Vec<String> =
        members.into_iter().map(|member| member.address.clone()).collect();
    for seed in seeds.iter().filter(|seed| !seed.is_empty()) {
        if !sources.contains(seed) {
            sources.push(seed.clone());
        }
    }
    sources
}

#[cfg(test)]
mod tests {
    use zot_cluster::{Member, MemberStorage, NodeId};

    use super::*;

    #[test]
    fn a_gateway_without_a_view_looks_for_the_cluster_often() {
        let after_many = |has_view| (0..20).fold(PAUSE_FIRST, |pause, _| longer(pause, has_view));
        assert_eq!([true, false].map(after_many), [PAUSE_MAX, PAUSE_UNKNOWN_MAX]);
    }

    #[test]
    fn members_that_are_up_are_followed_first_and_seeds_last() {
        let member = |id: u64, state| Member {
            id: NodeId(id),
            name: String::new(),
            address: format!("n{id}:1"),
            state,
        };
        let members = vec![
            member(1, MemberState::Down),
            member(2, MemberState::Up),
            member(3, MemberState::Joining),
        ];
        let view =
            ClusterView { cluster: None, number: 1, storage: MemberStorage::Shared, members };
        let seeds = ["n9:1", "n2:1"].map(str::to_owned);
        assert_eq!(sources(Some(&view), &seeds), ["n2:1", "n1:1", "n3:1", "n9:1"]);
        assert_eq!(sources(None, &seeds), seeds);
    }
}
