//! Tests of leaders that are killed while they change the members. The next leader finishes the
//! change, unless no other node has heard of it.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use zot_cluster::{ContentLossPolicy, MemberState, NodeId};

use super::network::{Cluster, PATIENCE, address, all_up, is, is_joint};
use crate::{ClusterParticipation, raft::Membership};

/// How long a message takes. A test can then see which nodes have heard of a change before any of
/// them acknowledges it.
const DELAY: Duration = Duration::from_millis(5);

/// How far a change has come, by the log of one node.
type Stage = fn(&Membership, NodeId) -> bool;

const JOINS: Stage = |membership, id| membership.get_node(&id).is_some() && !is_joint(membership);
const JOINT: Stage = |membership, _| is_joint(membership);

/// Three nodes whose messages take a while; the leader first.
async fn slow_cluster() -> (Cluster, [usize; 3]) {
    let cluster = Cluster::up(3).await;
    let leader = cluster.leader().await;
    cluster.network.trouble(DELAY, None);
    (cluster, [leader, leader % 3 + 1, (leader + 1) % 3 + 1])
}

/// Kills the leader as soon as the change of a member has come so far by the log of `node`, and no
/// further.
async fn kill_leader_at(
    cluster: &mut Cluster,
    leader: usize,
    stage: Stage,
    (node, id): (usize, NodeId),
) {
    let reached = async {
        while !stage(&cluster.node(node).0.membership(), id) {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(PATIENCE, reached).await.expect("the change begins");
    cluster.kill(leader).await;
    // Messages in progress are lost where the network is cut.
    sleep(DELAY * 2).await;
}

/// Waits until a node knows of no change that is in progress.
async fn settled(cluster: &Cluster, node: usize) {
    let settling = async {
        while is_joint(&cluster.node(node).0.membership()) {
            sleep(DELAY).await;
        }
    };
    timeout(PATIENCE, settling).await.expect("the change is finished");
}

/// Starts the killed leader again and waits until all nodes agree that they are members and up.
async fn all_agree(cluster: &mut Cluster, killed: usize, members: usize) {
    cluster.network.heal();
    cluster.start(killed).await;
    for node in cluster.running() {
        cluster.until(node, |view| all_up(view, members)).await;
        settled(cluster, node).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_joining_was_left_half_way_joins_by_the_next_leader() {
    for stage in [JOINS, JOINT] {
        for cut_other in [false, true] {
            let (mut cluster, [leader, follower, other]) = slow_cluster().await;
            if cut_other {
                cluster.network.cut(&address(leader), &address(other));
            }
            cluster.start(4).await;
            let id = cluster.id(4);
            kill_leader_at(&mut cluster, leader, stage, (follower, id)).await;
            cluster.network.heal();
            // The others go on without the one that began it.
            cluster.until(follower, |view| is(view, id, MemberState::Up)).await;
            all_agree(&mut cluster, leader, 4).await;
            assert_eq!(cluster.id(4), id);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_can_lose_its_leader_as_soon_as_a_third_node_is_up() {
    let mut cluster = Cluster::up(2).await;
    let leader = cluster.leader().await;
    cluster.network.trouble(DELAY, None);
    cluster.start(3).await;
    let id = cluster.id(leader);
    cluster.until(leader, |view| all_up(view, 3)).await;
    assert!(!cluster.node(leader).0.applied.with(|agreed| agreed.is_changing()));
    cluster.kill(leader).await;
    cluster.until(3, |view| is(view, id, MemberState::Down)).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_alone_heard_that_it_joins_asks_again() {
    let (mut cluster, [leader, follower, other]) = slow_cluster().await;
    for others in [follower, other] {
        cluster.network.cut(&address(leader), &address(others));
    }
    cluster.start_with_seeds(4, vec![address(leader), address(follower)]).await;
    let id = cluster.id(4);
    kill_leader_at(&mut cluster, leader, JOINS, (4, id)).await;
    assert!(
        [follower, other].iter().all(|node| cluster
            .node(*node)
            .0
            .membership()
            .get_node(&id)
            .is_none())
    );
    cluster.network.heal();
    // The others let it in, before the one that did so first is back.
    cluster.until(follower, |view| is(view, id, MemberState::Up)).await;
    all_agree(&mut cluster, leader, 4).await;
    assert_eq!(cluster.id(4), id);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_joined_by_a_leader_without_the_others_does_not_take_itself_for_removed() {
    // Whether it asks to join or says that it is there first, once the others can be reached, is a
    // matter of luck.
    for reached_after in (6_000..8_000).step_by(200) {
        let (mut cluster, [leader, follower, other]) = slow_cluster().await;
        for others in [follower, other] {
            for alone in [leader, 4] {
                cluster.network.cut(&address(alone), &address(others));
                cluster.network.cut(&address(others), &address(alone));
            }
        }
        cluster.start_with_seeds(4, vec![address(leader)]).await;
        let id = cluster.id(4);
        sleep(Duration::from_millis(reached_after)).await;
        assert!(
            cluster.node(4).0.membership().get_node(&id).is_some(),
            "only the former leader accepted it"
        );
        cluster.network.heal();
        cluster.until(follower, |view| is(view, id, MemberState::Up)).await;
        cluster.until_standing(4, |standing| *standing == ClusterParticipation::Member).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_removal_that_was_left_half_way_is_finished_by_the_next_leader() {
    for cut_other in [false, true] {
        let (mut cluster, [leader, follower, removed]) = slow_cluster().await;
        if cut_other {
            cluster.network.cut(&address(leader), &address(removed));
        }
        let (id, leading) = (cluster.id(removed), cluster.node(leader).clone());
        let removing =
            tokio::spawn(async move { leading.remove(id, ContentLossPolicy::Refused).await });
        kill_leader_at(&mut cluster, leader, JOINT, (follower, id)).await;
        removing.abort();
        cluster.network.heal();
        cluster.start(leader).await;
        for node in [leader, follower] {
            cluster.until(node, |view| all_up(view, 2) && view.member(id).is_none()).await;
            settled(&cluster, node).await;
        }
        cluster
            .until_standing(removed, |standing| *standing == ClusterParticipation::Removed)
            .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_removal_that_nobody_heard_of_did_not_happen() {
    let (mut cluster, [leader, follower, stays]) = slow_cluster().await;
    for others in [follower, stays] {
        cluster.network.cut(&address(leader), &address(others));
    }
    let (id, leading) = (cluster.id(stays), cluster.node(leader).clone());
    let removing =
        tokio::spawn(async move { leading.remove(id, ContentLossPolicy::Refused).await });
    kill_leader_at(&mut cluster, leader, JOINT, (leader, id)).await;
    removing.abort();
    cluster.network.heal();
    // Another one leads before the one that heard of it is back.
    cluster.leader().await;
    all_agree(&mut cluster, leader, 3).await;
    assert_eq!(*cluster.node(stays).standing().borrow(), ClusterParticipation::Member);
}
