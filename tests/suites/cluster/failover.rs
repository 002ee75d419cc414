//! When a process dies, others take over its work automatically.

use std::time::Duration;

use futures::future::join_all;
use zot_tests::{Client, Image, sandbox::Signal};

use crate::start::{print_note, repositories, shared, spread};

/// Pushes an image to every repository.
async fn push_to_all(client: &Client, image: &Image) {
    // The servers that all tests share may have just started. Their first answers are slow.
    let client = &client.patient();
    join_all(
        repositories().iter().map(|repository| client.push_image(repository, "before", image)),
    )
    .await;
}

/// Reads and moves a tag of every repository concurrently, and retries until it works. Returns how
/// long the reads and the writes took.
async fn work_again(client: &Client, image: &Image) -> [Vec<Duration>; 2] {
    let repositories = repositories();
    let gaps = join_all(repositories.iter().map(|repository| async move {
        let read = client.retry(|client| client.get_manifest(repository, "before")).await;
        assert_eq!(read.reply.expect(200).header("docker-content-digest"), image.digest());
        let written =
            client.retry(|client| client.put_manifest(repository, "after", &image.manifest)).await;
        written.reply.expect(201);
        (read.took, read.took + written.took)
    }))
    .await;
    let (reads, writes) = gaps.into_iter().unzip();
    [reads, writes]
}

fn print_gaps(of: &str, [reads, writes]: [Vec<Duration>; 2]) {
    print_note(&format!(
        "{of}: reads again after {}; writes again after {}",
        spread(reads),
        spread(writes)
    ));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn the_repositories_of_a_killed_node_answer_again() {
    let builder = shared().await;
    let mut cluster = builder.start().await;
    let front = cluster.front().await;
    let image = Image::small(1);
    push_to_all(&front.client(), &image).await;
    for number in 0..3 {
        cluster.node(number).kill9();
        print_gaps(&format!("kill -9 node {number}"), work_again(&front.client(), &image).await);
        cluster.node(number).spawn();
        cluster.all_nodes_up().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn the_repositories_of_a_frozen_node_answer_again_and_it_comes_back() {
    let builder = shared().await;
    let mut cluster = builder.start().await;
    let front = cluster.front().await;
    let image = Image::small(1);
    push_to_all(&front.client(), &image).await;
    cluster.node(0).signal(Signal::STOP);
    print_gaps("SIGSTOP node 0", work_again(&front.client(), &image).await);
    cluster.node(0).signal(Signal::CONT);
    cluster.all_nodes_up().await;
    print_gaps("SIGCONT node 0", work_again(&front.client(), &image).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn clients_of_a_killed_gateway_try_again_and_succeed() {
    let builder = shared().await;
    let mut cluster = builder.start().await;
    let front = cluster.front().await;
    let image = Image::small(1);
    push_to_all(&front.client(), &image).await;
    for number in 0..2 {
        cluster.gateway(number).kill9();
        print_gaps(&format!("kill -9 gateway {number}"), work_again(&front.client(), &image).await);
        cluster.gateway(number).spawn();
        cluster.ready().await;
    }
}
