//! Ways around a limit or a missing permission, and what a caller can learn about others.

use serde_json::{Value, json};
use zot_projects::{ChangeAuthor, Project, ProjectChange, ProjectMember, ProjectTransaction};

use super::TestRegistry;

const NONE: Value = Value::Null;
const TOOL: &str = "robot+a+tool";
const PATCH: &str = "PATCH /projects/a";
const MEMBERS: &str = "POST /projects/a/members";

/// The project `a` of `alice`. Its robot `tool` has `action`, and only on `web/**` the others.
async fn team_with_tool(action: &str, others: &[&str]) -> TestRegistry {
    let registry = TestRegistry::new(&[("/projects/limits/webhookHosts", json!(["*.example"]))]);
    let scopes = json!([{"actions": [action]}, {"actions": others, "repositories": ["web/**"]}]);
    let members = json!([{"user": "alice", "role": "owner"}, {"user": "bob", "role": "developer"}]);
    let project =
        json!({"name": "a", "members": members, "robots": [{"name": "tool", "scopes": scopes}]});
    registry.ok("root", "POST /apply", json!({ "projects": [project] })).await;
    registry
}

#[tokio::test]
async fn retention_needs_delete_on_all_that_a_change_can_affect() {
    let registry = team_with_tool("manageRetention", &["delete"]).await;
    let policy = |pattern: &str| json!({"repositories": [pattern], "keepTags": [{"mostRecentlyPushedCount": 1}]});
    let (web, db, all) = (policy("web/**"), policy("db"), policy("**"));
    let denied = "403 you cannot let retention delete";
    registry.refuses(TOOL, PATCH, json!({"retention": [db]}), denied).await;
    registry.ok(TOOL, PATCH, json!({"retention": [web]})).await;
    registry.ok("alice", PATCH, json!({"retention": [db, web, all]})).await;
    // The last policy would then apply to `db`.
    registry.refuses(TOOL, PATCH, json!({"retention": [web, all]}), denied).await;
    registry.ok(TOOL, PATCH, json!({"retention": [db, web]})).await;

    let denying = [("/projects/limits/deniedActions", json!(["delete"]))];
    let registry = TestRegistry::over(registry.registry, &denying);
    for user in ["alice", "root"] {
        registry.refuses(user, PATCH, json!({"retention": [all]}), "deniedActions").await;
    }
    registry.refuses("alice", PATCH, json!({"retention": [web]}), "only remove the last").await;
    registry.ok("alice", PATCH, json!({"retention": [db]})).await;
    let stored = registry.ok("alice", PATCH, json!({"description": "changed"})).await;
    assert!(stored["warnings"].to_string().contains("the policies delete nothing"), "{stored}");
    let removed = registry.ok("alice", PATCH, json!({"retention": []})).await;
    assert_eq!(removed["warnings"], json!([]));
}

#[tokio::test]
async fn a_webhook_needs_read_on_what_it_sends() {
    let registry = team_with_tool("manageWebhooks", &["read"]).await;
    let (add, denied) = ("POST /projects/a/webhooks", "403 you cannot send events");
    let hook = |name: &str, key: &str, value: Value| json!({"name": name, "url": "https://ci.example", key: value});
    registry.refuses(TOOL, add, hook("all", "enable", json!(true)), denied).await;
    registry.ok(TOOL, add, hook("web", "repositories", json!(["web/**"]))).await;
    registry.ok(TOOL, add, hook("robots", "types", json!(["robot.expiring"]))).await;

    registry.ok("alice", add, hook("all", "secret", json!("hunter2"))).await;
    let change = "PATCH /projects/a/webhooks/all";
    registry.ok(TOOL, change, json!({"enable": false})).await;
    for keys in [json!({"enable": true}), json!({"url": "https://mine.example"})] {
        registry.refuses(TOOL, change, keys, denied).await;
    }
    registry.ok(TOOL, "DELETE /projects/a/webhooks/all", NONE).await;
}

#[tokio::test]
async fn a_delegate_takes_nothing_from_a_stronger_robot() {
    let registry = team_with_tool("manageRobots", &["read"]).await;
    let scopes = |pattern: &str| json!([{"actions": ["read"], "repositories": [pattern]}]);
    for (name, pattern) in [("strong", "**"), ("weak", "web/**")] {
        let robot = json!({"name": name, "scopes": scopes(pattern)});
        registry.ok("alice", "POST /projects/a/robots", robot).await;
    }
    for (method, rest, body) in [
        ("PATCH", "", json!({"disabled": true})),
        ("PATCH", "", json!({"scopes": scopes("web/app")})),
        ("DELETE", "/secrets/previous", NONE),
        ("DELETE", "", NONE),
    ] {
        let request = |name: &str| format!("{method} /projects/a/robots/{name}{rest}");
        registry.refuses(TOOL, &request("strong"), body.clone(), "403 you cannot").await;
        registry.ok(TOOL, &request("weak"), body).await;
    }
    let pruning = json!({"projects": [{"name": "a", "robots": [{"name": "tool"}]}]});
    registry.refuses(TOOL, "POST /apply?prune=robots", pruning, "cannot delete the robot").await;
    let weak_admin = [("/http/accessControl/adminPolicy/actions", json!(["create", "update"]))];
    let registry = TestRegistry::over(registry.registry, &weak_admin);
    registry.ok("root", "DELETE /projects/a/robots/strong", NONE).await;
}

