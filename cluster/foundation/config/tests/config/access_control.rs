//! Administrators and placeholders in `http.accessControl`.

use serde_json::{Value, json};

use crate::{good, http, problems};

fn config(rules: &Value) -> String {
    let tls = json!({"cert": "/c", "key": "/k", "cacert": "/a"});
    http(&json!({"tls": tls, "accessControl": rules}).to_string())
}

fn warnings(rules: &Value) -> String {
    good(&config(rules)).warnings.iter().map(ToString::to_string).collect()
}

#[test]
fn administrators_without_update_are_warned_of() {
    let warned = |actions| warnings(&json!({"adminPolicy": {"users": ["a"], "actions": actions}}));
    let warning = warned(json!(["read", "create", "delete"]));
    assert!(warning.starts_with("http.accessControl.adminPolicy.actions: has no `update`"));
    assert_eq!(warned(json!(["update"])), "");
    assert_eq!(warnings(&json!({"repositories": {"**": {}}})), "");
}

#[test]
fn placeholders_that_cannot_work_are_reported() {
    let rules = |pattern: &str, policies: Value| json!({"repositories": {pattern: policies}});
    for pattern in ["${username}/**", "{home,users}/${USERNAME}", "teams/${group}/${username}/*"] {
        assert_eq!(warnings(&rules(pattern, json!({"defaultPolicy": ["read"]}))), "", "{pattern}");
    }
    let by_name = json!({"policies": [{"users": ["${username}"], "actions": ["read"]}]});
    for (pattern, policies, fragment) in [
        ("${user}/**", json!({}), "the placeholders are `${username}` and `${group}`"),
        ("${group}/**", json!({"anonymousPolicy": ["read"]}), "never matches for anonymous"),
        ("${username}/**", by_name, "placeholders work only in patterns"),
    ] {
        let found = warnings(&rules(pattern, policies));
        assert!(found.contains(fragment), "{found}");
    }
    for (pattern, policies, fragment) in [
        ("${username}-*", json!({}), "`${username}` must be a whole path component"),
        ("[${group}]/**", json!({}), "`${group}` must be a whole path component"),
        ("${username}/**", json!({"requireSignature": true}), "cannot have a placeholder"),
    ] {
        let found = problems(&config(&rules(pattern, policies))).concat();
        assert!(found.contains(fragment), "{found}");
    }
}

#[test]
fn reporting_is_granted_only_by_names_and_plain_patterns() {
    let named = json!({"users": ["a"], "actions": ["reportUse"]});
    let mut conditional = named.clone();
    conditional["conditions"] = json!([{"expression": "true"}]);
    assert_eq!(warnings(&json!({"repositories": {"**": {"policies": [named]}}})), "");
    for (pattern, policies) in [
        ("**", json!({"defaultPolicy": ["reportUse"]})),
        ("**", json!({"anonymousPolicy": ["reportUse"]})),
        ("**", json!({"policies": [conditional]})),
        ("${username}/**", json!({"policies": [named]})),
    ] {
        let found = problems(&config(&json!({"repositories": {pattern: policies}}))).concat();
        assert!(found.contains("`reportUse`"), "{found}");
    }
}
