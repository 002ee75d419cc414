//! Read leases and the metadata cache. The clock is paused, so times are exact.

mod immutable_tags;
mod world;

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use futures::{FutureExt as _, future::join_all};
use tokio::time::{Instant, sleep, timeout};
use zot_contract::{
    Blobs as _, CachedPulls, CallContext, CallSubject, LeaseGrant, LeaseRenewal, LeaseStep,
    ManifestCollisionPolicy, Manifests as _, OutOfReach, RegistryAdministration as _,
    RegistryError,
};
use zot_oci::ManifestReference;
use zot_ports::metadata::{CommitOutcome, MetadataStore, RowCondition, RowKey, Transaction};
use zot_storage::format::lower_format;

use world::{
    CALL, CachingNode, LeaseCluster, STALE_FOR, app, config, cx, image, latest, tagged_image,
};

const SECOND: Duration = Duration::from_secs(1);
/// The time for which a writer waits for a holder that does not respond.
const EXPIRY: Duration = Duration::from_millis(1650);

/// Returns a node that holds a lease, and another one.
async fn holder_and_writer() -> (LeaseCluster, CachingNode, CachingNode) {
    let world = LeaseCluster::new().await;
    let (holder, writer) = (world.node("holder").await, world.node("writer").await);
    writer.push_first().await;
    assert!(holder.heat().await);
    (world, holder, writer)
}

