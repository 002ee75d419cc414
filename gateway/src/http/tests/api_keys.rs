//! API keys over HTTP: their owners, their descriptions and their limits.

use std::sync::Arc;

use axum::{body::Body, http::Request};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use zot_auth::{
    AuthService, CredentialKind,
    accounts::UserRecordStore,
    api_keys::{ApiKeys, CanonicalNameLookup},
    authn::{AuthenticatedUser, Authenticators, CredentialVerdict, PasswordSource},
    authz::AccessPolicy,
};
use zot_config::{
    Secret,
    http::{AccessControl, access_control},
};
use zot_contract::{BoxError, MemoryRegistry};
use zot_macros::boxed;
use zot_runtime::tasks::BackgroundTasks;

use crate::sandbox::{GatewaySandbox, SandboxResponse, SandboxSettings};

const PATH: &str = "/zot/auth/apikey";

/// A password source in which every user's password is the user's name.
#[derive(Debug)]
struct Names;

#[boxed]
impl PasswordSource for Names {
    async fn check(&self, user: &str, password: &Secret) -> CredentialVerdict {
        if user == password.reveal() {
            CredentialVerdict::Proved(AuthenticatedUser::of_user(user, CredentialKind::Htpasswd))
        } else {
            CredentialVerdict::Wrong
        }
    }
}

/// A directory that writes all names in lower case.
struct LowerCase;

#[boxed]
impl CanonicalNameLookup for LowerCase {
    async fn own_spelling(&self, name: &str) -> Result<Option<String>, BoxError> {
        Ok(Some(name.to_lowercase()))
    }
}

async fn sandbox() -> GatewaySandbox {
    governed(AccessPolicy::without_rules(true)).await
}

/// A registry with these rules.
async fn governed(policy: AccessPolicy) -> GatewaySandbox {
    let registry = Arc::new(MemoryRegistry::default());
    let keys =
        ApiKeys::new(Arc::new(UserRecordStore::new(registry.clone())), &BackgroundTasks::new())
            .spelled_by(Arc::new(LowerCase));
    let passwords: Vec<Box<dyn PasswordSource>> = vec![Box::new(keys.clone()), Box::new(Names)];
    let access = AuthService::new(Authenticators { passwords, ..Authenticators::default() })
        .governed(policy)
        .with_api_keys(Some(keys));
    GatewaySandbox::with(SandboxSettings { registry, access, ..SandboxSettings::default() }).await
}

fn key_request(
    sandbox: &GatewaySandbox,
    method: &str,
    path: &str,
    user: &str,
    password: &str,
    body: impl Into<Body>,
) -> Request<Body> {
    let credentials = STANDARD.encode(format!("{user}:{password}"));
    let request = sandbox
        .request(method, path)
        .header("authorization", format!("Basic {credentials}"))
        .header("user-agent", "test/1");
    request.body(body.into()).unwrap()
}

async fn send_key_request(
    sandbox: &GatewaySandbox,
    method: &str,
    path: &str,
    user: &str,
    password: &str,
    body: Value,
) -> SandboxResponse {
    sandbox.send(key_request(sandbox, method, path, user, password, body.to_string())).await
}

async fn listed(sandbox: &GatewaySandbox, user: &str) -> Vec<Value> {
    let reply = send_key_request(sandbox, "GET", PATH, user, user, json!(null)).await;
    assert_eq!(reply.status, 200, "{reply:?}");
    reply.json()["apiKeys"].as_array().unwrap().clone()
}

#[tokio::test]
async fn an_api_key_is_returned_once_and_works_until_revoked() {
    let sandbox = sandbox().await;
    let reply = send_key_request(
        &sandbox,
        "POST",
        PATH,
        "alice",
        "alice",
        json!({"label": "ci", "scopes": ["a/**:read"]}),
    )
    .await;
    assert_eq!(
        (reply.status, reply.header("content-type")),
        (201, "application/json"),
        "{reply:?}"
    );
    let mut made = reply.json();
    let key = made["apiKey"].as_str().unwrap().to_owned();
    assert_eq!(
        (&made["creatorUa"], &made["label"], &made["scopes"]),
        (&json!("test/1"), &json!("ci"), &json!(["a/**:read"]))
    );
    made.as_object_mut().unwrap().remove("apiKey");
    assert_eq!(listed(&sandbox, "alice").await, [made.clone()]);
    assert_eq!(
        send_key_request(&sandbox, "GET", "/v2/", "alice", &key, json!(null)).await.status,
        200
    );
    assert_eq!(
        send_key_request(&sandbox, "GET", "/v2/", "bob", &key, json!(null)).await.status,
        401
    );

    let revoke = format!("{PATH}?id={}", made["uuid"].as_str().unwrap());
    assert_eq!(listed(&sandbox, "bob").await, [] as [Value; 0]);
    assert_eq!(
        send_key_request(&sandbox, "DELETE", &revoke, "bob", "bob", json!(null)).await.status,
        404
    );
    assert_eq!(
        send_key_request(&sandbox, "DELETE", &revoke, "alice", "alice", json!(null)).await.status,
        200
    );
    assert_eq!(
        send_key_request(&sandbox, "DELETE", &revoke, "alice", "alice", json!(null)).await.status,
        404
    );
    assert_eq!(
        send_key_request(&sandbox, "GET", "/v2/", "alice", &key, json!(null)).await.status,
        401
    );
}

