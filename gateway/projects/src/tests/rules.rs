//! The rules of single operations, and of documents.

use serde_json::{Value, json};

use super::TestRegistry;

const NONE: Value = Value::Null;

async fn team(settings: &[(&str, Value)]) -> TestRegistry {
    let registry = TestRegistry::new(settings);
    let members = json!([{"user": "alice", "role": "owner"}, {"user": "bob", "role": "developer"}]);
    registry.ok("root", "POST /projects", json!({"name": "a", "members": members})).await;
    registry
}

fn robot(name: &str, actions: &[&str]) -> Value {
    json!({"name": name, "scopes": [{"actions": actions}]})
}

#[tokio::test]
async fn the_limits_of_the_file_hold_for_everybody_and_block_no_other_change() {
    let loose = team(&[("/projects/limits/webhookHosts", json!(["ci.example"]))]).await;
    let hook = json!({"name": "ci", "url": "https://ci.example/a"});
    loose
        .ok("alice", "PATCH /projects/a", json!({"visibility": "public", "webhooks": [hook]}))
        .await;
    let limits = json!({"maxVisibility": "internal", "deniedActions": ["delete"], "maxRobotLifetime": "24h", "maxMembers": 1, "maxRobots": 1});
    let fixed = json!([{"name": "fixed", "members": [{"user": "alice", "role": "owner"}]}]);
    let settings = [("/projects/limits", limits), ("/projects/static", fixed)];
    let registry = TestRegistry::over(loose.registry, &settings);
    registry.ok("alice", "PATCH /projects/a", json!({"description": "still public"})).await;
    registry.ok("alice", "PATCH /projects/a", json!({"visibility": null})).await;
    let created = registry.ok("alice", "POST /projects/fixed/robots", robot("ci", &["read"])).await;
    assert!(created["robot"]["expiresAt"].is_string(), "{created}");
    let subjects = json!({"subjects": [{"issuer": "https://id.example", "subject": "job"}]});
    for user in ["alice", "root"] {
        for (request, body, reason) in [
            ("PATCH /projects/a", json!({"visibility": "public"}), "maxVisibility"),
            (
                "PATCH /projects/a",
                json!({"pullPolicies": [{"requireSignature": true}]}),
                "extensions.trust",
            ),
            (
                "PATCH /projects/a/webhooks/ci",
                json!({"url": "https://ci.example/b"}),
                "webhookHosts",
            ),
            ("POST /projects/a/members", json!({"user": "carol", "role": "guest"}), "maxMembers"),
            ("POST /projects/a/robots", robot("ci", &["delete"]), "deniedActions"),
            ("POST /projects/fixed/robots", robot("second", &["read"]), "maxRobots"),
            ("PATCH /projects/fixed/robots/ci", json!({"expiresAt": null}), "maxRobotLifetime"),
            (
                "PATCH /projects/fixed/robots/ci",
                json!({"expiresAt": "2999-01-01"}),
                "maxRobotLifetime",
            ),
            ("PATCH /projects/fixed/robots/ci", subjects.clone(), "robotIssuers"),
            (
                "PATCH /projects/fixed",
                json!({"description": "x"}),
                "409 project `fixed` is defined in",
            ),
            ("DELETE /projects/fixed", NONE, "409 project `fixed` is defined in"),
        ] {
            registry.refuses(user, request, body, reason).await;
        }
    }
    registry.refuses("alice", "PATCH /projects/a", json!({"quota": "1TB"}), "403 only admin").await;
    registry
        .refuses("root", "PATCH /roles/guest", json!({"actions": ["create"]}), "built in")
        .await;
    registry.ok("alice", "DELETE /projects/a/members?user=bob", NONE).await;
}

#[tokio::test]
async fn the_last_owner_stays_even_if_two_leave_at_once() {
    let registry = team(&[]).await;
    let members = "POST /projects/a/members";
    registry
        .refuses("alice", "DELETE /projects/a/members?user=alice", NONE, "409 this would")
        .await;
    registry
        .refuses("alice", members, json!({"user": "alice", "role": "guest"}), "last owner")
        .await;
    let misspelled = json!({"members": [{"user": "alcie", "role": "owner"}]});
    registry.refuses("alice", "PATCH /projects/a", misspelled, "last owner").await;
    registry.ok("alice", members, json!({"user": "bob", "role": "owner"})).await;
    let other = TestRegistry::over(registry.registry.clone(), &[]);
    let ((one, _), (two, _)) = tokio::join!(
        registry.send("alice", "DELETE /projects/a/members?user=alice", NONE),
        other.send("bob", "DELETE /projects/a/members?user=bob", NONE),
    );
    assert_eq!((one.min(two), one.max(two)), (204, 409));
}

