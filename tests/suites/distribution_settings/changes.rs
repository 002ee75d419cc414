//! Deletion, read-only mode, the cache, headers and probes.

use http::Method;
use zot_services::{S3, port, s3};
use zot_tests::{Client, Image, PASSWORDS, Sandbox, digest_of, in_both_shapes, wait};

use super::{Deployment, Product};

const DELETE: (&str, &str) = ("STORAGE_DELETE_ENABLED", "true");

/// The statuses of a new upload, a manifest push, and the deletions of a manifest and its layer.
async fn attempt_changes(client: &Client, name: &str, image: &Image) -> [u16; 4] {
    let layer = digest_of(&image.layers[0]);
    [
        client.post(&format!("/v2/{name}/blobs/uploads/")).await,
        client.put_manifest(name, "again", &image.manifest).await,
        client.delete(&format!("/v2/{name}/manifests/{}", image.digest())).await,
        client.delete(&format!("/v2/{name}/blobs/{layer}")).await,
    ]
    .map(|reply| reply.status.as_u16())
}

async fn deletion_and_read_only_mode_have_the_statuses_of_distribution(product: Product) {
    let (mut registry, image) = (Deployment::new(product), Image::small(1));
    let client = registry.serve(&[]).await;
    client.push_image("app", "v1", &image).await;
    assert_eq!(attempt_changes(&client, "app", &image).await, [202, 201, 405, 405]);
    let manifest = format!("/v2/app/manifests/{}", image.digest());
    client.delete(&manifest).await.expect_error(405, "UNSUPPORTED");

    let read_only = ("STORAGE_MAINTENANCE_READONLY", r#"{"enabled": true}"#);
    let client = registry.serve(&[DELETE, read_only]).await;
    assert_eq!(attempt_changes(&client, "app", &image).await, [405; 4], "{product:?}");
    client.get_blob("app", &digest_of(&image.layers[0])).await.expect(200);

    let client = registry.serve(&[DELETE]).await;
    assert_eq!(attempt_changes(&client, "app", &image).await, [202, 201, 202, 202]);
}
with_each_product!(deletion_and_read_only_mode_have_the_statuses_of_distribution);

in_both_shapes!(
    zot_has_keys_for_deletion_and_headers,
    |settings| settings.set("/http/allowDelete", false).set("/http/headers/X-Site", "berlin"),
    async |registry: zot_tests::Registry| {
        let (client, image) = (registry.client(), Image::small(1));
        client.push_image("app", "v1", &image).await;
        assert_eq!(attempt_changes(&client, "app", &image).await, [202, 201, 405, 405]);
        let refused = client.delete("/v2/app/manifests/v1").await.expect_error(405, "UNSUPPORTED");
        assert_eq!(refused.header("x-site"), "berlin");
        client.delete(&client.start_upload("app").await).await.expect(204);
        client.get("/").await.expect(404);
    }
);

async fn probes_and_browsers_get_the_responses_of_distribution(product: Product) {
    let origin = "access-control-allow-origin";
    let mut registry = Deployment::new(product);
    let debug = format!("127.0.0.1:{}", port::free());
    let metrics = [
        ("HTTP_DEBUG_ADDR", debug.as_str()),
        ("HTTP_DEBUG_PROMETHEUS", "{enabled: true, path: /numbers}"),
    ];
    let client = registry.serve(&metrics).await;
    client.get("/").await.expect(200);
    let catalog = client.get("/v2/_catalog").header("origin", "https://other.example").await;
    assert_eq!(catalog.header(origin), "", "{product:?}");
    assert_eq!(catalog.header("docker-distribution-api-version"), "registry/2.0");
    let debug = Client::new(&format!("http://{debug}"));
    // Distribution opens this port in the background.
    let is_open = async || debug.get("/debug/health").try_send().await.is_ok();
    wait::until("the debug port is open", is_open).await;
    assert_eq!(debug.get("/debug/health").await.expect(200).text(), "{}");
    assert!(debug.get("/numbers").await.expect(200).text().contains("# TYPE"));
    client.get("/numbers").await.expect(404);

    let cors = [
        ("HTTP_HEADERS_Access-Control-Allow-Origin", "['https://ui.example']"),
        ("HTTP_HEADERS_Access-Control-Allow-Methods", "[HEAD,GET]"),
    ];
    let client = registry.serve(&cors).await;
    let blob = format!("/v2/app/blobs/{}", digest_of(b""));
    for reply in [
        client.request(Method::OPTIONS, &blob).await.expect(200),
        client.request(Method::OPTIONS, "/v2/app/manifests/v1").await.expect(200),
        client.get("/v2/app/manifests/v1").await.expect(404),
    ] {
        assert_eq!(reply.all(origin), ["https://ui.example"]);
        assert_eq!(reply.all("access-control-allow-methods"), ["HEAD", "GET"]);
        assert_eq!(reply.all("x-content-type-options"), ["nosniff"]);
    }
}
with_each_product!(probes_and_browsers_get_the_responses_of_distribution);

#[tokio::test]
async fn a_proxy_logs_in_at_its_upstream_and_takes_no_pushes() {
    let (mut upstream, image) = (Sandbox::start().await, Image::small(1));
    upstream.client().push_image("team/app", "v1", &image).await;
    upstream.set("/http/auth", serde_json::json!({"htpasswd": {"path": PASSWORDS}}));
    upstream.restart().await;

    let (mut proxy, url) = (Deployment::new(Product::Ours), upstream.url());
    let login = [("PROXY_USERNAME", "alice"), ("PROXY_PASSWORD", "secret")];
    let client = proxy.serve(&[("PROXY_REMOTEURL", &url), login[0], login[1], DELETE]).await;
    assert_eq!(client.get_manifest("team/app", "v1").await.expect(200).body, image.manifest.bytes);
    let layer = client.get_blob("team/app", &digest_of(&image.layers[0])).await.expect(200);
    assert_eq!(layer.body, image.layers[0]);
    assert_eq!(attempt_changes(&client, "team/app", &image).await, [405; 4]);
    assert!(!proxy.log().contains("\"secret\""), "{}", proxy.log());
}

#[tokio::test]
#[ignore = "needs S3"]
async fn a_bucket_needs_no_database_and_redirects_downloads() {
    let service = S3::start().await;
    service.create_bucket("images");
    let (mut registry, endpoint) = (Deployment::new(Product::Ours), service.endpoint());
    let mut command = registry.command(&[
        ("STORAGE_S3_BUCKET", "images"),
        ("STORAGE_S3_REGION", s3::REGION),
        ("STORAGE_S3_REGIONENDPOINT", &endpoint),
        ("STORAGE_S3_ACCESSKEY", s3::ACCESS_KEY),
        ("STORAGE_S3_SECRETKEY", s3::SECRET_KEY),
        ("ZOT_STORAGE_ROOTDIRECTORY", &registry.path("local")),
    ]);
    command.env_remove("REGISTRY_STORAGE_FILESYSTEM_ROOTDIRECTORY");
    command.arg(registry.path("config.yml"));
    let client = registry.spawn(command).await;
    let layer = zot_tests::content::bytes(1, 2_000_000);
    let digest = client.push_blob("app", &layer).await;
    let location = client.get_blob("app", &digest).await.expect(307).location();
    assert!(client.get(&location).await.expect(200).body == layer);
    assert!(!registry.log().contains(s3::SECRET_KEY));
}
