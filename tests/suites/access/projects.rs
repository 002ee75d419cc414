//! Members and robots of a project at every gateway: with passwords, tokens, API keys and sessions,
//! in the catalog, in search and in the web UI.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use zot_tests::{Client, Image, PASSWORDS, client::Call, in_both_shapes, wait};

use super::namespaces::{push, searched};

const PROJECT: &str = "/zot/api/v1/projects/team";
const MANIFEST: &str = "/v2/team/app/manifests/v1";
const PAGE: &str = "/image/team%2Fapp";

/// The credentials of a client, as the headers of its requests.
type Login = Vec<(&'static str, String)>;

fn by_owner<'c>(call: Call<'c>, body: &Value) -> Call<'c> {
    let call = call.basic("alice", "secret").header("content-type", "application/json");
    if body.is_null() { call } else { call.body(body.to_string()) }
}

async fn status(gateway: &Client, path: &str, login: &Login) -> u16 {
    let call =
        login.iter().fold(gateway.get(path), |call, (name, value)| call.header(*name, value));
    call.await.status.as_u16()
}

/// A password, and the token that the registry issues for it.
async fn password_and_token(gateway: &Client, user: &str, password: &str) -> [Login; 2] {
    // A gateway reads the projects again for a new secret, and answers 503 if that takes too long.
    let issued = gateway.retry(|it| it.get("/zot/auth/token").basic(user, password)).await;
    let issued = issued.reply.expect(200).json();
    let basic = format!("Basic {}", STANDARD.encode(format!("{user}:{password}")));
    let bearer = format!("Bearer {}", issued["token"].as_str().unwrap());
    [basic, bearer].map(|value| vec![("authorization", value)])
}

