//! Calls that are rejected, lost or late, or get no response.

use std::time::{Duration, Instant};

use zot_contract::OutOfReach;
use zot_dynamodb::{DynamoMetadata, DynamoOperation, DynamoOptions};
use zot_ports::{
    Error,
    metadata::{CommitOutcome, MetadataStore, RowCondition, RowKey, RowRange, Transaction},
};
use zot_services::{DynamoDb, process::Signal};

use crate::{
    error_chain, one_table, open, options,
    proxy::{Fault, Proxy},
    put, server, tag, version,
};

/// Returns a store behind a proxy. Faults will affect calls of `operation`.
async fn behind_proxy(endpoint: &str, operation: &str) -> (DynamoMetadata, Proxy) {
    let proxy = Proxy::start(endpoint, operation, Vec::new()).await;
    (open(&one_table(&proxy.endpoint())).await, proxy)
}

async fn delete(
    store: &dyn MetadataStore,
    key: RowKey,
    expect: RowCondition,
) -> zot_ports::Result<CommitOutcome> {
    let mut transaction = Transaction::new();
    transaction.delete(key, expect);
    store.commit(transaction).await
}

/// Returns the number of calls of `operation` that `work` makes, and its result.
async fn calls<T>(
    store: &DynamoMetadata,
    operation: DynamoOperation,
    work: impl Future<Output = T>,
) -> (u64, T) {
    let before = store.calls();
    let done = work.await;
    (store.calls().since(&before).of(operation), done)
}

