//! The paths of the API, the headers of its responses, and merged sections.

use std::sync::Arc;

use axum::{Extension, http::Method};
use serde_json::{Value, json};

use super::{API, TestRegistry, http_request, json_body};
use crate::{
    ProjectService,
    api::{
        API_PREFIX, ApiMethod, ApiOperation, ApiQuery, ApiSection, ManagementApi, project_section,
    },
};

#[test]
fn a_path_has_a_route_only_if_its_names_are_valid() {
    let longest = format!("/roles/{}", "a".repeat(256));
    let too_long = format!("{longest}a");
    for (path, allow) in [
        ("/projects", Some("GET, HEAD, POST")),
        ("/projects/robots", Some("GET, HEAD, PATCH, DELETE")),
        ("/projects/a%2Fb/members", Some("POST, DELETE")),
        ("/projects/%C3%BC/robots/secrets/secrets", Some("POST")),
        (longest.as_str(), Some("GET, HEAD, PATCH, DELETE")),
        (too_long.as_str(), None),
        ("", None),
        ("/", None),
        ("/projects/", None),
        ("/projects/a/", None),
        ("/projects/a/b/members", None),
        ("/projects//members", None),
        ("/projects/%0a", None),
        ("/projects/a/robots/%ff", None),
        ("/%70rojects", None),
    ] {
        let route = API.route(&format!("{API_PREFIX}{path}"));
        assert_eq!(route.as_ref().map(|route| route.allow()), allow, "{path}");
    }
}

#[tokio::test]
async fn a_new_record_is_at_its_location() {
    let registry = TestRegistry::new(&[]);
    let robot = json!({"name": "ci", "scopes": [{"actions": ["read"]}]});
    for (request, body, path) in [
        ("POST /roles", json!({"name": "mine", "actions": ["read"]}), "/roles/mine"),
        ("POST /projects", json!({"name": "a/b"}), "/projects/a%2Fb"),
        ("POST /projects/a%2fb/robots", robot, "/projects/a%2Fb/robots/ci"),
    ] {
        let created = API.serve(registry.service("root"), http_request(request, &body));
        let created = created.await.unwrap();
        assert_eq!(created.headers()["location"], format!("{API_PREFIX}{path}"));
        let read = registry.ok("root", &format!("GET {path}"), Value::Null).await;
        assert_eq!(created.headers()["etag"], format!("\"{}\"", read["info"]["revision"]));
    }
}

#[test]
fn only_dry_runs_and_previews_count_as_no_change() {
    for (path, query, expected) in [
        ("/apply", "prune=robots&dryRun=true", true),
        ("/apply", "dryRun", true),
        ("/projects/a/retention/preview", "", true),
        ("/apply", "", false),
        ("/apply", "dryRun=false", false),
        ("/projects", "dryRun=true", false),
    ] {
        let route = API.route(&format!("{API_PREFIX}{path}")).unwrap();
        let operation = route.operation(&Method::POST).unwrap();
        assert_eq!(operation.changes_nothing(query), expected, "{path}?{query}");
    }
}

async fn echo(service: Extension<Arc<ProjectService>>, query: ApiQuery) -> String {
    json!([service.caller.name(), query.text("user")]).to_string()
}

#[tokio::test]
async fn a_merged_section_is_routed_checked_and_described() {
    let operation = ApiOperation {
        query: &["user"],
        response: "Echo",
        response_type: "application/jsonl",
        ..ApiOperation::new("Echo", ApiMethod::Get, "/echo", "Returns the caller and `user`.")
    };
    let section = ApiSection::new(json!({"schemas": {"Echo": {"type": "array"}}}));
    let api = ManagementApi::new(project_section().merge(section.route(operation, echo)));
    let registry = TestRegistry::new(&[]);
    let send =
        |request: &str| api.serve(registry.service("alice"), http_request(request, &Value::Null));

    assert_eq!(api.route(&format!("{API_PREFIX}/echo")).unwrap().allow(), "GET, HEAD");
    let echoed = json_body(send("GET /echo?user=robot+a+ci").await.unwrap()).await;
    assert_eq!(echoed, json!(["alice", "robot+a+ci"]));
    assert_eq!(send("GET /echo?group=devs").await.unwrap_err().status(), 400);

    let description = json_body(send("GET /openapi.json").await.unwrap()).await;
    let content = &description["paths"]["/echo"]["get"]["responses"]["200"]["content"];
    assert_eq!(content["application/jsonl"]["schema"]["$ref"], "#/components/schemas/Echo");
    let schemas = &description["components"]["schemas"];
    assert!(schemas["Echo"].is_object() && schemas["Project"].is_object());
}
