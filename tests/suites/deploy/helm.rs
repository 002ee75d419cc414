//! Checks the Helm chart with Helm itself, and what it makes with kubeconform.

use std::{
    cell::RefCell,
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::Mutex,
    thread,
};

use serde_json::{Value, json};
use zot_services::needs;
use zot_tests::sandbox;

use super::{documents, installed, path, run, text};

/// Values of a release of zot's own chart, with keys of today and of older versions.
const OF_ZOTS_CHART: &str = r#"
replicaCount: 2
image: {repository: registry.example.com/zot, tag: v2}
service: {type: ClusterIP, port: 5000, clusterIP: 10.96.0.15}
serviceHeadless: {enabled: true, port: 5000}
ingress:
  enabled: true
  className: nginx
  pathtype: ImplementationSpecific
  annotations: {kubernetes.io/tls-acme: "true"}
  hosts: [{host: zot.local, paths: [{path: /}]}]
  tls: [{secretName: zot-tls, hosts: [zot.local]}]
httproute: {enabled: true, parentRefs: [{name: gate, namespace: infra}], hostnames: [zot.local]}
listenerset: {enabled: true, parentRef: {name: gate}, listeners: [{name: web, protocol: HTTP, port: 80}]}
httpGet: {scheme: HTTPS, port: 5000}
mountConfig: true
configFiles:
  config.json: '{"storage": {"rootDirectory": "/var/lib/registry"}, "http": {"address": "0.0.0.0", "port": "5000"}}'
mountSecret: true
secretFiles: {htpasswd: "alice:$2y$05$example"}
authHeader: "dXNlcjp1c2Vy"
externalSecrets: [{secretName: servercert, mountPath: /secret/servercert}]
persistence: true
pvc: {create: true, accessMode: ReadWriteOnce, storage: 1Gi, storageClassName: fast}
env: [{name: TEST, value: ME}]
extraVolumes: [{name: more, emptyDir: {}}]
extraVolumeMounts: [{name: more, mountPath: /more}]
extraContainers: [{name: watcher, image: busybox, command: [sleep, infinity]}]
initContainers: [{name: first, image: busybox}]
podDisruptionBudget: {enabled: true, minAvailable: 1}
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: kubernetes.io/hostname
    whenUnsatisfiable: ScheduleAnyway
    labelSelector: {matchLabels: {app.kubernetes.io/name: zot}}
nodeSelector: {pool: "{{ .Release.Name }}"}
tolerations: [{key: registry, operator: Exists}]
metrics: {enabled: true, serviceMonitor: {enabled: true}}
"#;

/// The defaults of zot's chart 0.1.122 that differ from ours, with metrics turned on.
const ZOTS_DEFAULTS: &str = r#"
image: {repository: ghcr.io/project-zot/zot, tag: v2.1.18}
startupProbe: {initialDelaySeconds: 5, periodSeconds: 10, failureThreshold: 3}
env: null
metrics: {enabled: true, serviceMonitor: {enabled: true}}
test: {image: {repository: alpine, tag: "3.18"}}
"#;

const OF_A_CLUSTER: &str = r#"
image: {repository: registry.example.com/zot}
ingress: {enabled: true}
httproute: {enabled: true, hostnames: [zot.local], gateway: {className: example, tlsSecret: zot-tls}}
metrics: {enabled: true, serviceMonitor: {enabled: true}, prometheusRule: {enabled: true}}
cluster:
  enabled: true
  claimKey: 0123456789abcdef0123456789abcdef
  users: "alice:$6$example"
  tlsSecret: members
  gateway: {autoscaling: {enabled: true}}
  node: {replicas: 5}
  config:
    storage:
      storageDriver: {name: s3, bucket: images, region: us-east-1}
      cacheDriver: {name: postgresql, url: "postgresql://zot@db.example.com/zot", password: secret}
    http: {externalUrl: "https://registry.example.com"}
    cluster: {redis: {url: "redis://redis:6379"}}
