//! Regctl, the client of regclient. It tests chunked uploads, referrers, and the specification's
//! deletion of tags.

use std::fs;

use serde_json::json;
use tokio::time::timeout;
use zot_tests::{
    Image, Sandbox, content, in_each_shape, needs,
    shapes::{Settings, Shape},
    wait,
};

use crate::{
    layout::{Layout, Packing},
    program::Program,
};

/// Returns regctl, configured for plain HTTP with the registry and for `options`.
async fn regctl(registry: &Sandbox, options: &str) -> Program {
    needs::program("zstd");
    let regctl = Program::find("regctl");
    let settings = regctl.home().join("regctl.json");
    let regctl = regctl.environment("REGCTL_CONFIG", settings.display());
    regctl.run(&format!("registry set --tls disabled {options} {}", registry.address())).await;
    regctl
}

#[tokio::test]
#[ignore = "needs zstd and regctl"]
async fn an_index_is_copied_in_and_out_with_its_digest() {
    let registry = Sandbox::start().await;
    let regctl = regctl(&registry, "").await;
    let mut layout = Layout::create(regctl.home().join("source"));
    let images = [layout.image(1, "amd64", Packing::Gzip), layout.image(2, "arm64", Packing::Zstd)];
    let index = layout.index(&images);
    layout.tag("v1", &index);
    let remote = format!("{}/a/b:v1", registry.address());
    regctl.run(&format!("image copy ocidir://source:v1 {remote}")).await;
    assert_eq!(regctl.run(&format!("image digest {remote}")).await.trim(), layout.digest("v1"));
    regctl.run(&format!("image copy {remote} ocidir://back:v1")).await;
    layout.assert_copied_to(&regctl.home().join("back"));
}

#[tokio::test]
#[ignore = "needs zstd and regctl"]
async fn blobs_are_uploaded_in_chunks() {
    let registry = Sandbox::start().await;
    let regctl = regctl(&registry, "--blob-chunk 4096 --blob-max 1").await;
    let layout = Layout::with_image(regctl.home().join("source"), "v1");
    regctl.run(&format!("image copy ocidir://source:v1 {}/chunked:v1", registry.address())).await;
    let in_chunks = async || registry.logs().text().matches(r#""method":"PATCH""#).count() > 2;
    wait::until("more than two chunks are logged", in_chunks).await;
    regctl.run(&format!("image copy {}/chunked:v1 ocidir://back:v1", registry.address())).await;
    layout.assert_copied_to(&regctl.home().join("back"));
}

#[tokio::test]
#[ignore = "needs zstd and regctl"]
async fn referrers_are_pushed_listed_and_copied() {
    let registry = Sandbox::start().await;
    let regctl = regctl(&registry, "").await;
    Layout::with_image(regctl.home().join("source"), "v1");
    fs::write(regctl.home().join("signature"), "signed").expect("a file");
    let (image, copy) =
        (format!("{}/one:v1", registry.address()), format!("{}/other:v1", registry.address()));
    regctl.run(&format!("image copy ocidir://source:v1 {image}")).await;
    regctl.run(&format!("artifact put --artifact-type application/vnd.example.signature -f signature --subject {image}")).await;
    regctl.run(&format!("image copy --referrers {image} {copy}")).await;
    let listed = regctl.run(&format!("artifact list {copy}")).await;
    assert!(listed.contains("application/vnd.example.signature"), "{listed}");
    assert_eq!(
        regctl.run(&format!("artifact get --subject {copy} --filter-artifact-type application/vnd.example.signature")).await,
        "signed"
    );
}

#[tokio::test]
#[ignore = "needs zstd and regctl"]
async fn a_tag_is_deleted_and_the_other_stays() {
    let registry = Sandbox::start().await;
    let regctl = regctl(&registry, "").await;
    Layout::with_image(regctl.home().join("source"), "v1");
    let repository = format!("{}/a/b", registry.address());
    for tag in ["v1", "v2"] {
        regctl.run(&format!("image copy ocidir://source:v1 {repository}:{tag}")).await;
    }
    regctl.run(&format!("tag delete {repository}:v1")).await;
    assert_eq!(regctl.run(&format!("tag ls {repository}")).await, "v2\n");
    assert_eq!(regctl.run(&format!("repo ls {}", registry.address())).await, "a/b\n");
    regctl.run(&format!("manifest delete --force-tag-dereference {repository}:v2")).await;
    assert_eq!(regctl.run(&format!("tag ls {repository}")).await.trim(), "");
}

async fn a_cache_does_not_throttle_a_pull_and_warns_of_a_deleted_tag(shape: Shape) {
    let there = Sandbox::start().await;
    let regctl = regctl(&there, "").await;
    // At the limit of scheduled sync, the pull would take longer than the test waits.
    let image = Image::with_layers(1, vec![content::bytes(1, 8_000_000)]);
    there.client().push_image("app", "v1", &image).await;
    let upstream = json!({"urls": [there.url()], "onDemand": true, "pollInterval": "1h", "syncBytesPerSec": "100KB", "content": [{"prefix": "**"}]});
    let settings = Settings::default().set("/extensions/sync", json!({"registries": [upstream]}));
    let cache = shape.start(settings).await;
    regctl.run(&format!("registry set --tls disabled {}", cache.address())).await;
    let tag = format!("{}/app:v1", cache.address());
    let pull = format!("image copy {tag} ocidir://pulled:v1");
    timeout(wait::PATIENCE, regctl.run(&pull)).await.expect("the pull is not throttled");
    wait::until_logged(&format!("copied {} of", image.digest()), || cache.logs()).await;
    let headers = regctl.run(&format!("manifest head --format raw-headers {tag}")).await;
    assert!(headers.contains("Last-Modified: "), "{headers}");

    there.client().delete("/v2/app/manifests/v1").await.expect(202);
    wait::until("regctl shows the warning", async || {
        regctl.warnings(&format!("manifest get {tag}")).await.contains("app:v1 was deleted at")
    })
    .await;
}
in_each_shape!(
    #[ignore = "needs zstd and regctl"]
    cache,
    a_cache_does_not_throttle_a_pull_and_warns_of_a_deleted_tag
);
