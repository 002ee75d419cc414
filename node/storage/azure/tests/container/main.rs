//! Tests of containers with Azurite: the suite of all services, and what only Azure does.

#![cfg(test)]

use std::{
    env,
    io::{Read as _, Write as _},
    net::TcpListener,
    process::Command,
    thread,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use serde_json::json;
use tokio::sync::OnceCell;
use zot_azure::AzureDriver;
use zot_bucket::{
    BucketBlobs, BucketLimits,
    testing::{bucket_suite, content, key, patient},
};
use zot_config::{
    Secret,
    storage::{AzureConfig, AzureCredentials},
};
use zot_ports::{BlobAddress, blobs::BlobStore, layouts::LayoutStore as _};
use zot_services::{
    Azurite,
    azurite::{ACCOUNT, ACCOUNT_KEY},
    needs,
};

/// The container of all tests.
const CONTAINER: &str = "registry";

/// The emulator that the tests share. Each test has its own root directory.
static SERVER: OnceCell<Azurite> = OnceCell::const_new();

async fn started() -> &'static Azurite {
    let start = async || {
        let server = Azurite::start().await;
        server.create_container(CONTAINER);
        server
    };
    SERVER.get_or_init(start).await
}

fn config(server: &Azurite, root: &str) -> AzureConfig {
    AzureConfig {
        root_directory: root.to_owned(),
        account_name: ACCOUNT.to_owned(),
        account_key: Some(Secret::new(ACCOUNT_KEY)),
        container: CONTAINER.to_owned(),
        service_url: Some(server.endpoint()),
        ..AzureConfig::default()
    }
}

async fn open(config: &AzureConfig) -> BucketBlobs {
    AzureDriver::new(config).open_blobs(patient()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Azurite"]
async fn a_container_keeps_the_rules_of_all_services() {
    let server = started().await;
    let bucket = async |root: &str| open(&config(server, root)).await;
    bucket_suite(&bucket).await;
    zot_rebuild_tests::rebuild_suite(&bucket).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Azurite"]
async fn what_cannot_be_used_is_named_with_the_reason() {
    let server = started().await;
    let good = config(server, "refused");
    let refused = async |config: AzureConfig| {
        let limits = BucketLimits { attempts_max: 1, ..patient() };
        AzureDriver::new(&config).open_blobs(limits).await.unwrap_err()
    };
    let missing = refused(AzureConfig { container: "nowhere".into(), ..good.clone() }).await;
    assert_eq!(missing.wrong_key, Some("container"));
    assert!(missing.to_string().starts_with("container `nowhere` does not exist at http://"));
    let wrong = Some(Secret::new("d3Jvbmc="));
    let denied = refused(AzureConfig { account_key: wrong, ..good.clone() }).await;
    assert!(denied.to_string().contains("is denied") && !denied.is_temporary, "{denied}");
    let no_key = refused(AzureConfig { account_key: Some(Secret::new("?")), ..good.clone() }).await;
    assert_eq!(no_key.wrong_key, Some("accountkey"));
    let closed = format!("http://127.0.0.1:{}/x", zot_services::port::free());
    assert!(refused(AzureConfig { service_url: Some(closed), ..good }).await.is_temporary);
}

/// Azurite knows no such accounts, so another server responds as Azure does.
#[tokio::test(flavor = "multi_thread")]
async fn an_account_with_a_hierarchical_namespace_is_refused() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}/{ACCOUNT}", listener.local_addr().unwrap());
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut request = vec![0; 8192];
            let read = stream.read(&mut request).unwrap();
            let is_account = String::from_utf8_lossy(&request[..read]).contains("restype=account");
            let (header, body) = if is_account {
                ("x-ms-is-hns-enabled: true\r\n", "")
            } else {
                ("", "<EnumerationResults><Blobs/><NextMarker/></EnumerationResults>")
            };
            let length = body.len();
            write!(stream, "HTTP/1.1 200 OK\r\n{header}content-length: {length}\r\nconnection: close\r\n\r\n{body}").unwrap();
        }
    });
    let config = AzureConfig {
        account_name: ACCOUNT.to_owned(),
        account_key: Some(Secret::new(ACCOUNT_KEY)),
        container: CONTAINER.to_owned(),
        service_url: Some(endpoint),
        ..AzureConfig::default()
    };
    let refused = AzureDriver::new(&config).open_blobs(patient()).await.unwrap_err();
    assert_eq!(refused.wrong_key, Some("accountname"));
    assert!(refused.to_string().contains("hierarchical namespace"), "{refused}");
}

