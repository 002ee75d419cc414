//! Tables that are created, found, refused and emptied.

use std::{
    io::{BufRead as _, Write as _},
    time::Duration,
};

use tokio::{io::AsyncReadExt, net::TcpListener};
use zot_config::storage::DynamoDb as Config;
use zot_dynamodb::{DynamoCallCounts, DynamoMetadata, DynamoOperation, DynamoOptions};
use zot_oci::Digest;
use zot_ports::metadata::{MetadataStore, RowCondition, RowKey, RowRange};

use crate::{error_chain, open, options, proxy, put, server, tables, tag};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn processes_that_start_at_once_create_the_tables_together() {
    let server = server().await;
    let config = tables(&server.endpoint());
    let stores = futures::future::join_all((0..4).map(|_| open(&config))).await;
    put(&stores[0], tag("a", "v1"), RowCondition::Absent, "x").await.unwrap();
    assert!(stores[3].get(&tag("a", "v1")).await.unwrap().is_some());
    let again = open(&config).await;
    assert_eq!(
        (
            again.calls().of(DynamoOperation::DescribeTable),
            again.calls().of(DynamoOperation::UpdateItem)
        ),
        (6, 0)
    );
    again.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn all_tables_of_another_program_are_named_at_the_start() {
    let server = server().await;
    let config = tables(&server.endpoint());
    DynamoMetadata::check(&config, options()).await.unwrap();
    let names = [config.cache_table.clone().unwrap(), config.version_table.clone().unwrap()];
    let keys = r#""KeySchema": [{"AttributeName": "Digest", "KeyType": "HASH"}]"#;
    let attributes =
        r#""AttributeDefinitions": [{"AttributeName": "Digest", "AttributeType": "S"}]"#;
    for name in &names {
        let table = format!(
            r#"{{"TableName": "{name}", {keys}, {attributes}, "BillingMode": "PAY_PER_REQUEST"}}"#
        );
        proxy::send(&server.endpoint(), "CreateTable", &table).await;
    }
    for refused in [
        DynamoMetadata::check(&config, options()).await,
        DynamoMetadata::open(&config, options()).await.map(drop),
    ] {
        let error = error_chain(&refused.unwrap_err());
        assert!(
            names
                .iter()
                .all(|name| error.contains(&format!("`{name}` has the keys Digest (S, HASH)"))),
            "{error}"
        );
        assert!(error.contains("choose other names in `cacheDriver`"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn whoever_may_not_look_at_tables_may_still_use_them() {
    let server = server().await;
    let denied = vec![proxy::Fault::Refuse(400, "AccessDeniedException"); 100];
    let proxy = proxy::Proxy::start(&server.endpoint(), "DescribeTable", denied).await;
    let config = tables(&proxy.endpoint());
    let store = open(&config).await;
    put(&store, tag("a", "v1"), RowCondition::Absent, "x").await.unwrap();
    let again = open(&config).await;
    assert!(again.get(&tag("a", "v1")).await.unwrap().is_some());
    assert_eq!(
        (
            store.calls().of(DynamoOperation::CreateTable),
            again.calls().of(DynamoOperation::CreateTable)
        ),
        (6, 0)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_table_names_are_reported_before_any_table_is_created() {
    let config =
        Config { version_table: None, repository_table: None, ..tables("http://127.0.0.1:1") };
    let error = error_chain(&DynamoMetadata::open(&config, options()).await.unwrap_err());
    assert!(error.ends_with("names no table for: repoMetaTablename, versionTablename"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn other_names_than_before_are_refused() {
    let server = server().await;
    let config = tables(&server.endpoint());
    open(&config).await;
    let renamed =
        Config { repository_blobs_table: config.repository_table.clone(), ..config.clone() };
    let error = error_chain(&DynamoMetadata::open(&renamed, options()).await.unwrap_err());
    assert!(
        error.contains("its rows are in other tables: ") && error.contains("`versionTablename`"),
        "{error}"
    );
    open(&config).await.erase(&|_, _| {}).await.unwrap();
    open(&renamed).await;
}

/// Set for the test that must not find credentials in its environment.
const ALONE: &str = "DYNAMODB_TEST_ALONE";

#[test]
fn a_start_without_region_or_credentials_says_what_is_missing() {
    if std::env::var_os(ALONE).is_none() {
        let mut alone = std::process::Command::new(std::env::current_exe().unwrap());
        alone.args([
            "--exact",
            "tables::a_start_without_region_or_credentials_says_what_is_missing",
            "--nocapture",
        ]);
        let ended = alone
            .env_clear()
            .env(ALONE, "1")
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .output()
            .unwrap();
        assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
        return;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let open = |config, options| {
        error_chain(&runtime.block_on(DynamoMetadata::open(&config, options)).unwrap_err())
    };
    let config = tables("http://127.0.0.1:1");
    let error = open(Config { region: None, ..config.clone() }, options());
    assert_eq!(
        error,
        "connect to DynamoDB: no region: set `region` in `cacheDriver`, or AWS_REGION"
    );
    let error = open(config, DynamoOptions::default());
    assert!(error.starts_with("find AWS credentials for DynamoDB: "), "{error}");
    println!("{error}");
}

/// Set for the separate process that has a proxy in its environment.
const PROXIED: &str = "DYNAMODB_TEST_PROXIED";

/// Refuses a request in place of DynamoDB. Returns its first line.
fn refuse(client: std::net::TcpStream) -> std::io::Result<String> {
    let mut client = std::io::BufReader::new(client);
    let (mut line, mut rest) = (String::new(), String::new());
    client.read_line(&mut line)?;
    while !rest.ends_with("\r\n\r\n") {
        client.read_line(&mut rest)?;
    }
    let body = r#"{"__type": "AccessDeniedException", "message": "the proxy says no"}"#;
    let head = format!(
        "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    client.get_mut().write_all((head + body).as_bytes())?;
    client.get_mut().shutdown(std::net::Shutdown::Write)?;
    // If a connection is closed before everything was read, it is reset and the response is lost.
    std::io::copy(&mut client, &mut std::io::sink())?;
    Ok(line)
}

#[test]
fn the_proxy_of_the_environment_is_used() {
    if std::env::var_os(PROXIED).is_some() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let error = error_chain(
            &runtime
                .block_on(DynamoMetadata::open(&tables("http://dynamodb.example.test"), options()))
                .unwrap_err(),
        );
        assert!(error.contains("the proxy says no"), "{error}");
        return;
    }
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let proxy = format!("http://{}", listener.local_addr().unwrap());
    let (heard, lines) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let heard = heard.clone();
            // The test may have ended.
            std::thread::spawn(move || heard.send(refuse(client)).ok());
        }
    });
    let mut alone = std::process::Command::new(std::env::current_exe().unwrap());
    alone
        .args(["--exact", "tables::the_proxy_of_the_environment_is_used"])
        .env(PROXIED, "1")
        .env("HTTP_PROXY", proxy);
    let ended = alone.env_remove("NO_PROXY").env_remove("no_proxy").output().unwrap();
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stdout));
    assert_eq!(lines.recv().unwrap().unwrap(), "POST http://dynamodb.example.test/ HTTP/1.1\r\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_endpoint_of_https_is_spoken_to_in_tls() {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let endpoint = format!("https://{}", listener.local_addr().unwrap());
    let heard =
        tokio::spawn(async move { listener.accept().await.unwrap().0.read_u8().await.unwrap() });
    let once = DynamoOptions { call_timeout: Duration::ZERO, ..options() };
    let error = error_chain(&DynamoMetadata::open(&tables(&endpoint), once).await.unwrap_err());
    assert!(error.starts_with("metadata is not available: DynamoDB did not respond: "), "{error}");
    // The first byte of a TLS handshake (RFC 8446, 5.1).
    assert_eq!(heard.await.unwrap(), 22);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn erasing_leaves_users_alone() {
    let server = server().await;
    let store = open(&tables(&server.endpoint())).await;
    let mut keys: Vec<RowKey> = (0..50).map(|number| tag("a", &format!("t{number}"))).collect();
    keys.extend(
        (0..50u8).map(|number| RowKey::Link("a".parse().unwrap(), Digest::sha256(&[number]))),
    );
    keys.push(RowKey::Schema);
    let user = RowKey::User("alice".parse().unwrap());
    put(&store, user.clone(), RowCondition::Absent, "x").await.unwrap();
    for key in &keys {
        put(&store, key.clone(), RowCondition::Absent, "x").await.unwrap();
    }
    // The row of the schema is removed first and does not count. The row with the names of the
    // tables does.
    assert_eq!(store.erase(&|_, _| {}).await.unwrap(), 101);
    assert!(store.get_many(&keys).await.unwrap().iter().all(Option::is_none));
    // The user records cannot be restored from anywhere else.
    assert!(store.get(&user).await.unwrap().is_some());
    assert_eq!(store.scan(&RowRange::Tags("a".parse().unwrap(), None), 10).await.unwrap(), []);
    put(&store, tag("a", "v1"), RowCondition::Absent, "x").await.unwrap();
}

/// Writes this many rows, deletes them through a proxy with these faults, and returns the calls.
async fn calls_to_erase(rows: u64, faults: Vec<proxy::Fault>) -> DynamoCallCounts {
    let server = server().await;
    let proxy = proxy::Proxy::start(&server.endpoint(), "TransactWriteItems", Vec::new()).await;
    let store = open(&tables(&proxy.endpoint())).await;
    for number in 0..rows {
        put(&store, tag("a", &format!("t{number}")), RowCondition::Absent, "x").await.unwrap();
    }
    proxy.plan(&faults);
    let (before, error_chain) = (store.calls(), std::sync::Mutex::new(Vec::new()));
    // The row with the names of the tables is deleted too.
    assert_eq!(
        store.erase(&|done, all| error_chain.lock().unwrap().push((done, all))).await.unwrap(),
        rows + 1
    );
    assert_eq!(store.scan(&RowRange::Tags("a".parse().unwrap(), None), 10).await.unwrap(), []);
    assert_eq!(error_chain.into_inner().unwrap().last().unwrap().0 as u64, rows + 1);
    store.calls().since(&before)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn rows_are_erased_a_hundred_at_a_time_also_if_an_answer_is_lost() {
    let faults = vec![
        proxy::Fault::LoseAnswer,
        proxy::Fault::Refuse(400, "ProvisionedThroughputExceededException"),
    ];
    let calls = calls_to_erase(120, faults).await;
    // Two transactions for the tags and one for the names of the tables. Two attempts fail. The row
    // of the schema goes first, alone.
    assert_eq!(
        (calls.of(DynamoOperation::TransactWriteItems), calls.of(DynamoOperation::DeleteItem)),
        (5, 1)
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn rows_that_dynamodb_does_not_delete_together_are_erased_one_by_one() {
    let faults = vec![proxy::Fault::Refuse(400, "ValidationException"); 2];
    let calls = calls_to_erase(60, faults).await;
    // All rows, and that of the schema.
    assert_eq!(calls.of(DynamoOperation::DeleteItem), 62);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs DynamoDB"]
async fn erasing_waits_while_dynamodb_throttles() {
    let server = server().await;
    let throttled = vec![proxy::Fault::Refuse(400, "ThrottlingException"); 20];
    let proxy = proxy::Proxy::start(&server.endpoint(), "DeleteItem", throttled).await;
    // No call is retried, as if the retries of all calls were used up.
    let options = DynamoOptions { call_timeout: Duration::ZERO, ..options() };
    let store = DynamoMetadata::open(&tables(&proxy.endpoint()), options).await.unwrap();
    put(&store, tag("a", "v1"), RowCondition::Absent, "x").await.unwrap();
    store.erase(&|_, _| {}).await.unwrap();
    assert!(store.get(&tag("a", "v1")).await.unwrap().is_none());
}
