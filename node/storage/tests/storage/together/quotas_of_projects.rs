//! The quotas of projects, beside those of `storage.quotas`.

use std::time::Duration;

use zot_contract::{
    ManifestCollisionPolicy, ManifestOrigin, ManifestPush, QuotaKind, RegistryError, UploadChunk,
    suite::{
        SuiteClient,
        content::{ManifestBuilder, blob_of},
    },
};
use zot_oci::{Digest, RepositoryName};
use zot_storage::{EventKind, ProjectQuota, QuotaCounters, SpaceQuota};

use super::quotas::{client, counted};

/// Projects `a` with a limit and `ab` without one, inside one quota for everything.
fn quotas() -> Option<QuotaCounters> {
    let all = vec![SpaceQuota { name: "**".to_owned(), limit: 50_000 }];
    let project = |name: &str, limit| ProjectQuota { name: name.to_owned(), id: 1, limit };
    let of = |name: &RepositoryName| {
        ["a", "ab"].iter().position(|project| name.as_str().split('/').next() == Some(*project))
    };
    let projects = vec![project("a", Some(10_000)), project("ab", None)];
    QuotaCounters::with_projects(QuotaCounters::new(all, |_| Some(0)), projects, of)
}

async fn usage(client: &SuiteClient) -> Vec<(QuotaKind, Option<u64>, Option<u64>)> {
    let quotas = client.registry.get_quotas(&client.cx, &client.repository).await.unwrap();
    quotas.into_iter().map(|it| (it.kind, it.limit_bytes, it.used_bytes)).collect()
}

