//! Conditions: the values that they see, and what a client gets if one does not hold.

use super::*;

#[test]
fn an_administrator_has_to_meet_the_conditions() {
    let from = |address: &str| {
        let conditions = json!([{ "expression": format!("req.client.ip == '{address}' && req.repository == ''") }]);
        policy(
            &json!({ "adminPolicy": { "users": ["root"], "actions": ["read"], "conditions": conditions } }),
        )
    };
    let root = user("root", &[]);
    assert!(is_admin(&from("192.0.2.7"), &root) && !is_admin(&from("192.0.2.8"), &root));
    assert!(!is_admin(&from("192.0.2.7"), &user("alice", &[])));
}

fn conditional(expression: &str) -> AccessPolicy {
    let conditions = json!([{ "expression": expression, "message": "only so" }]);
    policy(
        &json!({ "repositories": { "**": { "policies": [{ "users": ["alice"], "actions": ["create"], "conditions": conditions }] } } }),
    )
}

#[test]
fn a_condition_can_protect_a_tag_from_deletions_by_digest() {
    let conditions = json!([{ "expression": "req.referenceType == 'tag' && req.tag != 'latest'" }]);
    let rule = json!({ "users": ["alice"], "actions": ["delete"], "conditions": conditions });
    let policy = policy(&json!({ "repositories": { "**": { "policies": [rule] } } }));
    for (reference, expected) in [("v1", true), ("latest", false), ("sha256:00", false)] {
        let wish = RequestedAction {
            action: RepositoryAction::Delete,
            repository: "a",
            reference: Some(reference),
        };
        assert_eq!(
            decide(&policy, &user("alice", &[]), &[], wish).is_granted(),
            expected,
            "{reference}"
        );
    }
}

#[test]
fn conditions_see_the_request() {
    let headers = [("user-agent", "docker/27.0"), ("x-forwarded-for", "10.0.0.1, 10.0.0.2")];
    let claims = json!({ "iss": "https://issuer", "run": 7, "list": ["a"] });
    let alice = Identity { claims: Some(Arc::new(claims)), ..user("alice", &["dev"]) };
    for expression in [
        "req.time > timestamp('2026-01-01T00:00:00Z') && req.time.getFullYear() >= 2026",
        "req.method == 'PUT' && req.userAgent.startsWith('docker/')",
        "req.action == 'create' && req.repository == 'a/b'",
        "req.reference == 'v1' && req.referenceType == 'tag' && req.tag == 'v1' && req.digest == ''",
        "req.user.username == 'alice' && 'dev' in req.user.groups",
        "!req.auth.anonymous && !req.auth.admin",
        "req.client.ip == '192.0.2.7' && req.client.forwardedFor == ['10.0.0.1', '10.0.0.2']",
        "!req.tls.enabled && req.tls.version == ''",
        "req.claims.iss == 'https://issuer' && req.claims.run == 7.0 && req.claims.list[0] == 'a' && !has(req.claims.sub)",
        "req.repository.split('/')[0] == 'a' && req.repository.matches('^a/')",
    ] {
        let wish = RequestedAction {
            action: RepositoryAction::Create,
            repository: "a/b",
            reference: Some("v1"),
        };
        assert_eq!(
            decide(&conditional(expression), &alice, &headers, wish),
            AccessDecision::Granted,
            "{expression}"
        );
    }
    let wish = RequestedAction {
        action: RepositoryAction::Create,
        repository: "a/b",
        reference: Some("sha256:00"),
    };
    let digest = "req.referenceType == 'digest' && req.tag == '' && req.digest == req.reference";
    assert_eq!(decide(&conditional(digest), &alice, &headers, wish), AccessDecision::Granted);
}

#[test]
fn a_condition_that_does_not_hold_says_why_and_one_that_fails_says_nothing() {
    let alice = user("alice", &[]);
    let wish =
        RequestedAction { action: RepositoryAction::Create, repository: "a", reference: None };
    let said = |expression: &str| decide(&conditional(expression), &alice, &[], wish);
    assert_eq!(said("req.repository == 'b'"), AccessDecision::Denied(Some("only so".into())));
    assert_eq!(said("req.claims.absent == 'x'"), AccessDecision::Denied(None));
    assert_eq!(said("req.reference == '' ? 1 : true"), AccessDecision::Denied(None));
    assert_eq!(
        decide(&conditional("false"), &user("bob", &[]), &[], wish),
        AccessDecision::Denied(None),
        "bob is not told what alice lacks"
    );
    assert!(policy_lists_whatever_conditions_say());
}

fn policy_lists_whatever_conditions_say() -> bool {
    let conditions = json!([{ "expression": "false" }]);
    let policy = policy(
        &json!({ "repositories": { "**": { "policies": [{ "users": ["alice"], "actions": ["read"], "conditions": conditions }] } } }),
    );
    policy.lists(&user("alice", &[]), "a") && !policy.reads_everything(&user("alice", &[]))
}

#[test]
fn what_cannot_be_compiled_is_named() {
    let bad = |expression: &str| {
        let conditions = json!([{ "expression": expression }]);
        let access_control = json!({ "adminPolicy": { "users": ["u"], "actions": ["read"], "conditions": conditions } });
        AccessPolicy::compile(&written(&access_control))
            .map(drop)
            .map_err(|problems| problems.iter().map(ToString::to_string).collect::<Vec<_>>())
    };
    for expression in ["req.", "request.method == 'GET'", "'text'", "1 + 1", "unknown(req)"] {
        let problems = bad(expression).unwrap_err();
        assert_eq!(problems.len(), 1, "{problems:?}");
        assert!(
            problems[0].starts_with(
                "http.accessControl.adminPolicy.conditions[0].expression: invalid condition "
            ),
            "{problems:?}"
        );
        assert!(!problems[0].contains('\n'));
    }
    assert_eq!(bad("req.claims.x == 'y'"), Ok(()));
}
