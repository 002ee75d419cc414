//! The limits and weights that apply under overload.

use serde_json::{Value, json};

use crate::{good, http, problems};

/// Returns the warnings about limits and weights, one a line.
fn warnings(mut config: Value) -> String {
    config["storage"] = json!({"rootDirectory": "/tmp/zot"});
    let all = good(&config.to_string()).warnings.into_iter().map(|it| format!("{it}\n"));
    all.filter(|it| it.starts_with("http.limits") || it.starts_with("http.weights")).collect()
}

#[test]
fn weights_are_from_one_to_a_hundred() {
    let said =
        problems(&http(r#"{"weights": {"projects": {"a": 0}, "users": {"b": 100, "c": 101}}}"#));
    assert_eq!(said.len(), 2, "{said:?}");
    assert!(said.iter().all(|it| it.starts_with("http.weights.") && it.ends_with("from 1 to 100")));
}

#[test]
fn a_weight_that_no_project_can_get_causes_a_warning() {
    let weighted = |name: &str, enable: bool| {
        let http = json!({
            "weights": {"projects": {name: 5}},
            "auth": {"htpasswd": {"path": "/etc/zot/htpasswd"}},
            "accessControl": {"adminPolicy": {"users": ["root"], "actions": ["read"]}},
        });
        warnings(json!({"http": http, "projects": {"enable": enable}}))
    };
    assert_eq!(weighted("org/team-a", true), "");
    assert!(weighted("team-a", false).contains("set `projects.enable`"));
    for name in ["Production", "team/*", ""] {
        assert!(weighted(name, true).contains("no project can have this name"), "{name}");
    }
}

#[test]
fn excessive_limits_cause_warnings() {
    for (key, highest, excessive, reason) in [
        ("downloadsMax", json!(8192), json!(102_400), "200 GiB"),
        ("uploadsMax", json!(8192), json!(8193), "16 GiB"),
        ("outageWait", json!("29s"), json!("30s"), "containerd gives up after 30s"),
        ("upstreamOutageWait", json!("29s"), json!("1h"), "containerd gives up after 30s"),
    ] {
        let [quiet, said] =
            [highest, excessive].map(|it| warnings(json!({"http": {"limits": {key: it}}})));
        assert_eq!(quiet, "");
        assert!(said.contains(key) && said.contains(reason), "{said}");
    }
}

#[test]
fn transfers_in_a_cluster_should_fit_the_streams_to_a_node() {
    let cluster =
        json!({"members": ["127.0.0.1:9000", "127.0.0.1:9001"], "hashKey": "loremipsumdolors"});
    let [quiet, said] = [399, 400].map(|uploads| {
        let limits = json!({"downloadsMax": 700, "uploadsMax": uploads});
        warnings(json!({"http": {"port": 9000, "limits": limits}, "cluster": cluster}))
    });
    assert_eq!(quiet, "");
    assert!(said.contains("keep it below 2500"), "{said}");
}
