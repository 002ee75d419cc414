//! zot's search, management and user preference extensions.

use std::{sync::Arc, time::Duration};

use axum::body::Body;
use futures::{StreamExt as _, stream};
use serde_json::json;
use zot_auth::accounts::UserRecordStore;
use zot_contract::{CallContext, MemoryRegistry, Registry};
use zot_search::{ImageSearch, SearchedRegistry};
use zot_trust::{SignatureVerifier, SigningTool};

use super::access::{access, known, password};
use crate::{
    http::{GatewayOptions, GatewayServices, PageSettings, SearchExtension, management},
    sandbox::{GatewaySandbox, SandboxResponse, SandboxSettings, opened},
    signature_verifier::ImageSignatureVerifier,
};

const SEARCH: &str = "/v2/_zot/ext/search";

/// A sandbox with the image `app:v1`, whose users have the password `secret`.
async fn sandbox() -> GatewaySandbox {
    let registry: Arc<dyn Registry> = Arc::new(MemoryRegistry::default());
    GatewaySandbox::over(Shared(Arc::clone(&registry))).await.push_image("app", "v1").await;
    let finder = Some(finder(&registry));
    let options = GatewayOptions {
        management: management(&zot_config::http::HttpConfig::default()),
        ..GatewayOptions::default()
    };
    GatewaySandbox::with(SandboxSettings {
        registry,
        finder,
        access: known(),
        options,
        ..SandboxSettings::default()
    })
    .await
}

/// Searches in a registry.
fn finder(registry: &Arc<dyn Registry>) -> SearchExtension {
    let search = ImageSearch::new(SearchedRegistry {
        registry: Arc::clone(registry),
        context: Box::new(|_| CallContext::internal()),
        trust: SignatureVerifier::new(Vec::new()),
        are_scanned: false,
    });
    tokio::spawn(Arc::clone(&search).follow(stream::pending().boxed()));
    SearchExtension { search, accounts: UserRecordStore::new(Arc::clone(registry)) }
}

/// Lets a second server use the same registry.
#[derive(Debug)]
struct Shared(Arc<dyn Registry>);

impl zot_contract::RegistryGate for Shared {
    fn admit(
        &self,
        _: &CallContext,
        _: zot_contract::RegistryCall<'_>,
    ) -> zot_contract::Result<&dyn Registry> {
        Ok(&*self.0)
    }
}

async fn send_request(
    sandbox: &GatewaySandbox,
    method: &str,
    path: &str,
    body: &str,
) -> SandboxResponse {
    let request = sandbox.request(method, path).header("authorization", password("alice"));
    sandbox.send(request.body(Body::from(body.to_owned())).unwrap()).await
}

#[tokio::test]
async fn a_query_comes_in_the_url_or_as_json() {
    let sandbox = sandbox().await;
    let found = json!({ "data": { "ImageList": { "Results": [{ "Tag": "v1" }] } } });
    let query = "query=%7BImageList(repo:%22app%22)%0A%7BResults+%7BTag%7D%7D%7D";
    assert_eq!(send_request(&sandbox, "GET", &format!("{SEARCH}?{query}"), "").await.json(), found);
    let query = json!({ "query": "query q($name: String!) {ImageList(repo: $name) {Results {Tag}}}", "variables": { "name": "app" } });
    let reply = send_request(&sandbox, "POST", SEARCH, &query.to_string()).await;
    assert_eq!(
        (reply.status, reply.header("content-type"), reply.json()),
        (200, "application/json", found)
    );
    assert_eq!(send_request(&sandbox, "POST", SEARCH, "{").await.status, 400);
    assert_eq!(send_request(&sandbox, "GET", &format!("{SEARCH}?query=%7B"), "").await.status, 422);
    assert_eq!(sandbox.get(SEARCH).await.status, 401, "the registry wants a login");
}

#[tokio::test]
async fn stars_and_bookmarks_are_toggled() {
    let sandbox = sandbox().await;
    let toggle = async |query: &str| {
        send_request(&sandbox, "PUT", &format!("/v2/_zot/ext/userprefs?{query}"), "").await.status
    };
    let stars = async || {
        let query = "query=%7BStarredRepos%7BResults%7BName%20StarCount%7D%7D%7D";
        send_request(&sandbox, "GET", &format!("{SEARCH}?{query}"), "").await.json()["data"]["StarredRepos"]
            ["Results"]
            .clone()
    };
    assert_eq!(stars().await, json!([]));
    assert_eq!(toggle("action=toggleStar&repo=app").await, 200);
    assert_eq!(stars().await, json!([{ "Name": "app", "StarCount": 1 }]));
    assert_eq!(toggle("action=toggleStar&repo=app").await, 200);
    assert_eq!(stars().await, json!([]));
    assert_eq!(toggle("action=toggleBookmark&repo=nothing").await, 200);
    for (query, status) in [
        ("action=toggleStar&repo=nothing", 404),
        ("action=toggleStar", 400),
        ("repo=app", 400),
        ("action=x&repo=app", 400),
    ] {
        assert_eq!(toggle(query).await, status, "{query}");
    }
}

