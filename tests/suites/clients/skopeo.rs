//! Skopeo, the client of the library that podman and buildah use. It copies every kind of image to,
//! from and within the registry.

use std::{fs, path::Path};

use serde_json::{Value, json};
use zot_tests::{Sandbox, content::digest_of};

use crate::{
    layout::{Layout, Packing},
    program::Program,
};

/// Skopeo and a registry.
struct Setup {
    skopeo: Program,
    registry: Sandbox,
}

impl Setup {
    async fn start() -> Self {
        zot_tests::needs::program("zstd");
        Self { skopeo: Program::find("skopeo"), registry: Sandbox::start().await }
    }

    /// Returns skopeo's name for a repository of the registry.
    fn at(&self, name: &str) -> String {
        format!("docker://{}/{name}", self.registry.address())
    }

    /// Copies an image without changing its digest.
    async fn copy(&self, options: &str, from: &str, to: &str) {
        let options =
            format!("--preserve-digests --src-tls-verify=false --dest-tls-verify=false {options}");
        self.skopeo.run(&format!("--insecure-policy copy -q {options} {from} {to}")).await;
    }

    async fn raw(&self, image: &str) -> String {
        self.skopeo.run(&format!("inspect --raw --tls-verify=false {image}")).await
    }
}

/// Returns skopeo's name for an image in a layout.
fn of(layout: &Path, tag: &str) -> String {
    format!("oci:{}:{tag}", layout.display())
}

#[tokio::test]
#[ignore = "needs zstd and skopeo"]
async fn an_image_comes_out_as_it_went_in() {
    let setup = Setup::start().await;
    for packing in [Packing::Gzip, Packing::Zstd, Packing::Plain] {
        let (source, back) = (
            setup.skopeo.home().join(format!("{packing:?}")),
            setup.skopeo.home().join(format!("{packing:?}-back")),
        );
        let mut layout = Layout::create(source);
        let image = layout.image(1, "amd64", packing);
        layout.tag("v1", &image);
        let remote = setup.at(&format!("images/{packing:?}:v1").to_lowercase());
        setup.copy("", &of(layout.path(), "v1"), &remote).await;
        assert_eq!(digest_of(setup.raw(&remote).await.as_bytes()), layout.digest("v1"));
        setup.copy("", &remote, &of(&back, "v1")).await;
        layout.assert_copied_to(&back);
    }
}

/// A backup is of use without this registry too.
#[tokio::test]
#[ignore = "needs zstd and skopeo"]
async fn an_image_is_read_from_a_backup() {
    let setup = Setup::start().await;
    let mut layout = Layout::create(setup.skopeo.home().join("pushed"));
    let image = layout.image(1, "amd64", Packing::Gzip);
    layout.tag("v1", &image);
    setup.copy("", &of(layout.path(), "v1"), &setup.at("apps/web:v1")).await;
    let backup = setup.skopeo.home().join("backup");
    fs::create_dir(&backup).unwrap();
    let made = setup.registry.run_with("backup", &[backup.to_str().unwrap()]);
    assert_eq!(made.code, Some(0), "{made:?}");
    let back = setup.skopeo.home().join("back");
    setup.copy("", &of(&backup, "apps/web:v1"), &of(&back, "v1")).await;
    layout.assert_copied_to(&back);
}

#[tokio::test]
#[ignore = "needs zstd and skopeo"]
async fn an_index_keeps_its_digest_and_its_platforms() {
    let setup = Setup::start().await;
    let mut layout = Layout::create(setup.skopeo.home().join("source"));
    let images = [layout.image(1, "amd64", Packing::Gzip), layout.image(2, "arm64", Packing::Zstd)];
    let index = layout.index(&images);
    layout.tag("v1", &index);
    let (first, second, back) =
        (setup.at("one/index:v1"), setup.at("other:v1"), setup.skopeo.home().join("back"));
    setup.copy("--all", &of(layout.path(), "v1"), &first).await;
    setup.copy("--all", &first, &second).await;
    assert_eq!(digest_of(setup.raw(&second).await.as_bytes()), layout.digest("v1"));
    let arm = setup
        .skopeo
        .run(&format!(
            "--override-arch arm64 --override-os linux inspect --config --tls-verify=false {second}"
        ))
        .await;
    assert_eq!(
        serde_json::from_str::<Value>(&arm).expect("a configuration")["architecture"],
        "arm64"
    );
    setup.copy("--all", &second, &of(&back, "v1")).await;
    layout.assert_copied_to(&back);
}