#[tokio::test]
async fn nobody_and_no_key_manages_keys() {
    let sandbox = sandbox().await;
    for method in ["GET", "POST", "DELETE"] {
        let request = sandbox.request(method, PATH).body(Body::from("{}")).unwrap();
        assert_eq!(
            sandbox.send(request).await.refusal(),
            (401, "UNAUTHORIZED".to_owned()),
            "{method}"
        );
    }
    let made = send_key_request(&sandbox, "POST", PATH, "alice", "alice", json!({})).await.json();
    for method in ["GET", "POST", "DELETE"] {
        let reply = send_key_request(
            &sandbox,
            method,
            PATH,
            "alice",
            made["apiKey"].as_str().unwrap(),
            json!({}),
        )
        .await;
        assert_eq!(reply.refusal(), (403, "DENIED".to_owned()), "{method}");
    }
}

#[tokio::test]
async fn administrators_revoke_the_keys_of_users_who_left() {
    let admins = access_control::AccessPolicyConfig {
        users: vec!["root".to_owned()],
        actions: vec![access_control::RepositoryAction::Update],
        ..access_control::AccessPolicyConfig::default()
    };
    let rules = AccessControl { admin_policy: admins, ..AccessControl::default() };
    let sandbox = governed(AccessPolicy::compile(&rules).unwrap()).await;
    let made = send_key_request(&sandbox, "POST", PATH, "alice", "alice", json!({})).await.json();
    let (id, key) = (made["uuid"].as_str().unwrap(), made["apiKey"].as_str().unwrap());
    let (list, revoke) = (format!("{PATH}?user=alice"), format!("{PATH}?user=alice&id={id}"));
    for (method, path) in [("GET", &list), ("DELETE", &revoke)] {
        let reply = send_key_request(&sandbox, method, path, "bob", "bob", json!(null)).await;
        assert_eq!(reply.refusal(), (403, "DENIED".to_owned()), "{method}");
    }
    let listed = send_key_request(&sandbox, "GET", &list, "root", "root", json!(null)).await.json();
    assert_eq!(listed["apiKeys"][0]["uuid"], id);
    assert_eq!(
        send_key_request(&sandbox, "DELETE", &revoke, "root", "root", json!(null)).await.status,
        200
    );
    assert_eq!(
        send_key_request(&sandbox, "GET", "/v2/", "alice", key, json!(null)).await.status,
        401
    );
}

#[tokio::test]
async fn without_rules_nobody_manages_the_keys_of_others() {
    let sandbox = sandbox().await;
    let made = send_key_request(&sandbox, "POST", PATH, "alice", "alice", json!({})).await.json();
    let path = format!("{PATH}?user=alice&id={}", made["uuid"].as_str().unwrap());
    for method in ["GET", "DELETE"] {
        let reply = send_key_request(&sandbox, method, &path, "bob", "bob", json!(null)).await;
        assert_eq!(reply.refusal(), (403, "DENIED".to_owned()), "{method}");
    }
}

#[tokio::test]
async fn users_are_named_in_every_spelling_that_the_directory_accepts() {
    let sandbox = sandbox().await;
    let made = send_key_request(&sandbox, "POST", PATH, "alice", "alice", json!({})).await.json();
    let path = format!("{PATH}?user=ALICE&id={}", made["uuid"].as_str().unwrap());
    for (user, status) in [("bob", 403), ("alice", 200)] {
        for method in ["GET", "DELETE"] {
            assert_eq!(
                send_key_request(&sandbox, method, &path, user, user, json!(null)).await.status,
                status,
                "{user} {method}"
            );
        }
    }
}

#[tokio::test]
async fn what_cannot_be_made_or_revoked_is_said() {
    let sandbox = sandbox().await;
    for body in
        ["", "{", r#"{"expirationDate": "2020-01-01T00:00:00Z"}"#, r#"{"scopes": ["a:write"]}"#]
    {
        let reply = sandbox.send(key_request(&sandbox, "POST", PATH, "alice", "alice", body)).await;
        assert_eq!(reply.status, 400, "{body}: {reply:?}");
    }
    let large = json!({"label": "x".repeat(9000)});
    assert_eq!(
        send_key_request(&sandbox, "POST", PATH, "alice", "alice", large).await.refusal(),
        (413, "SIZE_INVALID".to_owned())
    );
    for (query, status) in [("", 400), ("?id=", 400), ("?id=a&id=b", 400), ("?id=a", 404)] {
        let reply = send_key_request(
            &sandbox,
            "DELETE",
            &format!("{PATH}{query}"),
            "alice",
            "alice",
            json!(null),
        )
        .await;
        assert_eq!(reply.status, status, "{query}");
    }
    assert_eq!(listed(&sandbox, "alice").await, [] as [Value; 0]);
}

#[tokio::test]
async fn without_keys_there_is_nothing_to_manage() {
    let passwords: Vec<Box<dyn PasswordSource>> = vec![Box::new(Names)];
    let access = AuthService::new(Authenticators { passwords, ..Authenticators::default() });
    let sandbox =
        GatewaySandbox::with(SandboxSettings { access, ..SandboxSettings::default() }).await;
    assert_eq!(
        send_key_request(&sandbox, "GET", PATH, "alice", "alice", json!(null)).await.refusal(),
        (404, "UNSUPPORTED".to_owned())
    );
}
