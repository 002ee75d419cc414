//! The effects of faults on users. The table has a row for each fault and a column for each action.
//!
//! `tests/losses` runs these tests and prints the table as Markdown. Each row has its own cluster
//! with the servers that all tests share, and the fault is caused between the two. No acknowledged
//! change may be lost, and everything must recover automatically.

mod cells;
mod clean_up;
mod loss;
mod row;

use self::{
    cells::Expected::{Denied, Refused, Served, ServedInTheEnd},
    clean_up::CleanUp::{Fails, Rests, Runs},
    loss::Loss,
    row::row,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL, Redis and oidc-provider"]
async fn redis_is_down() {
    row(Loss::RedisDown, [Served, Served, Served, Served, Refused], Fails).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL, Redis and oidc-provider"]
async fn redis_is_emptied() {
    row(Loss::RedisEmptied, [Served, Served, Served, Served, Served], Runs).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL, Redis and oidc-provider"]
async fn dynamodb_throttles() {
    row(Loss::DynamoDbThrottles, [Served, Served, Served, Served, Served], Runs).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL, Redis and oidc-provider"]
async fn dynamodb_is_down() {
    // The user's record says whether another process has ended a session.
    row(Loss::DynamoDbDown, [Refused, Refused, Refused, Refused, Refused], Fails).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL, Redis and oidc-provider"]
async fn postgresql_is_down() {
    row(Loss::PostgreSqlDown, [Refused, Refused, Refused, Refused, Refused], Fails).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL, Redis and oidc-provider"]
async fn postgresql_is_frozen() {
    row(Loss::PostgreSqlFrozen, [Refused, Refused, Refused, Refused, Refused], Fails).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL, Redis and oidc-provider"]
async fn postgresql_fails_over() {
    row(Loss::PostgreSqlFailsOver, [Served, Served, Served, Served, Served], Runs).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL, Redis and oidc-provider"]
async fn s3_fails_one_request_in_ten() {
    row(Loss::S3Fails, [Served, Served, Served, Served, Served], Runs).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL, Redis and oidc-provider"]
async fn s3_is_slow() {
    row(Loss::S3Slow, [Served, Served, Served, Served, Served], Runs).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL, Redis and oidc-provider"]
async fn s3_is_down() {
    row(Loss::S3Down, [Served, Refused, Refused, Served, Served], Fails).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL, Redis and oidc-provider"]
async fn nodes_have_no_majority() {
    row(Loss::Majority, [Served, Served, Served, Served, Served], Rests).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL, Redis and oidc-provider"]
async fn a_node_is_frozen() {
    row(Loss::NodeFrozen, [Served, Served, Served, Served, Served], Runs).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL, Redis, oidc-provider and libfaketime"]
async fn clocks_are_an_hour_ahead() {
    row(Loss::Clocks("+1h"), [Served, Served, Served, Served, Denied], Runs).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL, Redis, oidc-provider and libfaketime"]
async fn clocks_are_an_hour_behind() {
    row(Loss::Clocks("-1h"), [Served, Served, Served, Served, Served], Runs).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL, Redis and oidc-provider"]
async fn the_upstream_registry_has_enough_of_us() {
    row(Loss::UpstreamRefuses(429), [Served, Refused, Served, Served, Served], Runs).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL, Redis and oidc-provider"]
async fn the_upstream_registry_fails() {
    row(Loss::UpstreamRefuses(500), [Served, Refused, Served, Served, Served], Runs).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL, Redis and oidc-provider"]
async fn the_upstream_registry_is_silent() {
    row(Loss::UpstreamSilent, [Served, Refused, Served, Served, Served], Runs).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL, Redis, oidc-provider and root"]
async fn the_disk_of_a_node_is_full() {
    // The node ends when it cannot write its log. It may be receiving an upload that is too long to
    // be sent again.
    row(Loss::DiskFull, [Served, Served, ServedInTheEnd, Served, Served], Runs).await;
}
