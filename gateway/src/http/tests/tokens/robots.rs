//! Robots at the token endpoint, and with identity tokens.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use zot_projects::{ProjectChange, UtcTime};

use super::{
    Issuer,
    endpoint::{ISSUED, MockTokenService, upstream},
    now, send, send_with_token, with_projects,
};
use crate::{
    http::tests::access::projects::{put_project, put_robot},
    sandbox::{GatewaySandbox, SandboxResponse},
};

const TAGS: &str = "/v2/team/app/tags/list";
const TOKEN: &str = "/zot/auth/token?scope=repository:team/app:pull";

/// A registry with the project `team`. Its token service also issues identity tokens for robots
/// and, with another audience, for users whose name is the subject.
async fn registry(
    token_service: &MockTokenService,
    mut changes: Vec<ProjectChange>,
) -> GatewaySandbox {
    let mut bearer = upstream(token_service);
    bearer["realm"] = json!("https://registry/zot/auth/token");
    let mapping = json!({"username": "claims.sub"});
    bearer["oidc"] =
        json!([{"issuer": token_service.url, "audiences": ["users"], "claimMapping": mapping}]);
    let validations = json!([{"expression": "claims.owner == 'acme'", "message": "only acme"}]);
    let issuer = json!({"issuer": token_service.url, "audiences": ["zot"], "claimMapping": {"validations": validations}});
    let rules = json!({"repositories": {"**": {"defaultPolicy": ["read"]}}});
    changes.insert(0, put_project(json!({"name": "team"})));
    let http = json!({"auth": {"bearer": bearer}, "accessControl": rules});
    with_projects(&http, &json!({"enable": true, "robotIssuers": [issuer]}), &changes).await
}

fn reader(name: &str, more: &Value) -> (ProjectChange, String) {
    let mut robot = json!({"name": name, "scopes": [{"actions": ["read"]}]});
    robot.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    put_robot("team", robot)
}

async fn get(sandbox: &GatewaySandbox, path: &str, name: &str, password: &str) -> SandboxResponse {
    let login = STANDARD.encode(format!("robot+team+{name}:{password}"));
    let request = sandbox.request("GET", path).header("authorization", format!("Basic {login}"));
    send(sandbox, request, "").await
}

/// Checks that a login may read, also with the token that it gets. The repository does not exist.
async fn assert_reads(sandbox: &GatewaySandbox, name: &str, password: &str) {
    assert_eq!(get(sandbox, TAGS, name, password).await.status, 404);
    let issued = get(sandbox, TOKEN, name, password).await.json();
    let token = issued["token"].as_str().unwrap();
    assert_eq!(send_with_token(sandbox, "GET", TAGS, token).await.status, 404);
    let outside = send_with_token(sandbox, "GET", "/v2/other/tags/list", token).await;
    assert_eq!(outside.status, 403, "`defaultPolicy` is not for robots");
}

async fn assert_refused(sandbox: &GatewaySandbox, name: &str, password: &str, reason: &str) {
    for path in ["/v2/", TAGS, TOKEN] {
        let reply = get(sandbox, path, name, password).await;
        let message = reply.json()["errors"][0]["message"].to_string();
        assert!(reply.status == 401 && message.contains(reason), "{name} at {path}: {reply:?}");
    }
}

#[tokio::test]
async fn only_the_right_secret_learns_why_a_robot_is_refused() {
    let token_service = MockTokenService::start(ISSUED);
    let (expired, of_expired) = reader("expired", &json!({"expiresAt": "2020-01-02"}));
    let (disabled, of_disabled) = reader("disabled", &json!({"disabled": true}));
    let mut changes = vec![expired, disabled];
    let mut rotated = Vec::new();
    for (name, end) in [("rotating", u64::MAX), ("rotated", 60)] {
        let (mut change, old) = reader(name, &json!({}));
        let ProjectChange::PutRobot { robot, .. } = &mut change else { unreachable!() };
        let (new, stored) = zot_auth::robots::new_secret(UtcTime::now());
        robot.secrets[0].expires_at = Some(UtcTime::of_unix_seconds(end));
        robot.secrets.push(stored);
        changes.push(change);
        rotated.push((old, new.reveal().to_owned()));
    }
    let sandbox = registry(&token_service, changes).await;
    assert_reads(&sandbox, "rotating", &rotated[0].0).await;
    assert_reads(&sandbox, "rotating", &rotated[0].1).await;
    assert_reads(&sandbox, "rotated", &rotated[1].1).await;
    assert_refused(&sandbox, "rotated", &rotated[1].0, "was replaced").await;
    assert_refused(&sandbox, "expired", &of_expired, "expired at 2020-01-02T00:00:00Z").await;
    assert_refused(&sandbox, "disabled", &of_disabled, "is disabled").await;
    for name in ["expired", "unknown"] {
        assert_refused(&sandbox, name, &of_disabled, "password").await;
        assert_refused(&sandbox, name, "mistyped", "password").await;
    }
    assert_eq!(
        token_service.received_requests(),
        Vec::<String>::new(),
        "the token service sees no login of a robot"
    );
}

