//! Registries whose passwords come from a cloud or a token service.

use std::{env, fs, path::Path};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use rcgen::KeyPair;
use serde_json::{Value, json};
use tokio::process::Command;
use zot_config::{
    Secret,
    extensions::{CredentialHelper, OAuth2CredentialHelper, SyncRegistry},
};
use zot_contract::Manifests as _;
use zot_oci::{ManifestReference, Tag};

use super::*;

const AMAZON: &str = "http://123456789012.dkr.ecr.us-east-1.amazonaws.com";
const GOOGLE: &str = "http://europe-docker.pkg.dev";

fn v1() -> ManifestReference {
    ManifestReference::Tag("v1".parse::<Tag>().unwrap())
}

fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
}

/// Responds as a registry that accepts one `Authorization` header.
fn guarded(asked: &Asked, image: &Image, accepted: &str, challenge: &str) -> Answer {
    if asked.header("authorization") == accepted {
        image.answer(asked)
    } else {
        Answer::new(401).header("www-authenticate", challenge)
    }
}

/// Pulls `app:v1` from a registry with this helper.
async fn pull(there: &str, settings: OAuth2CredentialHelper) -> Result<(), RegistryError> {
    let helper = Some(CredentialHelper::OAuth2);
    let registry = SyncRegistry {
        urls: vec![Secret::new(there)],
        on_demand: true,
        credential_helper: helper,
        oauth2: Some(settings),
        ..SyncRegistry::default()
    };
    let here = Here::before(&SyncConfig { registries: vec![registry], ..SyncConfig::default() });
    here.through.get_manifest(&cx(), &app(), &v1()).await.map(drop)
}

fn write(directory: &Path, name: &str, text: &str) -> std::path::PathBuf {
    let file = directory.join(name);
    fs::write(&file, text).unwrap();
    file
}

/// Returns the claims of a token without a check.
fn claims(token: &str) -> Value {
    let payload = token.split('.').nth(1).unwrap().trim_end_matches('=');
    serde_json::from_slice(
        &base64::engine::general_purpose::URL_SAFE_NO_PAD.decode(payload).unwrap(),
    )
    .unwrap()
}

