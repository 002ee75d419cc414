//! Upload sessions, which processes share.

use std::time::{Duration, SystemTime};

use zot_config::postgresql::PostgresConfig;
use zot_contract::UploadId;
use zot_ports::testing::sessions_suite;
use zot_ports::{
    metadata::CommitOutcome,
    sessions::{SessionRecord, UploadSessionStore},
};
use zot_postgresql::PostgresSessions;
use zot_services::{Fault, PgBouncer, Proxy, wait};

use crate::{open, patient, schema, server};

fn sessions(config: &PostgresConfig) -> PostgresSessions {
    PostgresSessions::new(config, patient()).unwrap()
}

fn session(revision: u64) -> SessionRecord {
    SessionRecord { repository: "app".into(), revision, ..SessionRecord::default() }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn tables_keep_the_contract_of_sessions() {
    let server = server().await;
    let config = schema(&server.url("postgres"));
    open(&config).await;
    sessions_suite(&sessions(&config)).await;
    let bouncer = PgBouncer::start(server).await;
    let config = schema(&bouncer.url("postgres"));
    open(&config).await;
    sessions_suite(&sessions(&config)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_process_goes_on_from_what_another_one_saved() {
    let server = server().await;
    let config = schema(&server.url("postgres"));
    open(&config).await;
    let (one, other, upload) = (sessions(&config), sessions(&config), UploadId::random());
    assert_eq!(one.save(upload, &session(1), None).await.unwrap(), CommitOutcome::Committed);
    assert_eq!(other.load(upload).await.unwrap(), Some(session(1)));
    assert_eq!(other.save(upload, &session(2), Some(1)).await.unwrap(), CommitOutcome::Committed);
    assert_eq!(one.save(upload, &session(3), Some(1)).await.unwrap(), CommitOutcome::Conflict);
    let [(listed, saved)] = one.list().await.unwrap()[..] else { panic!("one session is listed") };
    let age = SystemTime::now().duration_since(saved).unwrap();
    assert!(listed == upload && age < Duration::from_secs(60), "{age:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_save_whose_answer_is_lost_is_made_once() {
    let server = server().await;
    let proxy = Proxy::start(server.port()).await;
    let config = schema(&format!("postgresql://zot@127.0.0.1:{}/postgres", proxy.port()));
    open(&config).await;
    let (store, upload) = (sessions(&config), UploadId::random());
    for (revision, previous) in [(1, None), (2, Some(1))] {
        // So that the connection is open.
        store.load(upload).await.unwrap();
        proxy.set(Fault::LoseAnswers);
        let new = session(revision);
        let stored =
            format!("SELECT count(*) FROM {}.uploads WHERE revision = {revision}", config.schema());
        let arrived = async {
            wait::until("the session arrives", async || server.query(&stored) == "1").await;
            proxy.heal();
        };
        let (saved, ()) = tokio::join!(store.save(upload, &new, previous), arrived);
        assert_eq!(saved.unwrap(), CommitOutcome::Committed);
        assert_eq!(store.load(upload).await.unwrap(), Some(new));
    }
}
