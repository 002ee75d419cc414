//! Many rows, large rows, and transactions beyond DynamoDB's limits.

use bytes::Bytes;
use zot_oci::Digest;
use zot_ports::metadata::{
    CommitOutcome, MetadataStore, RowCondition, RowKey, RowKind, RowRange, Transaction,
};

use crate::{one_table, open, proxy, put, server, tables, tag};

fn keys(rows: Vec<(RowKey, zot_ports::metadata::Row)>) -> Vec<RowKey> {
    rows.into_iter().map(|(key, _)| key).collect()
}

/// Returns a transaction that writes `count` tags with `bytes` bytes each, starting with number
/// `first`.
fn many(first: usize, count: usize, bytes: usize) -> Transaction {
    let mut transaction = Transaction::new();
    for number in first..first + count {
        transaction.put(
            tag("many", &format!("t{number:04}")),
            RowCondition::Absent,
            vec![b'x'; bytes],
        );
    }
    transaction
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn scans_go_on_over_pages_of_a_megabyte() {
    let server = server().await;
    let store = open(&one_table(&server.endpoint())).await;
    for first in (0..120).step_by(30) {
        assert_eq!(store.commit(many(first, 30, 30_000)).await.unwrap(), CommitOutcome::Committed);
    }
    let all: Vec<RowKey> = (0..120).map(|number| tag("many", &format!("t{number:04}"))).collect();
    let scan =
        |after: Option<&str>| RowRange::Tags("many".parse().unwrap(), after.map(str::to_owned));
    assert_eq!(keys(store.scan(&scan(None), usize::MAX).await.unwrap()), all);
    assert_eq!(keys(store.scan(&scan(None), 100).await.unwrap()), all[..100]);
    assert_eq!(keys(store.scan(&scan(Some("t0007")), 100).await.unwrap()), all[8..108]);
    assert_eq!(keys(store.scan(&scan(None), 0).await.unwrap()), []);
    let rows = store.get_many(&all).await.unwrap();
    assert!(rows.iter().all(|row| row.as_ref().is_some_and(|row| row.value.len() == 30_000)));
}

/// Returns all rows of a walk, and the number of result pages.
async fn walk(store: &impl MetadataStore, kind: RowKind) -> (Vec<RowKey>, usize) {
    let (mut found, mut after) = (Vec::new(), None);
    for pages in 1.. {
        let (rows, next) = store.walk(kind, after.as_ref()).await.unwrap();
        found.extend(keys(rows));
        match next {
            Some(next) => after = Some(next),
            None => return (found, pages),
        }
    }
    unreachable!("a table has an end")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn a_walk_goes_on_after_pages_that_end_with_what_is_no_row() {
    let server = server().await;
    let config = one_table(&server.endpoint());
    let store = open(&config).await;
    let mut blobs: Vec<RowKey> =
        (0..50_u8).map(|number| RowKey::Blob(Digest::sha256(&[number]))).collect();
    for blob in &blobs {
        put(&store, blob.clone(), RowCondition::Absent, "x").await.unwrap();
    }
    // The items have 400 KB, so that a result page ends after every two or three.
    let table = config.cache_table.as_deref().unwrap();
    for number in 0..20 {
        let (key, filler) = (
            format!(r#""Partition": {{"S": "stranger#{number}"}}, "Sort": {{"S": "x"}}"#),
            "x".repeat(390 << 10),
        );
        proxy::send(
            &server.endpoint(),
            "PutItem",
            &format!(
                r#"{{"TableName": "{table}", "Item": {{{key}, "Filler": {{"S": "{filler}"}}}}}}"#
            ),
        )
        .await;
    }
    let (mut found, pages) = walk(&store, RowKind::Blobs).await;
    assert!(pages > 5, "{pages} pages");
    for keys in [&mut found, &mut blobs] {
        keys.sort_by_key(RowKey::encode);
    }
    assert_eq!(found, blobs);
    // A row that this release cannot read is an error.
    let later = r#""Partition": {"S": "blobs#blake9:00"}, "Sort": {"S": "blob"}, "Value": {"B": ""}, "Version": {"N": "1"}"#;
    proxy::send(
        &server.endpoint(),
        "PutItem",
        &format!(r#"{{"TableName": "{table}", "Item": {{{later}}}}}"#),
    )
    .await;
    let (mut seen, mut after) = (Ok(()), None);
    while seen.is_ok() {
        match store.walk(RowKind::Blobs, after.as_ref()).await {
            Ok((_, Some(next))) => after = Some(next),
            Ok((_, None)) => break,
            Err(error) => seen = Err(error),
        }
    }
    assert_eq!(
        seen.unwrap_err().to_string(),
        "row blob of partition blobs#blake9:00 in DynamoDB is damaged"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn more_rows_than_a_batch_or_a_page_holds_are_read() {
    let server = server().await;
    let store = open(&tables(&server.endpoint())).await;
    for first in (0..1100).step_by(100) {
        assert_eq!(store.commit(many(first, 100, 1)).await.unwrap(), CommitOutcome::Committed);
    }
    let scan = RowRange::Tags("many".parse().unwrap(), None);
    assert_eq!(store.scan(&scan, 1050).await.unwrap().len(), 1050);
    assert_eq!(store.scan(&scan, 2000).await.unwrap().len(), 1100);
    // The keys belong to several tables. Some rows are absent, and some keys occur twice.
    let blob = RowKey::Blob(Digest::sha256(b"blob"));
    put(&store, blob.clone(), RowCondition::Absent, Bytes::new()).await.unwrap();
    let asked: Vec<RowKey> = (0..250)
        .flat_map(|number| [tag("many", &format!("t{:04}", number * 10)), blob.clone()])
        .collect();
    let there: Vec<bool> =
        store.get_many(&asked).await.unwrap().iter().map(Option::is_some).collect();
    assert_eq!(there, (0..250).flat_map(|number| [number * 10 < 1100, true]).collect::<Vec<_>>());
    assert_eq!(store.get_many(&[]).await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn texts_to_go_on_after_may_be_anything() {
    let server = server().await;
    let store = open(&one_table(&server.endpoint())).await;
    put(&store, tag("texts", "v1"), RowCondition::Absent, "x").await.unwrap();
    let long = |text: &str| text.repeat(3000);
    for (after, found) in [
        ("", 1),
        ("v", 1),
        ("v1", 0),
        ("\u{0}", 1),
        ("ö", 0),
        (&long("a"), 1),
        (&long("v1"), 0),
        (&long("ö"), 0),
    ] {
        let rows = store
            .scan(&RowRange::Tags("texts".parse().unwrap(), Some(after.to_owned())), 10)
            .await
            .unwrap();
        assert_eq!(rows.len(), found, "after {:?}", after.chars().take(5).collect::<String>());
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn what_is_too_much_for_one_call_is_refused_and_nothing_written() {
    let server = server().await;
    let store = open(&one_table(&server.endpoint())).await;
    let error = store.commit(many(0, 101, 1)).await.unwrap_err();
    assert_eq!(
        crate::error_chain(&error),
        "commit a transaction: it has 101 changes, the limit is 100"
    );
    let error = put(&store, tag("large", "v1"), RowCondition::Anything, vec![0; 400 << 10])
        .await
        .unwrap_err();
    assert!(
        crate::error_chain(&error).contains("DynamoDB allows 409600"),
        "{}",
        crate::error_chain(&error)
    );
    let calls = store.calls();
    // DynamoDB accepts the largest row that the store allows.
    let largest =
        (400 << 10) - "tags#large".len() - "v1".len() - "PartitionSortValueVersion".len() - 21;
    assert_eq!(
        put(&store, tag("large", "v1"), RowCondition::Absent, vec![0; largest]).await.unwrap(),
        CommitOutcome::Committed
    );
    assert_eq!(store.get(&tag("large", "v1")).await.unwrap().unwrap().value.len(), largest);
    assert_eq!(store.calls().since(&calls).total(), 2);
    assert_eq!(store.scan(&RowRange::Tags("many".parse().unwrap(), None), 10).await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn nothing_is_asked_for_a_transaction_that_changes_nothing_or_never_holds() {
    let server = server().await;
    let store = open(&one_table(&server.endpoint())).await;
    let calls = store.calls();
    assert_eq!(store.commit(Transaction::new()).await.unwrap(), CommitOutcome::Committed);
    let mut transaction = Transaction::new();
    transaction.put(tag("never", "v1"), RowCondition::Absent, "1");
    transaction.delete(tag("never", "v1"), RowCondition::Present);
    assert_eq!(store.commit(transaction).await.unwrap(), CommitOutcome::Conflict);
    assert_eq!(store.calls(), calls);
}
