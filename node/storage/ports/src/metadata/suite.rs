//! The tests of the contract of metadata stores. Every store runs them.
#![expect(
    clippy::unwrap_used,
    reason = "this is test code, which other crates' tests can only reach as a library"
)]

use zot_oci::{Digest, RepositoryName};

use super::{CommitOutcome, MetadataStore, RowCondition, RowKey, RowKind, RowRange, Transaction};

fn name(text: &str) -> RepositoryName {
    text.parse().unwrap()
}

fn tag(repository: &str, tag: &str) -> RowKey {
    RowKey::Tag(name(repository), tag.parse().unwrap())
}

async fn put(
    store: &dyn MetadataStore,
    key: RowKey,
    expect: RowCondition,
    value: &'static str,
) -> CommitOutcome {
    let mut transaction = Transaction::new();
    transaction.put(key, expect, value);
    store.commit(transaction).await.unwrap()
}

async fn version(store: &dyn MetadataStore, key: &RowKey) -> Option<u64> {
    store.get(key).await.unwrap().map(|row| row.version)
}

/// Tests every rule of the contract against an empty store.
pub async fn metadata_suite(store: &dyn MetadataStore) {
    conditions_decide(store).await;
    the_largest_transaction_fits(store).await;
    a_transaction_is_all_or_nothing(store).await;
    versions_are_never_reused(store).await;
    scans_page_in_order(store).await;
    many_rows_come_in_the_order_of_their_keys(store).await;
    racing_writers_of_one_version_have_one_winner(store).await;
    a_walk_shows_every_row_of_its_kind(store).await;
    a_snapshot_stays_as_it_was(store).await;
}

async fn a_snapshot_stays_as_it_was(store: &dyn MetadataStore) {
    let (key, later) = (tag("snapshot", "a"), tag("snapshot", "b"));
    put(store, key.clone(), RowCondition::Absent, "1").await;
    let Some(snapshot) = store.snapshot().await.unwrap() else { return };
    put(store, key.clone(), RowCondition::Present, "2").await;
    put(store, later.clone(), RowCondition::Absent, "3").await;
    assert_eq!(snapshot.get(&key).await.unwrap().unwrap().value, "1");
    assert_eq!(snapshot.get_many(&[key.clone(), later]).await.unwrap().iter().flatten().count(), 1);
    assert_eq!(snapshot.scan(&RowRange::Tags(name("snapshot"), None), 10).await.unwrap().len(), 1);
    assert!(snapshot.commit(Transaction::new()).await.is_err());
    assert_eq!(store.get(&key).await.unwrap().unwrap().value, "2");
}

async fn conditions_decide(store: &dyn MetadataStore) {
    let key = tag("conditions", "a");
    assert_eq!(put(store, key.clone(), RowCondition::Present, "0").await, CommitOutcome::Conflict);
    assert_eq!(put(store, key.clone(), RowCondition::Absent, "1").await, CommitOutcome::Committed);
    assert_eq!(put(store, key.clone(), RowCondition::Absent, "2").await, CommitOutcome::Conflict);
    let first = version(store, &key).await.unwrap();
    assert_eq!(
        put(store, key.clone(), RowCondition::Version(first), "3").await,
        CommitOutcome::Committed
    );
    assert_eq!(
        put(store, key.clone(), RowCondition::Version(first), "4").await,
        CommitOutcome::Conflict
    );
    assert_eq!(
        put(store, key.clone(), RowCondition::Anything, "5").await,
        CommitOutcome::Committed
    );
    assert_eq!(store.get(&key).await.unwrap().unwrap().value, "5");
}

async fn the_largest_transaction_fits(store: &dyn MetadataStore) {
    assert!(store.changes_max() >= 8);
    let mut transaction = Transaction::new();
    for number in 0..store.changes_max().min(1000) {
        transaction.put(tag("largest", &format!("t{number}")), RowCondition::Absent, "x");
    }
    assert_eq!(store.commit(transaction).await.unwrap(), CommitOutcome::Committed);
}

async fn a_transaction_is_all_or_nothing(store: &dyn MetadataStore) {
    let mut transaction = Transaction::new();
    transaction.put(tag("whole", "a"), RowCondition::Absent, "1");
    transaction.put(tag("whole", "b"), RowCondition::Present, "1");
    assert_eq!(store.commit(transaction).await.unwrap(), CommitOutcome::Conflict);
    assert_eq!(store.get(&tag("whole", "a")).await.unwrap(), None);
}

