//! The mirror settings of Kubernetes distributions and builders that embed containerd or its
//! resolver. All of them name the upstream in `?ns=`, so they need no rewriting of names.

use serde_json::json;

use super::{MachineFile, MirroredRegistry, by_host, containerd};

/// Files, and remarks on how to use them.
type MirrorSettings = (Vec<MachineFile>, Vec<&'static str>);

/// The endpoints of an upstream as a YAML list. The implicit last one has `https://`, so an upstream
/// without TLS is listed.
fn endpoints(registry: &MirroredRegistry, cache: &str) -> String {
    let upstream = registry.is_plain.then(|| registry.url());
    json!([cache.to_owned()].into_iter().chain(upstream).collect::<Vec<_>>()).to_string()
}

/// `registries.yaml` of k3s or RKE2.
pub(super) fn rancher(mirrored: &[MirroredRegistry], cache: &str, product: &str) -> MirrorSettings {
    // Unlike containerd, they append `/v2` only to an endpoint without a path.
    let has_path = cache.matches('/').count() > 2 && !cache.ends_with("/v2");
    let cache = format!("{cache}{}", if has_path { "/v2" } else { "" });
    let mut text = "mirrors:\n".to_owned();
    for registry in by_host(mirrored) {
        text +=
            &format!("  \"{}\":\n    endpoint: {}\n", registry.host, endpoints(registry, &cache));
    }
    let path = format!("/etc/rancher/{product}/registries.yaml");
    (
        vec![MachineFile { path, text }],
        vec!["install the file on every node, and restart its service"],
    )
}

/// A patch for the machine configuration of Talos.
pub(super) fn talos(mirrored: &[MirroredRegistry], cache: &str) -> MirrorSettings {
    let mut text = "machine:\n  registries:\n    mirrors:\n".to_owned();
    for registry in by_host(mirrored) {
        let (host, endpoints) = (&registry.host, endpoints(registry, cache));
        text += &format!("      \"{host}\":\n        endpoints: {endpoints}\n");
        if registry.is_plain {
            text += "        skipFallback: true\n";
        }
    }
    let remark = "apply it with `talosctl patch machineconfig --patch @talos-mirrors.yaml`";
    (vec![MachineFile { path: "talos-mirrors.yaml".to_owned(), text }], vec![remark])
}

/// A cluster configuration for kind, and the directory that its node mounts.
pub(super) fn kind(mirrored: &[MirroredRegistry], cache: &str) -> MirrorSettings {
    const CLUSTER: &str = r#"kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
containerdConfigPatches:
  - |-
    [plugins."io.containerd.grpc.v1.cri".registry]
      config_path = "/etc/containerd/certs.d"
nodes:
  - role: control-plane
    extraMounts:
      - hostPath: ./certs.d
        containerPath: /etc/containerd/certs.d
"#;
    let mut files = vec![MachineFile { path: "kind.yaml".to_owned(), text: CLUSTER.to_owned() }];
    files.extend(containerd(mirrored, cache, "certs.d"));
    let remarks = vec![
        "write the files with `--write .`, and run `kind create cluster --config kind.yaml` there",
        "the nodes are containers, so the registry's URL must not be localhost",
    ];
    (files, remarks)
}

/// `buildkitd.toml`, which names mirrors without a scheme.
pub(super) fn buildkit(mirrored: &[MirroredRegistry], cache: &str) -> MirrorSettings {
    let place = cache.split_once("://").map_or(cache, |(_, place)| place);
    let mut sections = Vec::new();
    for MirroredRegistry { host, is_plain, .. } in by_host(mirrored) {
        let http = if *is_plain { "  http = true\n" } else { "" };
        sections.push(format!("[registry.\"{host}\"]\n  mirrors = [\"{place}\"]\n{http}"));
    }
    if cache.starts_with("http://") {
        let host = place.split('/').next().unwrap_or(place);
        sections.push(format!("[registry.\"{host}\"]\n  http = true\n"));
    }
    let file =
        MachineFile { path: "/etc/buildkit/buildkitd.toml".to_owned(), text: sections.join("\n") };
    (vec![file], vec!["for Docker, pass the file to `docker buildx create --buildkitd-config`"])
}
