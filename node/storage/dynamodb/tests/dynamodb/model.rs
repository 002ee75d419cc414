//! Random operations must have the same results in tables and in memory.

use proptest::{collection::vec, prelude::*, test_runner::TestRunner};
use zot_dynamodb::DynamoMetadata;
use zot_oci::{Digest, RepositoryName};
use zot_ports::metadata::{
    MemoryMetadata, MetadataStore, RowCondition, RowKey, RowRange, Transaction,
};

use crate::{one_table, open, server};

/// A condition, before the versions are known.
#[derive(Debug, Clone, Copy)]
enum Condition {
    Anything,
    Absent,
    Present,
    Current,
    Stale,
}

#[derive(Debug, Clone)]
enum Step {
    /// Keys with their conditions and new values; `None` stands for a removal.
    Commit(Vec<(RowKey, Condition, Option<u8>)>),
    Scan(RowRange, usize),
    GetMany(Vec<RowKey>),
}

fn names() -> impl Strategy<Value = RepositoryName> {
    prop_oneof![Just("a"), Just("a/b"), Just("a-b"), Just("b")]
        .prop_map(|name| name.parse().unwrap())
}

fn digests() -> impl Strategy<Value = Digest> {
    (0..6u8).prop_map(|seed| Digest::sha256(&[seed]))
}

fn keys() -> impl Strategy<Value = RowKey> {
    prop_oneof![
        names().prop_map(RowKey::Repository),
        (names(), "[aB.-]{1,2}".prop_filter_map("a tag", |text| text.parse().ok()))
            .prop_map(|(name, tag)| RowKey::Tag(name, tag)),
        (names(), digests(), digests())
            .prop_map(|(name, subject, digest)| RowKey::Referrer(name, subject, digest)),
        (names(), digests()).prop_map(|(name, digest)| RowKey::Link(name, digest)),
        (names(), digests()).prop_map(|(name, digest)| RowKey::Unprojected(name, digest)),
        digests().prop_map(RowKey::Blob),
        "[aä#]{1,2}".prop_map(|text| RowKey::User(text.parse().unwrap())),
    ]
}

fn scans() -> impl Strategy<Value = RowRange> {
    prop_oneof![
        proptest::option::of("[ab/-]{0,2}").prop_map(RowRange::Repositories),
        (names(), proptest::option::of("[aB.-]{0,2}"))
            .prop_map(|(name, after)| RowRange::Tags(name, after)),
        (names(), digests(), proptest::option::of(digests()))
            .prop_map(|(name, subject, after)| RowRange::Referrers(name, subject, after)),
        (names(), proptest::option::of(digests()))
            .prop_map(|(name, after)| RowRange::Links(name, after)),
        proptest::option::of((names(), digests())).prop_map(RowRange::Unprojected),
        names().prop_map(RowRange::UnprojectedOf),
        proptest::option::of("[aä#]{0,2}").prop_map(RowRange::Users),
    ]
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    use Condition::{Absent, Anything, Current, Present, Stale};
    let condition =
        proptest::sample::select(vec![Anything, Anything, Absent, Present, Current, Stale]);
    let commit = vec((keys(), condition, proptest::option::weighted(0.8, any::<u8>())), 1..4);
    let step = prop_oneof![
        4 => commit.prop_map(Step::Commit),
        1 => (scans(), 1..5usize).prop_map(|(scan, limit)| Step::Scan(scan, limit)),
        1 => vec(keys(), 1..5).prop_map(Step::GetMany),
    ];
    vec(step, 1..40)
}

/// Returns the transaction of a step with the versions of this store.
async fn transaction(
    store: &dyn MetadataStore,
    changes: &[(RowKey, Condition, Option<u8>)],
) -> Transaction {
    let mut transaction = Transaction::new();
    for (key, condition, write) in changes {
        let version = store.get(key).await.unwrap().map(|row| row.version);
        let expect = match condition {
            Condition::Anything => RowCondition::Anything,
            Condition::Absent => RowCondition::Absent,
            Condition::Present => RowCondition::Present,
            Condition::Current => version.map_or(RowCondition::Absent, RowCondition::Version),
            Condition::Stale => RowCondition::Version(u64::MAX),
        };
        match write {
            Some(byte) => transaction.put(key.clone(), expect, vec![*byte; usize::from(*byte % 3)]),
            None => transaction.delete(key.clone(), expect),
        }
    }
    transaction
}

/// Returns the result of a step without versions.
async fn answer(store: &dyn MetadataStore, step: &Step) -> String {
    match step {
        Step::Commit(changes) => {
            format!("{:?}", store.commit(transaction(store, changes).await).await.unwrap())
        }
        Step::Scan(scan, limit) => {
            let rows = store.scan(scan, *limit).await.unwrap();
            format!("{:?}", rows.into_iter().map(|(key, row)| (key, row.value)).collect::<Vec<_>>())
        }
        Step::GetMany(keys) => {
            let rows = store.get_many(keys).await.unwrap();
            format!(
                "{:?}",
                rows.into_iter().map(|row| row.map(|row| row.value)).collect::<Vec<_>>()
            )
        }
    }
}

async fn agree(tables: &DynamoMetadata, steps: Vec<Step>) -> Result<(), TestCaseError> {
    tables.erase(&|_, _| {}).await.unwrap();
    // `erase` keeps users.
    let mut rest = Transaction::new();
    for (key, _) in tables.scan(&RowRange::Users(None), 100).await.unwrap() {
        rest.delete(key, RowCondition::Anything);
    }
    if !rest.is_empty() {
        tables.commit(rest).await.unwrap();
    }
    let memory = MemoryMetadata::default();
    for step in &steps {
        prop_assert_eq!(answer(tables, step).await, answer(&memory, step).await, "{:?}", step);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn tables_answer_as_memory_does() {
    let server = server().await;
    let tables = open(&one_table(&server.endpoint())).await;
    let handle = tokio::runtime::Handle::current();
    let compared = tokio::task::spawn_blocking(move || {
        let mut runner = TestRunner::new(ProptestConfig {
            cases: 24,
            failure_persistence: None,
            ..ProptestConfig::default()
        });
        runner.run(&steps(), |steps| handle.block_on(agree(&tables, steps)))
    });
    compared.await.unwrap().unwrap();
}