"#;

/// The objects that kubeconform has accepted, as JSON. Most are the same in many tests.
static VALID: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// The chart with a Helm that renders it. Dropping it fails the test if an object was invalid.
struct Chart {
    helm: PathBuf,
    directory: tempfile::TempDir,
    /// All objects that it has rendered, as JSON.
    rendered: RefCell<BTreeSet<String>>,
}

impl Chart {
    fn new() -> Self {
        let helm = needs::program("helm");
        Self { helm, directory: tempfile::tempdir().unwrap(), rendered: RefCell::default() }
    }

    fn command(&self, action: &[&str], values: &str) -> Command {
        let file = self.directory.path().join("values.yaml");
        fs::write(&file, values).unwrap();
        let mut command = Command::new(&self.helm);
        command.args(action).arg(path("helm")).arg("--values").arg(file);
        command
    }

    fn objects(&self, values: &str) -> Vec<Value> {
        self.objects_with(&[], values)
    }

    /// Renders the chart with more options of `helm template`.
    fn objects_with(&self, options: &[&str], values: &str) -> Vec<Value> {
        let objects = documents(&run(self.command(&["template", "my"], values).args(options)));
        self.rendered.borrow_mut().extend(objects.iter().map(Value::to_string));
        objects
    }

    /// Returns why the chart refuses values.
    fn refusal(&self, values: &str) -> String {
        let output = self.command(&["template", "my"], values).output().unwrap();
        assert!(!output.status.success(), "accepted: {values}");
        String::from_utf8(output.stderr).unwrap()
    }
}

impl Drop for Chart {
    fn drop(&mut self) {
        if !thread::panicking() {
            assert_valid(self.rendered.take(), &self.directory.path().join("objects.yaml"));
        }
    }
}

/// Checks objects with kubeconform. An object without a schema fails too.
///
/// Each run, and each of its workers, compiles 2 MB of schemas for each kind. So there is one run
/// for a test, with one worker.
fn assert_valid(mut objects: BTreeSet<String>, file: &Path) {
    objects.retain(|object| !VALID.lock().unwrap().contains(object));
    if objects.is_empty() {
        return;
    }
    let (kubeconform, schemas) = (installed("bin/kubeconform"), installed("schemas"));
    fs::write(file, Vec::from_iter(objects.iter().map(String::as_str)).join("\n---\n")).unwrap();
    let said = run(Command::new(kubeconform)
        .args(["-strict", "-summary", "-n", "1", "-schema-location"])
        .arg(schemas.join("{{.ResourceKind}}{{.KindSuffix}}.json"))
        .arg(file));
    assert!(said.contains(&format!("Valid: {},", objects.len())), "{said}");
    VALID.lock().unwrap().extend(objects);
}

fn of_kind<'a>(objects: &'a [Value], kind: &str) -> &'a Value {
    objects.iter().find(|object| object["kind"] == kind).unwrap_or_else(|| panic!("no {kind}"))
}

#[test]
#[ignore = "needs Helm and kubeconform"]
fn gateways_trust_proxies_only_if_no_other_pod_reaches_them() {
    let (chart, from) = (Chart::new(), json!([{"podSelector": {"matchLabels": {"app": "lb"}}}]));
    let values = |from: &Value| {
        let proxies = json!({"networks": ["10.0.0.0/8"], "from": from});
        OF_A_CLUSTER.replace("{autoscaling:", &format!("{{trustedProxies: {proxies}, autoscaling:"))
    };
    assert!(chart.refusal(&values(&json!([]))).contains("forge its address"));
    let objects = chart.objects(&values(&from));
    let config = of_kind(&objects, "Secret")["stringData"]["config.json"].as_str().unwrap();
    assert_eq!(config.parse::<Value>().unwrap()["http"]["trustedProxies"][0], "10.0.0.0/8");
    assert!(objects.iter().any(|object| object["spec"]["ingress"][0]["from"] == from));
}

