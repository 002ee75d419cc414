//! Tests of nodes that stop and come back.

use std::time::Duration;

use crate::ConsensusError;
use tokio::time::{Instant, timeout};
use zot_cluster::{ContentLossPolicy, MemberState};

use super::network::{Cluster, PATIENCE, address, all_up, is};

#[tokio::test(start_paused = true)]
async fn a_view_without_a_killed_leader_is_there_within_three_seconds() {
    let mut cluster = Cluster::up(3).await;
    for _ in 0..10 {
        let leader = cluster.leader().await;
        let (lost, begun) = (cluster.id(leader), Instant::now());
        cluster.kill(leader).await;
        let stays = cluster.running()[0];
        let next = cluster.leader().await;
        let elected = begun.elapsed();
        cluster.until(stays, |view| is(view, lost, MemberState::Down)).await;
        println!("n{next} leads after {elected:?}, n{leader} is down after {:?}", begun.elapsed());
        assert!(begun.elapsed() <= Duration::from_secs(3), "{:?}", begun.elapsed());
        cluster.start(leader).await;
        for node in 1..=3 {
            cluster.until(node, |view| all_up(view, 3)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_killed_follower_is_down_and_then_up_again() {
    let mut cluster = Cluster::up(3).await;
    let leader = cluster.leader().await;
    let follower = (1..=3).find(|node| *node != leader).unwrap();
    let (lost, before) = (cluster.id(follower), cluster.node(leader).status().await.unwrap().term);
    cluster.kill(follower).await;
    cluster.until(leader, |view| is(view, lost, MemberState::Down)).await;
    cluster.start(follower).await;
    cluster.until(follower, |view| all_up(view, 3)).await;
    assert_eq!(cluster.node(leader).status().await.unwrap().term, before, "no election was held");
}

#[tokio::test(start_paused = true)]
async fn a_minority_that_starts_again_with_its_leader_sees_no_quorum() {
    let mut cluster = Cluster::up(5).await;
    let leader = cluster.leader().await;
    let followers: Vec<usize> = (1..=5).filter(|node| *node != leader).collect();
    for node in 1..=5 {
        cluster.kill(node).await;
    }
    let minority = [leader, followers[0]];
    for node in minority {
        cluster.start(node).await;
    }
    for node in minority {
        let waiting = cluster.node(node).wait_for_quorum();
        assert!(timeout(Duration::from_secs(5), waiting).await.is_err(), "n{node}");
    }
    cluster.start(followers[1]).await;
    for node in cluster.running() {
        timeout(PATIENCE, cluster.node(node).wait_for_quorum()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_whole_cluster_starts_again_from_disk_in_any_order() {
    let mut cluster = Cluster::up(3).await;
    let before = cluster.view(1).unwrap();
    for node in 1..=3 {
        cluster.kill(node).await;
    }
    for node in [2, 3, 1] {
        cluster.start(node).await;
    }
    for node in 1..=3 {
        let view = cluster.until(node, |view| all_up(view, 3)).await;
        let ids = |view: &zot_cluster::ClusterView| {
            view.members.iter().map(|member| member.id).collect::<Vec<_>>()
        };
        assert_eq!(ids(&view), ids(&before));
    }
}

#[tokio::test(start_paused = true)]
async fn a_lone_node_starts_again_at_once() {
    let mut cluster = Cluster::up(1).await;
    cluster.kill(1).await;
    cluster.start(1).await;
    cluster.until(1, |view| all_up(view, 1)).await;
    let begun = Instant::now();
    cluster.node(1).undrain(cluster.id(1)).await.unwrap();
    assert!(begun.elapsed() < Duration::from_secs(1), "{:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn the_last_node_that_serves_cannot_be_drained() {
    let cluster = Cluster::up(3).await;
    for node in [1, 2] {
        cluster.node(3).drain(cluster.id(node)).await.unwrap();
    }
    assert_eq!(
        cluster.node(1).drain(cluster.id(3)).await.unwrap_err(),
        ConsensusError::LastUp { name: "n3".to_owned() }
    );
    cluster.node(1).undrain(cluster.id(2)).await.unwrap();
    cluster.node(1).drain(cluster.id(3)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_isolated_node_that_returns_does_not_depose_the_leader() {
    let cluster = Cluster::up(3).await;
    let leader = cluster.leader().await;
    let away = (1..=3).find(|node| *node != leader).unwrap();
    let before = cluster.node(leader).status().await.unwrap();
    cluster.isolate(away);
    cluster.until(leader, |view| is(view, cluster.id(away), MemberState::Down)).await;
    tokio::time::sleep(Duration::from_secs(20)).await;
    cluster.network.heal();
    cluster.until(away, |view| all_up(view, 3)).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    let after = cluster.node(leader).status().await.unwrap();
    assert_eq!((after.leader, after.term), (before.leader, before.term));
}

#[tokio::test(start_paused = true)]
async fn an_isolated_leader_is_replaced_and_follows_when_it_returns() {
    let cluster = Cluster::up(3).await;
    let old = cluster.leader().await;
    let others: Vec<usize> = (1..=3).filter(|node| *node != old).collect();
    cluster.isolate(old);
    let without =
        cluster.until(others[0], |view| is(view, cluster.id(old), MemberState::Down)).await;
    let refused = cluster.node(old).drain(cluster.id(old)).await.unwrap_err();
    let ConsensusError::NoMajority { mut silent } = refused.clone() else { panic!("{refused}") };
    silent.sort();
    assert_eq!(silent, others.iter().map(|node| format!("n{node}")).collect::<Vec<_>>());
    assert!(
        cluster.view(old).unwrap().members.iter().all(|member| member.state == MemberState::Up),
        "it agrees on nothing by itself"
    );
    let new = cluster.node(others[0]).status().await.unwrap();
    cluster.network.heal();
    cluster.until(old, |view| view.number > without.number && all_up(view, 3)).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    let status = cluster.node(old).status().await.unwrap();
    assert_eq!((status.leader, status.term), (new.leader, new.term), "one election is enough");
    assert_ne!(status.leader, Some(cluster.id(old)));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_hears_nobody_takes_nobody_for_down_and_gives_way() {
    let cluster = Cluster::up(3).await;
    let old = cluster.leader().await;
    let others: Vec<usize> = (1..=3).filter(|node| *node != old).collect();
    cluster.network.put_out_of_reach(&address(old));
    let begun = Instant::now();
    let mut views = cluster.node(others[0]).views();
    let led_by_another = async {
        while !others.contains(&cluster.leader().await) {
            let view = views.borrow_and_update().clone().unwrap();
            assert!(
                others.iter().all(|node| is(&view, cluster.id(*node), MemberState::Up)),
                "{view:?}"
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(PATIENCE, led_by_another).await.expect("the others elect one of them");
    println!("another one leads after {:?}", begun.elapsed());
    // The node follows, and remains a member: it still sends heartbeats.
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert!(others.contains(&cluster.leader().await));
    assert!(all_up(&cluster.view(others[1]).unwrap(), 3));
    cluster.network.heal();
    cluster.until(old, |view| all_up(view, 3)).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_out_of_the_leaders_reach_alone_holds_no_election() {
    let cluster = Cluster::up(3).await;
    let leader = cluster.leader().await;
    let away = (1..=3).find(|node| *node != leader).unwrap();
    let before = cluster.node(leader).status().await.unwrap().term;
    cluster.network.cut(&address(leader), &address(away));
    cluster.network.cut(&address(away), &address(leader));
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert_eq!(cluster.node(leader).status().await.unwrap().term, before);
}

#[tokio::test(start_paused = true)]
async fn a_drained_member_stays_drained_over_a_restart() {
    let mut cluster = Cluster::up(3).await;
    let drained = cluster.id(3);
    cluster.node(1).drain(drained).await.unwrap();
    cluster.until(2, |view| is(view, drained, MemberState::Draining)).await;
    cluster.kill(3).await;
    cluster.until(2, |view| is(view, drained, MemberState::Down)).await;
    cluster.start(3).await;
    cluster.until(2, |view| is(view, drained, MemberState::Draining)).await;
    cluster.node(3).undrain(drained).await.unwrap();
    cluster.until(1, |view| all_up(view, 3)).await;
    let unknown = cluster.node(1).drain(zot_cluster::NodeId(9)).await.unwrap_err();
    assert_eq!(unknown, ConsensusError::UnknownMember(zot_cluster::NodeId(9)));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_steps_aside_is_down_at_once_and_up_when_it_starts_again() {
    let mut cluster = Cluster::up(3).await;
    let leader = cluster.leader().await;
    for node in [leader, leader % 3 + 1] {
        let (id, begun) = (cluster.id(node), Instant::now());
        assert!(cluster.node(node).step_aside(Duration::from_secs(5)).await);
        assert!(begun.elapsed() < Duration::from_secs(1), "{:?}", begun.elapsed());
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert!(is(&cluster.view(node).unwrap(), id, MemberState::Down), "it stays aside");
        cluster.kill(node).await;
        cluster.start(node).await;
        cluster.until(node, |view| all_up(view, 3)).await;
    }
    let two = Cluster::up(2).await;
    assert!(
        two.node(3 - two.leader().await).step_aside(Duration::from_secs(5)).await,
        "although that leaves the leader alone"
    );
    let alone = Cluster::up(1).await;
    assert!(!alone.node(1).step_aside(Duration::from_secs(5)).await, "nobody could take its share");
}

#[tokio::test(start_paused = true)]
async fn without_a_majority_the_members_cannot_change() {
    let mut cluster = Cluster::up(2).await;
    let stays = cluster.leader().await;
    let lost = 3 - stays;
    let id = cluster.id(lost);
    cluster.kill(lost).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    let refused = cluster.node(stays).remove(id, ContentLossPolicy::Refused).await.unwrap_err();
    assert_eq!(
        refused.to_string(),
        format!("a quorum (more than half of the nodes) must agree, but n{lost} does not respond")
    );
    cluster.start(lost).await;
    let removing = async {
        while cluster.node(stays).remove(id, ContentLossPolicy::Refused).await.is_err() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(PATIENCE, removing).await.expect("the majority is back");
    cluster.until(stays, |view| all_up(view, 1)).await;
}

#[tokio::test(start_paused = true)]
async fn without_a_majority_nobody_is_named_as_leader() {
    for leader_stays in [true, false] {
        let mut cluster = Cluster::up(3).await;
        let leader = cluster.leader().await;
        let stays = if leader_stays { leader } else { leader % 3 + 1 };
        for lost in (1..=3).filter(|node| *node != stays) {
            cluster.kill(lost).await;
        }
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert_eq!(cluster.node(stays).known_leader(), None);
        assert_eq!(cluster.node(stays).status().await.unwrap().leader, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_away_for_long_is_caught_up_by_a_snapshot() {
    let mut cluster = Cluster::of(3);
    cluster.snapshot_entries = 20;
    for node in 1..=3 {
        cluster.start(node).await;
    }
    cluster.until(3, |view| all_up(view, 3)).await;
    cluster.kill(3).await;
    let drained = cluster.id(2);
    for _ in 0..300 {
        cluster.node(1).drain(drained).await.unwrap();
    }
    cluster.start(3).await;
    cluster.until(3, |view| is(view, drained, MemberState::Draining)).await;
    for node in 1..=3 {
        cluster.kill(node).await;
    }
    for node in 1..=3 {
        cluster.start(node).await;
    }
    cluster
        .until(1, |view| {
            is(view, drained, MemberState::Draining)
                && is(view, view.members[0].id, view.members[0].state)
        })
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_set_back_to_a_backup_is_caught_up() {
    let mut cluster = Cluster::of(3);
    cluster.snapshot_entries = 20;
    for node in 1..=3 {
        cluster.start(node).await;
    }
    cluster.until(3, |view| all_up(view, 3)).await;
    let leader = cluster.leader().await;
    let (back, drained) = (leader % 3 + 1, cluster.id((leader + 1) % 3 + 1));
    cluster.kill(back).await;
    let backup = cluster.back_up(back).await;
    cluster.start(back).await;
    cluster.until(back, |view| all_up(view, 3)).await;
    // The leader then lacks entries that the backup lacks too, but still has the last one that it
    // knows the node to have.
    for _ in 0..300 {
        cluster.node(leader).drain(drained).await.unwrap();
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    cluster.kill(back).await;
    cluster.restore(back, backup);
    for _ in 0..2 {
        cluster.start(back).await;
        cluster.until(back, |view| is(view, drained, MemberState::Draining)).await;
        cluster.kill(back).await;
    }
}