/// zot writes append blobs, which a block blob cannot replace.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Azurite"]
async fn an_index_that_zot_wrote_is_replaced() {
    let server = started().await;
    server.create_append_blob(&format!("/{CONTAINER}/zot/app/index.json"));
    let layouts = open(&config(server, "/zot")).await.layouts();
    let app = "app".parse().unwrap();
    assert_eq!(layouts.index(&app).await.unwrap().unwrap(), "");
    layouts.write_index(&app, "{}".into()).await.unwrap();
    assert_eq!(layouts.index(&app).await.unwrap().unwrap(), "{}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Azurite and curl"]
async fn a_link_needs_no_credentials() {
    let server = started().await;
    let store = open(&config(server, "r")).await;
    expect_link(&store, &[]).await;
}

/// Fetches a blob by its presigned URL.
async fn expect_link(store: &BucketBlobs, options: &[&str]) {
    let bytes = content(1000);
    let at = BlobAddress::from(key(&bytes));
    store.put(&at.key, bytes.clone()).await.unwrap();
    let url = store.url(&at, 1000, Duration::from_secs(60)).await.unwrap().unwrap();
    let curl = needs::program("curl");
    let fetch = |url: &str| Command::new(&curl).args(["-sSf"]).args(options).arg(url).output();
    let fetched = fetch(url.as_str()).unwrap();
    assert!(fetched.stdout == bytes, "{}", String::from_utf8_lossy(&fetched.stderr));
    assert!(!fetch(url.as_str().split('?').next().unwrap()).unwrap().status.success());
}

/// Set for the separate process that logs in as the machine. The value is the endpoint.
const ENDPOINT: &str = "AZURE_TEST_ENDPOINT";

async fn sign_a_link_as_the_machine(endpoint: String) {
    let config = AzureConfig {
        root_directory: "r".into(),
        account_name: ACCOUNT.to_owned(),
        container: CONTAINER.to_owned(),
        credentials: Some(AzureCredentials::default()),
        service_url: Some(endpoint),
        skip_verify: true,
        ..AzureConfig::default()
    };
    expect_link(&open(&config).await, &["-k"]).await;
}

/// Starts a service that gives this machine access tokens. Returns its URL.
fn identity_service() -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let claims = json!({
        "aud": "https://storage.azure.com", "iss": "https://sts.windows.net/tenant/", "iat": now, "nbf": now - 60, "exp": now + 3600,
        "oid": "11111111-1111-1111-1111-111111111111", "tid": "22222222-2222-2222-2222-222222222222",
    });
    let part = |text: String| BASE64_URL_SAFE_NO_PAD.encode(text);
    let header = json!({"alg": "RS256", "typ": "JWT"});
    let token = format!("{}.{}.c2ln", part(header.to_string()), part(claims.to_string()));
    let body = json!({"access_token": token, "expires_on": (now + 3600).to_string()}).to_string();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/msi", listener.local_addr().unwrap());
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut request = vec![0; 4096];
            let read = stream.read(&mut request).unwrap();
            let request = String::from_utf8_lossy(&request[..read]).to_lowercase();
            assert!(
                request.starts_with("get /msi?api-version=")
                    && request.contains("x-identity-header: secret")
            );
            let length = body.len();
            write!(
                stream,
                "HTTP/1.1 200 OK\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{body}"
            )
            .unwrap();
        }
    });
    url
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Azurite and curl"]
async fn a_machine_logs_in_with_its_identity_and_signs_links() {
    if let Ok(endpoint) = env::var(ENDPOINT) {
        return sign_a_link_as_the_machine(endpoint).await;
    }
    // Only this process can report that it is missing.
    needs::program("curl");
    let server = Azurite::start_with_tokens().await;
    server.create_container(CONTAINER);
    let mut alone = Command::new(env::current_exe().unwrap());
    alone.args(["--ignored", "--exact", "a_machine_logs_in_with_its_identity_and_signs_links"]);
    alone.env(ENDPOINT, server.endpoint());
    for name in ["AZURE_CLIENT_ID", "AZURE_TENANT_ID"] {
        alone.env_remove(name);
    }
    alone.env("IDENTITY_ENDPOINT", identity_service()).env("IDENTITY_HEADER", "secret");
    let ended = tokio::task::spawn_blocking(move || alone.output().unwrap()).await.unwrap();
    let output = String::from_utf8_lossy(&ended.stdout);
    assert!(ended.status.success() && output.contains("1 passed"), "{output}");
}