#[tokio::test]
async fn a_lower_quota_survives_the_deletion_of_its_project() {
    let registry = TestRegistry::new(&[
        ("/projects/creators/users", json!(["bob"])),
        ("/projects/defaultQuota", json!("5GB")),
        ("/projects/personal", json!({"enable": true, "prefix": "users", "quota": "1GB"})),
    ]);
    for (name, default) in [("team", 5_000_000_000_u64), ("users/bob", 1_000_000_000)] {
        let (path, new) =
            (format!("/projects/{}", name.replace('/', "%2F")), json!({"name": name}));
        registry.ok("bob", "POST /projects", new.clone()).await;
        for (quota, expected) in
            [(json!("1MB"), 1_000_000), (NONE, default), (json!("1TB"), default)]
        {
            registry.ok("root", &format!("PATCH {path}"), json!({ "quota": quota })).await;
            for (request, body) in
                [("POST /projects", new.clone()), ("POST /apply", json!({ "projects": [new] }))]
            {
                registry.ok("bob", &format!("DELETE {path}"), NONE).await;
                let created = registry.ok("bob", request, body).await;
                assert_eq!(created["warnings"] == json!([]), expected == default, "{created}");
                let project = registry.ok("bob", &format!("GET {path}"), NONE).await;
                assert_eq!(project["effectiveQuotaBytes"], expected, "{name}: {quota}, {request}");
            }
        }
    }
}

#[tokio::test]
async fn a_response_does_not_tell_which_private_projects_and_robots_exist() {
    let registry = team_with_tool("read", &["read"]).await;
    let owner = json!({"user": "carol", "role": "owner"});
    registry.ok("root", "POST /projects", json!({"name": "own", "members": [owner]})).await;
    let apply = async |query: &str, project: Value, name: &str| {
        let (request, document) = (format!("POST /apply{query}"), json!({ "projects": [project] }));
        let (status, response) = registry.send("carol", &request, document).await;
        (status, response.to_string().replace(name, "NAME"))
    };
    for query in ["", "?dryRun"] {
        let private = apply(query, json!({"name": "a"}), "`a`").await;
        assert_eq!(private, apply(query, json!({"name": "unused"}), "`unused`").await);
    }
    let with = |logins: &[&str]| {
        let robots = logins.iter().map(|login| json!({"user": login, "role": "guest"}));
        json!({"name": "own", "members": robots.chain([owner.clone()]).collect::<Value>()})
    };
    let unknown = "robot+a+zzz";
    for absent in ["robot+a+none", "robot+unused+tool"] {
        let existing = apply("?dryRun", with(&[TOOL]), TOOL).await;
        assert_eq!(existing, apply("?dryRun", with(&[absent]), absent).await);
        assert_eq!(apply("", with(&[absent]), absent).await.0, 400);
    }
    let existing = apply("", with(&[TOOL, unknown]), TOOL).await;
    assert_eq!(existing, apply("", with(&["robot+a+none", unknown]), "robot+a+none").await);
    assert_eq!(apply("?dryRun", with(&["robot+own+none"]), TOOL).await.0, 400);
    assert_eq!(apply("", with(&[TOOL]), TOOL).await.0, 200);

    let creating = [("/projects/creators/everyone", json!(true))];
    let registry = TestRegistry::over(registry.registry.clone(), &creating);
    registry.ok("alice", "POST /projects", json!({"name": "org/merger"})).await;
    let parent = json!({"name": "org"});
    registry.refuses("carol", "POST /projects", parent.clone(), "overlaps another project").await;
    registry.refuses("alice", "POST /projects", parent, "the project `org/merger`").await;
}

#[tokio::test]
async fn a_new_name_with_an_invisible_character_is_refused_and_a_stored_one_blocks_nothing() {
    let registry = team_with_tool("read", &["read"]).await;
    for (key, name, reason) in [
        ("user", "bob\u{a0}", "400 members: `bob<U+00A0>` has a no-break space"),
        ("user", "b\u{200b}ob", "`b<U+200B>ob` has a zero-width space"),
        ("user", " bob", "a stray space"),
        ("user", "bob\u{200d}", "an invisible character"),
        ("user", "b\u{200c}ob", "an invisible character"),
        ("group", "Dev\u{a0}Team", "a no-break space"),
    ] {
        registry.refuses("alice", MEMBERS, json!({key: name, "role": "guest"}), reason).await;
    }
    for group in ["cn=Dev Team, dc=example", "開発\u{3000}部", "برنامه\u{200c}نویس"] {
        registry.ok("alice", MEMBERS, json!({"group": group, "role": "guest"})).await;
    }

    let (owner, pasted) = (ProjectMember::of_user("alice", "owner"), "bob\u{a0}");
    let members = vec![owner, ProjectMember::of_user(pasted, "guest")];
    let stored = ProjectChange::PutProject(Box::new(Project { members, ..Project::named("a") }));
    let transaction = ProjectTransaction { changes: vec![stored], audit: Vec::new() };
    registry.directory.update(&ChangeAuthor::default(), &|_| transaction.clone()).await.unwrap();
    let changed = registry.ok("alice", MEMBERS, json!({"user": pasted, "role": "developer"})).await;
    assert!(changed["warnings"].to_string().contains("bob<U+00A0>"), "{changed}");
    registry.ok("alice", "DELETE /projects/a/members?user=bob%C2%A0", NONE).await;
}

#[tokio::test]
async fn a_typo_gets_a_hint_only_from_the_members_that_the_caller_can_list() {
    let registry = team_with_tool("read", &["read"]).await;
    let hidden = json!({"name": "b", "members": [{"user": "mallory", "role": "owner"}]});
    registry.ok("root", "POST /projects", hidden).await;
    let hint = "members: the user `Bobb` was in none of your projects: did you mean `bob`?";
    for (name, warnings) in [("Bobb", json!([hint])), ("malory", json!([])), ("zoe", json!([]))] {
        let added = registry.ok("alice", MEMBERS, json!({"user": name, "role": "guest"})).await;
        assert_eq!(added["warnings"], warnings);
    }
}
