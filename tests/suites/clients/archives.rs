//! Other programs read the archives of `zot export`.

use std::fs;

use zot_tests::{Image, Sandbox, content::Manifest};

use crate::{docker::Engine, layout::archive, program::Program};

/// An archive with `apps/web:v1`, its SBOM, `tools:v2` for two platforms, and `chart:v1`, which is
/// no image.
struct ExportedImages {
    registry: Sandbox,
    path: String,
    web: Image,
    sbom: Image,
    tools: Manifest,
}

impl ExportedImages {
    async fn new() -> Self {
        let registry = Sandbox::start().await;
        let client = registry.client();
        let [web, first, second] = [1, 2, 3]
            .map(|seed| Image::with_layers(seed, vec![archive(&[("file", &[seed as u8])])]));
        client.push_image("apps/web", "v1", &web).await;
        let sbom = Image::artifact("application/spdx+json", 1, Some(&web.manifest.descriptor()));
        client.push_image("apps/web", &sbom.digest(), &sbom).await;
        client.push_image("chart", "v1", &Image::artifact("application/x.chart", 2, None)).await;
        let mut platforms = Vec::new();
        for (image, architecture) in [(first, "s390x"), (second, "amd64")] {
            client.push_image("tools", &image.digest(), &image).await;
            let mut entry = image.manifest.descriptor();
            entry["platform"] = serde_json::json!({ "os": "linux", "architecture": architecture });
            platforms.push(entry);
        }
        let tools = Manifest::index(&platforms);
        client.put_manifest("tools", "v2", &tools).await.expect(201);
        let path = registry.directory().join("images.tar").display().to_string();
        let exported = registry.run_with("export", &["--output", &path]);
        assert_eq!(exported.code, Some(0), "{exported:?}");
        Self { registry, path, web, sbom, tools }
    }
}

#[tokio::test]
#[ignore = "needs skopeo"]
async fn skopeo_copies_images_out_of_an_archive() {
    let skopeo = Program::find("skopeo");
    let ExportedImages { registry, path, web, tools, .. } = ExportedImages::new().await;
    let copy = "--insecure-policy copy -q --all --preserve-digests --dest-tls-verify=false";
    for (image, manifest) in [("apps/web:v1", &web.manifest), ("tools:v2", &tools)] {
        let to = registry.address();
        skopeo.run(&format!("{copy} oci-archive:{path}:{image} docker://{to}/copy:v1")).await;
        assert!(
            registry.client().get_manifest("copy", "v1").await.expect(200).body == manifest.bytes
        );
    }
}

#[tokio::test]
#[ignore = "needs oras"]
async fn oras_copies_an_image_with_its_sbom_out_of_an_archive() {
    let oras = Program::find("oras");
    let ExportedImages { registry, path, web, sbom, .. } = ExportedImages::new().await;
    let (image, to) = (web.digest(), registry.address());
    oras.run(&format!("cp -r --from-oci-layout --to-plain-http {path}@{image} {to}/copy:v1")).await;
    let referrers = registry.client().get(&format!("/v2/copy/referrers/{image}")).await;
    assert_eq!(referrers.expect(200).json()["manifests"][0]["digest"], sbom.digest());
}

#[tokio::test]
#[ignore = "needs Docker and root"]
async fn docker_loads_an_archive() {
    let engine = Engine::start().await;
    let exported = ExportedImages::new().await;
    let loaded = engine.run(&format!("load -q -i {}", exported.path)).await;
    assert!(
        loaded.contains("image: apps/web:v1") && loaded.contains("image: tools:v2"),
        "{loaded}"
    );
    engine.id("apps/web:v1").await;
}

#[tokio::test]
#[ignore = "needs openssl and cosign"]
async fn cosign_verifies_a_list_that_was_signed_with_a_key_of_openssl() {
    let (openssl, cosign, tar) =
        (Program::find("openssl"), Program::find("cosign"), Program::find("tar"));
    let (registry, at) = (ExportedImages::new().await.registry, openssl.home().display());
    openssl.run("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out export.key").await;
    openssl.run("pkey -in export.key -pubout -out export.pub").await;
    let (key, public, signed) =
        (format!("{at}/export.key"), format!("{at}/export.pub"), format!("{at}/signed.tar"));
    assert_eq!(registry.run_with("export", &["--sign", &key, "-o", &signed]).code, Some(0));
    assert_eq!(registry.run_with("import", &["--key", &public, &signed]).code, Some(0));
    tar.run(&format!("-C {at} -xf {signed} zot-export.json zot-export.json.sig")).await;
    let list = format!("{at}/zot-export.json");
    let verify =
        format!("verify-blob --insecure-ignore-tlog --key {public} --signature {list}.sig {list}");
    cosign.run(&verify).await;
    fs::write(&list, "{}").unwrap();
    cosign.refused(&verify).await;
}
