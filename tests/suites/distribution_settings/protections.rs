//! Settings that keep clients, content or metrics out, and files that only Distribution's rules
//! allow.

use std::fs;

use serde_json::json;
use zot_services::port;
use zot_tests::{Client, Image, digest_of, wait};

use super::{CONFIG, Deployment, Product};

async fn a_maintenance_file_takes_the_registry_out_of_service(product: Product) {
    let mut registry = Deployment::new(product);
    let (file, debug) = (registry.path("drain"), format!("127.0.0.1:{}", port::free()));
    let health = format!("{{file: [{{file: '{file}', interval: 100ms}}]}}");
    let client = registry
        .serve(&[
            ("HEALTH", &health),
            ("HTTP_DEBUG_ADDR", &debug),
            ("HTTP_DEBUG_PROMETHEUS_ENABLED", "false"),
        ])
        .await;
    let debug = Client::new(&format!("http://{debug}"));
    let health_is = async |status: u16| {
        debug.get("/debug/health").try_send().await.is_ok_and(|reply| reply.status == status)
    };
    fs::write(&file, "").unwrap();
    wait::until("the health check fails", async || health_is(503).await).await;
    for path in ["/", "/v2/", "/readyz"] {
        client.get(path).await.expect(503);
    }
    if product == Product::Ours {
        client.get("/livez").await.expect(200);
    }
    fs::remove_file(&file).unwrap();
    wait::until("the health check passes", async || health_is(200).await).await;
    client.get("/v2/").await.expect(200);
    debug.get("/metrics").await.expect(404);
}
with_each_product!(a_maintenance_file_takes_the_registry_out_of_service);

async fn foreign_layers_need_an_allowed_url(product: Product) {
    let mut registry = Deployment::new(product);
    let urls = "{allow: ['^https://cdn.example/'], deny: [beta]}";
    let client = registry.serve(&[("VALIDATION_MANIFESTS_URLS", urls)]).await;
    client.push_blob("app", b"{}").await;
    let media_type = "application/vnd.docker.distribution.manifest.v2+json";
    for (url, is_allowed) in [
        ("https://cdn.example/layer", true),
        ("https://cdn.example/beta", false),
        ("https://other.example/layer", false),
    ] {
        let config = json!({"mediaType": "application/vnd.docker.container.image.v1+json", "digest": digest_of(b"{}"), "size": 2});
        let layer = json!({"mediaType": "application/vnd.docker.image.rootfs.foreign.diff.tar.gzip", "digest": digest_of(b"a"), "size": 1, "urls": [url]});
        let manifest = json!({"schemaVersion": 2, "mediaType": media_type, "config": config, "layers": [layer]});
        let push = client.put("/v2/app/manifests/v1").header("content-type", media_type);
        let reply = push.body(manifest.to_string()).await;
        assert_eq!(reply.status == 201, is_allowed, "{url}: {}", reply.text());
    }
}
with_each_product!(foreign_layers_need_an_allowed_url);

async fn duplicate_sections_and_a_missing_password_file_let_nobody_in(product: Product) {
    let mut registry = Deployment::new(product);
    let passwords = registry.path("htpasswd");
    let again = format!(
        "auth: {{silly: {{realm: r, service: s}}}}\n\
         auth: {{htpasswd: {{realm: r, path: '{passwords}'}}}}\n\
         http: {{headers: {{X-Again: [again]}}}}\n"
    );
    fs::write(registry.path("config.yml"), format!("{CONFIG}{again}")).unwrap();
    let client = registry.serve(&[]).await;
    let login = async || client.get("/v2/_catalog").basic("alice", "secret").await;
    let refused = login().await.expect(401);
    let headers = ["x-content-type-options", "x-again"].map(|name| refused.header(name));
    assert_eq!(headers, ["nosniff", "again"]);
    // Distribution accepts only bcrypt hashes.
    fs::write(&passwords, "alice:$2b$04$8M0BXV6QXiemY7df4CUimeLjbV8dtC2IjdboG/WQlxyXfh59Z5AP.\n")
        .unwrap();
    wait::until("the new file is read", async || login().await.status == 200).await;
}
with_each_product!(duplicate_sections_and_a_missing_password_file_let_nobody_in);

async fn storage_in_memory_ends_with_the_process(product: Product) {
    let mut registry = Deployment::new(product);
    for _ in 0..2 {
        let mut command = registry.command(&[("STORAGE", "inmemory")]);
        command.env_remove("REGISTRY_STORAGE_FILESYSTEM_ROOTDIRECTORY");
        command.env("TMPDIR", registry.directory.path());
        command.arg("serve").arg(registry.path("config.yml"));
        let client = registry.spawn(command).await;
        client.get_manifest("app", "v1").await.expect(404);
        client.push_image("app", "v1", &Image::small(1)).await;
    }
}
with_each_product!(storage_in_memory_ends_with_the_process);