/// Everything with which bob can log in.
async fn logins_of_bob(gateway: &Client) -> Vec<Login> {
    let mut logins = Vec::from(password_and_token(gateway, "bob", "secret").await);
    let key = gateway.post("/zot/auth/apikey").basic("bob", "secret");
    let key = key.body(r#"{"scopes": ["team/**"]}"#).await.expect(201).json();
    logins.extend(password_and_token(gateway, "bob", key["apiKey"].as_str().unwrap()).await);
    let session = gateway.get("/v2/").header("x-zot-api-client", "zot-ui").basic("bob", "secret");
    let session = session.await.expect(200);
    let cookies = session.all("set-cookie");
    let cookies: Vec<_> = cookies.iter().filter_map(|cookie| cookie.split(';').next()).collect();
    logins.push(vec![("x-zot-api-client", "zot-ui".to_owned()), ("cookie", cookies.join("; "))]);
    logins
}

/// Waits until every gateway responds to the pulls of all `logins` with one status.
async fn until_all(gateways: &[Client], logins: &[Login], expected: u16) {
    for gateway in gateways {
        for (number, login) in logins.iter().enumerate() {
            let what = format!("login {number} gets {expected} at {}", gateway.base());
            wait::until(&what, async || status(gateway, MANIFEST, login).await == expected).await;
        }
    }
}

/// A member gains and loses everything with the membership.
async fn a_member_comes_and_goes(gateways: &[Client]) {
    let (first, last) = (&gateways[0], &gateways[gateways.len() - 1]);
    let logins = logins_of_bob(first).await;
    until_all(gateways, &logins, 403).await;
    let (members, bob) = (format!("{PROJECT}/members"), json!({"user": "bob", "role": "guest"}));
    assert!(by_owner(first.post(&members), &bob).await.status.is_success());
    until_all(gateways, &logins, 200).await;
    wait::until("bob finds the image", async || searched(last, "bob").await == ["team/app"]).await;
    assert_eq!(status(last, PAGE, &logins[0]).await, 200);

    let removed = by_owner(first.delete(&format!("{members}?user=bob")), &Value::Null).await;
    assert!(removed.status.is_success(), "{removed:?}");
    until_all(gateways, &logins, 403).await;
    assert!(searched(last, "bob").await.is_empty());
    assert_eq!(status(last, PAGE, &logins[0]).await, 404);
    let catalog = last.get("/v2/_catalog").basic("bob", "secret").await.expect(200);
    assert!(catalog.list("repositories").is_empty());
}

/// A new secret works at once at every gateway, and the tokens of a secret end with it.
async fn a_robot_is_rotated_and_deleted(gateways: &[Client]) -> String {
    let (first, last) = (&gateways[0], &gateways[gateways.len() - 1]);
    let robot = json!({"name": "ci", "scopes": [{"actions": ["read"]}]});
    let made = by_owner(first.post(&format!("{PROJECT}/robots")), &robot).await.json();
    let (name, secret) = (made["login"].as_str().unwrap(), made["secret"].as_str().unwrap());
    assert_eq!(name, "robot+team+ci");
    let old = password_and_token(last, name, secret).await;
    let secrets = format!("{PROJECT}/robots/ci/secrets");
    let rotated = by_owner(first.post(&secrets), &json!({})).await.json();
    let new = password_and_token(last, name, rotated["secret"].as_str().unwrap()).await;
    for login in old.iter().chain(&new) {
        for gateway in gateways {
            assert_eq!(status(gateway, MANIFEST, login).await, 200);
        }
    }
    last.post("/v2/team/app/blobs/uploads/").basic(name, secret).await.expect(403);
    last.post("/zot/auth/apikey").basic(name, secret).body("{}").await.expect(403);

    let retired = by_owner(first.delete(&format!("{secrets}/previous")), &Value::Null).await;
    assert!(retired.status.is_success(), "{retired:?}");
    until_all(gateways, &old, 401).await;
    until_all(gateways, &new, 200).await;
    let deleted = by_owner(first.delete(&format!("{PROJECT}/robots/ci")), &Value::Null).await;
    assert!(deleted.status.is_success(), "{deleted:?}");
    until_all(gateways, &new, 401).await;
    secret.to_owned()
}

in_both_shapes!(
    shared: a_revocation_holds_for_every_login_at_every_gateway,
    |settings| {
        let all = ["read", "create", "update", "delete"];
        let rules = json!({
            "repositories": {"**": {"defaultPolicy": ["read"]}},
            "adminPolicy": {"users": ["root"], "actions": all},
        });
        settings
            .set("/http/auth", json!({"htpasswd": {"path": PASSWORDS}, "apikey": true}))
            .set("/http/externalUrl", "http://127.0.0.1")
            .set("/http/accessControl", rules)
            .set("/projects", json!({"enable": true}))
            .set("/extensions", json!({"search": {}, "ui": {}}))
            .shared()
    },
    |registry| async move {
        let gateways: Vec<Client> = registry.gateways().iter().map(Client::patient).collect();
        let project = json!({"name": "team", "members": [{"user": "alice", "role": "owner"}]});
        // A new cluster refuses projects until it knows the release of each member.
        let created = gateways[0].retry(|gateway| {
            let create = gateway.post("/zot/api/v1/projects").basic("root", "secret");
            create.header("content-type", "application/json").body(project.to_string())
        });
        created.await.reply.expect(201);
        until_all(&gateways, &password_and_token(&gateways[0], "alice", "secret").await, 404).await;
        push(&registry.client(), "alice", "team/app", "v1", &Image::small(1)).await;
        a_member_comes_and_goes(&gateways).await;
        let secret = a_robot_is_rotated_and_deleted(&gateways).await;

        for (visibility, expected) in [("public", 200), ("private", 401)] {
            let current = by_owner(gateways[0].get(PROJECT), &Value::Null).await.expect(200);
            let change = gateways[0].patch(PROJECT).header("if-match", current.header("etag"));
            by_owner(change, &json!({"visibility": visibility})).await.expect(200);
            until_all(&gateways, &[Vec::new()], expected).await;
        }
        assert!(!registry.logs().contains(&secret));
    }
);
