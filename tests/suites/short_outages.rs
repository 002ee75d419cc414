//! Pulls wait for the end of a short outage, instead of failing.

use serde_json::{Value, json};
use zot_services::Postgres;
use zot_tests::{
    Client, Cluster, Image, PASSWORDS, Sandbox,
    cluster::{Builder, Endpoints, Services},
    digest_of, in_each_shape,
    sandbox::OUTAGE,
    shapes::Shape,
    wait,
};

/// A request that waits by mistake never ends.
fn settings() -> [(&'static str, Value); 2] {
    [("/http/limits/outageWait", "1h".into()), ("/extensions/metrics", json!({"enable": true}))]
}

async fn until_pulls_wait(client: &Client, count: u64) {
    wait::until("the pulls wait", async || {
        let metrics = client.get("/metrics").basic("alice", "secret").await.expect(200).text();
        let waits =
            metrics.lines().find_map(|line| line.strip_prefix("zot_http_outage_waits_total "));
        waits.is_some_and(|waits| waits.parse::<u64>().unwrap() >= count)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_pulls_of_own_images_wait_for_a_node_and_only_for_the_configured_time() {
    let upstream = Sandbox::start().await;
    let content = json!([{"prefix": "**", "destination": "/mirror"}]);
    let sync =
        json!({"registries": [{"urls": [upstream.url()], "onDemand": true, "content": content}]});
    let builder = Cluster::builder().sized(2, 1).set("/extensions/sync", sync);
    let mut cluster =
        settings().into_iter().fold(builder, |all, (key, value)| all.set(key, value)).prepare();
    cluster.gateway(1).set("/http/limits/outageWait", "300ms");
    cluster.gateway(1).set("/http/limits/upstreamOutageWait", "1h");
    cluster.start().await;
    let ([client, other], image) = ([0, 1].map(|it| cluster.gateway(it).client()), Image::small(1));
    client.patient().push_image("app", "v1", &image).await;

    cluster.node(0).kill9();
    let outage = async {
        until_pulls_wait(&client, 2).await;
        wait::until("the probe fails", async || client.get("/readyz").await.status == 503).await;
        client.get_manifest("mirror/app", "v1").await.expect(503);
        client.get(&format!("/v2/app/manifests/v1?ns={}", upstream.address())).await.expect(503);
        client.get("/v2/app/tags/list").await.expect(503);
        client.post("/v2/app/blobs/uploads/").await.expect(503);
        // A gateway that stops does not keep its clients waiting.
        let stop = async {
            until_pulls_wait(&other, 1).await;
            assert_eq!(
                other.get_manifest("app", "v1").await.expect(503).header("retry-after"),
                "1"
            );
            assert!(cluster.gateway(1).terminate().await.success());
        };
        tokio::join!(stop, other.get_manifest("mirror/app", "v1")).1.expect(503);
        cluster.node(0).spawn();
    };
    let config = digest_of(&image.config);
    let (manifest, blob, ()) =
        tokio::join!(client.get_manifest("app", "v1"), client.get_blob("app", &config), outage);
    assert!(manifest.expect(200).body == image.manifest.bytes);
    assert!(blob.expect(200).body == image.config);
}

async fn pull_during_a_restart(client: &Client, server: &mut Postgres) {
    let ([pulled, unpulled], patient) = ([1, 2].map(Image::small), client.patient());
    patient.push_image("app", "pulled", &pulled).await;
    patient.push_image("other", "v1", &unpulled).await;
    patient.get_manifest("app", &pulled.digest()).await.expect(200);
    let made = patient.post("/zot/auth/apikey").basic("alice", "secret").body("{}").await;
    let key = made.expect(201).json()["apiKey"].as_str().unwrap().to_owned();

    server.kill();
    let outage = async {
        let stale = client.get_manifest("app", &pulled.digest()).await.expect(200);
        assert!(stale.header("warning").starts_with("299"));
        until_pulls_wait(client, 4).await;
        server.restart().await;
    };
    let by_tag = || client.get_manifest("other", "v1");
    // containerd posts a form, which each attempt needs again.
    let posted = client
        .post("/zot/auth/token")
        .header("content-type", "application/x-www-form-urlencoded")
        .body(format!(
            "grant_type=password&username=alice&password={key}&scope=repository:other:pull"
        ));
    let queried = client.get("/zot/auth/token?scope=repository:other:pull").basic("alice", &key);
    let (anonymous, by_key, posted, queried, ()) =
        tokio::join!(by_tag(), by_tag().basic("alice", &key), posted, queried, outage);
    for issued in [posted, queried] {
        let bearer = format!("Bearer {}", issued.expect(200).json()["token"].as_str().unwrap());
        // Only alice may read them.
        client.get("/metrics").header("authorization", &bearer).await.expect(200);
    }
    for reply in [anonymous, by_key] {
        assert!(reply.expect(200).body == unpulled.manifest.bytes);
    }
}

async fn restart_the_database(shape: Shape) {
    let (mut server, shared) = (Postgres::start().await, Services::shared().await.endpoints());
    let endpoints = Endpoints { postgresql: Some(server.url("postgres")), ..shared };
    let policy = json!({"anonymousPolicy": ["read", "create"], "defaultPolicy": ["read"]});
    let settings = settings().into_iter().chain([
        ("/http/externalUrl", json!("http://registry.test")),
        ("/http/auth", json!({"htpasswd": {"path": PASSWORDS}, "apikey": true})),
        (
            "/http/accessControl",
            json!({"repositories": {"**": policy}, "metrics": {"users": ["alice"]}}),
        ),
    ]);
    if shape == Shape::AllInOne {
        let builder = settings
            .fold(Sandbox::builder().shared(&endpoints), |all, (key, value)| all.set(key, value));
        let mut registry = builder.start().await;
        OUTAGE.iter().for_each(|error| registry.tolerate_errors(error));
        pull_during_a_restart(&registry.client(), &mut server).await;
    } else {
        let builder = Cluster::builder().sized(1, 1).shared(&endpoints);
        let builder = settings.fold(builder, |all, (key, value)| all.set(key, value));
        let cluster = OUTAGE.into_iter().fold(builder, Builder::tolerate_errors).start().await;
        pull_during_a_restart(&cluster.gateways()[0].client(), &mut server).await;
    }
}
in_each_shape!(
    #[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
    a_database_restart_delays_pulls_that_have_no_stale_content,
    restart_the_database
);
