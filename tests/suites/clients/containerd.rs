//! Containerd, which pulls images for Kubernetes, controlled by its own client.

use std::fs;

use serde_json::{Value, json};
use zot_tests::{
    PASSWORDS, Registry, Sandbox, in_each_shape, needs, sandbox,
    shapes::{Settings, Shape},
    wait,
};

use crate::{
    authority::{Authority, Served},
    daemon::Daemon,
    layout::{Layout, Packing},
    program::Program,
};

/// A containerd that stores images as plain files.
pub(crate) struct Containerd {
    ctr: Program,
    socket: String,
    _daemon: Daemon,
    _home: Program,
}

impl Containerd {
    pub(crate) async fn start() -> Self {
        needs::program("zstd");
        let (ctr, containerd, unshare) =
            (Program::find("ctr"), Program::find("containerd"), Program::find("unshare"));
        let home = unshare.home().display().to_string();
        let (settings, socket) = (unshare.home().join("config.toml"), format!("{home}/socket"));
        let cri = r#"disabled_plugins = ["io.containerd.grpc.v1.cri"]"#;
        let text = format!(
            "version = 2\nroot = \"{home}/root\"\nstate = \"{home}/state\"\n{cri}\n[grpc]\naddress = \"{socket}\"\n"
        );
        fs::write(&settings, text).expect("the daemon's settings");
        let mut daemon = Daemon::start(
            &unshare,
            &format!("{} -c {}", containerd.path().display(), settings.display()),
        )
        .await;
        daemon.answers(&ctr, &format!("-a {socket} version")).await;
        Self { ctr, socket, _daemon: daemon, _home: unshare }
    }

    pub(crate) async fn images(&self, line: &str) -> String {
        self.ctr.run(&format!("-a {} images {line}", self.socket)).await
    }
}

#[tokio::test]
#[ignore = "needs skopeo, containerd, zstd and root"]
async fn containerd_pulls_unpacks_and_pushes_all_platforms() {
    let containerd = Containerd::start().await;
    let skopeo = Program::find("skopeo");
    let registry = Sandbox::start().await;
    let mut layout = Layout::create(skopeo.home().join("source"));
    let images = [layout.image(1, "amd64", Packing::Zstd), layout.image(2, "arm64", Packing::Gzip)];
    let index = layout.index(&images);
    layout.tag("v1", &index);
    let (image, copy) =
        (format!("{}/a/b:v1", registry.address()), format!("{}/copy:v1", registry.address()));
    let from = format!("oci:{}:v1", layout.path().display());
    skopeo.run(&format!("--insecure-policy copy -q --all --preserve-digests --dest-tls-verify=false {from} docker://{image}")).await;
    containerd
        .images(&format!("pull --plain-http --snapshotter native --all-platforms {image}"))
        .await;
    containerd.images(&format!("tag {image} {copy}")).await;
    containerd.images(&format!("push --plain-http {copy}")).await;
    let pushed = registry.client().head("/v2/copy/manifests/v1").await.expect(200);
    assert_eq!(pushed.header("docker-content-digest"), layout.digest("v1"));
}

#[tokio::test]
#[ignore = "needs skopeo, containerd, zstd and root"]
async fn containerd_pulls_from_another_registry_through_a_cache() {
    let containerd = Containerd::start().await;
    let skopeo = Program::find("skopeo");
    let there = Sandbox::start().await;
    let registry = json!({"urls": [there.url()], "onDemand": true, "content": [{"prefix": "**", "destination": "registry.test"}]});
    let cache =
        Sandbox::builder().set("/extensions/sync", json!({"registries": [registry]})).start().await;
    let mut layout = Layout::create(skopeo.home().join("source"));
    let images = [layout.image(1, "amd64", Packing::Zstd), layout.image(2, "arm64", Packing::Gzip)];
    let index = layout.index(&images);
    layout.tag("v1", &index);
    let from = format!("oci:{}:v1", layout.path().display());
    skopeo
        .run(&format!(
            "--insecure-policy copy -q --all --preserve-digests --dest-tls-verify=false {from} docker://{}/a/b:v1",
            there.address()
        ))
        .await;
    let directory = containerd.ctr.home().join("machine");
    let written = cache.run_with(
        "mirror-config containerd",
        &["--url", &cache.url(), "--write", &directory.display().to_string()],
    );
    assert_eq!(written.code, Some(0), "{written:?}");
    // Some machines have this form. The host in the image's name does not exist.
    let hosts = directory.join("etc/containerd/certs.d");
    fs::create_dir_all(hosts.join("registry.test")).expect("a directory");
    let host = format!(
        "[host.\"{}/v2/registry.test\"]\ncapabilities = [\"pull\", \"resolve\"]\noverride_path = true\n",
        cache.url()
    );
    fs::write(hosts.join("registry.test/hosts.toml"), host).expect("a file");
    for (registry, platform) in
        [(there.address().to_string(), "amd64"), ("registry.test".to_owned(), "arm64")]
    {
        let image = format!("--snapshotter native --platform linux/{platform} {registry}/a/b:v1");
        containerd.images(&format!("pull --hosts-dir {} {image}", hosts.display())).await;
        let kept = cache.client().head("/v2/registry.test/a/b/manifests/v1").await.expect(200);
        assert_eq!(kept.header("docker-content-digest"), layout.digest("v1"));
    }
    let is_by_its_name_there = |line: &Value| {
        line["path"].as_str().is_some_and(|path| path.starts_with("/v2/a/b/manifests/v1?ns="))
    };
    wait::until("the request by the upstream's name is logged", async || {
        cache.logs().with_message("HTTP API").iter().any(is_by_its_name_there)
    })
    .await;
}

