//! Clients that follow redirects to S3 for the blobs of an image (`redirectBlobURL`).

use serde_json::json;
use zot_tests::{
    Sandbox,
    cluster::Services,
    content::{self, digest_of, media_type},
    wait,
};

use crate::{
    docker::Engine,
    layout::{Layout, archive},
    program::Program,
};

/// The size of layers that become separate objects, in bytes.
const LAYER_BYTES: usize = 300_000;

/// Starts a registry that serves only manifests and small blobs itself.
async fn registry() -> Sandbox {
    let driver = Services::shared().await.endpoints().storage_driver();
    let builder =
        Sandbox::builder().set("/storage/storageDriver", driver).set("/storage/remoteCache", false);
    builder.set("/storage/redirectBlobURL", true).start().await
}

/// Creates a layout with the tag `v1` for an image with a large layer.
fn layout(program: &Program) -> Layout {
    let mut layout = Layout::create(program.home().join("source"));
    let archive = archive(&[("content", &content::bytes(1, LAYER_BYTES))]);
    let config = json!({"architecture": "amd64", "os": "linux", "rootfs": {"type": "layers", "diff_ids": [digest_of(&archive)]}});
    let config = layout.blob(media_type::CONFIG, config.to_string().as_bytes());
    let image = layout.manifest(&config, &layout.blob(media_type::LAYER, &archive));
    layout.tag("v1", &image);
    layout
}

/// Waits until the registry has logged a redirect to S3.
async fn somebody_was_redirected(registry: &Sandbox) {
    wait::until("somebody was sent to S3", async || {
        registry.logs().text().contains("\"statusCode\":307")
    })
    .await;
}

#[tokio::test]
#[ignore = "needs skopeo, S3, DynamoDB and Redis"]
async fn skopeo_pulls_an_image_by_way_of_s3() {
    let (skopeo, registry) = (Program::find("skopeo"), registry().await);
    let (layout, back) = (layout(&skopeo), skopeo.home().join("back"));
    let (image, from) =
        (format!("docker://{}/a/b:v1", registry.address()), layout.path().display());
    skopeo.run(&format!("--insecure-policy copy -q --preserve-digests --dest-tls-verify=false oci:{from}:v1 {image}")).await;
    skopeo
        .run(&format!(
            "--insecure-policy copy -q --preserve-digests --src-tls-verify=false {image} oci:{}:v1",
            back.display()
        ))
        .await;
    layout.assert_copied_to(&back);
    somebody_was_redirected(&registry).await;
}

#[tokio::test]
#[ignore = "needs crane, S3, DynamoDB and Redis"]
async fn crane_pulls_an_image_by_way_of_s3() {
    let (crane, registry) = (Program::find("crane"), registry().await);
    let (layout, back) = (layout(&crane), crane.home().join("back"));
    let image = format!("{}/a/b:v1", registry.address());
    crane.run(&format!("push --insecure {} {image}", layout.path().display())).await;
    crane.run(&format!("pull --format oci {image} {}", back.display())).await;
    layout.assert_copied_to(&back);
    somebody_was_redirected(&registry).await;
}

#[tokio::test]
#[ignore = "needs skopeo, Docker, S3, DynamoDB, Redis and root"]
async fn docker_pulls_an_image_by_way_of_s3() {
    let (skopeo, engine) = (Program::find("skopeo"), Engine::start().await);
    let registry = registry().await;
    let layout = layout(&skopeo);
    let image = format!("{}/a/b:v1", registry.address());
    let from = layout.path().display();
    skopeo.run(&format!("--insecure-policy copy -q --preserve-digests --dest-tls-verify=false oci:{from}:v1 docker://{image}")).await;
    let pulled = engine.run(&format!("pull {image}")).await;
    assert!(pulled.contains(layout.digest("v1")), "{pulled}");
    somebody_was_redirected(&registry).await;
}