/// Returns the quota that refuses a new blob of this size.
async fn refusing(client: &SuiteClient, size: usize) -> String {
    let bytes = blob_of(9, size);
    let digest = Digest::sha256(&bytes);
    match client.finish(client.open().await, UploadChunk::of(bytes), &digest).await {
        Err(RegistryError::QuotaExceeded { quota, .. }) => quota,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_project_counts_what_it_adopts_and_both_limits_apply() {
    use QuotaKind::{Group, Project};
    let stores = counted(true).await;
    // Each image has 1,100 bytes.
    for (repository, seed) in [("a", 1), ("a/x", 2), ("a/y", 2), ("a-b", 3), ("ab/x", 2)] {
        stores.client(repository).push_image(seed, &["v1"]).await;
    }
    let engine = stores.engine().with_quotas(quotas());
    let (limited, unlimited) = (client(&engine, "a/new"), client(&engine, "ab/new"));
    assert_eq!(usage(&limited).await[0], (Project, Some(10_000), None));
    assert_eq!(refusing(&limited, 10_001).await, "project a", "also before the first count");

    // It has no manifest yet, so the count does not find it.
    unlimited.push_blob(blob_of(4, 20_000)).await;
    engine.quotas.count_new_projects().await.unwrap();
    assert_eq!(usage(&limited).await[0], (Project, Some(10_000), Some(2200)));
    assert_eq!(usage(&unlimited).await[0], (Project, None, Some(20_000)));
    assert!(engine.quotas.recount_quotas(Duration::ZERO).await.unwrap());
    tokio::time::sleep(Duration::from_secs(2)).await;
    let expected = [(Project, None, Some(21_100)), (Group, Some(50_000), Some(23_300))];
    assert_eq!(usage(&unlimited).await, expected);

    assert_eq!(refusing(&limited, 8000).await, "project a");
    assert_eq!(refusing(&unlimited, 30_000).await, "**");
    limited.push_blob(blob_of(5, 7000)).await;
    let expected = [(Project, Some(10_000), Some(9200)), (Group, Some(50_000), Some(30_300))];
    assert_eq!(usage(&limited).await, expected);

    // An open upload holds room, also against other repositories of the project.
    let (other, bytes) = (client(&engine, "a/other"), UploadChunk::of(blob_of(6, 500)));
    other.append(other.open().await, bytes).await.unwrap();
    assert_eq!(refusing(&limited, 500).await, "project a");
}

#[tokio::test(start_paused = true)]
async fn an_open_upload_stays_with_its_project_when_an_older_one_is_deleted() {
    let quotas = |names: &'static [&str]| {
        let project =
            |name: &&str| ProjectQuota { name: (*name).to_owned(), id: 1, limit: Some(1000) };
        let of = move |name: &RepositoryName| names.iter().position(|it| *it == name.as_str());
        QuotaCounters::with_projects(None, names.iter().map(project).collect(), of)
    };
    let engine = counted(true).await.engine().with_quotas(quotas(&["a", "b", "c"]));
    let (uploading, other) = (client(&engine, "b"), client(&engine, "c"));
    uploading.append(uploading.open().await, UploadChunk::of(blob_of(1, 900))).await.unwrap();

    engine.quotas.replace(quotas(&["b", "c"])).await;
    other.push_blob(blob_of(2, 900)).await;
    assert_eq!(refusing(&uploading, 900).await, "project b");
}

#[tokio::test(start_paused = true)]
async fn the_report_has_the_fullest_projects_that_have_a_limit() {
    let stores = counted(true).await;
    for repository in ["0/app", "7/app", "29/app"] {
        stores.client(repository).push_image(1, &["v1"]).await;
    }
    let project = |id: u64| {
        let limit = (id > 0).then_some(100_000 - id);
        ProjectQuota { name: id.to_string(), id, limit }
    };
    let of = |name: &RepositoryName| name.as_str().split('/').next()?.parse::<usize>().ok();
    let quotas = || QuotaCounters::with_projects(None, (0..30).map(project).collect(), of);
    stores.engine().with_quotas(quotas()).quotas.count_new_projects().await.unwrap();

    // Another process, which has read no usage yet.
    let report = stores.engine().with_quotas(quotas()).quotas.quota_usage().await;
    let first: Vec<_> = report.iter().take(3).map(|it| (it.quota.as_str(), it.used)).collect();
    let expected = [("project 29", Some(1100)), ("project 7", Some(1100)), ("project 1", Some(0))];
    assert_eq!((first.as_slice(), report.len()), (expected.as_slice(), 20));
}

#[tokio::test(start_paused = true)]
async fn a_recount_finds_the_manifests_of_an_earlier_release() {
    let stores = counted(true).await;
    let index = || ManifestBuilder::index(&[]).push(&["v1"]);
    let size = index().bytes.len() as u64;
    stores.client("a/old").put(index()).await.unwrap();
    let quotas = quotas().map(|it| it.with_manifest_allowance(Some(size)));
    let engine = stores.engine().with_quotas(quotas);
    assert!(engine.quotas.recount_quotas(Duration::ZERO).await.unwrap());

    let refused = client(&engine, "a/new").put(index()).await;
    let Err(RegistryError::QuotaExceeded { quota, used, .. }) = refused else {
        panic!("{refused:?}")
    };
    assert_eq!((quota.as_str(), used), ("manifests of project a", size));
    client(&engine, "a/old").put(index()).await.unwrap();
    let copy = ManifestPush { origin: ManifestOrigin::Registry, ..index() };
    client(&engine, "a/new").put(copy).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn two_processes_announce_each_crossing_once() {
    let stores = counted(true).await;
    let engines = [(); 2].map(|()| stores.engine().with_quotas(quotas()).with_events(vec![1]));
    for engine in engines.clone() {
        tokio::spawn(async move {
            let quotas = &engine.quotas;
            tokio::join!(quotas.keep_saving_usage(), quotas.keep_announcing(&engine.events))
        });
    }
    let clients = engines.each_ref().map(|engine| client(engine, "a/x"));
    let announced = async || {
        tokio::time::sleep(Duration::from_secs(5)).await;
        let (events, _) = engines[0].events.waiting_events(1, None).await.unwrap();
        let is_full = |kind| match kind {
            EventKind::Quota { is_full, .. } => Some(is_full),
            _ => None,
        };
        events.into_iter().filter_map(|event| is_full(event.kind)).collect::<Vec<_>>()
    };
    clients[0].push_blob(blob_of(1, 9000)).await;
    assert_eq!(announced().await, [false]);
    clients[1].push_blob(blob_of(2, 100)).await;
    assert_eq!(announced().await, [false]);
    for client in &clients {
        assert_eq!(refusing(client, 2000).await, "project a");
        assert_eq!(announced().await, [false, true]);
    }

    let SuiteClient { registry, cx, repository, .. } = &clients[1];
    registry.delete_blob(cx, repository, &Digest::sha256(&blob_of(1, 9000))).await.unwrap();
    assert_eq!(announced().await, [false, true]);
    clients[1].push_blob(blob_of(3, 9900)).await;
    assert_eq!(announced().await, [false, true, false, true]);
}

#[tokio::test(start_paused = true)]
async fn a_manifest_that_is_deleted_and_pushed_again_counts_once() {
    let index = || ManifestBuilder::index(&[]).push(&["v1"]);
    let size = index().bytes.len() as u64;
    let quotas = quotas().map(|it| it.with_manifest_allowance(Some(2 * size)));
    let engine = counted(true).await.engine().with_quotas(quotas);
    let again = client(&engine, "a/again");
    let SuiteClient { registry, cx, repository, .. } = &again;
    for _ in 0..3 {
        again.put(index()).await.unwrap();
        registry
            .delete_manifest(
                cx,
                repository,
                &index().digest.into(),
                ManifestCollisionPolicy::Accepted,
            )
            .await
            .unwrap();
    }
    again.put(index()).await.unwrap();
    assert!(engine.quotas.recount_quotas(Duration::ZERO).await.unwrap());
    client(&engine, "a/other").put(index()).await.unwrap();
}