#[test]
#[ignore = "needs Helm and kubeconform"]
fn a_release_of_zots_chart_keeps_its_pods_and_volumes() {
    let chart = Chart::new();
    let objects = chart.objects(OF_ZOTS_CHART);
    let set = of_kind(&objects, "StatefulSet");
    // Kubernetes refuses to change any of these.
    assert_eq!(set["metadata"]["name"], "my-zot");
    assert_eq!(set["spec"]["serviceName"], "my-zot-headless");
    let claim = &set["spec"]["volumeClaimTemplates"][0];
    assert_eq!(claim["metadata"]["name"], "my-pvc");
    assert_eq!(claim["spec"]["accessModes"][0], "ReadWriteOnce");
    let labels = json!({
        "app.kubernetes.io/name": "zot", "app.kubernetes.io/instance": "my"
    });
    assert_eq!(set["spec"]["selector"]["matchLabels"], labels);
    let pod = &set["spec"]["template"]["spec"];
    let mounts = pod["containers"][0]["volumeMounts"].as_array().unwrap();
    let mounts: Vec<&str> = mounts.iter().map(|at| at["mountPath"].as_str().unwrap()).collect();
    assert_eq!(mounts, ["/var/lib/registry", "/etc/zot", "/secret", "/secret/servercert", "/more"]);
    assert_eq!(pod["nodeSelector"]["pool"], "my");
    assert_eq!(pod["containers"][1]["name"], "watcher");
    let route = of_kind(&objects, "HTTPRoute");
    assert_eq!(route["spec"]["rules"][0]["backendRefs"][0]["name"], "my-zot");

    let objects = chart.objects("");
    assert_eq!(of_kind(&objects, "Deployment")["spec"]["replicas"], 1);
}

#[test]
#[ignore = "needs Helm and kubeconform"]
fn a_cluster_gets_a_configuration_that_its_programs_accept() {
    let chart = Chart::new();
    let objects = chart.objects(OF_A_CLUSTER);
    let set = of_kind(&objects, "StatefulSet");
    assert_eq!(
        (&set["metadata"]["name"], &set["spec"]["replicas"]),
        (&"my-zot-node".into(), &5.into())
    );
    let autoscaler = of_kind(&objects, "HorizontalPodAutoscaler");
    assert_eq!(autoscaler["spec"]["scaleTargetRef"]["name"], "my-zot-gateway");
    assert!(of_kind(&objects, "Deployment")["spec"]["replicas"].is_null());
    assert!(of_kind(&objects, "PrometheusRule")["spec"]["groups"][0]["rules"].is_array());

    let files = &of_kind(&objects, "Secret")["stringData"];
    let mut config: Value = serde_json::from_str(files["config.json"].as_str().unwrap()).unwrap();
    // The wildcard of a certificate must be followed by two labels.
    assert_eq!(config["cluster"]["nodes"][2], "my-zot-node-2.my-zot-node.default.svc:9090");
    assert_eq!(config["cluster"]["redis"]["url"], "redis://redis:6379");
    // The paths of the pods do not exist here.
    let home = chart.directory.path();
    let at = |name: &str| {
        let file = home.join(name);
        if let Some(content) = files[name].as_str() {
            fs::write(&file, content).unwrap();
        }
        Value::from(file.to_str().unwrap())
    };
    config["cluster"]["claimKeyFile"] = at("claim.key");
    config["http"]["auth"]["htpasswd"]["path"] = at("htpasswd");
    config["storage"]["rootDirectory"] = at("data");
    config["storage"]["blobCache"]["directory"] = at("cache");
    config["cluster"]["tls"].take();
    config["http"]["port"] = "0".into();
    fs::write(home.join("config.json"), config.to_string()).unwrap();
    run(sandbox::command().args(["verify", "--offline"]).arg(home.join("config.json")));
}

