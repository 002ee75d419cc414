//! Checks that all names in the Kubernetes manifests refer to something that exists.

use std::{collections::BTreeSet, fs, process::Command};

use serde_json::Value;
use zot_services::needs;

use super::{config, documents, path, run, strings, text};

/// The files that users make beside the configuration.
const SECRETS: [&str; 2] = ["claim.key", "htpasswd"];

/// Returns all objects in the files that the kustomization lists, and in the one that users may
/// name instead.
fn objects() -> Vec<Value> {
    let kustomization = &documents(&text("kubernetes/kustomization.yaml"))[0];
    let files = strings(&kustomization["resources"])
        .into_iter()
        .chain(["ingress.yaml"])
        .map(|file| text(&format!("kubernetes/{file}")));
    files.flat_map(|file| documents(&file)).collect()
}

fn of_kind(kind: &str) -> Vec<Value> {
    objects().into_iter().filter(|object| object["kind"] == kind).collect()
}

/// Returns the workloads, which are the objects with a pod template.
fn workloads() -> Vec<Value> {
    let found: Vec<Value> =
        objects().into_iter().filter(|object| object["spec"]["template"].is_object()).collect();
    assert_eq!(found.len(), 2);
    found
}

/// Returns the workload whose pods have these labels.
fn selected<'a>(workloads: &'a [Value], labels: &Value) -> &'a Value {
    let labels = labels.as_object().unwrap_or_else(|| panic!("no labels: {labels}"));
    let has = |workload: &&Value| {
        labels
            .iter()
            .all(|(key, value)| workload["spec"]["template"]["metadata"]["labels"][key] == *value)
    };
    workloads.iter().find(has).unwrap_or_else(|| panic!("no pods have {labels:?}"))
}

fn container(workload: &Value) -> &Value {
    &workload["spec"]["template"]["spec"]["containers"][0]
}

fn port_names(workload: &Value) -> Vec<&str> {
    container(workload)["ports"]
        .as_array()
        .unwrap()
        .iter()
        .map(|port| port["name"].as_str().unwrap())
        .collect()
}

#[test]
fn selectors_find_pods_and_ports_are_theirs() {
    let workloads = workloads();
    for workload in &workloads {
        assert_eq!(selected(&workloads, &workload["spec"]["selector"]["matchLabels"]), workload);
    }
    for service in of_kind("Service") {
        let pods = selected(&workloads, &service["spec"]["selector"]);
        assert!(
            port_names(pods).contains(&service["spec"]["ports"][0]["targetPort"].as_str().unwrap())
        );
    }
    for budget in of_kind("PodDisruptionBudget") {
        assert_eq!(
            selected(&workloads, &budget["spec"]["selector"]["matchLabels"])["metadata"]["name"],
            budget["metadata"]["name"]
        );
    }
    for policy in of_kind("NetworkPolicy") {
        let pods = selected(&workloads, &policy["spec"]["podSelector"]["matchLabels"]);
        let rule = &policy["spec"]["ingress"][0];
        assert!(port_names(pods).contains(&rule["ports"][0]["port"].as_str().unwrap()));
        for from in rule["from"].as_array().into_iter().flatten() {
            selected(&workloads, &from["podSelector"]["matchLabels"]);
        }
    }
}

#[test]
fn routes_ingresses_and_stateful_sets_name_services_that_are_there() {
    let services = of_kind("Service");
    let named = |name: &Value| {
        services
            .iter()
            .find(|service| service["metadata"]["name"] == *name)
            .unwrap_or_else(|| panic!("no {name}"))
    };
    for set in of_kind("StatefulSet") {
        named(&set["spec"]["serviceName"]);
    }
    for ingress in of_kind("Ingress") {
        let backend = &ingress["spec"]["rules"][0]["http"]["paths"][0]["backend"]["service"];
        assert_eq!(named(&backend["name"])["spec"]["ports"][0]["port"], backend["port"]["number"]);
    }
    for route in of_kind("HTTPRoute") {
        let backend = &route["spec"]["rules"][0]["backendRefs"][0];
        assert_eq!(named(&backend["name"])["spec"]["ports"][0]["port"], backend["port"]);
        let gateway = &of_kind("Gateway")[0];
        assert_eq!(route["spec"]["parentRefs"][0]["name"], gateway["metadata"]["name"]);
        assert_eq!(route["spec"]["hostnames"][0], gateway["spec"]["listeners"][0]["hostname"]);
    }
}

