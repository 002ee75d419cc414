//! The order in which the gateway refuses requests to the management API.

use serde_json::json;

use super::{Who, sandbox};

#[tokio::test]
async fn the_path_and_the_method_are_checked_before_the_login_and_the_input_after_it() {
    let sandbox =
        sandbox(&json!({ "repositories": { "**": { "defaultPolicy": ["read"] } } })).await;
    let alice = Who::User("alice");
    for (who, method, path, status, text) in [
        (Who::Wrong, "GET", "/nothing", 404, "no endpoint has this path"),
        (Who::Nobody, "GET", "/projects/a%2Fb/nothing", 404, "no endpoint has this path"),
        (Who::Wrong, "PUT", "/projects", 401, "UNAUTHORIZED"),
        (Who::Nobody, "PUT", "/projects", 405, "GET, HEAD, POST"),
        (Who::Wrong, "OPTIONS", "/apply", 405, "POST"),
        (Who::Wrong, "GET", "/openapi.json", 200, "GetDescription"),
        (Who::Nobody, "GET", "/projects?page=2", 401, "UNAUTHORIZED"),
        (alice, "GET", "/projects?page=2", 400, "this operation has limit, cursor"),
        (alice, "GET", "/projects?limit=1&limit=2", 400, "more than once"),
        (alice, "GET", "/roles?limit=1", 400, "this operation has none"),
        (alice, "GET", "/projects", 404, "projects are off"),
    ] {
        let reply = sandbox.call_as(who, method, &format!("/zot/api/v1{path}")).await;
        assert_eq!(reply.status, status, "{method} {path} by {who:?}: {reply:?}");
        assert!(reply.json().to_string().contains(text), "{method} {path}: {reply:?}");
        assert_eq!(reply.header("allow"), if status == 405 { text } else { "" });
    }
    let description = sandbox.get("/zot/api/v1/openapi.json").await;
    let head = sandbox.call("HEAD", "/zot/api/v1/openapi.json").await;
    assert_eq!(head.header("content-length"), description.body.len().to_string());
}
