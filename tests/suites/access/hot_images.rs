//! Access control holds for images that are served from the metadata cache and the blob cache.

use http::Method;
use serde_json::json;
use zot_services::port;
use zot_tests::{Client, Cluster, Image, PASSWORDS, cluster::Services, content, digest_of, wait};

const APP: &str = "alice/app";

/// Returns the hits of a cache in the metrics of a process.
async fn hits(process: &Client, cache: &str) -> usize {
    let name = format!(r#"zot_cache_reads_total{{cache="{cache}",result="hit"}} "#);
    let metrics = process.get("/metrics").basic("alice", "secret").await.expect(200).text();
    metrics.lines().find_map(|line| line.strip_prefix(&name)).map_or(0, |it| it.parse().unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, PostgreSQL and Redis"]
async fn an_image_that_one_user_has_made_hot_is_refused_to_others() {
    let only = |user: &str| json!({"policies": [{"users": [user], "actions": ["read", "create"]}]});
    let rules = json!({
        "repositories": {"alice/**": only("alice"), "bob/**": only("bob"), "public/**": {"anonymousPolicy": ["read"]}},
        "metrics": {"users": ["alice"]},
    });
    let builder = Cluster::builder().sized(1, 1).shared(&Services::shared_with_postgresql().await);
    let cache = builder.directory().join("cache");
    let mut cluster = builder
        .set("/http/auth/htpasswd/path", PASSWORDS)
        .set("/http/accessControl", rules)
        .set("/extensions/metrics/enable", true)
        .prepare();
    cluster.node(0).set("/storage/blobCache", json!({"directory": cache}));
    let metrics = format!("127.0.0.1:{}", port::free());
    cluster.node(0).set("/extensions/metrics/prometheus/listen", metrics.as_str());
    cluster.start().await;
    let node = Client::new(&format!("http://{metrics}"));
    let client = cluster.gateways()[0].client().patient();
    // The gateway reads a layer of this size in segments.
    let image = Image::with_layers(1, vec![content::bytes(1, 600_000)]);
    for (user, blob) in image.blobs().map(|blob| ("alice", blob)).chain([("bob", &b"own"[..])]) {
        let upload = format!("/v2/{user}/app/blobs/uploads/?digest={}", digest_of(blob));
        client.post(&upload).basic(user, "secret").body(blob.to_vec()).await.expect(201);
    }
    client.put_manifest(APP, "v1", &image.manifest).basic("alice", "secret").await.expect(201);
    let (manifest, layer) =
        (format!("manifests/{}", image.digest()), format!("blobs/{}", digest_of(&image.layers[0])));
    let reads = [Method::GET, Method::HEAD]
        .map(|method| ["manifests/v1", &manifest, &layer].map(|path| (method.clone(), path)));
    let reads = reads.as_flattened();

    // The layer's bytes come from the node's blob cache, and all else from the gateway's memory.
    let is_hot = async || {
        let (responses, segments) = (hits(&client, "responses").await, hits(&node, "disk").await);
        for (method, path) in reads {
            let read = client.request(method.clone(), &format!("/v2/{APP}/{path}"));
            read.basic("alice", "secret").await.expect(200);
        }
        hits(&client, "responses").await - responses >= reads.len() - 1
            && hits(&node, "disk").await > segments
    };
    wait::until("the image is hot before and after others are refused", async || {
        if !is_hot().await {
            return false;
        }
        for (method, path) in reads {
            let read = |name: &str| client.request(method.clone(), &format!("/v2/{name}/{path}"));
            read(APP).await.expect(401);
            read(APP).basic("alice", "wrong").await.expect(401);
            read(APP).basic("bob", "secret").await.expect(403);
            read(APP).basic("bob", "secret").header("range", "bytes=1-").await.expect(403);
            read("bob/app").basic("bob", "secret").await.expect(404);
            read("public/app").await.expect(404);
        }
        is_hot().await
    })
    .await;
}
