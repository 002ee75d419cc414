//! Registries with several kinds of access: anonymous and by password, or by password and by tokens
//! of a token service.

use serde_json::json;
use tempfile::TempDir;
use zot_services::token_service::{TokenService, WRITER};
use zot_tests::{Sandbox, sandbox::Builder};

use crate::{
    buildah::{Buildah, buildah, podman},
    docker::Engine,
    layout::Layout,
    passwords::{HTPASSWD, PASSWORD},
    program::Program,
};

/// Prepares a registry in which alice may push to `own/` and anonymous clients may pull from it.
/// `files` will contain the password file.
fn open_to_pull(files: &TempDir) -> Builder {
    let users = files.path().join("htpasswd");
    std::fs::write(&users, HTPASSWD).expect("the file");
    let rules = json!({"own/**": {"anonymousPolicy": ["read"], "policies": [{"users": ["alice"], "actions": ["read", "create"]}]}});
    let registry =
        Sandbox::builder().set("/http/auth/htpasswd/path", users.to_str().expect("a path"));
    registry.set("/http/accessControl/repositories", rules)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs skopeo"]
async fn skopeo_pushes_with_a_password_where_everybody_may_pull() {
    let skopeo = Program::find("skopeo");
    let files = TempDir::new().expect("a directory");
    let registry = open_to_pull(&files).start().await;
    let (layout, back) =
        (Layout::with_image(skopeo.home().join("source"), "v1"), skopeo.home().join("back"));
    let remote = format!("docker://{}/own/app:v1", registry.address());
    let push = format!(
        "--insecure-policy copy -q --preserve-digests --dest-tls-verify=false oci:{}:v1 {remote}",
        layout.path().display()
    );
    skopeo.refused(&push).await;
    skopeo.run(&format!("{push} --dest-creds alice:{PASSWORD}")).await;
    skopeo
        .run(&format!(
            "--insecure-policy copy -q --src-tls-verify=false {remote} oci:{}:v1",
            back.display()
        ))
        .await;
    layout.assert_copied_to(&back);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs buildah"]
async fn buildah_pushes_with_a_password_where_everybody_may_pull() {
    with_store(buildah().await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs podman and buildah"]
async fn podman_pushes_with_a_password_where_everybody_may_pull() {
    with_store(podman().await).await;
}

async fn with_store(client: Buildah) {
    let files = TempDir::new().expect("a directory");
    let registry = open_to_pull(&files).start().await;
    let remote = format!("docker://{}/own/built:v1", registry.address());
    client
        .run(&format!("login --tls-verify=false -u alice -p {PASSWORD} {}", registry.address()))
        .await;
    client.run(&format!("push -q --tls-verify=false --format oci built {remote}")).await;
    client.run(&format!("logout {}", registry.address())).await;
    client.run(&format!("pull -q --tls-verify=false {remote}")).await;
}

/// Starts the same registry with a token service whose users may push to `team/`.
async fn beside_a_token_service(files: &TempDir, service: &TokenService) -> Sandbox {
    at_its_url(open_to_pull(files).set("/http/auth/bearer", service.section())).await
}

/// Starts a registry for docker that knows its own URL.
async fn at_its_url(registry: Builder) -> Sandbox {
    let mut registry = registry.set("/http/compat", json!(["docker2s2"])).prepare();
    registry.set("/http/externalUrl", registry.url());
    registry.restart().await;
    registry
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Docker and root"]
async fn docker_pushes_with_a_password_where_everybody_may_pull() {
    let engine = Engine::start().await;
    let files = TempDir::new().expect("a directory");
    let registry = at_its_url(open_to_pull(&files)).await;
    let image = format!("{}/own/docker:v1", registry.address());
    engine.make(&image).await;
    engine.refused(&format!("push {image}")).await;
    engine.refused(&format!("login -u alice -p wrong {}", registry.address())).await;
    engine.run(&format!("login -u alice -p {PASSWORD} {}", registry.address())).await;
    engine.run(&format!("push {image}")).await;
    engine.run(&format!("logout {}", registry.address())).await;
    engine.run(&format!("pull {image}")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs skopeo"]
async fn skopeo_logs_in_with_a_password_of_either_kind() {
    let skopeo = Program::find("skopeo");
    let (files, service) = (TempDir::new().expect("a directory"), TokenService::start());
    let registry = beside_a_token_service(&files, &service).await;
    let layout = Layout::with_image(skopeo.home().join("source"), "v1");
    let push = |name: &str, password: &str| {
        let remote = format!("docker://{}/{name}:v1", registry.address());
        format!(
            "--insecure-policy copy -q --dest-tls-verify=false --dest-creds alice:{password} oci:{}:v1 {remote}",
            layout.path().display()
        )
    };
    for (own, other, password) in
        [("own/app", "team/app", PASSWORD), ("team/app", "own/app", WRITER.1)]
    {
        skopeo.run(&push(own, password)).await;
        skopeo.refused(&push(other, password)).await;
    }
    skopeo.refused(&push("own/app", "wrong")).await;
    skopeo
        .run(&format!(
            "inspect --raw --no-creds --tls-verify=false docker://{}/own/app:v1",
            registry.address()
        ))
        .await;
    skopeo
        .refused(&format!(
            "inspect --raw --no-creds --tls-verify=false docker://{}/team/app:v1",
            registry.address()
        ))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs crane"]
async fn crane_logs_in_with_a_password_of_either_kind() {
    let crane = Program::find("crane");
    let (files, service) = (TempDir::new().expect("a directory"), TokenService::start());
    let registry = beside_a_token_service(&files, &service).await;
    let (layout, at) = (Layout::with_image(crane.home().join("source"), "v1"), registry.address());
    let push = |name: &str| format!("push --insecure {} {at}/{name}:v1", layout.path().display());
    for (own, other, password) in
        [("own/app", "team/other", PASSWORD), ("team/app", "own/other", WRITER.1)]
    {
        crane.run(&format!("auth login --insecure {at} -u alice -p {password}")).await;
        crane.run(&push(own)).await;
        crane.refused(&push(other)).await;
    }
    crane.run(&format!("auth logout {at}")).await;
    assert_eq!(
        crane.run(&format!("digest --insecure {at}/own/app:v1")).await.trim(),
        layout.digest("v1")
    );
    crane.refused(&format!("digest --insecure {at}/team/app:v1")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Docker and root"]
async fn docker_logs_in_with_a_password_of_either_kind() {
    let engine = Engine::start().await;
    let (files, service) = (TempDir::new().expect("a directory"), TokenService::start());
    let registry = beside_a_token_service(&files, &service).await;
    for (repository, password) in [("own/docker", PASSWORD), ("team/docker", WRITER.1)] {
        let image = format!("{}/{repository}:v1", registry.address());
        engine.make(&image).await;
        engine.run(&format!("login -u alice -p {password} {}", registry.address())).await;
        engine.run(&format!("push {image}")).await;
    }
    engine.refused(&format!("login -u alice -p wrong {}", registry.address())).await;
    engine.run(&format!("logout {}", registry.address())).await;
    engine.run(&format!("pull {}/own/docker:v1", registry.address())).await;
    engine.refused(&format!("pull {}/team/docker:v1", registry.address())).await;
}