#[test]
#[ignore = "needs Helm and kubeconform"]
fn gateways_with_tls_are_probed_with_tls() {
    let chart = Chart::new();
    let secured = OF_A_CLUSTER.replace("http: {", "http: {tls: {cert: /tls/cert, key: /tls/key}, ");
    for (values, scheme) in [(OF_A_CLUSTER, "HTTP"), (&secured, "HTTPS")] {
        let objects = chart.objects(values);
        let gateway = &of_kind(&objects, "Deployment")["spec"]["template"]["spec"]["containers"][0];
        for probe in ["startupProbe", "readinessProbe", "livenessProbe"] {
            assert_eq!(gateway[probe]["httpGet"]["scheme"], scheme);
        }
    }
}

#[test]
#[ignore = "needs Helm"]
fn the_linter_finds_nothing() {
    let chart = Chart::new();
    for values in ["", OF_ZOTS_CHART, OF_A_CLUSTER] {
        run(&mut chart.command(&["lint", "--strict"], values));
    }
}

#[test]
#[ignore = "needs Helm and kubeconform"]
fn a_copy_of_zots_default_values_runs_this_registry() {
    let chart = Chart::new();
    let container = |objects: &[Value]| {
        of_kind(objects, "Deployment")["spec"]["template"]["spec"]["containers"][0].clone()
    };
    let own = concat!("localhost/zot:", env!("CARGO_PKG_VERSION"));
    let objects = chart.objects(ZOTS_DEFAULTS);
    assert_eq!(container(&objects)["image"], own);
    assert_eq!(container(&objects)["startupProbe"]["failureThreshold"], 8640);
    let endpoint = &of_kind(&objects, "ServiceMonitor")["spec"]["endpoints"][0];
    assert_eq!(endpoint["basicAuth"]["password"]["name"], "basic-auth");

    for (values, image) in [
        ("image: {tag: v2.1.18}", own),
        ("image: {tag: 1.2.3}", "localhost/zot:1.2.3"),
        ("image: {repository: example.com/zot, tag: v2.1.18}", "example.com/zot:v2.1.18"),
    ] {
        assert_eq!(container(&chart.objects(values))["image"], image, "{values}");
    }
}

#[test]
#[ignore = "needs Helm and kubeconform"]
fn gateways_and_nodes_are_spread_and_watched() {
    let chart = Chart::new();
    let placed = "topologySpreadConstraints: [{maxSkew: 2, topologyKey: rack, whenUnsatisfiable: DoNotSchedule}]
affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: []}}}";
    for (more, key) in [("", "topology.kubernetes.io/zone"), (placed, "rack")] {
        let objects = chart.objects(&format!("{OF_A_CLUSTER}{more}"));
        let monitor = &of_kind(&objects, "ServiceMonitor")["spec"];
        assert!(monitor["endpoints"][0]["basicAuth"].is_null());
        for kind in ["Deployment", "StatefulSet"] {
            let pod = &of_kind(&objects, kind)["spec"]["template"];
            let labels = &pod["metadata"]["labels"];
            let spread = pod["spec"]["topologySpreadConstraints"].as_array().unwrap();
            let spread = spread.iter().find(|each| each["topologyKey"] == key).unwrap();
            assert_eq!(spread["labelSelector"]["matchLabels"], *labels);
            let affinity = &pod["spec"]["affinity"];
            assert_eq!(affinity["nodeAffinity"].is_object(), more == placed);
            assert_eq!(affinity["podAntiAffinity"].is_object(), kind == "StatefulSet");

            let is_for_metrics = |service: &&Value| {
                service["spec"]["selector"] == *labels
                    && service["spec"]["ports"][0]["name"] == monitor["endpoints"][0]["port"]
            };
            let service = objects.iter().find(is_for_metrics).unwrap();
            for (label, value) in monitor["selector"]["matchLabels"].as_object().unwrap() {
                assert_eq!(service["metadata"]["labels"][label], *value);
            }
        }
    }
}