async fn value(store: &dyn MetadataStore, key: &RowKey) -> Option<String> {
    let row = store.get(key).await.unwrap()?;
    Some(String::from_utf8(row.value.to_vec()).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn a_transaction_whose_answer_was_lost_is_applied_once() {
    let server = server().await;
    let (store, proxy) = behind_proxy(&server.endpoint(), "TransactWriteItems").await;
    let key = tag("lost", "v1");
    proxy.plan(&[Fault::LoseAnswer]);
    assert_eq!(
        put(&store, key.clone(), RowCondition::Absent, "1").await.unwrap(),
        CommitOutcome::Committed
    );
    proxy.plan(&[Fault::LoseAnswer, Fault::LoseAnswer]);
    let before = version(&store, &key).await;
    assert_eq!(
        delete(&store, key.clone(), RowCondition::Version(before)).await.unwrap(),
        CommitOutcome::Committed
    );
    assert_eq!(value(&store, &key).await, None);
    assert_eq!(store.calls().of(DynamoOperation::TransactWriteItems), 5);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn an_attempt_that_arrives_late_undoes_nothing() {
    let server = server().await;
    let (store, proxy) = behind_proxy(&server.endpoint(), "TransactWriteItems").await;
    let key = tag("late", "v1");
    proxy.plan(&[Fault::Delay]);
    assert_eq!(
        put(&store, key.clone(), RowCondition::Anything, "first").await.unwrap(),
        CommitOutcome::Committed
    );
    assert_eq!(
        put(&store, key.clone(), RowCondition::Anything, "second").await.unwrap(),
        CommitOutcome::Committed
    );
    let answers = proxy.deliver().await;
    assert!(answers.len() == 1 && answers[0].starts_with("HTTP/1.1 200"), "{answers:?}");
    assert_eq!(value(&store, &key).await.as_deref(), Some("second"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn a_write_of_a_version_whose_answer_was_lost_is_found_again() {
    let server = server().await;
    let (store, proxy) = behind_proxy(&server.endpoint(), "UpdateItem").await;
    let key = tag("found", "v1");
    put(&store, key.clone(), RowCondition::Absent, "1").await.unwrap();
    let first = version(&store, &key).await;
    proxy.plan(&[Fault::LoseAnswer]);
    let (made, outcome) = calls(
        &store,
        DynamoOperation::UpdateItem,
        put(&store, key.clone(), RowCondition::Version(first), "2"),
    )
    .await;
    assert_eq!((made, outcome.unwrap()), (2, CommitOutcome::Committed));
    // A lost call is made again. A late one finds another version.
    let second = version(&store, &key).await;
    proxy.plan(&[Fault::Delay]);
    assert_eq!(
        put(&store, key.clone(), RowCondition::Version(second), "3").await.unwrap(),
        CommitOutcome::Committed
    );
    assert!(proxy.deliver().await[0].starts_with("HTTP/1.1 400"));
    assert_eq!(value(&store, &key).await.as_deref(), Some("3"));
    assert_eq!(
        put(&store, key, RowCondition::Version(second), "4").await.unwrap(),
        CommitOutcome::Conflict
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn an_ambiguous_write_is_reported_as_neither_success_nor_conflict() {
    let server = server().await;
    let (store, proxy) = behind_proxy(&server.endpoint(), "UpdateItem").await;
    let key = tag("untold", "v1");
    put(&store, key.clone(), RowCondition::Absent, "1").await.unwrap();
    let first = version(&store, &key).await;
    // Another writer was faster, and the response was lost. The store cannot tell this from its own
    // success.
    put(&store, key.clone(), RowCondition::Anything, "theirs").await.unwrap();
    proxy.plan(&[Fault::LoseAnswer]);
    let error = put(&store, key.clone(), RowCondition::Version(first), "ours").await.unwrap_err();
    assert!(
        matches!(error, Error::Unavailable { what: "metadata", .. }),
        "{}",
        error_chain(&error)
    );
    assert!(
        error_chain(&error).contains("it is not known whether the change was applied"),
        "{}",
        error_chain(&error)
    );
    assert_eq!(value(&store, &key).await.as_deref(), Some("theirs"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn an_unmet_condition_after_a_lost_attempt_is_a_conflict_only_if_it_stays_unmet() {
    let server = server().await;
    let (store, proxy) = behind_proxy(&server.endpoint(), "TransactWriteItems").await;
    let key = tag("unmet", "v1");
    put(&store, key.clone(), RowCondition::Absent, "1").await.unwrap();
    proxy.plan(&[Fault::Delay]);
    assert_eq!(
        delete(&store, key.clone(), RowCondition::Version(u64::MAX)).await.unwrap(),
        CommitOutcome::Conflict
    );
    proxy.deliver().await;
    assert_eq!(value(&store, &key).await.as_deref(), Some("1"));
    // This call may still be applied when it arrives.
    proxy.plan(&[Fault::Delay]);
    let error = put(&store, key.clone(), RowCondition::Absent, "2").await.unwrap_err();
    assert!(
        error_chain(&error).contains("it is not known whether the change was applied"),
        "{}",
        error_chain(&error)
    );
    delete(&store, key.clone(), RowCondition::Present).await.unwrap();
    proxy.deliver().await;
    assert_eq!(value(&store, &key).await.as_deref(), Some("2"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn refusals_that_pass_are_waited_for() {
    let server = server().await;
    let (store, proxy) = behind_proxy(&server.endpoint(), "TransactWriteItems").await;
    let throttled = Fault::Refuse(400, "ProvisionedThroughputExceededException");
    proxy.plan(&[
        throttled,
        Fault::Refuse(400, "TransactionInProgressException"),
        Fault::Refuse(500, "InternalServerError"),
        throttled,
    ]);
    assert_eq!(
        put(&store, tag("passing", "v1"), RowCondition::Absent, "1").await.unwrap(),
        CommitOutcome::Committed
    );
    assert_eq!(store.calls().of(DynamoOperation::TransactWriteItems), 5);
    proxy.plan(&[Fault::Refuse(400, "TransactionCanceledException"); 3]);
    assert_eq!(
        put(&store, tag("passing", "v1"), RowCondition::Present, "2").await.unwrap(),
        CommitOutcome::Committed
    );
    assert_eq!(store.calls().of(DynamoOperation::TransactWriteItems), 9);
    proxy.plan(&[Fault::Refuse(400, "AccessDeniedException")]);
    let error = put(&store, tag("passing", "v1"), RowCondition::Present, "2").await.unwrap_err();
    assert_eq!(
        error_chain(&error),
        "call TransactWriteItems in DynamoDB: DynamoDB refused: AccessDeniedException: not now"
    );
    assert_eq!(store.calls().of(DynamoOperation::TransactWriteItems), 10);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn rows_that_a_batch_leaves_unread_are_not_taken_for_absent() {
    let server = server().await;
    let proxy = Proxy::start(&server.endpoint(), "BatchGetItem", Vec::new()).await;
    // The last call is retried until this time is up.
    let options = DynamoOptions { call_timeout: Duration::from_secs(10), ..options() };
    let store = DynamoMetadata::open(&one_table(&proxy.endpoint()), options).await.unwrap();
    let keys = [tag("unread", "v1"), tag("unread", "v2")];
    put(&store, keys[0].clone(), RowCondition::Absent, "1").await.unwrap();
    proxy.plan(&[Fault::LeaveUnread, Fault::LeaveUnread]);
    let rows = store.get_many(&keys).await.unwrap();
    assert_eq!(rows.iter().map(Option::is_some).collect::<Vec<_>>(), [true, false]);
    assert_eq!(store.calls().of(DynamoOperation::BatchGetItem), 3);
    proxy.plan(&vec![Fault::LeaveUnread; 10_000]);
    let error = store.get_many(&keys).await.unwrap_err();
    assert_eq!(
        error_chain(&error),
        "metadata is not available: DynamoDB processed only part of a batch"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn sustained_throttling_returns_unavailable_within_the_retry_budget() {
    let server = server().await;
    let (store, proxy) = behind_proxy(&server.endpoint(), "GetItem").await;
    proxy.plan(&vec![Fault::Refuse(400, "ThrottlingException"); 10_000]);
    let key = tag("throttled", "v1");
    let all = futures::future::join_all((0..200).map(|_| store.get(&key)));
    let (made, results) = calls(&store, DynamoOperation::GetItem, all).await;
    for result in results {
        let error = result.unwrap_err();
        assert!(
            matches!(error, Error::Unavailable { what: "metadata", retry_after, .. } if !retry_after.is_zero()),
            "{}",
            error_chain(&error)
        );
        assert!(!is_out_of_reach(&error), "other processes are throttled too");
    }
    // All calls together have a hundred retries.
    assert!((200..=300).contains(&made), "{made}");
}

/// Returns whether another process may reach DynamoDB.
fn is_out_of_reach(error: &Error) -> bool {
    matches!(error, Error::Unavailable { source, .. } if source.is::<OutOfReach>())
}

/// Returns options with short timeouts.
fn impatient() -> DynamoOptions {
    DynamoOptions {
        attempt_timeout: Duration::from_millis(500),
        call_timeout: Duration::from_secs(2),
        ..options()
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn a_server_that_hangs_or_dies_costs_time_and_no_rows() {
    let mut server = DynamoDb::start().await;
    let config = one_table(&server.endpoint());
    // Under load, any call with short timeouts may fail. Those that must succeed use this store.
    let patient = open(&config).await;
    put(&patient, tag("kept", "v1"), RowCondition::Absent, "1").await.unwrap();
    let mut opened = None;
    zot_services::wait::until("the server is reached", async || {
        opened = DynamoMetadata::open(&config, impatient()).await.ok();
        opened.is_some()
    })
    .await;
    let store = opened.unwrap();

    server.process().signal(Signal::STOP);
    // The signal reaches one thread after another.
    zot_services::wait::until("the server hangs", async || {
        store.get(&tag("kept", "v1")).await.is_err()
    })
    .await;
    let begun = Instant::now();
    let (first, scan) = (tag("kept", "v1"), RowRange::Tags("kept".parse().unwrap(), None));
    let (read, listed, written) = tokio::join!(
        store.get(&first),
        store.scan(&scan, 10),
        put(&store, tag("kept", "v2"), RowCondition::Absent, "2")
    );
    for error in [read.unwrap_err(), listed.unwrap_err(), written.unwrap_err()] {
        assert!(is_out_of_reach(&error), "{}", error_chain(&error));
    }
    // This is much longer than two seconds and the last attempt, for machines under load. Without a
    // limit, the calls would never end.
    assert!(begun.elapsed() < Duration::from_secs(30), "{:?}", begun.elapsed());

    server.process().signal(Signal::CONT);
    zot_services::wait::until("metadata is available again", async || {
        store.get(&tag("kept", "v1")).await.is_ok()
    })
    .await;
    let second = value(&patient, &tag("kept", "v2")).await;
    assert!(second.is_none() || second.as_deref() == Some("2"));
    // The local server acknowledges a moment before its disk has the last write. So another write
    // follows the one that must survive.
    for (name, value) in [("v3", "3"), ("v4", "4")] {
        zot_services::wait::until("rows can be written again", async || {
            put(&store, tag("kept", name), RowCondition::Anything, value).await.is_ok()
        })
        .await;
    }

    server.kill();
    let error = store.get(&tag("kept", "v3")).await.unwrap_err();
    assert!(
        matches!(error, Error::Unavailable { .. })
            && error_chain(&error).contains("did not respond"),
        "{}",
        error_chain(&error)
    );
    server.restart().await;
    zot_services::wait::until("metadata is available again", async || {
        store.get(&tag("kept", "v1")).await.is_ok()
    })
    .await;
    assert_eq!(value(&patient, &tag("kept", "v1")).await.as_deref(), Some("1"));
    assert_eq!(value(&patient, &tag("kept", "v3")).await.as_deref(), Some("3"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn a_clock_that_is_wrong_is_put_right() {
    let server = server().await;
    for ahead in [3600, -3600] {
        let proxy = Proxy::start(&server.endpoint(), "", Vec::new()).await;
        proxy.set_clock(ahead);
        let store = open(&one_table(&proxy.endpoint())).await;
        let refused = proxy.untimely();
        assert!(refused > 0, "the first call is signed with this machine's time");
        let key = tag("timely", "v1");
        assert_eq!(
            put(&store, key.clone(), RowCondition::Absent, "1").await.unwrap(),
            CommitOutcome::Committed
        );
        assert_eq!(value(&store, &key).await.as_deref(), Some("1"));
        assert_eq!(proxy.untimely(), refused, "{ahead}: what was learnt once is not asked again");

        // The clock is corrected. A change that was refused because of its time was not made, and
        // is made once.
        proxy.set_clock(0);
        let first = RowCondition::Version(version(&store, &key).await);
        proxy.set_clock(ahead);
        assert_eq!(put(&store, key.clone(), first, "2").await.unwrap(), CommitOutcome::Committed);
        assert_eq!(put(&store, key.clone(), first, "3").await.unwrap(), CommitOutcome::Conflict);
        assert!(proxy.untimely() > refused);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn a_secret_that_is_wrong_is_not_a_clock_that_is() {
    let server = server().await;
    let (store, proxy) = behind_proxy(&server.endpoint(), "GetItem").await;
    proxy.plan(&[Fault::Refuse(400, "InvalidSignatureException")]);
    let (made, got) =
        calls(&store, DynamoOperation::GetItem, store.get(&tag("secret", "v1"))).await;
    assert_eq!(made, 1, "nothing is gained by asking again");
    assert!(error_chain(&got.unwrap_err()).contains("InvalidSignatureException"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn calls_that_are_not_polled_hold_no_permits() {
    let server = server().await;
    let (store, key) = (open(&one_table(&server.endpoint())).await, tag("app", "v1"));
    // More than are admitted at a time.
    let mut parked = Vec::new();
    for _ in 0..40 {
        let mut call = store.get(&key);
        if futures::poll!(&mut call).is_pending() {
            parked.push(call);
        }
    }
    assert_eq!(store.get(&key).await.unwrap(), None);
    for call in parked {
        assert_eq!(call.await.unwrap(), None);
    }
}
