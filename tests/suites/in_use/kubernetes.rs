//! `zot in-use kubernetes` with a scripted API server, for the responses that a real one seldom
//! gives. `tests/kubernetes` has the real one.

use std::{
    io::{BufReader, Write as _},
    net::TcpListener,
    thread,
};

use serde_json::{Value, json};
use zot_services::request::read_head;
use zot_tests::{Image, Sandbox};

use super::{assert_has, run};

fn pod_spec(tag: &str) -> Value {
    json!({"containers": [{"name": "main", "image": format!("registry.test/app:{tag}")}]})
}

/// An object whose controller is `KIND/NAME`, unless that is empty.
fn object(name: &str, controller: &str, mut content: Value) -> Value {
    let owner = controller.split_once('/');
    let owner = owner.map(|(kind, name)| json!([{"controller": true, "kind": kind, "name": name}]));
    content["metadata"] = json!({"namespace": "shop", "name": name, "ownerReferences": owner});
    content
}

fn page(kind: &str, items: &[Value], next: &str) -> Value {
    json!({"kind": format!("{kind}List"), "metadata": {"continue": next}, "items": items})
}

fn first_page(plural: &str) -> Value {
    let template = |tag| json!({"spec": {"replicas": 0, "template": {"spec": pod_spec(tag)}}});
    let (kind, object) = match plural {
        "deployments" => ("Deployment", object("web", "", template("new"))),
        "replicasets" => ("ReplicaSet", object("web-1", "Deployment/web", template("old"))),
        "cronjobs" => {
            ("CronJob", object("night", "", json!({"spec": {"jobTemplate": template("job")}})))
        }
        "controllerrevisions" => (
            "ControllerRevision",
            object("db-1", "StatefulSet/db", json!({"data": template("db")})),
        ),
        "rollouts" => ("Rollout", object("canary", "", template("custom"))),
        "pods" => return page("Pod", &[], "a+b="),
        _ => return page("Other", &[], ""),
    };
    page(kind, &[object], "")
}

/// Starts a server with these responses for the second page of pods, and returns the command for it.
fn serve(mut second_pages: Vec<(u16, Value)>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        while !second_pages.is_empty() {
            let (mut stream, _) = listener.accept().unwrap();
            let (line, _) = read_head(&mut BufReader::new(&stream)).unwrap();
            let (path, query) = line.split_once('?').unwrap();
            let (status, body) = if query.contains("continue=a%2Bb%3D") {
                second_pages.remove(0)
            } else {
                (200, first_page(path.rsplit('/').next().unwrap()))
            };
            let response = format!("HTTP/1.1 {status} -\r\nConnection: close\r\n\r\n{body}");
            stream.write_all(response.as_bytes()).unwrap();
        }
    });
    format!(
        "kubernetes prod --api-server http://{address} --resource argoproj.io/v1alpha1/rollouts"
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_is_reported_completely_or_not_at_all() {
    let sandbox = Sandbox::start().await;
    let (client, url) = (sandbox.client(), sandbox.url());
    let running = client.push_image("app", "old", &Image::small(0)).await;
    for (tag, seed) in "new old job db custom init debug volume unused".split(' ').zip(1..) {
        client.push_image("app", tag, &Image::small(seed)).await;
    }
    let mut spec = pod_spec("old");
    spec["initContainers"] = pod_spec("init")["containers"].take();
    spec["ephemeralContainers"] = pod_spec("debug")["containers"].take();
    spec["volumes"] =
        json!([{"image": {"reference": "registry.test/app:volume"}}, {"emptyDir": {}}]);
    let id = format!("docker-pullable://other.test/alias@{running}");
    let status = json!({"containerStatuses": [{"name": "main", "imageID": id}]});
    let pods = [
        object("web-1-a", "ReplicaSet/web-1", json!({"spec": spec, "status": status})),
        object("typo", "", json!({"spec": pod_spec("${TAG}")})),
    ];
    let line = serve(vec![(429, json!({})), (200, page("Pod", &pods, ""))]);
    assert_has(&run(&url, &line, b"").unwrap(), "${TAG} is not protected");

    for (status, body, reason) in [
        (410, json!({"message": "too old"}), "too old"),
        (403, json!({}), "grant the service account"),
        (200, json!({"kind": "Status"}), "no Kubernetes list"),
        (200, page("Pod", &[], "a+b="), "repeats"),
    ] {
        let error = run(&url, &serve(vec![(status, body)]), b"").unwrap_err();
        assert_has(&error, "reported nothing: cannot list /api/v1/pods");
        assert_has(&error, reason);
    }
    let table = run(&url, "workloads", b"").unwrap();
    let rows =
        table.lines().skip(1).map(|row| row.split_whitespace().collect::<Vec<_>>().join(" "));
    let mut rows: Vec<String> = rows.collect();
    rows.sort();
    let expected = [
        "CronJob/night app:job",
        "Deployment/web app:debug",
        "Deployment/web app:init",
        "Deployment/web app:new",
        "Deployment/web app:old",
        "Deployment/web app:volume",
        &format!("Deployment/web app@{running}"),
        "Rollout/canary app:custom",
        "StatefulSet/db app:db",
    ];
    assert_eq!(rows, expected.map(|row| format!("prod shop/{row}")));
}
