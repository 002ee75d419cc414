//! Authentication, privileges, and tables of other releases.

use zot_config::{Secret, postgresql::PostgresConfig};
use zot_ports::{
    Error,
    metadata::{CommitOutcome, MetadataStore, RowCondition, RowKey, RowRange, Transaction},
};
use zot_postgresql::PostgresMetadata;
use zot_services::postgres::{CAREFUL_USER, PASSWORD};

use crate::{error_chain, open, patient, put, schema, server, tag};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_login_with_tls_verifies_the_server() {
    let server = server().await;
    let with = |options: &str| PostgresConfig {
        password: Some(Secret::new(PASSWORD)),
        ..schema(&format!(
            "postgresql://{CAREFUL_USER}@127.0.0.1:{}/postgres?{options}",
            server.port()
        ))
    };
    server.query(&format!("GRANT CREATE ON DATABASE postgres TO {CAREFUL_USER}"));
    let authority = server.authority().display().to_string();
    let check = async |options: &str, cacert: &str| {
        let cacert = Some(cacert).filter(|path| !path.is_empty()).map(Into::into);
        let config = PostgresConfig { ca_certificates: cacert, ..with(options) };
        PostgresMetadata::check(&config, patient()).await.map_err(|error| error_chain(&error))
    };
    // The server accepts this user only with TLS.
    check("channel_binding=require", "").await.unwrap();
    for mode in ["sslmode=verify-full&channel_binding=require", "sslmode=verify-ca"] {
        check(mode, &authority).await.unwrap();
    }
    let unknown = check("sslmode=verify-full", "").await.unwrap_err();
    assert!(unknown.contains("UnknownIssuer") || unknown.contains("certificate"), "{unknown}");
    let plain = check("sslmode=disable", "").await.unwrap_err();
    assert!(plain.contains("pg_hba.conf rejects"), "{plain}");
    let wrong = PostgresConfig { password: Some(Secret::new("wrong")), ..with("sslmode=require") };
    let wrong = PostgresMetadata::open(&wrong, patient()).await.unwrap_err();
    assert!(
        error_chain(&wrong).contains("password authentication failed"),
        "{}",
        error_chain(&wrong)
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn daily_work_needs_few_rights() {
    let server = server().await;
    let config = schema(&server.url("postgres"));
    let name = config.schema().to_owned();
    let user = format!("daily_{name}");
    server.query(&format!("CREATE ROLE {user} LOGIN"));
    let url = format!("postgresql://{user}@127.0.0.1:{}/postgres", server.port());
    let daily = PostgresConfig { url: Some(Secret::new(url)), ..config.clone() };

    let refused = error_chain(&PostgresMetadata::open(&daily, patient()).await.unwrap_err());
    assert!(refused.contains("permission denied") && refused.contains(&name), "{refused}");
    let check = async || PostgresMetadata::check(&daily, patient()).await;
    assert!(error_chain(&check().await.unwrap_err()).contains("permission denied"));
    assert!(PostgresMetadata::existing(&daily, patient()).await.unwrap().is_none());
    open(&config).await;
    // These are the statements in the manual.
    server.query(&format!("GRANT USAGE ON SCHEMA {name} TO {user}"));
    server.query(&format!(
        "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA {name} TO {user}"
    ));
    check().await.unwrap();
    let store = open(&daily).await;
    put(&store, tag("v1"), RowCondition::Absent, "1").await.unwrap();
    let changed = put(&store, tag("v1"), RowCondition::Present, "2").await.unwrap();
    assert_eq!(changed, CommitOutcome::Committed);
    assert_eq!(store.erase(&|_, _| {}).await.unwrap(), 1);

    // As after an upgrade that added a table: its owner has to grant the privileges again.
    server.query(&format!("REVOKE ALL ON {name}.uploads FROM {user}"));
    let refused = error_chain(&PostgresMetadata::open(&daily, patient()).await.unwrap_err());
    assert!(refused.contains(&format!("{name}.uploads")) && refused.contains("GRANT"), "{refused}");
    assert_eq!(error_chain(&check().await.unwrap_err()), refused);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn tables_of_the_first_version_get_what_they_lack() {
    let server = server().await;
    let config = schema(&server.url("postgres"));
    let store = open(&config).await;
    put(&store, tag("v1"), RowCondition::Absent, "1").await.unwrap();
    let name = config.schema();
    server.query(&format!("UPDATE {name}.tables_version SET version = 1"));
    server.query(&format!("DROP TABLE {name}.uploads"));
    let store = open(&config).await;
    assert!(store.get(&tag("v1")).await.unwrap().is_some());
    assert_eq!(server.query(&format!("SELECT count(*) FROM {name}.uploads")), "0");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn tables_of_a_newer_release_are_used_if_they_allow_it() {
    let server = server().await;
    let config = schema(&server.url("postgres"));
    open(&config).await;
    let set = |columns| {
        server.query(&format!("UPDATE {}.tables_version SET {columns}", config.schema()));
    };
    set("version = 1000");
    open(&config).await;
    set("oldest_reader = 1000");
    let refused = PostgresMetadata::open(&config, patient()).await.unwrap_err();
    assert!(matches!(refused, Error::Remote { .. }), "{refused:?}");
    assert!(error_chain(&refused).contains("use that release"), "{}", error_chain(&refused));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn processes_that_start_together_create_the_tables_once() {
    let server = server().await;
    let config = schema(&server.url("postgres"));
    let opened = futures::future::join_all((0..8).map(|_| open(&config))).await;
    put(&opened[0], tag("v1"), RowCondition::Absent, "1").await.unwrap();
    assert!(opened[7].get(&tag("v1")).await.unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn only_users_outlive_a_rebuild() {
    let server = server().await;
    let store = open(&schema(&server.url("postgres"))).await;
    let user = |number: usize| RowKey::User(format!("user-{number}").parse().unwrap());
    for part in 0..3 {
        let mut transaction = Transaction::new();
        for number in part * 500..(part + 1) * 500 {
            transaction.put(tag(&format!("t{number}")), RowCondition::Absent, "x");
            transaction.put(user(number), RowCondition::Absent, "x");
        }
        assert_eq!(store.commit(transaction).await.unwrap(), CommitOutcome::Committed);
    }
    assert_eq!(store.erase(&|_, _| {}).await.unwrap(), 1500);
    assert_eq!(store.scan(&RowRange::Users(None), 2000).await.unwrap().len(), 1500);
    assert_eq!(store.keys(&RowRange::Tags("app".parse().unwrap(), None), 1).await.unwrap(), []);
    assert_eq!(store.erase(&|_, _| {}).await.unwrap(), 0);
}