#[test]
fn nodes_of_the_configuration_are_pods_of_the_set() {
    let (set, config) = (&of_kind("StatefulSet")[0], config("kubernetes/config.json"));
    let (name, replicas) =
        (set["metadata"]["name"].as_str().unwrap(), set["spec"]["replicas"].as_u64().unwrap());
    let service = set["spec"]["serviceName"].as_str().unwrap();
    let port = container(set)["ports"][0]["containerPort"].as_u64().unwrap();
    let expected: Vec<String> =
        (0..replicas).map(|index| format!("{name}-{index}.{service}:{port}")).collect();
    assert_eq!(strings(&config["cluster"]["nodes"]), expected);
    assert_eq!(
        strings(&container(set)["command"])[3..],
        ["--advertise", &format!("$(POD_NAME).{service}:{port}")]
    );
    for probe in ["startupProbe", "readinessProbe"] {
        let command = strings(&container(set)[probe]["exec"]["command"]).join(" ");
        assert!(command.contains(&format!(" --node $POD_NAME.{service}:{port} ")), "{command}");
    }
}

#[test]
fn pods_mount_what_the_configuration_wants_and_have_time_to_drain() {
    let config = config("kubernetes/config.json");
    for workload in workloads() {
        let (pod, container) = (&workload["spec"]["template"]["spec"], container(&workload));
        assert_eq!(pod["volumes"][0]["secret"]["secretName"], "zot-config");
        let mounts: BTreeSet<&str> = container["volumeMounts"]
            .as_array()
            .unwrap()
            .iter()
            .map(|mount| mount["mountPath"].as_str().unwrap())
            .collect();
        assert!(mounts.contains("/etc/zot"));
        let is_node = workload["kind"] == "StatefulSet";
        assert_eq!(
            mounts.contains(config["storage"]["rootDirectory"].as_str().unwrap()),
            is_node,
            "only nodes keep anything"
        );
        let grace = pod["terminationGracePeriodSeconds"].as_u64().unwrap();
        let drain = config["http"]["limits"]["drainTimeout"]
            .as_str()
            .unwrap()
            .trim_end_matches('s')
            .parse::<u64>()
            .unwrap();
        assert!(grace > drain + 5, "requests under way can finish");
    }
}

/// The published files contain no usable password or secret: operators have to make their own.
#[test]
fn users_and_the_secret_are_files_that_have_to_be_made() {
    let config = config("kubernetes/config.json");
    let named = [&config["cluster"]["claimKeyFile"], &config["http"]["auth"]["htpasswd"]["path"]];
    assert_eq!(
        named.map(|file| file.as_str().unwrap()),
        SECRETS.map(|secret| format!("/etc/zot/{secret}"))
    );
    assert!(config["cluster"]["claimKey"].is_null());
    let kustomization = &documents(&text("kubernetes/kustomization.yaml"))[0];
    assert_eq!(
        strings(&kustomization["secretGenerator"][0]["files"]),
        ["config.json", SECRETS[0], SECRETS[1]]
    );
    let ignored = fs::read_to_string(path("../.gitignore")).unwrap();
    for secret in SECRETS {
        assert!(
            ignored.lines().any(|line| line == format!("deploy/kubernetes/{secret}")),
            "{secret} would be committed"
        );
    }
}

#[test]
#[ignore = "needs kubectl"]
fn kustomize_puts_it_together() {
    let kubectl = needs::program("kubectl");
    let directory = tempfile::tempdir().unwrap();
    for file in fs::read_dir(path("kubernetes")).unwrap().map(|entry| entry.unwrap().path()) {
        fs::copy(&file, directory.path().join(file.file_name().unwrap())).unwrap();
    }
    for secret in SECRETS {
        fs::write(directory.path().join(secret), "made by this test").unwrap();
    }
    let rendered = documents(&run(Command::new(kubectl).arg("kustomize").arg(directory.path())));
    let secret = rendered.iter().find(|object| object["kind"] == "Secret").unwrap();
    let name = &secret["metadata"]["name"];
    for workload in rendered.iter().filter(|object| object["spec"]["template"].is_object()) {
        let pod = &workload["spec"]["template"];
        assert_eq!(
            pod["spec"]["volumes"][0]["secret"]["secretName"], *name,
            "a change of the configuration is a change of the pods"
        );
        assert_eq!(pod["metadata"]["labels"]["app.kubernetes.io/part-of"], "zot");
    }
    assert!(rendered.iter().all(|object| object["kind"] == "Namespace" || object["metadata"]["namespace"] == "zot"));
}
