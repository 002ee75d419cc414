//! dockerd's login for Docker Hub, which it sends to its mirrors too.

use std::time::{Duration, Instant};

use serde_json::json;
use zot_services::{
    Ldap,
    ldap::{PEOPLE, SERVICE, SERVICE_PASSWORD},
};
use zot_tests::{
    Image, PASSWORDS, Sandbox, in_each_shape,
    shapes::{Settings, Shape},
};

const DOCKER: &str = "docker/28.2.2 go/go1.24";

async fn treats_docker_as_anonymous(shape: Shape) {
    let push = json!(["read", "create"]);
    let rules = json!({"metrics": {"users": ["alice"]}, "repositories": {
        "open": {"anonymousPolicy": push, "defaultPolicy": push},
        "**": {"defaultPolicy": push},
    }});
    let settings = Settings::default()
        .set("/http/externalUrl", "http://registry.test")
        .set("/http/auth", json!({"htpasswd": {"path": PASSWORDS}, "failDelay": 1}))
        .set("/http/accessControl", rules)
        .set("/extensions/metrics", json!({"enable": true}));
    let registry = shape.start(settings).await;
    let client = registry.client();
    client.push_image("open", "v1", &Image::small(1)).await;
    let get = |path: &str, password: &str| {
        client.get(path).header("user-agent", DOCKER).basic("alice", password).into_future()
    };
    let manifest = "/v2/open/manifests/v1";
    for (path, password) in
        [(manifest, "one"), ("/zot/auth/token?scope=repository:open:pull", "two")]
    {
        let begun = Instant::now();
        get(path, password).await.expect(200);
        assert!(begun.elapsed() >= Duration::from_secs(1), "`failDelay` holds at {path}");
    }
    let refused = [
        "/v2/",
        "/v2/private/manifests/v1",
        "/zot/auth/token",
        "/zot/auth/token?scope=repository:private:pull",
        "/zot/auth/token?scope=repository:open:pull,push",
    ];
    let other_client = client.get(manifest).basic("alice", "one").into_future();
    let refusals = futures::future::join_all(refused.map(|path| get(path, "one")));
    let (other_client, refusals) = tokio::join!(other_client, refusals);
    for refusal in refusals.into_iter().chain([other_client]) {
        refusal.expect(401);
    }
    let mut counted = 0;
    for gateway in registry.gateways() {
        let metrics = gateway.get("/metrics").basic("alice", "secret").await.expect(200).text();
        let count =
            metrics.lines().find_map(|it| it.strip_prefix("zot_http_foreign_logins_total "));
        counted += count.map_or(0, |count| count.parse::<u32>().unwrap());
    }
    assert_eq!(counted, 2);
}

in_each_shape!(docker_gets_what_anonymous_clients_get_and_nothing_else, treats_docker_as_anonymous);

#[tokio::test]
#[ignore = "needs OpenLDAP"]
async fn a_docker_hub_token_never_reaches_the_directory() {
    let mut directory = Ldap::start().await;
    let ldap = json!({
        "address": "127.0.0.1", "port": directory.tls_port(), "caCert": directory.authority(),
        "baseDN": PEOPLE, "userAttribute": "uid", "bindDN": SERVICE, "bindPassword": SERVICE_PASSWORD,
    });
    let rules =
        json!({"repositories": {"**": {"anonymousPolicy": ["read"], "defaultPolicy": ["read"]}}});
    let builder = Sandbox::builder().set("/http/auth/ldap", ldap).set("/http/accessControl", rules);
    let registry = builder.start().await;
    directory.kill();
    let client = registry.client();
    client.get("/v2/").basic("alice", "a password").await.expect(503);
    client.get("/v2/").basic("alice", "dckr_pat_secret").await.expect(401);
    let pull = client.get_manifest("app", "v1").header("user-agent", DOCKER);
    pull.basic("alice", "a password").await.expect(404);
}
