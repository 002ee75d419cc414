//! Checks that Prometheus and Grafana are told of every process, where it serves its metrics.

use std::{collections::BTreeSet, fs};

use serde_json::Value;
use zot_services::needs;

use super::{config, documents, path, run, strings, text};

#[test]
fn prometheus_reads_every_process_of_the_cluster() {
    let listen = config("config.json")["extensions"]["metrics"]["prometheus"]["listen"]
        .as_str()
        .unwrap()
        .to_owned();
    let port = listen.rsplit(':').next().unwrap();
    let services = documents(&text("compose.yaml"))[0]["services"].clone();
    let members = services.as_object().unwrap().iter().filter(|(_, service)| {
        service["image"] == "localhost/zot" && service["profiles"].is_null()
    });
    let expected: BTreeSet<String> = members.map(|(name, _)| format!("{name}:{port}")).collect();
    let scraped =
        documents(&text("monitoring/prometheus.yml"))[0]["scrape_configs"][0]["static_configs"][0]
            ["targets"]
            .clone();
    assert_eq!(strings(&scraped).into_iter().map(str::to_owned).collect::<BTreeSet<_>>(), expected);
    for file in ["kubernetes/node.yaml", "kubernetes/gateway.yaml"] {
        assert!(
            text(file).contains(&format!("{{name: metrics, containerPort: {port}}}")),
            "{file}"
        );
    }
}

#[test]
#[ignore = "needs promtool"]
fn promtool_accepts_the_configuration_and_the_rules() {
    let promtool = needs::program("promtool");
    run(std::process::Command::new(promtool)
        .args(["check", "config"])
        .arg(path("monitoring/prometheus.yml")));
}

#[test]
fn the_files_that_containers_mount_are_there() {
    let services = documents(&text("compose.monitoring.yaml"))[0]["services"].clone();
    for (name, service) in services.as_object().unwrap() {
        for mount in strings(&service["volumes"]) {
            let source = mount.split(':').next().unwrap();
            assert!(
                !source.starts_with("./") || fs::exists(path(source)).unwrap(),
                "{name}: {source}"
            );
        }
    }
}

#[test]
fn the_example_for_kind_fits_together() {
    let read = |file: &str| {
        documents(&fs::read_to_string(path(&format!("../examples/kind/{file}"))).unwrap())
    };
    let objects: Vec<Value> = ["zot.yaml", "prometheus.yaml"].into_iter().flat_map(read).collect();
    let of_kind = |kind: &'static str| objects.iter().filter(move |object| object["kind"] == kind);
    let maps: BTreeSet<&str> =
        of_kind("ConfigMap").map(|map| map["metadata"]["name"].as_str().unwrap()).collect();
    let mut node_ports = BTreeSet::new();
    for service in of_kind("Service") {
        let deployment = of_kind("Deployment")
            .find(|one| {
                one["spec"]["template"]["metadata"]["labels"] == service["spec"]["selector"]
            })
            .unwrap();
        let pod = &deployment["spec"]["template"]["spec"];
        assert!(maps.contains(pod["volumes"][0]["configMap"]["name"].as_str().unwrap()));
        for port in service["spec"]["ports"].as_array().unwrap() {
            let ports = pod["containers"][0]["ports"].as_array().unwrap();
            assert!(
                ports.iter().any(|found| found["name"] == port["targetPort"]
                    && found["containerPort"] == port["port"]),
                "{port}"
            );
            node_ports.extend(port["nodePort"].as_u64());
        }
    }
    let mapped = read("cluster.yaml")[0]["nodes"][0]["extraPortMappings"].clone();
    assert_eq!(
        mapped
            .as_array()
            .unwrap()
            .iter()
            .map(|port| port["containerPort"].as_u64().unwrap())
            .collect::<BTreeSet<_>>(),
        node_ports
    );
    let text = |name: &str, key: &str| {
        of_kind("ConfigMap").find(|map| map["metadata"]["name"] == name).unwrap()["data"][key]
            .clone()
    };
    let scraped = documents(text("prometheus", "prometheus.yml").as_str().unwrap())[0]["scrape_configs"][0]["static_configs"][0]["targets"]
        [0]
    .clone();
    let config = text("zot", "config.json");
    let config: Value = serde_json::from_str(config.as_str().unwrap()).unwrap();
    let listen = config["extensions"]["metrics"]["prometheus"]["listen"].as_str().unwrap();
    assert_eq!(scraped.as_str().unwrap().rsplit(':').next(), listen.rsplit(':').next());
}
