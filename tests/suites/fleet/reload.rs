//! Upstreams, quotas, webhooks and retention change while the registry serves.

use serde_json::{Value, json};
use zot_services::{Webhook, port};
use zot_tests::{
    Client, Cluster, Image, Sandbox, content, digest_of, in_each_shape,
    shapes::{Settings, Shape},
    wait,
};

use super::{APP, pull, stored, upstream};

async fn upstreams_come_and_go_and_clients_reach_only_listed_hosts(shape: Shape) {
    let (one, listed, unlisted) =
        tokio::join!(Sandbox::start(), Sandbox::start(), Sandbox::start());
    let images = [1, 2, 3].map(Image::small);
    for (there, image) in [&one, &listed, &unlisted].into_iter().zip(&images) {
        there.client().push_image("app", "v1", image).await;
    }
    let registry = shape.start(Settings::default()).await;
    let client = registry.client();
    client.get_manifest(APP, "v1").await.expect(404);
    let configure = async |entries: Value| {
        registry
            .reconfigure(&[("/extensions/sync", json!({"registries": entries}))], &["upstreams"])
            .await;
    };

    let hosts = json!({"hosts": [listed.url()], "onDemand": true});
    configure(json!([upstream(&one.url(), json!({"pollInterval": "1h"})), hosts])).await;
    let from = |there: &Sandbox| format!("/v2/app/manifests/v1?ns={}", there.address());
    let local = |there: &Sandbox| format!("{}/app", there.address()).replace(':', "_");
    assert!(client.get(&from(&listed)).await.expect(200).body == images[1].manifest.bytes);
    stored(&registry, &local(&listed), &images[1]).await;
    client.get(&from(&unlisted)).await.expect(404);
    client.get_manifest(&local(&unlisted), "v1").await.expect(404);
    assert!(!unlisted.logs().text().contains("through:"), "the cache has sent it a request");
    wait::until("scheduled sync has begun", async || {
        client.catalog().await.iter().any(|name| name == APP)
    })
    .await;

    configure(json!([hosts])).await;
    one.client().push_image("app", "v2", &images[2]).await;
    pull(&client, APP, "v1", &images[0]).await;
    client.get_manifest(APP, "v2").await.expect(404);
    pull(&client, &local(&listed), "v1", &images[1]).await;
}
in_each_shape!(upstreams, upstreams_come_and_go_and_clients_reach_only_listed_hosts);

/// No DNS knows these hosts. The upstream is the cache's HTTP proxy, so it gets the requests for all.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wildcard_covers_one_label_and_each_host_has_its_own_repositories() {
    let (there, image) = (Sandbox::start().await, Image::small(1));
    there.client().push_image("app", "v1", &image).await;
    let sync = json!({"registries": [{"hosts": ["http://*.mirror.test"], "onDemand": true}]});
    let builder = Sandbox::builder().set("/extensions/sync", sync.clone());
    let mut cluster = Cluster::builder().sized(1, 1).set("/extensions/sync", sync).prepare();
    let variables = [("HTTP_PROXY", there.url()), ("http_proxy", there.url())];
    variables.iter().for_each(|(name, value)| cluster.node(0).set_variable(name, value));
    let builder = variables.iter().fold(builder, |all, (name, value)| all.environment(name, value));
    let (alone, ()) = tokio::join!(builder.start(), cluster.start());

    for client in [alone.client(), cluster.gateways()[0].client()] {
        let from = |host: &str| client.get(&format!("/v2/app/manifests/v1?ns={host}"));
        for host in
            ["mirror.test", "a.b.mirror.test", "eu.mirror.test:81", "eu.mirror.test.other.test"]
        {
            from(host).await.expect(404);
            client.get_manifest(&format!("{}/app", host.replace(':', "_")), "v1").await.expect(404);
        }
        assert!(from("eu.mirror.test").await.expect(200).body == image.manifest.bytes);
        pull(&client, "us.mirror.test/app", "v1", &image).await;
        wait::until("both copies are stored", async || {
            client.catalog().await == ["eu.mirror.test/app", "us.mirror.test/app"]
        })
        .await;
    }
}

