//! The suites of the ports.

use std::sync::Arc;

use zot_contract::suite::{RegistryFixture, registry_suite};
use zot_ports::{
    blobs::MemoryBlobs,
    metadata::{CommitOutcome, MetadataStore, RowCondition, Transaction},
    sessions::MemorySessions,
    testing::metadata_suite,
};
use zot_services::PgBouncer;
use zot_storage::Engine;

use crate::{open, put, schema, server, tag};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn tables_keep_the_contract_of_metadata() {
    let server = server().await;
    metadata_suite(&open(&schema(&server.url("postgres"))).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn tables_behind_pgbouncer_keep_the_contract() {
    let server = server().await;
    let bouncer = PgBouncer::start(server).await;
    metadata_suite(&open(&schema(&bouncer.url("postgres"))).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn an_engine_over_tables_keeps_the_contract() {
    let server = server().await;
    // Emptying the rows takes far less time than new tables and connections for each test.
    let config = schema(&server.url("postgres"));
    let metadata = Arc::new(open(&config).await);
    registry_suite(async || {
        server.query(&format!("DELETE FROM {}.metadata", config.schema()));
        RegistryFixture::new(Engine::new(
            metadata.clone(),
            Arc::<MemoryBlobs>::default(),
            Arc::<MemorySessions>::default(),
            true,
        ))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn of_changes_that_exclude_each_other_one_is_made() {
    let server = server().await;
    let config = schema(&server.url("postgres"));
    let stores = [open(&config).await, open(&config).await];
    for round in 0..30 {
        let [a, b] = ["a", "b"].map(|name| tag(&format!("{name}{round}")));
        // Each writes one row if the other one is absent.
        let change = async |store: &dyn MetadataStore, written: &_, absent: &_| {
            let mut transaction = Transaction::new();
            transaction.put(Clone::clone(written), RowCondition::Absent, "x");
            transaction.delete(Clone::clone(absent), RowCondition::Absent);
            store.commit(transaction).await.unwrap()
        };
        let (one, other) = tokio::join!(change(&stores[0], &a, &b), change(&stores[1], &b, &a));
        let committed =
            [one, other].iter().filter(|made| **made == CommitOutcome::Committed).count();
        let rows = stores[0].get_many(&[a, b]).await.unwrap();
        assert_eq!((committed, rows.iter().flatten().count()), (1, 1), "round {round}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn changes_of_the_same_rows_in_any_order_are_all_made() {
    let server = server().await;
    let store = open(&schema(&server.url("postgres"))).await;
    let names = ["a", "b", "c", "d"].map(tag);
    put(&store, names[1].clone(), RowCondition::Absent, "0").await.unwrap();
    let change = async |number: usize| {
        let mut transaction = Transaction::new();
        for at in 0..names.len() {
            let key = names[(number * 3 + at) % names.len()].clone();
            if number % 5 == at {
                transaction.delete(key, RowCondition::Anything);
            } else {
                transaction.put(key, RowCondition::Anything, "x");
            }
        }
        store.commit(transaction).await.unwrap()
    };
    let made = futures::future::join_all((0..40).map(change)).await;
    assert!(made.iter().all(|made| *made == CommitOutcome::Committed));
}