async fn step(node: &CachingNode, step: LeaseStep, pulls: Vec<CachedPulls>) -> Option<LeaseGrant> {
    node.engine.renew_lease(&cx(), &app(), LeaseRenewal { id: 7, step, pulls }).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_hot_repository_costs_one_call_a_second_and_a_cold_one_has_no_lease() {
    let (world, holder, _) = holder_and_writer().await;
    let before = holder.calls();
    for _ in 0..2000 {
        assert!(holder.serves_from_memory().await);
        sleep(Duration::from_millis(5)).await;
    }
    assert!((9..=11).contains(&(holder.calls() - before)), "{}", holder.calls() - before);
    sleep(10 * SECOND).await;
    assert!(!world.has_lease_row().await);
}

#[tokio::test(start_paused = true)]
async fn a_push_revokes_the_lease_and_takes_two_more_calls() {
    let (world, holder, writer) = holder_and_writer().await;
    let hot = writer.push(2).await;
    assert_eq!(holder.latest().await, image(2).digest);
    assert!(!world.has_lease_row().await);
    let cold = writer.push(3).await;
    assert_eq!(hot, cold + 2 * CALL);

    assert!(holder.heat().await);
    assert_eq!(holder.push(4).await, cold + CALL, "the holder knows that the repository is hot");
    assert_eq!(holder.latest().await, image(4).digest);
}

#[tokio::test(start_paused = true)]
async fn a_new_image_with_a_new_tag_leaves_the_lease_row_alone() {
    let (world, holder, writer) = holder_and_writer().await;
    world.network.0.lock().remove("holder");
    let (cx, app, begun) = (cx(), app(), Instant::now());
    let push = |version| writer.engine.put_manifest(&cx, &app, tagged_image(version, &["new"]));
    push(2).await.unwrap();
    assert!(begun.elapsed() < 10 * CALL && holder.serves_from_memory().await);
    let new = ManifestReference::Tag("new".parse().unwrap());
    assert_eq!(holder.engine.stat_manifest(&cx, &app, &new).await.unwrap().digest, image(2).digest);
    push(3).await.unwrap();
    assert_eq!(holder.engine.stat_manifest(&cx, &app, &new).await.unwrap().digest, image(3).digest);
}

#[tokio::test(start_paused = true)]
async fn deletions_revoke_the_lease() {
    let (_world, holder, writer) = holder_and_writer().await;
    let (by_digest, policy) = (image(1).digest.into(), ManifestCollisionPolicy::Accepted);
    holder.engine.stat_blob(&cx(), &app(), &config()).await.unwrap();
    writer.engine.delete_manifest(&cx(), &app(), &by_digest, policy).await.unwrap();
    for reference in [latest(), by_digest] {
        let found = holder.engine.get_manifest(&cx(), &app(), &reference).await;
        assert!(matches!(found, Err(RegistryError::ManifestUnknown { .. })), "{found:?}");
    }
    while holder.engine.stat_blob(&cx(), &app(), &config()).now_or_never().is_none() {
        holder.engine.stat_blob(&cx(), &app(), &config()).await.unwrap();
    }
    writer.engine.delete_blob(&cx(), &app(), &config()).await.unwrap();
    let found = holder.engine.stat_blob(&cx(), &app(), &config()).await;
    assert!(matches!(found, Err(RegistryError::BlobUnknown { .. })), "{found:?}");
}

#[tokio::test(start_paused = true)]
async fn a_writer_waits_out_a_holder_that_keeps_renewing_and_does_not_hear_it() {
    let (world, holder, writer) = holder_and_writer().await;
    world.network.0.lock().remove("holder");
    let reading = async {
        loop {
            holder.latest().await;
            sleep(CALL).await;
        }
    };
    let took = tokio::select! { took = writer.push(2) => took, () = reading => unreachable!() };
    assert!((EXPIRY..2 * SECOND).contains(&took), "{took:?}");
    assert_eq!(holder.latest().await, image(2).digest);
}

#[tokio::test(start_paused = true)]
async fn a_new_process_at_the_address_of_a_holder_confirms_nothing() {
    let (world, holder, writer) = holder_and_writer().await;
    let _successor = world.starting_node("holder", false);
    assert!(writer.push(2).await >= EXPIRY);
    assert_eq!(holder.latest().await, image(2).digest);
}

#[tokio::test(start_paused = true)]
async fn the_closed_row_of_a_dead_writer_is_replaced() {
    let (world, holder, writer) = holder_and_writer().await;
    world.network.0.lock().remove("holder");
    let mut deletion = Transaction::new();
    deletion.delete(RowKey::Link(app(), config()), RowCondition::Anything);
    assert!(timeout(SECOND, writer.cache.commit(deletion)).await.is_err());
    sleep(SECOND).await;
    assert!(!holder.serves_from_memory().await);
    assert!(holder.heat().await);
}

#[tokio::test(start_paused = true)]
async fn only_the_conditions_of_a_transaction_make_it_conflict() {
    let (_world, holder, writer) = holder_and_writer().await;
    for (expect, outcome) in [
        (RowCondition::Version(u64::MAX), CommitOutcome::Conflict),
        (RowCondition::Anything, CommitOutcome::Committed),
    ] {
        assert!(holder.serves_from_memory().await);
        let mut deletion = Transaction::new();
        deletion.delete(RowKey::Link(app(), config()), expect);
        assert_eq!(writer.cache.commit(deletion).await.unwrap(), outcome);
    }
}

#[tokio::test(start_paused = true)]
async fn a_push_that_fills_its_transactions_leaves_room_for_the_lease_row() {
    let (_world, holder, writer) = holder_and_writer().await;
    let tags: Vec<String> = (0..40).map(|number| format!("v{number}")).collect();
    let tags: Vec<&str> = tags.iter().map(String::as_str).chain(["latest"]).collect();
    writer.engine.put_manifest(&cx(), &app(), tagged_image(2, &tags)).await.unwrap();
    assert_eq!(holder.latest().await, image(2).digest);
}

#[tokio::test(start_paused = true)]
async fn statistics_and_renewals_for_garbage_collection_revoke_nothing() {
    let (world, holder, writer) = holder_and_writer().await;
    let collecting = writer.engine.clone().with_collection(Duration::ZERO);
    let key = RowKey::Link(app(), config());
    let before = world.rows.get(&key).await.unwrap();
    collecting.stat_blob(&cx(), &app(), &config()).await.unwrap();
    collecting.get_manifest(&cx(), &app(), &image(1).digest.into()).await.unwrap();
    collecting.pulls.save_pulls().await.unwrap();
    assert_ne!(world.rows.get(&key).await.unwrap(), before);
    assert!(holder.serves_from_memory().await);
}

#[tokio::test(start_paused = true)]
async fn gateways_reuse_a_response_for_a_tenth_of_the_delay_of_garbage_collection() {
    let (_world, holder, _) = holder_and_writer().await;
    for (kept_for, reuse_for) in [(10 * SECOND, SECOND), (3600 * SECOND, 5 * SECOND)] {
        let engine = holder.engine.clone().with_collection(kept_for);
        let renewal = LeaseRenewal { id: 7, step: LeaseStep::Acquire, pulls: Vec::new() };
        let grant = engine.renew_lease(&cx(), &app(), renewal).await.unwrap().unwrap();
        assert_eq!(grant.reuse_for, reuse_for);
    }
}

#[tokio::test(start_paused = true)]
async fn writers_wait_for_leases_that_the_database_may_have_lost() {
    let world = LeaseCluster::new().await;
    let (holder, writer) = (world.node("holder").await, world.node("writer").await);
    writer.push_first().await;
    assert!(writer.heat().await);
    writer.cache.release_all(SECOND).await;
    let without_leases = world.rows.backup();
    assert!(holder.heat().await);
    world.rows.lose_changes_since(&without_leases);
    assert!(writer.push(2).await >= EXPIRY - 2 * CALL);

    // A process that starts now has not seen the restore.
    assert!(holder.heat().await);
    world.rows.restore(&without_leases);
    world.starting_node("new", false).push(3).await;
    assert_eq!(holder.latest().await, image(3).digest);
}

#[tokio::test(start_paused = true)]
async fn leases_begin_behind_the_format_and_the_format_can_be_lowered() {
    let world = LeaseCluster::new().await;
    world.has_older_member.store(true, Relaxed);
    let node = world.starting_node("node", false);
    node.push_first().await;
    assert!(node.push(2).await < SECOND, "a store that never had leases needs no wait");
    assert!(!node.heat().await);
    assert_eq!(world.format().await, 2);
    world.has_older_member.store(false, Relaxed);
    assert!(node.heat().await);
    assert_eq!(world.format().await, 4);
    node.engine.close(SECOND).await.unwrap();
    assert!(!world.has_lease_row().await);
    assert_eq!(lower_format(&*world.rows).await.unwrap(), Some(2));
    assert_eq!(world.format().await, 2);
}

#[tokio::test(start_paused = true)]
async fn concurrent_reads_share_a_call_that_began_after_they_arrived() {
    let world = LeaseCluster::new().await;
    world.has_older_member.store(true, Relaxed);
    let node = world.node("node").await;
    node.push_first().await;
    let before = node.calls();
    join_all((0..100).map(|_| node.latest())).await;
    assert_eq!(node.calls() - before, 4, "the tag and the manifest, twice each");

    // The second of these starts a shared call, which has found the link when it is deleted.
    let (cx, app, config) = (cx(), app(), config());
    let stat = || node.engine.stat_blob(&cx, &app, &config);
    let late = async {
        sleep(CALL / 2).await;
        for _ in 0..10 {
            tokio::task::yield_now().await;
        }
        let mut deletion = Transaction::new();
        deletion.delete(RowKey::Link(app.clone(), config), RowCondition::Anything);
        world.rows.commit(deletion).await.unwrap();
        stat().await
    };
    let (first, second, late) = tokio::join!(stat(), stat(), late);
    assert!(first.is_ok() && second.is_ok() && late.is_err(), "{first:?} {second:?} {late:?}");
}

#[tokio::test(start_paused = true)]
async fn a_revocation_waits_for_the_gateways_of_the_holder() {
    let (_world, holder, writer) = holder_and_writer().await;
    assert!(step(&holder, LeaseStep::Renew, Vec::new()).await.is_none());
    let gateway = async {
        step(&holder, LeaseStep::Acquire, Vec::new()).await.unwrap();
        let mut renewals = 0;
        while step(&holder, LeaseStep::Renew, Vec::new()).await.is_some() {
            renewals += 1;
        }
        let (reference, last_by) = (latest(), CallSubject::of_name("bob"));
        let pulls = CachedPulls { reference, digest: image(1).digest, count: 1000, last_by };
        step(&holder, LeaseStep::Release, vec![pulls]).await;
        renewals
    };
    let push = async {
        sleep(20 * SECOND).await;
        writer.push(2).await
    };
    let (renewals, took) = tokio::join!(gateway, push);
    assert!((19..=21).contains(&renewals) && took < 20 * CALL, "{renewals}, {took:?}");
    holder.engine.pulls.save_pulls().await.unwrap();
    assert_eq!(holder.engine.pulls.pulls(&app()).await.unwrap()[&latest()].count, 1000);

    // This gateway never responds.
    assert!(holder.heat().await);
    let requested = Instant::now();
    let grant = step(&holder, LeaseStep::Acquire, Vec::new()).await.unwrap();
    assert!(writer.push(3).await < 2 * SECOND);
    assert!(requested.elapsed() >= grant.valid_for);
}

#[tokio::test(start_paused = true)]
async fn only_recent_content_that_was_not_deleted_outlives_the_database() {
    let (world, holder, writer) = holder_and_writer().await;
    let (old, new): (ManifestReference, _) = (image(1).digest.into(), image(2).digest.into());
    let policy = ManifestCollisionPolicy::Accepted;
    writer.push(2).await;
    assert!(holder.heat().await);
    writer.engine.delete_manifest(&cx(), &app(), &old, policy).await.unwrap();
    let with_tags = world.starting_node("cache", true);
    with_tags.latest().await;
    for node in [&holder, &with_tags] {
        node.connection.is_cut.store(true, Relaxed);
    }
    let stale = CallContext { allows_stale: true, ..cx() };
    let is_served = async |node: &CachingNode, cx: &CallContext, reference: &ManifestReference| {
        let found = node.engine.get_manifest(cx, &app(), reference).await;
        found.inspect_err(|error| assert!(OutOfReach::caused(error), "{error:?}")).is_ok()
    };
    assert!(!is_served(&holder, &cx(), &new).await);
    assert!(is_served(&holder, &stale, &new).await);
    let deleted = holder.engine.get_manifest(&stale, &app(), &old).await.unwrap_err();
    assert!(!OutOfReach::caused(&deleted), "the gateway must not ask other nodes");
    assert!(!is_served(&holder, &stale, &latest()).await);
    assert!(is_served(&with_tags, &stale, &latest()).await);
    sleep(STALE_FOR).await;
    assert!(!is_served(&holder, &stale, &new).await);
}