#[tokio::test]
#[ignore = "needs zstd and skopeo"]
async fn tags_are_listed_and_images_deleted() {
    let setup = Setup::start().await;
    let layout = Layout::with_image(setup.skopeo.home().join("source"), "v1");
    for tag in ["beta", "alpha"] {
        setup.copy("", &of(layout.path(), "v1"), &setup.at(&format!("a/b:{tag}"))).await;
    }
    let listed =
        setup.skopeo.run(&format!("list-tags --tls-verify=false {}", setup.at("a/b"))).await;
    assert_eq!(
        serde_json::from_str::<Value>(&listed).expect("tags")["Tags"],
        serde_json::json!(["alpha", "beta"])
    );
    // Skopeo looks up the digest and deletes the manifest with all its tags.
    setup.skopeo.run(&format!("delete --tls-verify=false {}", setup.at("a/b:alpha"))).await;
    let told = setup
        .skopeo
        .refused(&format!("inspect --raw --tls-verify=false {}", setup.at("a/b:beta")))
        .await;
    assert!(told.contains("manifest unknown"), "{told}");
}

#[tokio::test]
#[ignore = "needs zstd and skopeo"]
async fn docker_schema_2_is_taken_or_refused_with_the_reason() {
    let setup = Setup::start().await;
    let mut layout = Layout::create(setup.skopeo.home().join("source"));
    let images = [layout.image(1, "amd64", Packing::Gzip), layout.image(2, "arm64", Packing::Gzip)];
    let index = layout.index(&images);
    layout.tag("v1", &index);
    let copy = |to: &str| {
        let from = of(layout.path(), "v1");
        format!(
            "--insecure-policy copy -q --all --dest-tls-verify=false --format v2s2 {from} docker://{to}/docker:v1"
        )
    };
    let refusing = Sandbox::builder().set("/http/compat", serde_json::json!([])).start().await;
    let told = setup.skopeo.refused(&copy(&refusing.address().to_string())).await;
    assert!(
        told.contains("docker schema 2 is accepted only with `docker2s2` in `http.compat`"),
        "{told}"
    );
    setup.skopeo.run(&copy(&setup.registry.address().to_string())).await;
    let raw = setup.raw(&format!("docker://{}/docker:v1", setup.registry.address())).await;
    assert_eq!(
        raw.matches("application/vnd.docker.distribution.manifest.v2+json").count(),
        2,
        "{raw}"
    );
    assert!(raw.contains("application/vnd.docker.distribution.manifest.list.v2+json"), "{raw}");
}

#[tokio::test]
#[ignore = "needs zstd and skopeo"]
async fn an_image_of_another_registry_comes_through_a_mirror_that_is_configured_with_one_command() {
    let Setup { skopeo, registry: there } = Setup::start().await;
    let content = json!([{"prefix": "team/*", "destination": "/mirror", "stripPrefix": true}]);
    let section =
        json!({"registries": [{"urls": [there.url()], "onDemand": true, "content": content}]});
    let cache = Sandbox::builder().set("/extensions/sync", section).start().await;
    let layout = Layout::with_image(skopeo.home().join("source"), "v1");
    let image = format!("docker://{}/team/app:v1", there.address());
    let from = of(layout.path(), "v1");
    skopeo
        .run(&format!(
            "--insecure-policy copy -q --preserve-digests --dest-tls-verify=false {from} {image}"
        ))
        .await;
    let machine = skopeo.home().display().to_string();
    let written =
        cache.run_with("mirror-config podman", &["--url", &cache.url(), "--write", &machine]);
    assert_eq!(written.code, Some(0), "{written:?}");
    let back = skopeo.home().join("back");
    // The registry itself speaks no TLS, and skopeo may only leave it out for the mirror.
    let mirrors =
        format!("--registries-conf {machine}/etc/containers/registries.conf.d/50-mirror.conf");
    skopeo
        .run(&format!(
            "--insecure-policy {mirrors} copy -q --preserve-digests {image} {}",
            of(&back, "v1")
        ))
        .await;
    layout.assert_copied_to(&back);
    cache.client().head("/v2/mirror/app/manifests/v1").await.expect(200);
}