/// Returns the user, group and `fsGroup` IDs that all pods ask for.
fn pod_ids(objects: &[Value]) -> Vec<u64> {
    let pods = objects.iter().flat_map(|object| [object, &object["spec"]["template"]]);
    let contexts = pods.map(|pod| &pod["spec"]["securityContext"]);
    let ids = contexts.flat_map(|of| ["runAsUser", "runAsGroup", "fsGroup"].map(|key| &of[key]));
    ids.filter_map(Value::as_u64).collect()
}

#[test]
#[ignore = "needs Helm and kubeconform"]
fn openshift_assigns_user_and_group_ids() {
    let chart = Chart::new();
    let openshift = ["--api-versions", "security.openshift.io/v1"];
    for (values, count) in [("", 3), (OF_A_CLUSTER, 7)] {
        for (options, more, count) in [
            (&[][..], "", count),
            (&openshift, "", 0),
            (&[], "openshift: true", 0),
            (&openshift, "openshift: false", count),
        ] {
            let objects = chart.objects_with(options, &format!("{values}{more}"));
            assert_eq!(pod_ids(&objects), vec![10001; count], "{options:?} {more}");
        }
    }
    // IDs that the operator chose stay.
    let single = "podSecurityContext: {fsGroup: 1000680000}";
    assert_eq!(pod_ids(&chart.objects_with(&openshift, single)), [1_000_680_000]);
    let cluster = format!("{OF_A_CLUSTER}  podSecurityContext: {{runAsUser: 1000680000}}");
    let objects = chart.objects_with(&openshift, &cluster);
    assert_eq!(pod_ids(&objects), [1_000_680_000; 3]);
    let context = &of_kind(&objects, "StatefulSet")["spec"]["template"]["spec"]["securityContext"];
    assert_eq!(context["runAsNonRoot"], true);
    assert!(chart.refusal("openshift: auto").contains("must be true, false or null"));
}

#[test]
#[ignore = "needs Helm and kubeconform"]
fn updates_pause_between_nodes_on_older_kubernetes_too() {
    let chart = Chart::new();
    for (version, needs_delay) in [("v1.33.5-eks-113cf36", true), ("v1.34.0-gke.1", false)] {
        let objects = chart.objects_with(&["--kube-version", version], OF_A_CLUSTER);
        let set = &of_kind(&objects, "StatefulSet")["spec"];
        let probe = &set["template"]["spec"]["containers"][0]["readinessProbe"];
        let pause = set["minReadySeconds"].as_u64().unwrap();
        assert_eq!(probe["initialDelaySeconds"].as_u64() >= Some(pause), needs_delay, "{version}");
    }
}

