//! Faulty rules: new ones are refused, and stored ones block no other change.

use serde_json::{Value, json};
use zot_config::JsonForm as _;
use zot_projects::{AuditEntry, ChangeAuthor, Project, ProjectChange, ProjectTransaction};

use super::TestRegistry;

const PATCH: &str = "PATCH /projects/a";

/// Lists with one fault each, and the place of the fault.
fn faulty_lists() -> [(&'static str, Value, &'static str); 9] {
    let keep = |rules: Value| json!([{"keepTags": rules}]);
    let all_first = json!([{"mostRecentlyPushedCount": 2}, {"patterns": ["^v"]}]);
    [
        ("retention", keep(all_first), "retention[0].keepTags[1]: never applies"),
        ("retention", keep(json!([{"pushedWithin": 30}])), "keepTags[0].pushedWithin: "),
        ("retention", keep(json!([{"patterns": ["prod,uat"]}])), "keepTags[0].patterns[0]: "),
        ("retention", keep(json!([{"patterns": [r"^v\\d"]}])), "keepTags[0].patterns[0]: "),
        ("retention", json!([{"repositories": ["web/**,api/**"]}]), "retention[0].repositories"),
        ("retention", json!([{}, {"repositories": ["web"]}]), "retention[1]: never applies"),
        ("immutableTags", json!([{"repositories": ["!qa/**"]}]), "immutableTags[0].repositories"),
        ("pullPolicies", json!([{}, {"repositories": ["web"]}]), "pullPolicies[1]: never applies"),
        (
            "members",
            json!([{"user": "bob", "role": "developer", "repositories": ["web,api"]}]),
            "members[0].repositories[0]: ",
        ),
    ]
}

/// Stores a record without the checks of the service, as an earlier release did.
async fn store(registry: &TestRegistry, change: ProjectChange) {
    let snapshot = registry.directory.refresh().await.unwrap();
    let author = ChangeAuthor { actor: "root".to_owned(), request: String::new() };
    let transaction = ProjectTransaction::of(change, AuditEntry::new("a", "store", "a", ""));
    registry.directory.commit(&snapshot, &author, transaction).await.unwrap();
}

async fn with_stored(key: &str, list: &Value) -> TestRegistry {
    let written = Project::from_json(&json!({"name": "a", key: list})).unwrap();
    let stored = Project::from_json(&written.to_json()).unwrap();
    let registry = TestRegistry::new(&[]);
    store(&registry, ProjectChange::PutProject(Box::new(stored))).await;
    registry
}

#[tokio::test]
async fn a_new_faulty_rule_is_refused_on_every_way() {
    let registry = with_stored("members", &json!([])).await;
    for (key, list, place) in faulty_lists() {
        registry.refuses("root", PATCH, json!({key: list}), place).await;
        registry.refuses("root", "POST /projects", json!({"name": "b", key: list}), place).await;
        let document = json!({"projects": [{"name": "a", key: list}]});
        registry.refuses("root", "POST /apply", document, place).await;
        if key == "retention" {
            let preview = "POST /projects/a/retention/preview";
            registry.refuses("root", preview, json!({key: list}), place).await;
        }
    }
}

#[tokio::test]
async fn a_stored_faulty_rule_is_a_warning_and_can_be_sent_back() {
    for (key, list, place) in faulty_lists() {
        let registry = with_stored(key, &list).await;
        let mut read = registry.ok("root", "GET /projects/a", Value::Null).await;
        assert!(read["warnings"][0].as_str().unwrap().contains(place), "{read}");
        registry.ok("root", PATCH, json!({"description": "one"})).await;
        let document = json!({"projects": [{"name": "a", "description": "two", key: list}]});
        registry.ok("root", "POST /apply", document).await;
        let mut longer = read["project"][key].take();
        let mut good = json!({"repositories": ["other"]});
        if key == "members" {
            (good["user"], good["role"]) = ("carol".into(), "developer".into());
        }
        longer.as_array_mut().unwrap().insert(0, good);
        registry.ok("root", PATCH, json!({key: longer})).await;
        let corrected = registry.ok("root", PATCH, json!({key: []})).await;
        assert_eq!(corrected["warnings"], json!([]));
    }
}

#[tokio::test]
async fn a_change_to_a_faulty_rule_must_correct_it_and_no_rule_may_shadow_an_old_one() {
    let (releases, listed) = (json!({"patterns": ["^v"]}), json!({"patterns": ["prod,uat"]}));
    let last = |count: u32| json!({"mostRecentlyPushedCount": count});
    let registry = with_stored("retention", &json!([{"keepTags": [releases, listed]}])).await;
    let changed = json!({"patterns": ["prod,uat"], "pushedWithin": "30d"});
    for (policy, place) in [
        (json!({"keepTags": [last(2), releases]}), "keepTags[1]: never applies"),
        (json!({"keepTags": [releases, changed]}), "keepTags[1].patterns[0]"),
        (json!({"keepTags": [releases, listed, listed]}), "keepTags[2].patterns[0]"),
        (json!({"repositories": ["web"], "keepTags": [listed]}), "keepTags[0].patterns[0]"),
    ] {
        registry.refuses("root", PATCH, json!({"retention": [policy]}), place).await;
    }
    let policy = json!({"keepTags": [listed, releases, last(5)], "deleteUntagged": false});
    registry.ok("root", PATCH, json!({"retention": [policy]})).await;
}

#[tokio::test]
async fn a_member_with_a_stored_faulty_pattern_can_get_another_role() {
    let member =
        |user: &str, role: &str| json!({"user": user, "role": role, "repositories": ["web,api"]});
    let registry = with_stored("members", &json!([member("bob", "developer")])).await;
    let request = "POST /projects/a/members";
    registry.ok("root", request, member("bob", "guest")).await;
    registry.refuses("root", request, member("carol", "guest"), "members[1].repositories[0]").await;
}

#[tokio::test]
async fn the_scopes_of_robots_are_rules_too() {
    let registry = with_stored("members", &json!([])).await;
    let scope = json!({"actions": ["read"], "repositories": ["!qa/**"]});
    let robot = json!({"name": "ci", "scopes": [scope]});
    let place = "scopes[0].repositories[0]: ";
    registry.refuses("root", "POST /projects/a/robots", robot.clone(), place).await;
    let robot = serde_json::from_value(robot).unwrap();
    store(&registry, ProjectChange::PutRobot { project: "a".to_owned(), robot }).await;
    let scopes = json!({"scopes": [scope, {"actions": ["read"], "repositories": ["web"]}]});
    let changed = registry.ok("root", "PATCH /projects/a/robots/ci", scopes).await;
    assert!(changed["warnings"][0].as_str().unwrap().starts_with(place), "{changed}");
}