#[tokio::test]
async fn a_robot_logs_in_with_the_identity_token_of_its_subject() {
    let token_service = MockTokenService::start(ISSUED);
    let subjects =
        json!([{"issuer": token_service.url, "subject": "repo:acme/app:ref:refs/tags/*"}]);
    let robots = [reader("ci", &json!({"subjects": subjects})), reader("other", &json!({}))];
    let sandbox = registry(&token_service, robots.map(|(change, _)| change).into()).await;
    let claims = json!({
        "iss": token_service.url, "aud": "zot", "exp": now() + 600, "owner": "acme",
        "sub": "repo:acme/app:ref:refs/tags/v1",
    });
    let token = token_service.issuer.sign(&claims);
    assert_reads(&sandbox, "ci", &token).await;
    for name in ["other", "unknown"] {
        assert_refused(&sandbox, name, &token, "no robot of this name").await;
    }
    assert_refused(&sandbox, "ci", &Issuer::new().sign(&claims), "rejected").await;
    for (claim, value, reason) in [
        ("sub", json!("repo:acme/app:pull_request"), "repo:acme/app:pull_request"),
        ("owner", json!("other"), "only acme"),
        ("exp", json!(now() - 600), "rejected"),
        ("aud", json!("users"), "robotIssuers"),
        ("iss", json!("https://issuer.invalid"), "robotIssuers"),
    ] {
        let mut claims = claims.clone();
        claims[claim] = value;
        assert_refused(&sandbox, "ci", &token_service.issuer.sign(&claims), reason).await;
    }
    assert_eq!(
        send_with_token(&sandbox, "GET", "/v2/", &token).await.status,
        401,
        "it logs in no user"
    );

    for (name, status) in [("alice", 200), ("robot+team+ci", 401)] {
        let claims =
            json!({"iss": token_service.url, "aud": "users", "exp": now() + 600, "sub": name});
        assert_eq!(
            send_with_token(&sandbox, "GET", "/v2/", &token_service.issuer.sign(&claims))
                .await
                .status,
            status
        );
    }
    assert_eq!(token_service.received_requests(), Vec::<String>::new());
}

#[tokio::test]
async fn a_stored_subject_without_an_owner_does_not_log_in_at_a_public_issuer() {
    let token_service = MockTokenService::start(ISSUED);
    let url = &token_service.url;
    // With `skipIssuerVerification`, the mock's keys verify tokens in GitHub's name.
    let issuer = |audience: &str, validations: Value| {
        json!({
            "issuer": url, "audiences": [audience], "skipIssuerVerification": true,
            "claimMapping": {"validations": validations},
        })
    };
    let only_acme = json!([{"expression": "claims.sub.startsWith('repo:acme@')", "message": "no"}]);
    let issuers = [issuer("open", json!([])), issuer("validated", only_acme)];
    let any = json!({"issuer": url, "subject": "*", "claims": {"ref": "refs/heads/main"}});
    let own = json!({"issuer": url, "subject": "repo:acme@*/app@*:ref:refs/heads/*"});
    let changes = [
        put_project(json!({"name": "team"})),
        reader("any", &json!({"subjects": [any]})).0,
        reader("both", &json!({"subjects": [any, own]})).0,
    ];
    let mut bearer = upstream(&token_service);
    bearer["realm"] = json!("https://registry/zot/auth/token");
    bearer["oidc"] = json!([{"issuer": url, "audiences": ["users"]}]);
    let http = json!({"auth": {"bearer": bearer}, "accessControl": {"repositories": {"**": {}}}});
    let projects = json!({"enable": true, "robotIssuers": issuers});
    let sandbox = with_projects(&http, &projects, &changes).await;
    let github = "https://token.actions.githubusercontent.com";
    for (robot, issuer, audience, owner, logs_in) in [
        ("any", github, "open", "other@9", false),
        ("any", github, "open", "acme@1", false),
        ("any", github, "validated", "acme@1", true),
        ("any", url.as_str(), "open", "other@9", true),
        ("both", github, "open", "acme@1", true),
        ("both", github, "open", "acme-other@9", false),
    ] {
        let token = token_service.issuer.sign(&json!({
            "iss": issuer, "aud": audience, "exp": now() + 600, "ref": "refs/heads/main",
            "sub": format!("repo:{owner}/app@2:ref:refs/heads/main"),
        }));
        if logs_in {
            assert_eq!(get(&sandbox, TAGS, robot, &token).await.status, 404, "{robot} {audience}");
        } else {
            assert_refused(&sandbox, robot, &token, "names no owner").await;
        }
    }
}
