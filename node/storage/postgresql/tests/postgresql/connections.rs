//! The pool, credentials that change, poolers, and the options of a URL.

use std::fs;

use futures::future::join_all;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use zot_config::{Secret, postgresql::PostgresConfig};
use zot_ports::{
    Error,
    metadata::{MetadataStore, RowCondition},
};
use zot_postgresql::PostgresMetadata;
use zot_services::{
    PgBouncer, Postgres,
    postgres::{CAREFUL_USER, PASSWORD},
};

use crate::{config, error_chain, open, patient, put, schema, server, tag};

/// Ends the sessions of a user, and waits until they are gone.
async fn disconnect(server: &Postgres, user: &str) {
    let sql =
        format!("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{user}'");
    zot_services::wait::until("the sessions end", async || server.query(&sql).is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn calls_that_are_not_polled_hold_no_connections() {
    let server = server().await;
    let config = PostgresConfig { pool_size: Some(2), ..schema(&server.url("postgres")) };
    let (store, key) = (open(&config).await, tag("v1"));
    let mut waiting = Vec::new();
    for _ in 0..8 {
        let mut call = store.get(&key);
        if futures::poll!(&mut call).is_pending() {
            waiting.push(call);
        }
    }
    put(&store, tag("v2"), RowCondition::Absent, "2").await.unwrap();
    for call in waiting {
        assert_eq!(call.await.unwrap(), None);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn calls_share_the_open_connections_if_the_server_takes_no_more() {
    // On the shared server, this grant could collide with that of another test.
    let server = Postgres::start().await;
    server.query("CREATE ROLE limited LOGIN CONNECTION LIMIT 1; GRANT CREATE ON DATABASE postgres TO limited");
    let store =
        open(&schema(&format!("postgresql://limited@127.0.0.1:{}/postgres", server.port()))).await;
    let session =
        || server.query("SELECT min(pid) FROM pg_stat_activity WHERE usename = 'limited'");
    let first = session();
    let writes =
        (0..40).map(|number| put(&store, tag(&format!("v{number}")), RowCondition::Absent, "x"));
    for written in join_all(writes).await {
        written.unwrap();
    }
    let alive = format!("SELECT count(*) FROM pg_stat_activity WHERE pid = {first}");
    assert_eq!(server.query(&alive), "1", "a rejection does not close the open connection");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn calls_share_the_open_connections_if_the_pooler_takes_no_more() {
    let server = server().await;
    let bouncer = PgBouncer::start_with(server, "max_client_conn = 2").await;
    let store = open(&schema(&bouncer.url("postgres"))).await;
    let writes =
        (0..40).map(|number| put(&store, tag(&format!("v{number}")), RowCondition::Absent, "x"));
    for written in join_all(writes).await {
        written.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn the_password_file_is_read_for_each_connection() {
    let server = Postgres::start().await;
    server.query(&format!("GRANT CREATE ON DATABASE postgres TO {CAREFUL_USER}"));
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, format!("{PASSWORD}\n")).unwrap();
    let url = format!(
        "host={} port={} user={CAREFUL_USER} dbname=postgres",
        server.directory().display(),
        server.port()
    );
    let store =
        open(&PostgresConfig { password_file: Some(file.path().into()), ..config(&url) }).await;
    let key = tag("v1");

    server.query(&format!("ALTER ROLE {CAREFUL_USER} PASSWORD 'new'"));
    for read in join_all((0..8).map(|_| store.get(&key))).await {
        read.expect("the open connection still works");
    }
    disconnect(&server, CAREFUL_USER).await;
    let refused = error_chain(&store.get(&key).await.unwrap_err());
    assert!(refused.contains("password authentication failed"), "{refused}");
    fs::write(&file, "new").unwrap();
    store.get(&key).await.unwrap();

    // A file that is being replaced does not lock the process out.
    fs::write(&file, "").unwrap();
    disconnect(&server, CAREFUL_USER).await;
    store.get(&key).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn certificates_are_read_for_each_connection_and_may_have_only_a_common_name() {
    let mut server = Postgres::start().await;
    server.query("CREATE ROLE certified LOGIN; GRANT CREATE ON DATABASE postgres TO certified");
    let directory = server.directory().to_owned();
    let issue = |server_name: &str| {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        fs::write(directory.join("ca.pem"), ca.pem()).unwrap();
        for (file, name) in [("server", server_name), ("client", "certified")] {
            let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
            params.distinguished_name.push(DnType::CommonName, name);
            let certificate = params.signed_by(&key, &ca).unwrap();
            fs::write(directory.join(format!("{file}.pem")), certificate.pem()).unwrap();
            fs::write(directory.join(format!("{file}.key")), key.serialize_pem()).unwrap();
        }
    };
    let (port, at) = (server.port(), directory.display());
    let files = format!("sslrootcert={at}/ca.pem&sslcert={at}/client.pem&sslkey={at}/client.key");
    let url =
        format!("postgresql://certified@127.0.0.1:{port}/postgres?sslmode=verify-full&{files}");
    issue("127.0.0.1");
    server.restart().await;
    let store = open(&config(&url)).await;

    issue("127.0.0.1");
    server.restart().await;
    store.get(&tag("v1")).await.unwrap();

    issue("elsewhere.example");
    server.restart().await;
    let refused = error_chain(&store.get(&tag("v1")).await.unwrap_err());
    assert!(refused.contains("not valid for name"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn the_options_of_a_url_take_effect() {
    let server = server().await;
    let check = async |query: &str| {
        let url = format!("{}?{query}", server.url("postgres"));
        PostgresMetadata::check(&config(&url), patient()).await.map_err(|error| error_chain(&error))
    };
    let unknown = check("sslrootcert=system").await.unwrap_err();
    assert!(unknown.contains("certificate"), "{unknown}");
    let invalid = check("options=-c%20work_mem%3Dplenty").await.unwrap_err();
    assert!(invalid.contains("work_mem"), "{invalid}");
    check("keepalives_idle=5&keepalives_interval=2&keepalives_count=3").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn only_neon_is_safe_without_fsync() {
    let mut server = Postgres::start().await;
    server.query("ALTER SYSTEM SET fsync = off");
    server.restart().await;
    let config = config(&server.url("postgres"));
    let risk = PostgresMetadata::check(&config, patient()).await.unwrap();
    assert!(risk.is_some_and(|risk| risk.contains("fsync")), "{risk:?}");
    server.query("ALTER DATABASE postgres SET neon.tenant_id = '9ef87a5bf0d92544f6fafeeb3239695c'");
    assert_eq!(PostgresMetadata::check(&config, patient()).await.unwrap(), None);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn a_refused_login_is_no_outage() {
    let server = server().await;
    let bouncer = PgBouncer::start(server).await;
    let (port, closed) = (server.port(), zot_services::port::free());
    for url in [
        bouncer.url("postgres").replace("//zot@", "//stranger@"),
        bouncer.url("absent"),
        format!("postgresql://{CAREFUL_USER}@127.0.0.1:{closed},127.0.0.1:{port}/postgres"),
    ] {
        let config = PostgresConfig { password: Some(Secret::new("wrong")), ..config(&url) };
        let refused = PostgresMetadata::check(&config, patient()).await.unwrap_err();
        assert!(matches!(refused, Error::Remote { .. }), "{url}: {}", error_chain(&refused));
    }
}