#[tokio::test]
async fn only_those_who_may_pull_an_image_see_its_page() {
    let registry: Arc<dyn Registry> = Arc::new(MemoryRegistry::default());
    let pushing = GatewaySandbox::over(Shared(Arc::clone(&registry))).await;
    for tag in ["v1", "internal"] {
        pushing.push_image("app", tag).await;
    }
    let condition = json!({ "expression": "req.tag != 'internal'", "message": "`internal` is not for everyone" });
    let policy = json!({ "users": ["alice"], "actions": ["read"], "conditions": [condition] });
    let access = access(&json!({ "repositories": { "app": { "policies": [policy] } } }));
    let options =
        GatewayOptions { pages: Some(PageSettings::default()), ..GatewayOptions::default() };
    let finder = Some(finder(&registry));
    let sandbox = GatewaySandbox::with(SandboxSettings {
        registry,
        finder,
        access,
        options,
        ..SandboxSettings::default()
    })
    .await;
    for (page, status) in
        [("", 200), ("/tag/v1", 200), ("/tag/internal", 404), ("/tag/v1?with=internal", 404)]
    {
        let path = format!("/image/app{page}");
        assert_eq!(send_request(&sandbox, "GET", &path, "").await.status, status, "{path}");
    }
}

#[tokio::test]
async fn clients_learn_what_there_is() {
    let sandbox = sandbox().await;
    let discovered = send_request(&sandbox, "GET", "/v2/_oci/ext/discover", "").await.json();
    assert_eq!(discovered["extensions"][0]["name"], "_zot");
    assert_eq!(
        discovered["extensions"][0]["endpoints"],
        json!([SEARCH, "/v2/_zot/ext/userprefs", "/v2/_zot/ext/mgmt"])
    );
    let management = sandbox.get("/v2/_zot/ext/mgmt").await;
    assert_eq!(
        (management.status, &management.json()["http"]),
        (200, &json!({ "auth": {} })),
        "anyone may see it"
    );
    let without = GatewaySandbox::start().await;
    for path in [SEARCH, "/v2/_zot/ext/mgmt", "/v2/_zot/ext/userprefs"] {
        assert_eq!(without.get(path).await.status, 404, "{path}");
    }
}

#[tokio::test]
async fn a_page_of_another_site_adds_no_trusted_key() {
    let registry: Arc<dyn Registry> = Arc::new(MemoryRegistry::default());
    let signatures = ImageSignatureVerifier {
        trust: Arc::new(SignatureVerifier::new(vec![SigningTool::Cosign])),
        accounts: UserRecordStore::new(Arc::clone(&registry)),
    };
    let sandbox = GatewaySandbox::with(SandboxSettings {
        registry,
        signatures: Some(signatures),
        access: known(),
        ..SandboxSettings::default()
    })
    .await;
    let elsewhere = ("origin", "https://evil.example");
    for (headers, status) in [
        (vec![], 400),
        (vec![elsewhere], 403),
        (vec![elsewhere, ("x-zot-api-client", "zot-ui")], 400),
    ] {
        let request = sandbox
            .request("POST", "/v2/_zot/ext/cosign")
            .header("authorization", password("alice"));
        let request =
            headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let reply = sandbox.send(request.body(Body::from("no key")).unwrap()).await;
        assert_eq!(reply.status, status, "{headers:?}");
    }
}

#[tokio::test]
async fn early_requests_for_extensions_wait_for_the_process() {
    let setup = SandboxSettings::default();
    let options = GatewayOptions { early_requests_wait: Duration::from_secs(600), ..setup.options };
    let sandbox = GatewaySandbox::starting(options, setup.logs, &setup.server).await;
    let (finder, accounts) =
        (finder(&setup.registry), UserRecordStore::new(Arc::clone(&setup.registry)));
    let signatures = ImageSignatureVerifier {
        trust: Arc::new(SignatureVerifier::new(vec![SigningTool::Cosign])),
        accounts,
    };
    let open = async {
        assert_eq!(
            (sandbox.get("/livez").await.status, sandbox.get("/readyz").await.status),
            (200, 503)
        );
        sandbox.gateway.open(GatewayServices {
            finder: Some(finder),
            signatures: Some(signatures),
            ..opened(setup.registry, known())
        });
    };
    let (search, keys, ()) =
        tokio::join!(sandbox.get(SEARCH), sandbox.get("/v2/_zot/ext/cosign"), open);
    assert_eq!((search.status, keys.status), (401, 401), "both are there and want a login");
    let discovered = send_request(&sandbox, "GET", "/v2/_oci/ext/discover", "").await.json();
    assert_eq!(
        discovered["extensions"][0]["endpoints"].as_array().unwrap()[..2],
        [json!("/v2/_zot/ext/cosign"), json!(SEARCH)]
    );
}

#[test]
fn login_methods_are_listed_without_sensitive_settings() {
    let config = json!({ "storage": { "rootDirectory": "/r" }, "http": { "auth": {
        "htpasswd": { "path": "/secret" },
        "bearer": { "realm": "https://a.example/token", "service": "zot", "cert": "/secret" },
        "openid": { "providers": { "oidc": { "name": "Us", "clientid": "secret", "issuer": "https://b.example", "scopes": ["openid"] }, "github": { "clientid": "secret", "scopes": ["user"] } } },
    } } });
    let config = zot_config::Config::parse("c.json".as_ref(), &config.to_string()).unwrap().config;
    let told: serde_json::Value = serde_json::from_str(&management(&config.http)).unwrap();
    let expected = json!({
        "htpasswd": {},
        "bearer": { "realm": "https://a.example/token", "service": "zot" },
        "openid": { "providers": { "oidc": { "name": "Us" }, "github": {} } },
        "apikey": true,
    });
    assert_eq!(told["http"]["auth"], expected);
    assert_eq!(told["distSpecVersion"], "1.1.1");
}
