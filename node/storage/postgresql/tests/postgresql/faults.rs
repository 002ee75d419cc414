//! Lost responses, restarts, and standbys that take over.

use std::time::Duration;

use zot_ports::{
    Error,
    metadata::{CommitOutcome, MetadataStore, RowCondition, Transaction},
};
use zot_postgresql::{PostgresMetadata, PostgresOptions};
use zot_services::{Fault, Postgres, Proxy, wait};

use crate::{config, error_chain, open, patient, put, schema, server, tag};

/// Returns options with which a server that hangs is soon left. A healthy one must respond within
/// the same time, also on a new connection and under load.
fn impatient() -> PostgresOptions {
    PostgresOptions { attempt_timeout: Duration::from_secs(5), ..patient() }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_change_whose_answer_is_lost_is_made_once() {
    let server = server().await;
    let proxy = Proxy::start(server.port()).await;
    let config = schema(&format!("postgresql://zot@127.0.0.1:{}/postgres", proxy.port()));
    let store = open(&config).await;
    let outcomes = || server.query(&format!("SELECT count(*) FROM {}.outcomes", config.schema()));
    let lose = async |transaction| {
        let before = outcomes();
        proxy.set(Fault::LoseAnswers);
        let arrived = async {
            wait::until("the change arrives", async || outcomes() != before).await;
            proxy.heal();
        };
        tokio::join!(store.commit(transaction), arrived).0.unwrap()
    };
    let mut creation = Transaction::new();
    creation.put(tag("v1"), RowCondition::Absent, "1");
    assert_eq!(lose(creation.clone()).await, CommitOutcome::Committed);
    assert_eq!(lose(creation).await, CommitOutcome::Conflict);
    let mut removal = Transaction::new();
    removal.delete(tag("v1"), RowCondition::Present);
    assert_eq!(lose(removal).await, CommitOutcome::Committed);
    assert_eq!(store.get(&tag("v1")).await.unwrap(), None);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_standby_takes_over_and_the_old_primary_is_refused() {
    let primary = Postgres::start().await;
    let mut standby = primary.standby().await;
    let proxy = Proxy::start(primary.port()).await;
    let ports = [proxy.port(), standby.port()];
    let url = format!("postgresql://zot@127.0.0.1:{},127.0.0.1:{}/postgres", ports[0], ports[1]);
    let config = config(&url);

    let risk = PostgresMetadata::check(&config, patient()).await.unwrap();
    assert!(risk.is_some_and(|risk| risk.contains("synchronous_standby_names")), "{risk:?}");
    primary.wait_for_standbys();
    assert_eq!(PostgresMetadata::check(&config, patient()).await.unwrap(), None);

    let store = PostgresMetadata::open(&config, impatient()).await.unwrap();
    put(&store, tag("v1"), RowCondition::Absent, "1").await.unwrap();
    proxy.set(Fault::Hang);
    standby.promote();
    assert_eq!(store.get(&tag("v1")).await.unwrap().unwrap().value, "1");
    let written = put(&store, tag("v2"), RowCondition::Absent, "2").await.unwrap();
    assert_eq!((written, store.losses()), (CommitOutcome::Committed, 1));

    // The old primary returns, and does not know that it was replaced.
    proxy.heal();
    let late = open(&config).await;
    assert!(late.get(&tag("v2")).await.unwrap().is_some(), "it reads from the new primary");
    standby.kill();
    // The process of an open connection ends a moment after its server.
    let mut refused = None;
    wait::until("the new primary is gone", async || {
        match store.get(&tag("v2")).await {
            Ok(row) => assert!(row.is_some(), "it reads from the old primary"),
            Err(error) => refused = Some(error),
        }
        refused.is_some()
    })
    .await;
    let refused = refused.unwrap();
    assert!(matches!(refused, Error::Unavailable { .. }), "{refused:?}");
    assert!(
        error_chain(&refused).contains("another server was promoted"),
        "{}",
        error_chain(&refused)
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_change_is_acknowledged_only_when_the_standby_has_it() {
    let mut primary = Postgres::start().await;
    let mut standby = primary.standby().await;
    primary.wait_for_standbys();
    let store = open(&config(&primary.url("postgres"))).await;
    put(&store, tag("v1"), RowCondition::Absent, "1").await.unwrap();
    standby.kill();
    // The process that receives the changes ends a moment after its server.
    let standbys = "SELECT count(*) FROM pg_stat_replication";
    wait::until("the standby is gone", async || primary.query(standbys) == "0").await;

    let waiting = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    let interrupted = async {
        let count = || primary.query(&format!("SELECT count(*) {waiting}"));
        wait::until("the change waits for the standby", async || count() != "0").await;
        // The server now shows the change, and responds as if the standby had it.
        primary.query(&format!("SELECT pg_cancel_backend(pid) {waiting}"));
        wait::until("another attempt waits", async || count() != "0").await;
        assert!(store.get(&tag("v1")).await.unwrap().is_some(), "reads need no standby");
    };
    let mut change = Box::pin(put(&store, tag("v2"), RowCondition::Absent, "2"));
    tokio::select! {
        outcome = &mut change => panic!("acknowledged without the standby: {outcome:?}"),
        () = interrupted => {}
    }
    let (outcome, ()) = tokio::join!(change, standby.restart());
    assert_eq!(outcome.unwrap(), CommitOutcome::Committed);

    primary.restart().await;
    let second = put(&store, tag("v2"), RowCondition::Absent, "3").await.unwrap();
    assert_eq!((second, store.losses()), (CommitOutcome::Conflict, 0), "it is the same server");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_new_instance_is_used_once_its_dump_is_restored() {
    let (mut primary, fresh) = tokio::join!(Postgres::start(), Postgres::start());
    let promoted = primary.standby().await;
    primary.kill();
    promoted.promote();
    // Without a superuser's rights, as at a managed service.
    promoted.query("CREATE ROLE plain LOGIN; GRANT CREATE ON DATABASE postgres TO plain");
    fresh.query("CREATE ROLE plain LOGIN");
    let ports = [promoted.port(), fresh.port()];
    let url = format!("postgresql://plain@127.0.0.1:{},127.0.0.1:{}/postgres", ports[0], ports[1]);
    let store = open(&config(&url)).await;
    put(&store, tag("v1"), RowCondition::Absent, "1").await.unwrap();

    promoted.copy_section("pre-data", &fresh);
    promoted.query("ALTER ROLE plain NOLOGIN");
    promoted
        .query("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'plain'");
    let mut refused = String::new();
    wait::until("the old server is gone", async || {
        match store.get(&tag("v1")).await {
            Ok(row) => assert!(row.is_some(), "a row that is not restored yet looks absent"),
            Err(error) => refused = error_chain(&error),
        }
        !refused.is_empty()
    })
    .await;
    assert!(refused.contains("still being restored"), "{refused}");

    for section in ["data", "post-data"] {
        promoted.copy_section(section, &fresh);
    }
    assert_eq!(store.get(&tag("v1")).await.unwrap().unwrap().value, "1");
    let written = put(&store, tag("v2"), RowCondition::Absent, "2").await.unwrap();
    assert_eq!((written, store.losses()), (CommitOutcome::Committed, 1));
}