async fn versions_are_never_reused(store: &dyn MetadataStore) {
    let key = tag("versions", "a");
    let mut seen = std::collections::BTreeSet::new();
    for _ in 0..5 {
        put(store, key.clone(), RowCondition::Anything, "x").await;
        assert!(seen.insert(version(store, &key).await.unwrap()));
        let mut transaction = Transaction::new();
        transaction.delete(key.clone(), RowCondition::Present);
        assert_eq!(store.commit(transaction).await.unwrap(), CommitOutcome::Committed);
        assert_eq!(version(store, &key).await, None);
    }
}

async fn scans_page_in_order(store: &dyn MetadataStore) {
    for text in ["b", "a", "c"] {
        put(store, tag("scans", text), RowCondition::Anything, "x").await;
        put(store, tag("scans/other", text), RowCondition::Anything, "x").await;
    }
    let keys = async |after: Option<&str>, limit| {
        let scan = RowRange::Tags(name("scans"), after.map(str::to_owned));
        let rows = store.scan(&scan, limit).await.unwrap();
        let keys = store.keys(&scan, limit).await.unwrap();
        assert!(rows.iter().map(|(key, _)| key).eq(&keys), "{rows:?} are other rows than {keys:?}");
        keys
    };
    assert_eq!(keys(None, 10).await, ["a", "b", "c"].map(|text| tag("scans", text)));
    assert_eq!(keys(None, 2).await, ["a", "b"].map(|text| tag("scans", text)));
    assert_eq!(keys(Some("b"), 10).await, [tag("scans", "c")]);
    assert_eq!(keys(Some("aa"), 1).await, [tag("scans", "b")]);
    assert_eq!(keys(Some("c"), 1).await, []);
}

async fn many_rows_come_in_the_order_of_their_keys(store: &dyn MetadataStore) {
    let (here, gone) =
        (RowKey::Blob(Digest::sha256(b"here")), RowKey::Blob(Digest::sha256(b"gone")));
    put(store, here.clone(), RowCondition::Anything, "x").await;
    let rows = store.get_many(&[gone.clone(), here, gone]).await.unwrap();
    assert_eq!(rows.iter().map(Option::is_some).collect::<Vec<_>>(), [false, true, false]);
}

async fn racing_writers_of_one_version_have_one_winner(store: &dyn MetadataStore) {
    let key = tag("race", "a");
    put(store, key.clone(), RowCondition::Anything, "0").await;
    let first = version(store, &key).await.unwrap();
    let racers = (0..32).map(|_| put(store, key.clone(), RowCondition::Version(first), "1"));
    let outcomes = futures::future::join_all(racers).await;
    assert_eq!(outcomes.iter().filter(|outcome| **outcome == CommitOutcome::Committed).count(), 1);
}

async fn a_walk_shows_every_row_of_its_kind(store: &dyn MetadataStore) {
    let digests: Vec<Digest> =
        (0..1100_u32).map(|number| Digest::sha256(&number.to_le_bytes())).collect();
    let key = |kind, digest: &Digest| match kind {
        RowKind::Blobs => RowKey::Blob(*digest),
        RowKind::Links => RowKey::Link(name(&format!("walk/{}", &digest.hex()[..1])), *digest),
        RowKind::Manifests => {
            RowKey::Manifest(name(&format!("walk/{}", &digest.hex()[..1])), *digest)
        }
        RowKind::Deleted => RowKey::Deleted(name(&format!("walk/{}", &digest.hex()[..1])), *digest),
    };
    for kind in RowKind::ALL {
        for chunk in digests.chunks(store.changes_max().min(100)) {
            let mut transaction = Transaction::new();
            chunk
                .iter()
                .for_each(|digest| transaction.put(key(kind, digest), RowCondition::Anything, "x"));
            assert_eq!(store.commit(transaction).await.unwrap(), CommitOutcome::Committed);
        }
    }
    assert_eq!(
        put(store, RowKey::Condemned("a/place".to_owned()), RowCondition::Absent, "x").await,
        CommitOutcome::Committed
    );
    for kind in RowKind::ALL {
        let (mut found, mut after) = (Vec::new(), None);
        loop {
            let (rows, next) = store.walk(kind, after.as_ref()).await.unwrap();
            assert!(rows.iter().all(|(found, _)| kind.has(found)));
            found.extend(rows.into_iter().map(|(key, _)| key.encode()));
            after = next;
            if after.is_none() {
                break;
            }
        }
        found.sort_unstable();
        let is_found = |digest| found.binary_search(&key(kind, digest).encode()).is_ok();
        assert!(digests.iter().all(is_found));
        assert!(found.len() < 1200, "{} rows, each shown once", found.len());
    }
}