/// Returns the settings of a registry whose administrator is alice, and which keeps the tags below
/// `own` only while they are in use.
fn fleet_settings() -> Settings {
    let rules = json!({
        "repositories": {"**": {"anonymousPolicy": ["read", "create", "update"]}},
        "adminPolicy": {"users": ["alice"], "actions": ["read"]},
    });
    let policy = json!({"repositories": ["own/**"], "keepTags": [{"pulledWithin": "3s"}]});
    Settings::default()
        .set("/http/auth/htpasswd/path", PASSWORDS)
        .set("/http/accessControl", rules)
        .set("/extensions", json!({"search": {}, "ui": {}}))
        .set("/storage/gc", true)
        .set("/storage/gcInterval", "1s")
        .set("/storage/retention", json!({"policies": [policy], "holdFor": "0s"}))
}

/// A fleet's day: the cache gets its upstream while it runs, holds back a new image, and then serves
/// a tag that was only resolved, and a pinned image, without the upstream.
async fn containerd_gets_old_and_pinned_images_during_a_cooldown_and_an_outage(shape: Shape) {
    let containerd = Containerd::start().await;
    let crane = Program::find("crane");
    let (mut there, cache) = tokio::join!(Sandbox::start(), shape.start(fleet_settings()));
    let upstream = there.address().to_string();
    let repository = format!("{upstream}/a/b");
    let push = async |seed: u64, tag: &str| {
        let mut layout = Layout::create(crane.home().join(seed.to_string()));
        let image = layout.image(seed, "amd64", Packing::Gzip);
        layout.tag(tag, &image);
        crane.run(&format!("push --insecure {} {repository}:{tag}", layout.path().display())).await;
        layout.digest(tag).to_owned()
    };
    let (old, pinned) = (push(1, "v1").await, push(2, "other").await);
    // The machine has the image from before the cache was there.
    containerd.images(&format!("pull --plain-http --snapshotter native {repository}:v1")).await;
    let content = json!([{"prefix": "**", "cooldown": "1h"}]);
    let sync =
        json!({"registries": [{"hosts": [there.url()], "onDemand": true, "content": content}]});
    cache.reconfigure(&[("/extensions/sync", sync)], &["upstreams"]).await;
    // With `server`, containerd has no upstream to fall back to.
    let hosts = containerd.ctr.home().join("hosts");
    fs::create_dir_all(hosts.join("_default")).expect("a directory");
    let mirror = format!("server = \"{0}\"\n[host.\"{0}\"]\n", cache.url());
    fs::write(hosts.join("_default/hosts.toml"), mirror).expect("a file");
    let pull = format!("pull --hosts-dir {} --snapshotter native {repository}", hosts.display());
    let (by_tag, by_digest) = (format!("{pull}:v1"), format!("{pull}@{pinned}"));
    let machine = containerd.ctr.home().join("machine").display().to_string();
    let (file, url) = (cache.config_file().display().to_string(), cache.url());
    let written =
        sandbox::run(&["mirror-config", "containerd", &file, "--url", &url, "--write", &machine]);
    assert_eq!(written.code, Some(0), "{written:?}");
    let as_written = format!(
        "pull --hosts-dir {machine}/etc/containerd/certs.d --snapshotter native {repository}@{pinned}"
    );
    for (line, digest) in [(&by_tag, &old), (&as_written, &pinned)] {
        containerd.images(line).await;
        wait::until_logged(&format!("copied {digest} of"), || cache.logs()).await;
    }

    let new = push(3, "v1").await;
    assert!(containerd.images(&by_tag).await.contains(&old));
    // After a slow lookup, the cache serves the old image before it has seen the new one.
    wait::until_logged(&format!("{new}, which is in cooldown"), || cache.logs()).await;
    let waiting = format!("-a {} images {pull}@{new}", containerd.socket);
    assert!(containerd.ctr.refused(&waiting).await.contains("403"));

    assert!(there.terminate().await.success());
    containerd.images(&format!("rm --sync {repository}:v1 {repository}@{pinned}")).await;
    assert!(containerd.images(&by_tag).await.contains(&old));
    containerd.images(&by_digest).await;
    let client = cache.client();
    wait::until("the second pull of the pinned image is shown as saved", async || {
        let page = client.get("/operations").basic("alice", "secret").await.expect(200).text();
        let savings = page.split("Cache savings").nth(1).unwrap_or_default();
        savings.contains(&upstream) && savings.contains(" kB (")
    })
    .await;

    resolving_a_tag_keeps_it(&containerd, &crane, &cache).await;
}
in_each_shape!(
    #[ignore = "needs crane, containerd, zstd and root"]
    fleet,
    containerd_gets_old_and_pinned_images_during_a_cooldown_and_an_outage
);