#[test]
#[ignore = "needs Helm and kubeconform"]
fn secret_files_are_data_so_that_an_upgrade_can_remove_one() {
    let chart = Chart::new();
    let objects = chart.objects(r#"{mountSecret: true, secretFiles: {users: "a\nb\n", none: ""}}"#);
    let secret = of_kind(&objects, "Secret");
    assert_eq!(secret["data"], json!({ "users": "YQpiCg==", "none": "" }));
    assert!(secret["stringData"].is_null());
}

#[test]
#[ignore = "needs Helm and kubeconform"]
fn gateways_get_aws_credentials_of_their_own() {
    let chart = Chart::new();
    let values = |gateway: &str| {
        let cluster = format!("{OF_A_CLUSTER}  credentialsSecret: bucket");
        cluster.replace("gateway: {autoscaling", &format!("gateway: {{{gateway}autoscaling"))
    };
    let pod =
        |objects: &[Value]| of_kind(objects, "Deployment")["spec"]["template"]["spec"].clone();
    // `helm upgrade --reuse-values` from an older chart has no `serviceAccount`.
    for gateway in ["", "serviceAccount: null, "] {
        let pod = pod(&chart.objects(&values(gateway)));
        assert!(pod["serviceAccountName"].is_null() && pod["containers"][0]["envFrom"].is_null());
    }
    let own = "credentialsSecret: keys, serviceAccount: {create: true, annotations: {role: r}}, ";
    let objects = chart.objects(&values(own));
    assert_eq!(pod(&objects)["containers"][0]["envFrom"], json!([{"secretRef": {"name": "keys"}}]));
    let name = pod(&objects)["serviceAccountName"].clone();
    let is_account = |it: &&Value| it["kind"] == "ServiceAccount" && it["metadata"]["name"] == name;
    assert_eq!(objects.iter().find(is_account).unwrap()["metadata"]["annotations"]["role"], "r");
    let existing = chart.objects(&values("serviceAccount: {name: ours}, "));
    assert_eq!(pod(&existing)["serviceAccountName"], "ours");
    let refusal = chart.refusal(&values("serviceAccount: {annotations: {role: r}}, "));
    assert!(refusal.contains("needs `create: true`"), "{refusal}");
}

#[test]
#[ignore = "needs Helm and kubeconform"]
fn nothing_is_open_by_mistake() {
    let chart = Chart::new();
    let without = |line: &str| {
        let kept = OF_A_CLUSTER.lines().filter(|each| !each.trim().starts_with(line));
        kept.collect::<Vec<_>>().join("\n")
    };
    for (key, told) in [
        ("users", "cluster.users: name the first users"),
        ("claimKey", "cluster.claimKey: set a secret"),
        ("cacheDriver", "cluster.config.storage: a cluster needs a bucket"),
    ] {
        let refusal = chart.refusal(&without(key));
        assert!(refusal.contains(told), "{refusal}");
    }
    let secrets = chart.objects("mountSecret: true");
    assert!(secrets.iter().all(|object| object["kind"] != "Secret"), "users that nobody named");
}

#[test]
#[ignore = "needs Helm"]
fn the_files_for_kubernetes_are_made_from_the_chart() {
    let helm = needs::program("helm");
    let made = tempfile::tempdir().unwrap();
    let programs = format!("{}:/usr/bin:/bin", helm.parent().unwrap().display());
    run(Command::new(path("manifests")).arg(made.path()).env("PATH", programs));
    for file in fs::read_dir(made.path()).unwrap().map(|entry| entry.unwrap().path()) {
        let name = file.file_name().unwrap().to_str().unwrap();
        let is_same = fs::read_to_string(&file).unwrap() == text(&format!("kubernetes/{name}"));
        assert!(is_same, "deploy/kubernetes/{name} is older than the chart: run deploy/manifests");
    }
}

#[test]
#[ignore = "needs Helm and kubeconform"]
fn the_reporter_only_lists_and_needs_no_registry_in_its_cluster() {
    let chart = Chart::new();
    let values =
        "reporter: {enabled: true, only: true, registry: 'https://r.test', login: robot+a+b";
    assert!(chart.refusal(&format!("{values}}}")).contains("reporter.source"));
    for (more, role, login) in [
        ("customResources: [argoproj.io/v1alpha1/rollouts]", "ClusterRole", "serviceAccountToken"),
        ("namespaces: [shop], passwordSecret: robot, caSecret: ca", "Role", "secret"),
    ] {
        let objects = chart.objects(&format!("{values}, source: prod, {more}}}"));
        let kinds: Vec<&str> = objects.iter().map(|it| it["kind"].as_str().unwrap()).collect();
        assert_eq!(kinds, ["ServiceAccount", role, &format!("{role}Binding"), "CronJob"]);
        assert!(
            objects[1]["rules"].as_array().unwrap().iter().all(|it| it["verbs"] == json!(["list"]))
        );
        let pod = &objects[3]["spec"]["jobTemplate"]["spec"]["template"]["spec"];
        assert!(pod["volumes"][0]["projected"]["sources"][0][login].is_object(), "{pod}");
    }
}
