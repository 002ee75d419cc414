//! The names that a new project may take.

use serde_json::{Value, json};

use super::{TestRegistry, config};
use crate::FileSettings;

#[test]
fn the_file_governs_the_names_of_its_rules_and_upstreams() {
    let grant = json!({"policies": [{"users": ["robot+ci+push"], "actions": ["read"]}]});
    let rules = json!({"**": {}, "prod/**": grant, "app": {}, "team-*/**": {}, "{x,y}/z/**": {}, "home/**": {}});
    let content = json!([{"prefix": "library/**"}, {"prefix": "**", "destination": "/hub"}]);
    let upstreams = json!([
        {"urls": ["https://upstream.example"], "onDemand": true, "content": content},
        {"hosts": ["*.registry.example"], "onDemand": true},
    ]);
    let file = FileSettings::of(&config(&[
        ("/http/accessControl/repositories", rules),
        ("/extensions/sync/registries", upstreams),
    ]));
    let governed = [
        "prod",
        "prod/a",
        "app",
        "team-a",
        "y",
        "y/z",
        "home/ann",
        "ci",
        "library",
        "hub/a",
        "eu.registry.example",
    ];
    for name in governed {
        assert!(file.governs(name, None).is_some(), "{name}");
    }
    for name in
        ["pro", "production", "apple", "team", "y/other", "libraries", "hubs", "registry.example"]
    {
        assert_eq!(file.governs(name, None), None, "{name}");
    }
    assert_eq!(file.governs("home/ann", Some("home/")), None);
    assert!(file.governs("prod", Some("")).is_some());

    let all = json!([{"urls": ["https://upstream.example"], "onDemand": true}]);
    let mirror = FileSettings::of(&config(&[("/extensions/sync/registries", all)]));
    assert!(mirror.governs("any", None).is_some() && mirror.governs("library", Some("")).is_some());
    assert_eq!(mirror.governs("users/library", Some("users/")), None);
}

#[tokio::test]
async fn a_user_creates_only_free_names() {
    let registry = TestRegistry::new(&[
        ("/http/accessControl/repositories", json!({"**": {}, "prod/**": {}})),
        ("/projects/creators/groups", json!(["devs"])),
        ("/projects/personal", json!({"enable": true, "prefix": "users"})),
        ("/projects/limits/maxProjectsPerUser", json!(1)),
    ]);
    let named = |name: &str| json!({ "name": name });
    registry.refuses("alice", "POST /projects", named("a"), "403 you cannot create").await;
    registry
        .refuses("dave", "POST /projects", named("prod"), "403 the name `prod` is in use")
        .await;
    registry.refuses("dave", "POST /projects?adopt", named("prod"), "403 only admin").await;
    registry.refuses("root", "POST /projects", named("prod"), "409 the name `prod`").await;
    registry.ok("root", "POST /projects?adopt", named("prod")).await;
    registry.refuses("dave", "POST /projects", named("prod/a"), "cannot be nested").await;
    for name in ["users", "users/alice"] {
        registry.refuses("dave", "POST /projects", named(name), "for personal namespaces").await;
    }
    let forged = json!({"name": "users/alice", "personalOf": "alice"});
    registry.refuses("dave", "POST /projects", forged, "403 only administrators").await;
    let own = registry.ok("alice", "POST /projects", named("users/alice")).await;
    assert_eq!(
        (&own["project"]["personalOf"], &own["roles"]),
        (&json!("alice"), &json!(["owner"]))
    );
    registry.ok("alice", "GET /projects/users%2Falice", Value::Null).await;
    let two = json!({"projects": [named("one"), named("two")]});
    registry.refuses("erin", "POST /apply", two, "maxProjectsPerUser").await;
    registry.ok("erin", "POST /projects", named("one")).await;
    registry.refuses("erin", "POST /projects", named("two"), "maxProjectsPerUser").await;
}
