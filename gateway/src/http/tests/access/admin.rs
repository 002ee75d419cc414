//! The checks between a request for an administrative operation and its execution.

use axum::body::Body;
use serde_json::{Value, json};
use zot_auth::authz::RepositoryAction;

use super::{Who, sandbox, with_caller};

const ROOT: Who = Who::User("root");
const COLLECT: &str = "/zot/api/v1/admin/gc/run";

fn admin_policy() -> Value {
    json!({ "users": ["root"], "actions": ["read", "update", "delete"] })
}

#[tokio::test]
async fn the_nodes_get_the_operation_with_its_user() {
    let sandbox = sandbox(&json!({ "adminPolicy": admin_policy() })).await;
    let path = "/zot/api/v1/admin/tags/history?repository=a%2Fb";
    let reply = sandbox.call_as(ROOT, "GET", path).await;
    let lines = serde_json::Deserializer::from_slice(&reply.body).into_iter::<Value>();
    let lines: Vec<Value> = lines.map(Result::unwrap).collect();
    let operation = json!({ "list-earlier-tags": { "repository": "a/b", "tag": null } });
    let call = json!({ "operation": operation, "user": "root", "node": null });
    assert_eq!(lines, [json!({ "item": call }), json!({ "done": {} })]);
    assert_eq!(reply.header("x-accel-buffering"), "no");
}

#[tokio::test]
async fn tokens_and_pages_of_other_origins_start_nothing() {
    let sandbox = sandbox(&json!({ "adminPolicy": admin_policy() })).await;
    let token = Who::Token(RepositoryAction::Delete, "a");
    assert_eq!(sandbox.call_as(token, "POST", COLLECT).await.status, 401);
    let form = with_caller(sandbox.request("POST", COLLECT), ROOT);
    let form = form.header("origin", "https://other.example").body(Body::empty()).unwrap();
    assert_eq!(sandbox.send(form).await.status, 403);
    assert_eq!(sandbox.call_as(ROOT, "GET", COLLECT).await.status, 405);
    assert_eq!(sandbox.call_as(ROOT, "POST", COLLECT).await.status, 200);
}

#[tokio::test]
async fn a_condition_on_deleting_applies_to_garbage_collection() {
    let mut policy = admin_policy();
    policy["conditions"] = json!([{ "expression": "req.action != 'delete'" }]);
    let sandbox = sandbox(&json!({ "adminPolicy": policy })).await;
    assert_eq!(sandbox.call_as(ROOT, "POST", "/zot/api/v1/admin/sync/run").await.status, 200);
    let refused = sandbox.call_as(ROOT, "POST", COLLECT).await;
    assert_eq!(refused.status, 403);
    assert!(refused.json().to_string().contains("the action `delete`"), "{refused:?}");
}
