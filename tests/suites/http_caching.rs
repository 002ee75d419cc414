//! `Cache-Control`, and `deploy/nginx-cache.conf` with a real nginx.

use serde_json::json;
use zot_services::Nginx;
use zot_tests::{
    Client, Image, PASSWORDS, content, digest_of, in_both_shapes, in_each_shape,
    shapes::{Registry, Settings, Shape},
};

use crate::scans::Trivy;

const RECIPE: &str = include_str!("../../deploy/nginx-cache.conf");

/// Runs a test with the same image in repositories with different access rules.
async fn with_images(shape: Shape, test: impl AsyncFnOnce(&Registry, &Image)) {
    let trivy = Trivy::install();
    let all = ["read", "create", "update", "delete"];
    let rules = json!({
        "open/**": {"anonymousPolicy": all, "defaultPolicy": all},
        "closed/**": {"anonymousPolicy": ["create"], "defaultPolicy": all},
        "ruled/**": {"anonymousPolicy": all, "defaultPolicy": all, "vulnerabilities": {"refuseFrom": "high"}},
    });
    let settings = Settings::default()
        .set("/http/auth", json!({"htpasswd": {"path": PASSWORDS}}))
        .set("/http/accessControl", json!({"repositories": rules}))
        .set("/extensions/search", trivy.extensions()["search"].clone());
    let registry = shape.start(settings).await;
    let image = Image::with_layers(1, vec![content::bytes(1, 300_000)]);
    for repository in ["open/app", "closed/app", "ruled/app"] {
        registry.client().push_image(repository, "v1", &image).await;
    }
    test(&registry, &image).await;
}

async fn only_what_everybody_may_pull_is_public(shape: Shape) {
    with_images(shape, async |registry, image| headers(&registry.client(), image).await).await;
}
in_each_shape!(cache_control, only_what_everybody_may_pull_is_public);

in_both_shapes!(credentials_for_a_proxy_make_a_response_private, |registry| async move {
    let client = registry.client();
    let digest = client.push_blob("app", b"behind a proxy").await;
    let blob = client.get_blob("app", &digest).basic("bob", "secret").await.expect(200);
    assert_eq!(blob.header("cache-control"), "private, max-age=31536000, immutable");
});

async fn caches_store_only_what_everybody_may_pull(shape: Shape) {
    with_images(shape, async |registry, image| {
        let nginx = Nginx::start(|port, directory| {
            RECIPE
                .replace("127.0.0.1:5000", &registry.address().to_string())
                .replace("listen 80", &format!("listen 127.0.0.1:{port}"))
                .replace("/var/cache/nginx", directory.to_str().unwrap())
        })
        .await;
        through_the_cache(&Client::new(&nginx.url()), image).await;
    })
    .await;
}
in_each_shape!(
    #[ignore = "needs nginx"]
    shared_caches,
    caches_store_only_what_everybody_may_pull
);

async fn headers(client: &Client, image: &Image) {
    let blob = format!("blobs/{}", digest_of(&image.layers[0]));
    let manifest = format!("manifests/{}", image.digest());
    for (team, path, expected) in [
        ("open", blob.as_str(), "max-age=31536000, immutable"),
        ("open", &manifest, "max-age=3600, immutable"),
        ("closed", &blob, "private, max-age=31536000, immutable"),
        ("closed", &manifest, "private, max-age=3600, immutable"),
        ("ruled", &blob, "private, max-age=31536000, immutable"),
        ("ruled", &manifest, "private, max-age=3600, immutable"),
        ("open", "manifests/v1", "private, no-cache"),
        ("open", "tags/list", "private, no-cache"),
        ("open", "manifests/absent", "private, no-store"),
    ] {
        let path = format!("/v2/{team}/app/{path}");
        for call in [client.get(&path), client.head(&path)] {
            assert_eq!(
                call.basic("bob", "secret").await.header("cache-control"),
                expected,
                "{path}"
            );
        }
    }
    for (path, expected) in [
        (format!("/v2/open/app/{blob}"), "public, max-age=31536000, immutable"),
        (format!("/v2/open/app/{manifest}"), "public, max-age=3600, immutable"),
        ("/v2/_zot/ext/search?query=%7B__typename%7D".to_owned(), "private, no-store"),
    ] {
        assert_eq!(client.get(&path).await.expect(200).header("cache-control"), expected, "{path}");
    }
}

async fn through_the_cache(client: &Client, image: &Image) {
    let (layer, digest) = (&image.layers[0], digest_of(&image.layers[0]));
    for (repository, second) in [("open/app", "HIT"), ("closed/app", "MISS"), ("ruled/app", "MISS")]
    {
        let get = || client.get_blob(repository, &digest).basic("bob", "secret");
        for expected in ["MISS", second] {
            let part = get().header("range", "bytes=5-9").await.expect(206);
            assert!(part.body == layer[5..=9]);
            let whole = get().await.expect(200);
            assert!(whole.body == *layer);
            let manifest = client.get_manifest(repository, &image.digest()).basic("bob", "secret");
            assert_eq!([whole.header("x-cache"), manifest.await.header("x-cache")], [expected; 2]);
        }
    }
    client.get_blob("closed/app", &digest).await.expect(401);
    for (range, agent) in [("bytes=0-4", "soci"), ("bytes=5-9", "ollama/0.33")] {
        let get = client.get_blob("closed/app", &digest).basic("bob", "secret");
        let part = get.header("range", range).header("user-agent", agent).await;
        assert_eq!(part.expect(206).body.len(), 5);
    }
    let new = client.push_blob("open/app", b"for containerd").await;
    for expected in ["MISS", "HIT"] {
        let all = client.get_blob("open/app", &new).header("range", "bytes=0-").await.expect(206);
        assert_eq!((all.header("x-cache"), &all.body[..]), (expected, &b"for containerd"[..]));
    }

    // A tag moves at once, and a push through the cache is visible at once.
    let newer = Image::small(2);
    client.get_manifest("open/app", "v1").await.expect(200);
    client.get_manifest("open/app", &newer.digest()).await.expect(404);
    client.push_image("open/app", "v1", &newer).await;
    for reference in ["v1", &newer.digest()] {
        let pulled = client.get_manifest("open/app", reference).await.expect(200);
        assert_eq!(pulled.header("docker-content-digest"), newer.digest());
    }

    // A client that pushes must learn that a blob is gone, although the cache has it.
    let path = format!("/v2/open/app/blobs/{}", client.push_blob("open/app", b"unused").await);
    client.get(&path).await.expect(200);
    client.delete(&path).await.expect(202);
    assert_eq!(client.get(&path).await.header("x-cache"), "HIT");
    client.head(&path).await.expect(404);
}
