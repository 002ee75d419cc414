//! What stays, what waits, and what comes back.

use std::time::Duration;

use tokio::time::sleep;
use zot_contract::{
    CallContext, RegistryError, ReportStep, ScopeRule, UseReport,
    suite::{
        SuiteClient,
        content::{self, ManifestBuilder},
    },
};
use zot_maintenance::{CacheEviction, ProposedRemoval, Sweeper};
use zot_oci::Digest;
use zot_storage::{
    format::FORMAT,
    tables::{CandidateTable, ManifestTable, PendingRemovalTable},
};

use super::fixture::{DAY, TestNode, empty_rows, engine_on, listing, used};

#[tokio::test(start_paused = true)]
async fn an_image_stays_whole_however_a_source_names_it_and_goes_afterwards() {
    for form in 0..4 {
        let node = TestNode::start().await;
        let client = &node.client;
        let mut platforms = Vec::new();
        for seed in [1, 2] {
            client.push_image(seed, &[]).await;
            platforms.push(client.image(seed).await.descriptor());
        }
        let index = ManifestBuilder::index(&platforms);
        client.put(index.push(&["v1"])).await.unwrap();
        let sbom = client.image(3).await.subject(&platforms[1]).push(&[]);
        client.put(sbom.clone()).await.unwrap();
        let index = index.descriptor().digest;
        let signature_tag = client.push_signature(&index).await;
        let signature = client.resolve(&signature_tag).await.unwrap();
        let unused = client.push_image(4, &["v0"]).await.digest;
        let config = Digest::sha256(&content::blob_of(1, 100));
        let digest = [None, Some(index), Some(platforms[0].digest), Some(config)][form];

        node.settle(&[used(digest.is_none().then_some("v1"), digest)]).await;
        assert_eq!(client.tags().await, [&signature_tag, "v1"]);
        assert!(!node.has(&unused).await);
        let is_refused =
            |result| matches!(result, Err(RegistryError::ImageInUse { workloads: 1, .. }));
        let parts = [index, platforms[1].digest, sbom.digest, signature];
        for part in parts {
            assert!(
                node.has(&part).await && is_refused(client.delete(part).await),
                "{form} {part}"
            );
        }
        assert!(is_refused(client.delete(&signature_tag).await));
        assert!(is_refused(client.delete_blob(&config).await));

        node.settle(&[]).await;
        sleep(2 * DAY).await;
        Sweeper::new(&node.engine).sweep(DAY, FORMAT).await.unwrap();
        node.settle(&[]).await;
        for part in parts {
            assert!(!node.has(&part).await, "{form} {part}");
        }
        let pending = node.tracker.rows().ids(PendingRemovalTable::starting_with("", None), 9);
        assert_eq!(pending.all().await.unwrap(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_removal_waits_for_a_later_listing_of_every_source_in_scope() {
    let node = TestNode::start().await;
    let other = node.client.repository("other");
    for client in [&node.client, &other] {
        client.push_image(1, &["v1"]).await;
    }
    let early = node.begin("prod").await.unwrap();
    assert_eq!(node.collect().await, 1);
    assert_eq!(other.resolve("v1").await, None);
    node.finish(&early, &[]).await.unwrap();
    assert_eq!(node.collect().await, 1);
    let bare = UseReport { ticket: 0, ..early };
    node.finish(&bare, &[]).await.unwrap();
    assert_eq!(node.collect().await, 1, "without a ticket, its listing may be older");
    node.finish(&bare, &[]).await.unwrap();
    node.begin("silent").await.unwrap();
    node.collect().await;
    assert_eq!(node.client.tags().await, ["v1"]);

    node.tracker
        .report(&UseReport { step: ReportStep::Remove, ..listing("silent") })
        .await
        .unwrap();
    node.collect().await;
    assert_eq!(node.client.resolve("v1").await, None);
}

#[tokio::test(start_paused = true)]
async fn a_tag_that_becomes_a_candidate_again_waits_again() {
    let node = TestNode::start().await;
    node.client.push_image(1, &["v1"]).await;
    node.report("prod", &[]).await;
    node.collect().await;
    node.rules.0.lock().insert("v1".to_owned());
    node.settle(&[]).await;
    node.rules.0.lock().clear();
    assert_eq!(node.collect().await, 1);
    assert_eq!(node.client.tags().await, ["v1"]);
}

#[tokio::test(start_paused = true)]
async fn the_digest_of_a_moved_tag_stays_until_its_grace_period_ends() {
    let node = TestNode::on(engine_on(empty_rows().await, Duration::ZERO), DAY);
    let old = node.client.push_image(1, &["latest"]).await.digest;
    let new = node.client.push_image(2, &["latest"]).await.digest;
    for _ in 0..3 {
        sleep(2 * DAY).await;
        Sweeper::new(&node.engine).sweep(DAY, FORMAT).await.unwrap();
        node.settle(&[used(Some("latest"), Some(old))]).await;
    }
    let candidates = node.tracker.rows().ids(CandidateTable::after(None), 9).all().await.unwrap();
    assert_eq!(candidates.len(), 1, "sweeps must not pile them up");
    let plan = node.retention.collector.plan_collection(&*node.rules, &|_| true).await.unwrap();
    assert_eq!(plan.unwrap().removals, []);

    node.settle(&[used(Some("latest"), None)]).await;
    let plan = node.retention.plan_retention(&*node.rules, &node.client.repository).await.unwrap();
    let reasons: Vec<_> = plan.iter().map(|it| (it.digest, it.reason.as_str())).collect();
    assert_eq!(reasons, [(new, "in use by 1 workload"), (old, "in use within the grace period")]);
    sleep(DAY).await;
    node.settle(&[used(Some("latest"), None)]).await;
    assert!(node.has(&new).await && !node.has(&old).await);
}

#[tokio::test(start_paused = true)]
async fn a_report_restores_only_what_retention_removed_last() {
    let node = TestNode::start().await;
    let client = &node.client;
    node.rules.0.lock().insert("kept".to_owned());
    let first =
        client.push_image(1, &["kept", "removed", "deleted", "moved", "reused"]).await.digest;
    let purged = client.push_image(2, &["purged"]).await.digest;
    client.delete("deleted").await.unwrap();
    node.collect().await;
    sleep(Duration::from_secs(1)).await;
    client.delete(purged).await.unwrap();
    assert_eq!(node.report("prod", &[used(Some("purged"), Some(purged))]).await.missing, 2);
    // The deletion leaves the tag's history with its image.
    let reused = client.push_image(3, &["reused"]).await.digest;
    client.delete("reused").await.unwrap();
    node.settle(&[]).await;
    assert!(!node.has(&reused).await);
    let moved = client.push_image(4, &["moved"]).await.digest;

    let images = ["removed", "deleted", "moved", "reused"].map(|tag| used(Some(tag), Some(first)));
    let source = node.report("prod", &images).await;
    assert_eq!(source.restored, 1);
    assert_eq!(source.missing_images, ["app:deleted", "app:reused"]);
    assert_eq!(client.resolve("removed").await, Some(first));
    assert_eq!(client.resolve("moved").await, Some(moved));

    client.delete("kept").await.unwrap();
    client.delete("removed").await.unwrap_err();
    let cx = CallContext { is_forced: true, ..client.cx.clone() };
    SuiteClient { cx, ..client.clone() }.delete("removed").await.unwrap();
    assert_eq!(node.report("prod", &images).await.missing, 3);
}

#[tokio::test(start_paused = true)]
async fn a_report_makes_an_approved_removal_conflict() {
    let node = TestNode::start().await;
    let (digest, name) = (node.client.push_image(1, &[]).await.digest, &node.client.repository);
    let row = node.tracker.rows().read(ManifestTable::key(name, &digest)).await.unwrap().unwrap();
    let removal = ProposedRemoval { reference: digest.into(), digest, version: row.version };
    let usage = node.tracker.usage_of(&node.engine);
    for approved in [0, 1] {
        node.report("prod", &[]).await;
        assert_eq!(usage.approve(name, vec![removal.clone()]).await.unwrap().len(), approved);
    }
    node.report("prod", &[used(None, Some(digest))]).await;
    assert!(!node.tracker.rows().apply([row.delete()]).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_full_cache_evicts_images_in_use_last_and_waits_for_no_report() {
    // Each image has 1,100 bytes.
    for (size, left) in [(2500, &["v1", "v2"][..]), (1500, &["v2"])] {
        let engine = engine_on(empty_rows().await, Duration::ZERO).with_size_of_copies(Some(size));
        let node = TestNode::on(engine, DAY);
        let copier = SuiteClient { cx: CallContext::internal(), ..node.client.clone() };
        let mut images = Vec::new();
        for (seed, tag) in [(1, "v1"), (2, "v2"), (3, "v3")] {
            sleep(DAY).await;
            images.push((tag, copier.push_image(seed, &[tag]).await.digest));
        }
        node.report("prod", &[used(Some("v1"), None), used(Some("v2"), None)]).await;
        let eviction =
            CacheEviction::new(&node.engine).with_usage(node.retention.collector.usage.clone());
        eviction.trim_copies().await.unwrap();
        node.try_collect().await.unwrap();
        node.collect().await;
        assert_eq!(copier.tags().await, left);
        for (tag, digest) in images {
            assert_eq!(node.has(&digest).await, left.contains(&tag), "{tag}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn silence_pauses_pending_removals_and_a_removed_source_leaves_a_grace_period() {
    let node = TestNode::on(engine_on(empty_rows().await, Duration::ZERO), DAY);
    node.client.push_image(1, &["unused"]).await;
    node.client.push_image(2, &["v1"]).await;
    let images = [used(Some("v1"), Some(Digest::sha256(b"of another registry")))];
    assert_eq!(node.report("prod", &images).await.missing, 0);
    node.collect().await;
    node.report("prod", &images).await;
    sleep(DAY).await;
    assert_eq!(node.collect().await, 1);
    assert_eq!(node.client.tags().await, ["unused", "v1"]);

    for exists in [true, false] {
        let removal = UseReport { step: ReportStep::Remove, ..listing("prod") };
        assert_eq!(node.tracker.report(&removal).await.unwrap().is_some(), exists);
    }
    node.collect().await;
    assert_eq!(node.client.tags().await, ["v1"]);
    sleep(DAY).await;
    node.collect().await;
    assert_eq!(node.client.resolve("v1").await, None);
    assert!(!node.tracker.has_own_sources().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn an_image_that_runs_under_a_foreign_digest_gets_its_grace_period_when_the_tag_moves() {
    let node = TestNode::on(engine_on(empty_rows().await, Duration::ZERO), DAY);
    let old = node.client.push_image(1, &["v1"]).await.digest;
    let images = [used(Some("v1"), Some(Digest::sha256(b"of another registry")))];
    assert_eq!(node.report("prod", &images).await.images, 1);
    node.client.push_image(2, &["v1"]).await;
    for stays in [true, false] {
        node.settle(&images).await;
        assert_eq!(node.has(&old).await, stays);
        sleep(DAY).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_source_whose_reports_are_too_large_pauses_retention() {
    let node = TestNode::start().await;
    node.client.push_image(1, &["v1"]).await;
    node.report("prod", &[]).await;
    let many: Vec<_> = (0..1001).map(|number| used(Some(&format!("v{number}")), None)).collect();
    for _ in 0..2 {
        node.finish(&node.begin("prod").await.unwrap(), &many).await.unwrap_err();
        assert_eq!(node.collect().await, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_grant_ends_the_pause_at_once_and_the_protection_after_the_grace_period() {
    let elsewhere = vec![ScopeRule { pattern: "other".to_owned(), except: Vec::new() }];
    // A listing changes the scope too, and its report may never come.
    for (step, scope) in [
        (ReportStep::Rescope, Vec::new()),
        (ReportStep::Rescope, elsewhere.clone()),
        (ReportStep::Begin, elsewhere),
    ] {
        let node = TestNode::on(engine_on(empty_rows().await, Duration::ZERO), DAY);
        node.client.push_image(1, &["unused"]).await;
        node.client.push_image(2, &["v1"]).await;
        node.report("prod", &[used(Some("v1"), None)]).await;
        let sources = scope.len();
        node.tracker.report(&UseReport { step, scope, ..listing("prod") }).await.unwrap();
        node.collect().await;
        assert_eq!(node.client.tags().await, ["v1"]);
        sleep(DAY).await;
        node.collect().await;
        assert_eq!(node.client.resolve("v1").await, None);
        assert_eq!(node.tracker.sources().await.unwrap().len(), sources);
    }
}

#[tokio::test(start_paused = true)]
async fn a_revoked_source_frees_its_name() {
    let node = TestNode::start().await;
    node.report("prod", &[]).await;
    let foreign = UseReport { reporter: "other".to_owned(), ..listing("prod") };
    node.tracker.report(&foreign).await.unwrap_err();
    let revoked = UseReport { step: ReportStep::Rescope, scope: Vec::new(), ..listing("prod") };
    node.tracker.report(&revoked).await.unwrap();
    assert_eq!(node.tracker.report(&foreign).await.unwrap().unwrap().reporter, "other");
}

#[tokio::test(start_paused = true)]
async fn a_grant_that_comes_back_pauses_retention_until_the_next_report() {
    let node = TestNode::on(engine_on(empty_rows().await, Duration::ZERO), DAY);
    node.client.push_image(1, &["v1"]).await;
    node.report("prod", &[used(Some("v1"), None)]).await;
    let granted = UseReport { step: ReportStep::Rescope, ..listing("prod") };
    let revoked = UseReport { scope: Vec::new(), ..granted.clone() };
    let foreign = UseReport { reporter: "other".to_owned(), ..revoked.clone() };
    for (change, applies) in [(revoked, true), (granted, true), (foreign, false)] {
        assert_eq!(node.tracker.report(&change).await.unwrap().is_some(), applies);
    }
    sleep(DAY).await;
    assert_eq!([node.collect().await, node.collect().await], [1, 1]);
}