#[tokio::test]
async fn an_administrator_grants_only_the_actions_of_the_admin_policy() {
    let registry =
        team(&[("/http/accessControl/adminPolicy/actions", json!(["read", "update"]))]).await;
    let member = |role: &str| json!({"user": "root", "role": role});
    registry.refuses("root", "POST /projects/a/members", member("owner"), "create, delete").await;
    registry.ok("root", "POST /roles", json!({"name": "mine", "actions": ["read"]})).await;
    registry.ok("root", "POST /projects/a/members", member("mine")).await;
    registry.refuses("root", "PATCH /roles/mine", json!({"actions": ["delete"]}), "403").await;
    registry.refuses("root", "DELETE /roles/mine", NONE, "409 members of the project `a`").await;
}

#[tokio::test]
async fn a_robot_creates_nothing_that_outlives_it() {
    let registry = team(&[]).await;
    let mut manager = robot("manager", &["read", "manageRobots"]);
    manager["expiresAt"] = json!("2999-01-01");
    for body in [manager, robot("lasting", &["read"])] {
        registry.ok("alice", "POST /projects/a/robots", body).await;
    }
    let login = "robot+a+manager";
    let child = registry.ok(login, "POST /projects/a/robots", robot("child", &["read"])).await;
    assert_eq!(child["robot"]["expiresAt"], "2999-01-01T00:00:00Z");
    registry
        .refuses(login, "PATCH /projects/a/robots/manager", json!({"expiresAt": null}), "outlive")
        .await;
    registry.refuses(login, "POST /projects/a/robots/lasting/secrets", NONE, "outlive").await;
    registry.ok(login, "PATCH /projects/a/robots/lasting", json!({"disabled": true})).await;
    let rotate = "POST /projects/a/robots/child/secrets";
    registry.ok(login, rotate, NONE).await;
    registry.refuses(login, rotate, NONE, "409 robot `child` has two valid secrets").await;
    let replaced = registry.ok(login, rotate, json!({"grace": "0s"})).await;
    assert_eq!(replaced["secrets"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn a_reused_name_inherits_nothing() {
    let registry = team(&[("/projects/creators/everyone", json!(true))]).await;
    let (member, members) =
        (json!({"user": "robot+a+ci", "role": "guest"}), "POST /projects/b/members");
    registry.ok("carol", "POST /projects", json!({"name": "b"})).await;
    registry.refuses("carol", members, member.clone(), "does not exist").await;
    for deletion in ["DELETE /projects/a/robots/ci", "DELETE /projects/a"] {
        registry.ok("alice", "POST /projects/a/robots", robot("ci", &["read"])).await;
        registry.ok("carol", members, member.clone()).await;
        registry.ok("alice", deletion, NONE).await;
        let other = registry.ok("carol", "GET /projects/b", NONE).await;
        assert!(!other.to_string().contains("robot+"), "{other}");
    }
    registry.ok("bob", "POST /projects", json!({"name": "a"})).await;
    assert_eq!(registry.ok("bob", "GET /projects/a/robots", NONE).await["robots"], json!([]));
    let log = registry.ok("bob", "GET /projects/a/audit", NONE).await.to_string();
    assert!(log.contains("project.create") && !log.contains("alice"), "{log}");
    let whole = registry.ok("root", "GET /audit?project=a&action=project.delete", NONE).await;
    assert_eq!(whole["entries"][0]["actor"], "alice");
}

#[tokio::test]
async fn a_change_through_a_group_needs_a_recent_login() {
    let registry = team(&[]).await;
    let add = "POST /projects/a/members";
    registry.ok("alice", add, json!({"group": "devs", "role": "owner"})).await;
    let own = json!({"user": "dave", "role": "owner"});
    assert!(registry.ok("dave~", "GET /projects/a", NONE).await.to_string().contains("bob"));
    for (request, body) in [
        (add, own.clone()),
        ("POST /projects/a/robots", robot("ci", &["read"])),
        ("PATCH /projects/a", json!({"visibility": "public"})),
        ("DELETE /projects/a/members?user=alice", NONE),
        ("POST /apply?prune=projects", json!({"projects": []})),
    ] {
        registry.refuses("dave~", request, body, "log in again").await;
    }
    registry.ok("dave", add, own).await;
    registry.ok("dave~", "POST /projects/a/robots", robot("ci", &["read"])).await;
}

#[tokio::test]
async fn the_secrets_of_a_webhook_are_never_shown_or_sent_elsewhere() {
    let registry = team(&[("/projects/limits/webhookHosts", json!(["*.example"]))]).await;
    let hook = json!({"name": "ci", "url": "https://ci.example/path", "secret": "hunter2", "authorization": "hunter3"});
    let mut shown = vec![registry.ok("alice", "POST /projects/a/webhooks", hook).await];
    let patch = "PATCH /projects/a/webhooks/ci";
    shown.push(registry.ok("alice", patch, json!({"format": "harbor"})).await);
    registry
        .refuses("alice", patch, json!({"url": "https://other.example"}), "authorization")
        .await;
    let without = json!([{"name": "ci", "url": "https://ci.example/path"}]);
    let document = json!({"projects": [{"name": "a", "webhooks": without}]});
    shown.push(registry.ok("alice", "POST /apply", document).await);
    let stored = registry.directory.current().project("a").unwrap().project.to_json_with_secrets();
    assert_eq!(stored["webhooks"][0]["secret"], "hunter2");
    for user in ["alice", "bob"] {
        let exported = registry.ok(user, "GET /export", NONE).await;
        assert_eq!(exported.to_string().contains("/path"), user == "alice");
        assert_eq!(registry.ok(user, "POST /apply", exported.clone()).await["changes"], json!([]));
        shown.push(exported);
    }
    let log = registry.ok("root", "GET /audit", NONE).await;
    assert!(log.to_string().contains("https://ci.example") && !log.to_string().contains("/path"));
    assert!(!json!([shown, log]).to_string().contains("hunter"));
}

#[tokio::test]
async fn a_large_document_is_checked_as_a_whole_and_pruned_only_on_request() {
    let registry = TestRegistry::new(&[]);
    let members = json!([{"group": "devs", "role": "pusher"}]);
    let project = |number: usize| json!({"name": format!("p{number:02}"), "visibility": "internal", "members": members, "robots": [robot("ci", &["read"])]});
    let roles = json!([{"name": "pusher", "actions": ["create", "read"]}]);
    let document = json!({"roles": roles, "projects": (0..50).map(project).collect::<Value>()});
    let mut wrong = document.clone();
    wrong["projects"][49]["robots"][0]["scopse"] = json!([]);
    registry.refuses("root", "POST /apply", wrong, "project `p49`: robot `ci`: scopse").await;
    let planned = registry.ok("root", "POST /apply?dryRun", document.clone()).await;
    assert_eq!(registry.directory.refresh().await.unwrap().revision(), 0);
    let applied = registry.ok("root", "POST /apply", document.clone()).await;
    assert_eq!((&applied["changes"], &applied["notes"]), (&planned["changes"], &planned["notes"]));
    assert_eq!(registry.directory.current().robots().count(), 50);
    let all = "POST /apply?prune=settings,robots,projects,roles";
    for document in [document, registry.ok("root", "GET /export", NONE).await] {
        assert_eq!(registry.ok("root", all, document).await["changes"], json!([]));
    }
    let page = registry.ok("dave", "GET /projects?limit=30&cursor=p09", NONE).await;
    assert_eq!(
        (&page["projects"][0]["project"]["name"], &page["next"]),
        (&json!("p10"), &json!("p39"))
    );

    let small = json!({"projects": [{"name": "p00"}], "roles": []});
    let kept = registry.ok("root", "POST /apply", small.clone()).await;
    assert_eq!((&kept["changes"], kept["notes"].as_array().unwrap().len()), (&json!([]), 3));
    registry.ok("root", all, small.clone()).await;
    let left = registry.ok("root", "GET /export", NONE).await;
    assert_eq!((&left["projects"], &left["roles"]), (&small["projects"], &json!([])));
}

#[tokio::test]
async fn a_document_that_may_mean_something_else_is_refused() {
    let registry = team(&[]).await;
    let bob = |patterns: Value| json!([{"user": "bob", "role": "guest", "repositories": patterns}]);
    let scopes = |patterns: Value| json!([{"name": "ci", "scopes": [{"actions": ["read"], "repositories": patterns}]}]);
    for (key, value, reason) in [
        ("immutableTags", json!([{"tags": [1.10]}]), "immutableTags[0].tags[0]: must be a string"),
        ("immutableTags", json!({"Tags": 1}), "immutableTags.Tags: must be a string"),
        ("members", json!([{"user": 123, "role": "guest"}]), "members[0].user: must be a string"),
        ("members", bob(NONE), "members[0].repositories: has no entry"),
        ("members", bob(json!([])), "members[0].repositories: has no entry"),
        ("members", bob(json!([null])), "members[0].repositories[0]: is empty"),
        ("members", bob(json!(["a/web/**"])), "write `web/**`, or `{a}/web/**`"),
        ("retention", json!([{"repositories": null}]), "retention[0].repositories: has no entry"),
        ("retention", json!([{"keepTags": null}]), "retention[0].keepTags: has no entry"),
        ("retention", json!([{"keepTags": {"patterns": [1.10]}}]), "patterns[0]: must be a string"),
        ("robots", scopes(json!([])), "scopes[0].repositories: has no entry"),
        ("robots", scopes(NONE), "scopes: invalid type"),
        ("robots", scopes(json!(["a/web"])), "write `web`"),
    ] {
        let document = json!({"projects": [{"name": "a", key: value}]});
        registry.refuses("root", "POST /apply", document, reason).await;
    }
    registry.ok("root", "POST /projects/a/members", bob(json!(["{a}/web/**"]))[0].take()).await;
    registry.refuses("root", "GET /audit?action=membr", NONE, "must begin with").await;
    registry.refuses("root", "GET /audit?action=member.delete", NONE, "add, update, remove").await;

    registry.ok("alice", "POST /projects/a/robots", robot("ci", &["read"])).await;
    let without = json!({"projects": [{"name": "a", "members": []}]});
    let plan = registry.ok("root", "POST /apply?dryRun", without).await;
    assert_eq!(plan["changes"][0]["detail"], "owner; created robots that keep working: ci");
    let prune = "POST /apply?dryRun&prune=projects";
    registry.refuses("root", prune, json!({"roles": []}), "needs that key").await;
    let plan = registry.ok("root", prune, json!({"projects": []})).await;
    assert_eq!(plan["changes"][0]["detail"], "members: 3; deletes its robots ci");
}

#[tokio::test]
async fn a_delegate_gains_nothing_outside_the_project_through_a_robot() {
    let named = json!({"x/**": {"policies": [{"users": ["robot+a+named"], "actions": ["read"]}]}});
    let registry = TestRegistry::new(&[("/http/accessControl/repositories", named)]);
    let members =
        json!([{"user": "alice", "role": "owner"}, {"user": "carol", "role": "mechanic"}]);
    let robots = ["pull", "named", "plain"].map(|name| robot(name, &["read"]));
    let document = json!({
        "roles": [{"name": "mechanic", "actions": ["read", "manageRobots"]}],
        "projects": [
            {"name": "a", "members": members, "robots": robots},
            {"name": "b", "members": [{"user": "robot+a+pull", "role": "maintainer"}]},
        ],
    });
    registry.ok("root", "POST /apply?adopt", document).await;
    let rotate = |name: &str| format!("POST /projects/a/robots/{name}/secrets");
    for name in ["pull", "named"] {
        registry.refuses("carol", &rotate(name), NONE, "outside this project").await;
        registry.ok("alice", &rotate(name), NONE).await;
    }
    registry.ok("carol", &rotate("plain"), NONE).await;
    registry
        .ok("root", "POST /projects/b/members", json!({"user": "carol", "role": "owner"}))
        .await;
    registry.ok("carol", &rotate("pull"), NONE).await;
}

#[tokio::test]
async fn a_small_request_cannot_describe_huge_patterns() {
    let registry = team(&[]).await;
    let keeping = |lists: Vec<Vec<&str>>| {
        let entries: Vec<Value> = lists.iter().map(|list| json!({"patterns": list})).collect();
        json!({"retention": [{"keepTags": entries}]})
    };
    let usual = [r"^v?\d+\.\d+\.\d+(-[\w.]+)?$", r"(?i)^sha-[[:xdigit:]]{40}$", r"^\w{1,128}$"];
    // Equal rules would shadow each other.
    let usual = ["^a-", "^b-", "^c-", "^"].map(|start| usual.map(|it| it.replace('^', start)));
    let usual = usual.iter().map(|list| list.iter().map(String::as_str).collect()).collect();
    registry.ok("alice", "PATCH /projects/a", keeping(usual)).await;
    for (lists, reason) in [
        (vec![vec![r"(\w{100}){100}"]], "too large to compile"),
        (vec![vec![r"\w{1000}"]; 32], "too large to compile"),
        (vec![vec!["a"; 32]; 9], "more than 256 regular expressions"),
        (vec![vec![r"(?iu:\w)"]], "`u` and `x` are not supported"),
        (vec![vec!["a", "("]], "keepTags[0].patterns[1]: invalid regular expression"),
    ] {
        for request in ["PATCH /projects/a", "POST /projects/a/retention/preview"] {
            registry.refuses("alice", request, keeping(lists.clone()), reason).await;
        }
    }
    let globs = vec!["{a,b}".repeat(6) + &"*x".repeat(100); 20];
    let member = json!({"user": "carol", "role": "guest", "repositories": globs});
    registry.refuses("alice", "POST /projects/a/members", member, "too many alternatives").await;
    let robot = json!({"name": "ci", "scopes": [{"actions": ["read"], "repositories": globs}]});
    registry.refuses("alice", "POST /projects/a/robots", robot, "too many alternatives").await;
}

#[tokio::test]
async fn a_signer_at_github_must_name_the_caller_of_its_workflow() {
    let registry = team(&[]).await;
    let issuer = "https://token.actions.githubusercontent.com";
    let mut signer = json!({"issuer": issuer, "identity": "https://github.com/acme/*"});
    let policies = |signer: &Value| json!({"pullPolicies": [{"signedBy": [signer]}]});
    registry.refuses("alice", "PATCH /projects/a", policies(&signer), "needs `owner`").await;
    signer["owner"] = "https://github.com/acme".into();
    registry.refuses("alice", "PATCH /projects/a", policies(&signer), "extensions.trust").await;
}

#[tokio::test]
async fn an_administrator_without_update_sees_everything_and_changes_nothing() {
    let registry = team(&[("/http/accessControl/adminPolicy/actions", json!(["read"]))]).await;
    registry.ok("alice", "POST /projects/a/robots", robot("ci", &["read"])).await;
    for request in ["GET /projects/a/robots", "GET /audit", "GET /sinks", "GET /export"] {
        registry.ok("viewer", request, NONE).await;
    }
    for (request, body) in [
        ("POST /projects", json!({"name": "b"})),
        ("PATCH /projects/a", json!({"quota": "1GB"})),
        ("POST /apply", json!({"projects": [{"name": "a", "visibility": "public"}]})),
        ("POST /projects/a/members", json!({"user": "viewer", "role": "guest"})),
        ("POST /projects/a/robots/ci/secrets", NONE),
        ("POST /roles", json!({"name": "new", "actions": ["read"]})),
        ("POST /sinks/0/test", NONE),
        ("DELETE /projects/a", NONE),
    ] {
        registry.refuses("viewer", request, body, "403").await;
    }
}

#[tokio::test(start_paused = true)]
async fn saving_a_new_immutable_tag_rule_waits_for_changes_in_progress() {
    let registry = team(&[]).await;
    for (rules, waits) in [(json!([{"tags": ["v*"]}]), true), (json!([]), false)] {
        let begun = tokio::time::Instant::now();
        registry.ok("alice", "PATCH /projects/a", json!({"immutableTags": rules})).await;
        assert_eq!(begun.elapsed() > zot_contract::TAG_RULES_VALID_FOR, waits);
    }
}