/// Checks `pulledWithin` with the image of seed 1, which containerd has, so that it sends only `HEAD`.
async fn resolving_a_tag_keeps_it(containerd: &Containerd, crane: &Program, registry: &Registry) {
    let (client, repository) = (registry.client(), format!("{}/own/app", registry.address()));
    let pull = format!(
        "-a {} images pull --plain-http --snapshotter native {repository}:in-use",
        containerd.socket
    );
    // Both tags expire if the machine stands still, and are then pushed again.
    wait::until("the tag in use outlives a newer one", async || {
        for (seed, tag) in [(1, "in-use"), (2, "unused")] {
            crane.run(&format!("push --insecure {seed} {repository}:{tag}")).await;
        }
        wait::until("retention removes the unused tag", async || {
            containerd.ctr.attempt(&pull).await.ok();
            client.head("/v2/own/app/manifests/unused").await.status == 404
        })
        .await;
        client.head("/v2/own/app/manifests/in-use").await.status == 200
    })
    .await;
    let logs = registry.logs();
    let words = ["\"GET\"", "/own/app/manifests/", "containerd/"];
    let is_pull = |line: &&str| words.iter().all(|word| line.contains(word));
    assert_eq!(logs.lines().find(is_pull), None);
}

#[tokio::test]
#[ignore = "needs crane, containerd, zstd and root"]
async fn containerd_trusts_our_authority_and_shows_its_certificate() {
    let containerd = Containerd::start().await;
    let crane = Program::find("crane");
    let authority = Authority::new();
    let ca = authority.write(&crane.home().join("ca.crt")).display().to_string();
    let identity = authority.issue(crane.home(), "me");
    let (plain, both) = (
        authority.registry(Shape::AllInOne).await,
        authority.registry_for(Shape::AllInOne, &identity).await,
    );
    let layout = Layout::with_image(crane.home().join("source"), "v1");
    let crane = crane.environment("SSL_CERT_FILE", &ca);
    crane
        .run(&format!(
            "push {} localhost:{}/a/b:v1",
            layout.path().display(),
            plain.address().port()
        ))
        .await;
    let trusting = hosts(&containerd, "trusting", &[&plain, &both], &format!("ca = \"{ca}\""));
    let shown = format!(
        "client = [[\"{}\", \"{}\"]]",
        identity.certificate.display(),
        identity.key.display()
    );
    let known = hosts(&containerd, "known", &[&both], &format!("ca = \"{ca}\"\n{shown}"));
    let (image, copy) =
        (format!("{}/a/b:v1", plain.address()), format!("{}/copy:v1", both.address()));
    containerd.images(&format!("pull --hosts-dir {trusting} --snapshotter native {image}")).await;
    containerd.images(&format!("tag {image} {copy}")).await;
    containerd
        .ctr
        .refused(&format!("-a {} images push --hosts-dir {trusting} {copy}", containerd.socket))
        .await;
    containerd.images(&format!("push --hosts-dir {known} {copy}")).await;
    let pushed = both.client().head("/v2/copy/manifests/v1").await.expect(200);
    assert_eq!(pushed.header("docker-content-digest"), layout.digest("v1"));
}

/// Writes a directory with containerd's TLS settings for a registry.
fn hosts(containerd: &Containerd, name: &str, registries: &[&Served], settings: &str) -> String {
    let directory = containerd.ctr.home().join(name);
    for registry in registries {
        let of_registry = directory.join(registry.address().to_string());
        fs::create_dir_all(&of_registry).expect("a directory");
        let (url, can) = (registry.url(), r#"capabilities = ["pull", "resolve", "push"]"#);
        fs::write(
            of_registry.join("hosts.toml"),
            format!("server = \"{url}\"\n[host.\"{url}\"]\n{can}\n{settings}\n"),
        )
        .expect("a file");
    }
    directory.display().to_string()
}
