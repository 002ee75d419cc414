//! Many concurrent writers. Neighbours use different gateways.

use std::time::Duration;

use futures::future::join_all;
use serde_json::json;
use zot_services::{HttpProxy, Mood};
use zot_tests::{Client, Cluster, Image, cluster::Builder, sandbox::OUTAGE};

use crate::start::{print_note, shared_endpoints, shared_with_dynamodb};

/// The last of 240 pushes waits for all others, and the DynamoDB emulator is slow on a busy machine.
const PUSHED_WITHIN: Duration = Duration::from_secs(180);

/// Pushes `count` manifests with different tags to one repository concurrently, and checks all tags
/// through every gateway.
async fn all_tags_are_present(cluster: &Cluster, count: usize) {
    push_at_once(cluster, count).await;
    assert_all_tags(cluster, count).await;
}

fn repository(count: usize) -> String {
    format!("crowded/{count}")
}

fn tag(number: usize) -> String {
    format!("t{number:03}")
}

fn artifact(number: usize) -> Image {
    Image::artifact("application/vnd.example", number as u64, None)
}

async fn push_at_once(cluster: &Cluster, count: usize) {
    let clients: Vec<Client> = cluster.gateways().iter().map(|gateway| gateway.client()).collect();
    let repository = repository(count);
    clients[0].patient().push_blob(&repository, &artifact(0).config).await;
    let pushes = (0..count).map(|number| {
        let (client, repository) = (&clients[number % clients.len()], &repository);
        // If the store is slower than the clients, they may have to retry.
        async move {
            let tried = client
                .retry_within(PUSHED_WITHIN, |client| {
                    client.put_manifest(repository, &tag(number), &artifact(number).manifest)
                })
                .await;
            tried.reply.expect(201);
            tried.failures
        }
    });
    let failures: usize = join_all(pushes).await.into_iter().sum();
    print_note(&format!("{count} tags at the same time, {failures} requests had to be sent again"));
}

async fn assert_all_tags(cluster: &Cluster, count: usize) {
    let (repository, expected) = (repository(count), (0..count).map(tag).collect::<Vec<_>>());
    for client in cluster.gateways().iter().map(|gateway| gateway.client().patient()) {
        assert_eq!(client.tags(&repository).await, expected);
        for number in 0..count {
            let reply = client.get_manifest(&repository, &tag(number)).await.expect(200);
            assert_eq!(reply.header("docker-content-digest"), artifact(number).digest());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn of_24_and_of_240_concurrent_tags_none_is_lost() {
    let builder = shared_with_dynamodb().await;
    let cluster = builder.start().await;
    for count in [24, 240] {
        all_tags_are_present(&cluster, count).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn of_240_concurrent_tags_none_is_lost_with_metadata_in_redis() {
    let endpoints = shared_endpoints().await;
    let database = json!({"name": "redis", "url": endpoints.redis, "keyprefix": "tags"});
    let cluster =
        Cluster::builder().shared(&endpoints).set("/storage/cacheDriver", database).start().await;
    all_tags_are_present(&cluster, 240).await;
}

/// An overloaded DynamoDB answers no call in time if all clients call at once and retry without
/// limits.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn of_240_concurrent_tags_none_is_lost_though_dynamodb_serves_one_call_at_a_time() {
    let mut endpoints = shared_endpoints().await;
    let proxy = HttpProxy::before(&mut endpoints.dynamodb).await;
    // Work in the background gives way to the pushes, and is done later.
    let cluster = OUTAGE
        .into_iter()
        .fold(Cluster::builder().shared(&endpoints), Builder::tolerate_errors)
        .start()
        .await;
    proxy.set(Mood::OneAtATime(Duration::from_millis(20)));
    push_at_once(&cluster, 240).await;
    proxy.set(Mood::Fair);
    assert_all_tags(&cluster, 240).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_240_concurrent_tags_none_is_lost_where_each_node_has_a_disk_of_its_own() {
    let cluster = Cluster::builder().start().await;
    all_tags_are_present(&cluster, 240).await;
}
