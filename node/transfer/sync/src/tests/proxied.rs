//! Registries and token services that only a proxy reaches. Proxies come from the environment, so
//! the client is a process of its own.

use std::env;

use tokio::process::Command;
use zot_config::{Secret, extensions::SyncRegistry};
use zot_contract::Manifests as _;
use zot_oci::{ManifestReference, Tag};

use super::*;

/// Set for the separate process that has a proxy in its environment.
const PROXIED: &str = "SYNC_TEST_PROXIED";
/// Two names that no DNS knows.
const REGISTRY: &str = "http://registry.test";
const CHALLENGE: &str = r#"Bearer realm="http://tokens.test/token",service="registry""#;

fn v1() -> ManifestReference {
    ManifestReference::Tag("v1".parse::<Tag>().unwrap())
}

#[tokio::test]
async fn registries_and_token_services_are_reached_by_a_proxy_with_a_name_inside() {
    if env::var_os(PROXIED).is_some() {
        return pull_through_the_proxy().await;
    }
    let image = Image::new(b"a layer");
    let proxy =
        Scripted::start(move |asked| match (asked.header("host"), asked.header("authorization")) {
            ("tokens.test", _) => Answer::new(200).body(r#"{"token": "for-pulls"}"#),
            ("registry.test", "Bearer for-pulls") => image.answer(asked),
            ("registry.test", _) => Answer::new(401).header("www-authenticate", CHALLENGE),
            _ => Answer::new(502),
        })
        .await;
    let mut client = Command::new(env::current_exe().unwrap());
    client.args([
        "--exact",
        "--nocapture",
        "tests::proxied::registries_and_token_services_are_reached_by_a_proxy_with_a_name_inside",
    ]);
    for name in ["NO_PROXY", "no_proxy", "ALL_PROXY", "all_proxy", "http_proxy"] {
        client.env_remove(name);
    }
    let pulled = client
        .env(PROXIED, "1")
        .env("HTTP_PROXY", format!("http://localhost:{}", proxy.port))
        .output()
        .await
        .unwrap();
    assert!(
        pulled.status.success(),
        "{}{}",
        String::from_utf8_lossy(&pulled.stdout),
        String::from_utf8_lossy(&pulled.stderr)
    );
    assert!(proxy.received_requests().iter().any(|asked| asked.header("host") == "tokens.test"));
}

async fn pull_through_the_proxy() {
    let registry = SyncRegistry {
        urls: vec![Secret::new(REGISTRY)],
        on_demand: true,
        ..SyncRegistry::default()
    };
    let here = Here::before(&SyncConfig { registries: vec![registry], ..SyncConfig::default() });
    here.through.get_manifest(&cx(), &app(), &v1()).await.unwrap();
}
