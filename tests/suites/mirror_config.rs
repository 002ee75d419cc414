//! The files that `zot mirror-config` writes.

use std::fs;

use serde_json::{Value, json};
use zot_tests::Sandbox;

const CACHE: &str = "http://cache:8080";

#[test]
fn each_client_gets_the_mirror_and_the_scheme_of_each_upstream() {
    let entry = |url: &str, destination: &str| json!({"urls": [url], "onDemand": true, "content": [{"prefix": "**", "destination": destination}]});
    let registries = [entry("https://docker.io", "/hub"), entry("http://lab:5000", "/lab")];
    // It is never started.
    let registry =
        Sandbox::builder().set("/extensions/sync", json!({"registries": registries})).prepare();
    let written = |client: &str, file: &str| {
        let directory = tempfile::tempdir().unwrap();
        let arguments = ["--url", CACHE, "--write", directory.path().to_str().unwrap()];
        let output = registry.run_with(&format!("mirror-config {client}"), &arguments);
        assert_eq!(output.code, Some(0), "{output:?}");
        fs::read_to_string(directory.path().join(file)).unwrap()
    };
    let yaml =
        |client, file: &str| serde_saphyr::from_str::<Value>(&written(client, file)).unwrap();
    let (hub, lab) = (json!([CACHE]), json!([CACHE, "http://lab:5000"]));
    for product in ["k3s", "rke2"] {
        assert_eq!(
            yaml(product, &format!("etc/rancher/{product}/registries.yaml")),
            json!({"mirrors": {"docker.io": {"endpoint": hub}, "lab:5000": {"endpoint": lab}}})
        );
    }
    assert_eq!(
        yaml("talos", "talos-mirrors.yaml")["machine"]["registries"]["mirrors"],
        json!({"docker.io": {"endpoints": hub}, "lab:5000": {"endpoints": lab, "skipFallback": true}})
    );
    assert_eq!(yaml("kind", "kind.yaml")["nodes"][0]["extraMounts"][0]["hostPath"], "./certs.d");
    let hosts = written("containerd", "etc/containerd/certs.d/lab:5000/hosts.toml");
    assert!(hosts.starts_with("server = \"http://lab:5000\"\n"), "{hosts}");
    assert_eq!(written("kind", "certs.d/lab:5000/hosts.toml"), hosts);
    let podman = written("podman", "etc/containers/registries.conf.d/50-mirror.conf");
    assert!(podman.contains("location = \"lab:5000\"\ninsecure = true\n"), "{podman}");
    assert!(podman.contains("location = \"docker.io\"\n\n"), "{podman}");
    let buildkit = r#"[registry."docker.io"]
  mirrors = ["cache:8080"]

[registry."lab:5000"]
  mirrors = ["cache:8080"]
  http = true

[registry."cache:8080"]
  http = true
"#;
    assert_eq!(written("buildkit", "etc/buildkit/buildkitd.toml"), buildkit);
}

#[test]
fn a_wildcard_becomes_the_default_mirror_unless_images_could_be_confused() {
    let printed = |client: &str, other: Value| {
        let registries = [json!({"hosts": ["*.gcr.io"], "onDemand": true}), other];
        let builder = Sandbox::builder().set("/extensions/sync", json!({"registries": registries}));
        builder.prepare().run_with(&format!("mirror-config {client}"), &["--url", CACHE])
    };
    let named = json!({"hosts": ["quay.io"], "onDemand": true});
    assert!(printed("containerd", named.clone()).stdout.contains("_default/hosts.toml\n[host."));
    assert!(printed("k3s", named.clone()).stdout.contains("\"*\":"));
    assert!(printed("podman", named).stderr.contains("are left out"));
    let unsafe_default = printed("containerd", json!({"urls": ["docker.io"], "onDemand": true}));
    assert!(!unsafe_default.stdout.contains("_default"));
    assert!(unsafe_default.stderr.contains("a `destination`"), "{unsafe_default:?}");
}
