//! Causes one kind of fault several times in one cluster under load, then compares the registry
//! with the model.

use std::time::Duration;

use zot_tests::{Cluster, cluster::Services, print_note};

use super::{
    nemesis::Nemesis,
    probes::{Distribution, Probes},
};
use crate::{
    load::{AfterFailure, Load, WhenGone},
    model::{check, push_to_every_repository},
    rounds::{Rounds, is_full_run},
};

const KILLS_OF_A_FULL_RUN: usize = 20;
/// The writers work at full speed until a fault is this old, and again from its end.
const FULL_SPEED_FOR: Duration = Duration::from_secs(2);

/// Causes a fault in a cluster under load, and checks everything that it acknowledged. Only a full
/// run causes it `times` times, and others once.
pub(super) async fn campaign(nemesis: Nemesis, times: usize) {
    // A full run has enough kills to measure how long the cluster needs to recover.
    let is_full = is_full_run();
    let times = match is_full {
        true if nemesis.kills_nodes() => KILLS_OF_A_FULL_RUN,
        true => times,
        false => 1,
    };
    let rounds = Rounds::of(&format!("{nemesis:?} under load"), times);
    // A fault of a shared server would disturb the other tests of this binary.
    let services =
        if nemesis.breaks_services() { Services::start().await } else { Services::shared().await };
    let endpoints = if is_full || nemesis.needs_dynamodb() {
        services.endpoints()
    } else {
        services.endpoints_with_postgresql().await
    };
    let mut cluster =
        nemesis.tolerating(Cluster::builder().shared_with_redis(&endpoints)).prepare();
    let mut tools = nemesis.arm(&mut cluster, &services).await;
    cluster.start().await;
    cluster.all_nodes_up().await;
    let front = cluster.front().await;
    let after =
        if nemesis == Nemesis::EmptyRedis { AfterFailure::MayBeLost } else { AfterFailure::Kept };
    let mut load = Load::with(&rounds.random, WhenGone::GoOn(after));
    let mut gaps = Vec::new();
    for round in 1..=rounds.count {
        let (running, probes) = (load.start(&front.url()), Probes::start(&front).await);
        tokio::time::sleep(rounds.random.milliseconds(500..1500)).await;
        let strike = nemesis.strike(&mut cluster, &services, &mut tools, &rounds.random);
        if is_full || nemesis == Nemesis::RollingRestart {
            strike.await;
        } else {
            running.slow_down_during(strike, FULL_SPEED_FOR).await;
        }
        cluster.all_nodes_up().await;
        load = running.stopped().await;
        gaps.push(probes.stop().await);
        print_note(&format!("{nemesis:?} {round}: {}", gaps[round - 1]));
        gaps[round - 1].check();
        load.resume_uploads(&front.client(), after).await;
        let checked = check(&load.model, &front.client()).await;
        push_to_every_repository(&load.model, &front.client(), rounds.random.next()).await;
        print_note(&format!(
            "{nemesis:?} {round}: {} acknowledged, {} refused, {checked:?}",
            load.model.acknowledged(),
            load.model.refusals()
        ));
    }
    print_note(&format!("{nemesis:?}: {}", Distribution::of(&gaps)));
}