/// Pushes a blob of 30,000 new bytes, and returns the status.
async fn push(client: &Client, seed: u64) -> u16 {
    let (upload, bytes) = (client.start_upload("team/app").await, content::bytes(seed, 30_000));
    client.finish_upload(&upload, &digest_of(&bytes), &bytes).await.status.as_u16()
}

async fn quotas_webhooks_and_retention_apply_and_end(shape: Shape) {
    let settings = Settings::default().set("/storage/gc", true).set("/storage/gcInterval", "1s");
    let (registry, hook) = (shape.start(settings.shared()).await, Webhook::start(port::free()));
    let client = registry.client();
    for (seed, tag) in (1..).zip(["old", "new"]) {
        client.push_image("ci/app", tag, &Image::small(seed)).await;
    }
    assert_eq!(push(&client, 0).await, 201);

    let sink = json!({"type": "http", "address": format!("http://127.0.0.1:{}/", hook.port())});
    let policy = json!({"repositories": ["ci/**"], "keepTags": [{"patterns": ["^new$"]}]});
    let quota =
        |size: &str| ("/storage/quotas", json!([{"repositories": ["team/**"], "size": size}]));
    let changes = [
        quota("10kB"),
        ("/extensions/events", json!({"enable": true, "sinks": [sink]})),
        ("/storage/retention", json!({"policies": [policy], "holdFor": "0s"})),
    ];
    registry.reconfigure(&changes, &["quotas", "event sinks", "retention"]).await;
    wait::until("retention applies", async || client.tags("ci/app").await == ["new"]).await;
    client.push_image("other", "v1", &Image::small(3)).await;
    let is_reported = |name: &str| hook.received().iter().any(|event| event.body["name"] == name);
    wait::until("the event comes", async || is_reported("other")).await;
    let mut seeds = 1..;
    wait::until("the quota applies", async || push(&client, seeds.next().unwrap()).await != 201)
        .await;

    let changes = [quota("10GB"), ("/extensions/events/enable", json!(false))];
    registry.reconfigure(&changes, &["quotas", "event sinks"]).await;
    client.push_image("unreported", "v1", &Image::small(4)).await;
    assert_eq!(push(&client, seeds.next().unwrap()).await, 201);
    assert!(!is_reported("unreported") && !registry.logs().contains("apply after a restart"));
}
in_each_shape!(shared: limits, quotas_webhooks_and_retention_apply_and_end);

#[tokio::test]
async fn an_upstream_that_cannot_be_used_leaves_the_others_as_they_were() {
    let (there, image) = (Sandbox::start().await, Image::small(1));
    there.client().push_image("app", "v1", &image).await;
    let refusal = "could not apply the new upstreams";
    let sync = json!({"registries": [upstream(&there.url(), json!({}))]});
    let cache =
        Sandbox::builder().set("/extensions/sync", sync).tolerate_errors(refusal).start().await;
    let mut config: Value =
        serde_json::from_slice(&std::fs::read(cache.config_file()).unwrap()).unwrap();
    config["extensions"]["sync"]["registries"] = json!([{"hosts": ["*.co.uk"], "onDemand": true}]);
    std::fs::write(cache.config_file(), config.to_string()).unwrap();
    wait::until("the change is refused", async || cache.logs().text().contains(refusal)).await;
    wait::until_logged("public suffix `co.uk`", || cache.logs()).await;
    pull(&cache.client(), APP, "v1", &image).await;
}

#[test]
fn verify_warns_of_a_listed_host_that_another_entry_narrows() {
    let hosts = json!({"hosts": ["http://127.0.0.1:1"], "onDemand": true});
    for (prefix, is_warned) in [("acme/**", true), ("**", false)] {
        let content = json!({"content": [{"prefix": prefix, "destination": "own"}]});
        let sync = json!({"registries": [upstream("http://127.0.0.1:1", content), hosts]});
        let cache = Sandbox::builder().set("/extensions/sync", sync).prepare();
        let verified = cache.run_with("verify", &["--offline"]);
        let said = verified.stdout + &verified.stderr;
        assert_eq!(said.contains("replaces 127.0.0.1:1 in `hosts`"), is_warned, "{said}");
    }
}
