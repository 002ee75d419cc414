//! The subjects of robots at issuers that give tokens to everybody, and at others.

use serde_json::{Value, json};

use super::TestRegistry;

const GITHUB: &str = "https://token.actions.githubusercontent.com";
const OTHER: &str = "https://ci.example";

fn issuers(validations: &Value) -> [(&'static str, Value); 1] {
    let mapping = json!({ "validations": validations });
    let issuer = |url| json!({"issuer": url, "audiences": ["zot"], "claimMapping": mapping});
    [("/projects/robotIssuers", json!([issuer(GITHUB), issuer(OTHER)]))]
}

fn robot(name: &str, issuer: &str, subject: &str) -> Value {
    let subject = json!({"issuer": issuer, "subject": subject, "claims": {"ref": "main"}});
    json!({"name": name, "scopes": [{"actions": ["read"]}], "subjects": [subject]})
}

#[tokio::test]
async fn a_subject_without_an_owner_is_refused_if_new_and_blocks_nothing_if_stored() {
    let (create, change) = ("POST /projects/a/robots", "PATCH /projects/a/robots/ci");
    let validated = TestRegistry::new(&issuers(&json!([{"expression": "true", "message": "no"}])));
    validated.ok("root", "POST /projects", json!({"name": "a"})).await;
    assert_eq!(validated.ok("root", create, robot("ci", GITHUB, "*")).await["warnings"], json!([]));

    let registry = TestRegistry::over(validated.registry, &issuers(&json!([])));
    for issuer in [GITHUB, OTHER] {
        registry.refuses("root", create, robot("new", issuer, "*"), "other organisations").await;
    }
    let warns = |response: Value, expected: &str| {
        assert!(response["warnings"].to_string().contains(expected), "{response}");
    };
    warns(registry.ok("root", create, robot("new", OTHER, "team:a:*")).await, "may match");
    for keys in [json!({"disabled": true}), json!({"disabled": false, "description": "old"})] {
        warns(registry.ok("root", change, keys).await, "cannot log in");
    }
    registry.ok("root", "POST /projects/a/robots/ci/secrets", Value::Null).await;
    let exported = registry.ok("root", "GET /export", Value::Null).await;
    warns(registry.ok("root", "POST /apply", exported).await, "robot+a+ci: the subject `*` cannot");

    let corrected = robot("ci", GITHUB, "repo:acme@*/app@*:ref:refs/tags/*");
    assert_eq!(registry.ok("root", change, corrected).await["warnings"], json!([]));
}
