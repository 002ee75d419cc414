//! Clients that send the cache their login for its upstream.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::Path,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;
use tokio::task::JoinSet;
use zot_tests::{
    PASSWORDS, Sandbox, in_each_shape,
    shapes::{Settings, Shape},
};

use crate::{
    containerd::Containerd,
    docker::Engine,
    docker_tls::lead,
    layout::Layout,
    passwords::{HTPASSWD, PASSWORD},
    program::Program,
};

/// The cache's address in the network of the engine, which reaches nothing else.
const MIRROR: &str = "127.0.0.1:5000";

/// Starts an upstream with the public image `library/app:v1`, and alice's private `acme/app:v1`.
async fn upstream(skopeo: &Program) -> Sandbox {
    let builder = Sandbox::builder();
    let file = builder.directory().join("htpasswd");
    fs::write(&file, HTPASSWD).expect("the file");
    let rules = json!({"repositories": {
        "library/**": {"anonymousPolicy": ["read"], "defaultPolicy": ["read", "create"]},
        "acme/**": {"defaultPolicy": ["read", "create"]},
    }});
    let builder = builder.set("/http/auth/htpasswd/path", json!(file));
    let upstream = builder.set("/http/accessControl", rules).start().await;
    let layout = Layout::with_image(skopeo.home().join("source"), "v1");
    for name in ["library/app", "acme/app"] {
        let (from, to) = (layout.path().display(), upstream.address());
        skopeo.run(&format!("--insecure-policy copy -q --dest-tls-verify=false --dest-creds alice:{PASSWORD} oci:{from}:v1 docker://{to}/{name}:v1")).await;
    }
    upstream
}

fn cache_of(upstream: &Sandbox) -> Settings {
    let entry = |prefix: &str, is_private: bool| json!({"urls": [upstream.url()], "onDemand": true, "clientCredentials": is_private, "content": [{"prefix": prefix}]});
    let registries = [entry("acme/**", true), entry("library/**", false)];
    Settings::default().set("/extensions/sync", json!({"registries": registries}))
}

fn with_mirror(home: &Path) -> String {
    let settings = home.join("settings");
    fs::create_dir(&settings).expect("a directory");
    let mirrors = json!({"registry-mirrors": [format!("http://{MIRROR}")]});
    fs::write(settings.join("daemon.json"), mirrors.to_string()).expect("a file");
    format!(
        "mkdir -p /etc/docker\nmount --bind {} /etc/docker\nexport NO_PROXY='*'",
        settings.display()
    )
}

async fn with_docker(shape: Shape) {
    let skopeo = Program::find("skopeo");
    let engine = Engine::start_apart(with_mirror).await;
    let upstream = upstream(&skopeo).await;
    // The cache has an alice of its own, with another password.
    let rules = json!({"repositories": {"**": {"anonymousPolicy": ["read"], "defaultPolicy": ["read", "create"]}}});
    let settings = cache_of(&upstream)
        .set("/http/externalUrl", format!("http://{MIRROR}"))
        .set("/http/auth/htpasswd/path", PASSWORDS)
        .set("/http/accessControl", rules);
    let cache = shape.start(settings).await;
    let mut forwarding = JoinSet::new();
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 5000));
    forwarding.spawn(lead(engine.listen(address), cache.address()));
    let logged_in = engine.home().join("logged-in");
    fs::create_dir(&logged_in).expect("a directory");
    let auth = STANDARD.encode(format!("alice:{PASSWORD}"));
    let auths = json!({"auths": {"https://index.docker.io/v1/": {"auth": auth}}});
    fs::write(logged_in.join("config.json"), auths.to_string()).expect("a file");

    for image in ["app:v1", "acme/app:v1"] {
        engine.run(&format!("--config {} pull {image}", logged_in.display())).await;
    }
    engine.run("pull app:v1").await;
    engine.refused(&format!("pull {MIRROR}/acme/app:v1")).await;
    engine.refused(&format!("login -u alice -p {PASSWORD} {MIRROR}")).await;
    engine.run(&format!("login -u alice -p secret {MIRROR}")).await;
    let logs = cache.logs();
    assert!(!logs.contains(PASSWORD) && !logs.contains(&auth));
}

async fn with_others(shape: Shape) {
    let containerd = Containerd::start().await;
    let [skopeo, crane, oras] = ["skopeo", "crane", "oras"].map(Program::find);
    let upstream = upstream(&skopeo).await;
    let cache = shape.start(cache_of(&upstream)).await;
    let image = format!("{}/acme/app:v1", cache.address());
    let login = format!("alice:{PASSWORD}");
    containerd.images(&format!("pull --plain-http --snapshotter native -u {login} {image}")).await;
    skopeo.refused(&format!("inspect --tls-verify=false docker://{image}")).await;
    skopeo.run(&format!("inspect --tls-verify=false --creds {login} docker://{image}")).await;
    oras.refused(&format!("manifest fetch --plain-http -u alice -p wrong {image}")).await;
    oras.run(&format!("manifest fetch --plain-http -u alice -p {PASSWORD} {image}")).await;
    crane.refused(&format!("manifest {image}")).await;
    crane.run(&format!("auth login -u alice -p {PASSWORD} {}", cache.address())).await;
    crane.run(&format!("validate --remote {image}")).await;
}

in_each_shape!(
    #[ignore = "needs skopeo, Docker and root"]
    dockerd_pulls_through_a_mirror_with_its_docker_hub_login,
    with_docker
);
in_each_shape!(
    #[ignore = "needs skopeo, crane, oras, containerd and root"]
    clients_pull_private_images_with_their_own_credentials,
    with_others
);