#[tokio::test]
async fn a_token_service_gives_a_password_for_a_statement_that_is_signed_here() {
    let image = Image::new(b"a layer");
    let tokens = Scripted::start(|_| {
        Answer::new(200)
            .body(r#"{"access_token": "for-an-hour", "token_type": "Bearer", "expires_in": 3600}"#)
    })
    .await;
    let there = Scripted::start(move |asked| {
        guarded(asked, &image, &basic("ci", "for-an-hour"), "Basic realm=there")
    })
    .await;
    let directory = tempfile::tempdir().unwrap();
    let key = write(directory.path(), "key.pem", &KeyPair::generate().unwrap().serialize_pem());
    let signing =
        json!({"privateKeyFile": key, "algorithm": "ES256", "keyId": "one", "issuer": "the cache"})
            .to_string();
    let settings = OAuth2CredentialHelper {
        token_url: Secret::new(format!("{}/token", tokens.url())),
        signing_file: Some(write(directory.path(), "signing.json", &signing)),
        client_id: Some("zot".to_owned()),
        client_secret_file: Some(write(directory.path(), "secret", "hush\n")),
        scopes: vec!["pull".to_owned(), "list".to_owned()],
        username: Some("ci".to_owned()),
        ..OAuth2CredentialHelper::default()
    };
    pull(&there.url(), settings.clone()).await.unwrap();
    let asked = tokens.received_requests().remove(0);
    let fields = ["grant_type", "client_id", "client_secret", "scope"]
        .map(|name| asked.field(name).unwrap());
    assert_eq!(fields, ["client_credentials", "zot", "hush", "pull list"]);
    let claims = claims(&asked.field("client_assertion").unwrap());
    assert_eq!(
        (&claims["iss"], &claims["sub"], &claims["aud"]),
        (&json!("the cache"), &json!("zot"), &json!(settings.token_url.reveal()))
    );
    assert!(
        claims["jti"].as_str().unwrap().len() > 16
            && claims["exp"].as_u64().unwrap() > claims["iat"].as_u64().unwrap()
    );

    let given = OAuth2CredentialHelper {
        signing_file: None,
        assertion_file: Some(write(directory.path(), "assertion", "who.we.are\n")),
        grant_type: Some("urn:ietf:params:oauth:grant-type:token-exchange".to_owned()),
        audience: Some("//pool".to_owned()),
        ..settings
    };
    pull(&there.url(), given.clone()).await.unwrap();
    let asked = tokens.received_requests().remove(1);
    let fields = ["subject_token", "subject_token_type", "requested_token_type", "audience"]
        .map(|name| asked.field(name).unwrap());
    let [jwt, access_token] =
        ["jwt", "access_token"].map(|name| format!("urn:ietf:params:oauth:token-type:{name}"));
    assert_eq!(fields, ["who.we.are", &jwt, &access_token, "//pool"]);
    fs::remove_file(given.assertion_file.as_ref().unwrap()).unwrap();
    let failed = pull(&there.url(), given).await.unwrap_err();
    assert!(
        matches!(&failed, RegistryError::Unavailable { source, .. } if zot_runtime::telemetry::chain(&**source).to_string().contains("assertion` cannot be read")),
        "{failed:?}"
    );
}

#[tokio::test]
async fn a_password_without_a_user_is_exchanged_at_the_token_service_of_the_registry() {
    let image = Image::new(b"a layer");
    let issuer =
        Scripted::start(|_| Answer::new(200).body(r#"{"access_token": "identity"}"#)).await;
    let tokens = Scripted::start(|asked| match asked.field("refresh_token").as_deref() {
        Some("identity") => Answer::new(200).body(r#"{"access_token": "for-pulls"}"#),
        _ => Answer::new(401),
    })
    .await;
    let challenge = format!(r#"Bearer realm="{}/token",service="there""#, tokens.url());
    let there =
        Scripted::start(move |asked| guarded(asked, &image, "Bearer for-pulls", &challenge)).await;
    let directory = tempfile::tempdir().unwrap();
    let assertion = write(directory.path(), "assertion", "who.we.are");
    let settings = OAuth2CredentialHelper {
        token_url: Secret::new(issuer.url()),
        assertion_file: Some(assertion),
        ..OAuth2CredentialHelper::default()
    };
    pull(&there.url(), settings).await.unwrap();
    let asked = tokens.received_requests().remove(0);
    let fields = ["grant_type", "service", "scope"].map(|name| asked.field(name).unwrap());
    assert_eq!(fields, ["refresh_token", "there", "repository:app:pull"]);
}

/// The clouds find their credentials in the environment, so the client is a process of its own. A
/// proxy stands for their hosts.
#[tokio::test]
async fn the_clouds_give_passwords_for_their_registries() {
    if env::var_os("TEST_CLOUDS").is_some() {
        return pull_from_the_clouds().await;
    }
    let image = Image::new(b"a layer");
    let proxy = Scripted::start(move |asked| match asked.header("host") {
        host if AMAZON.ends_with(host) => guarded(asked, &image, &basic("AWS", "for-12-hours"), "Basic realm=aws"),
        host if GOOGLE.ends_with(host) => guarded(asked, &image, &basic("oauth2accesstoken", "ya29.token"), "Basic realm=google"),
        _ if asked.header("x-amz-target") == "AmazonEC2ContainerRegistry_V20150921.GetAuthorizationToken" => {
            assert!(asked.header("authorization").contains("/us-east-1/ecr/aws4_request"), "{:?}", asked.headers);
            let data = json!({"authorizationToken": STANDARD.encode("AWS:for-12-hours"), "expiresAt": 4e9, "proxyEndpoint": AMAZON});
            Answer::new(200).body(json!({"authorizationData": [data]}).to_string())
        }
        _ if asked.path == "/google" && claims(&asked.field("assertion").unwrap())["iss"] == "cache@project" => Answer::new(200)
            .header("content-type", "application/json")
            .body(r#"{"access_token": "ya29.token", "expires_in": 3599, "token_type": "Bearer"}"#),
        _ => Answer::new(502),
    })
    .await;
    let (directory, url) =
        (tempfile::tempdir().unwrap(), format!("http://localhost:{}", proxy.port));
    let key = KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap().serialize_pem();
    let account = json!({"type": "service_account", "client_email": "cache@project", "private_key": key, "token_uri": format!("{url}/google")});
    let account = write(directory.path(), "account.json", &account.to_string());
    let mut client = Command::new(env::current_exe().unwrap());
    client.args([
        "--exact",
        "--nocapture",
        "tests::issued_passwords::the_clouds_give_passwords_for_their_registries",
    ]);
    for name in ["NO_PROXY", "no_proxy", "ALL_PROXY", "all_proxy", "http_proxy"] {
        client.env_remove(name);
    }
    client
        .env("HTTP_PROXY", &url)
        .env("AWS_ENDPOINT_URL_ECR", &url)
        .env("AWS_ACCESS_KEY_ID", "AKIATEST")
        .env("AWS_SECRET_ACCESS_KEY", "secret");
    let pulled = client
        .env("GOOGLE_APPLICATION_CREDENTIALS", account)
        .env("TEST_CLOUDS", "1")
        .output()
        .await
        .unwrap();
    assert!(
        pulled.status.success(),
        "{}{}",
        String::from_utf8_lossy(&pulled.stdout),
        String::from_utf8_lossy(&pulled.stderr)
    );
    let pulls =
        proxy.requests().iter().filter(|request| request.ends_with("/manifests/v1")).count();
    assert_eq!(pulls, 4, "each registry refused the first request");
}

/// Runs in the process whose environment has the proxy and the credentials.
async fn pull_from_the_clouds() {
    for (url, helper) in [(AMAZON, CredentialHelper::Ecr), (GOOGLE, CredentialHelper::Gcp)] {
        let registry = SyncRegistry {
            urls: vec![Secret::new(url)],
            on_demand: true,
            credential_helper: Some(helper),
            ..SyncRegistry::default()
        };
        let here =
            Here::before(&SyncConfig { registries: vec![registry], ..SyncConfig::default() });
        here.through.get_manifest(&cx(), &app(), &v1()).await.unwrap();
    }
}
