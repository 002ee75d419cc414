//! Users with passwords beside a token service: docker and skopeo get all tokens at the registry's
//! own endpoint.

use std::{
    io::{Read as _, Write as _},
    net::TcpListener,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;
use tempfile::TempDir;

use super::{Issuer, configured, send, send_with_token};
use crate::sandbox::{GatewaySandbox, SandboxResponse};

const HTPASSWD: &str = "alice:$2y$05$eS1aorlxRnr0Eudh5V5bBORSe8v3HJEDxIIRmi7lLzOUiXYm4rO7i\n\
    dora:$2y$05$eS1aorlxRnr0Eudh5V5bBOPb9EMlI./Fakr48Gdj8f6y8YRjc9dCG\n";
const CHALLENGE: &str = "Bearer realm=\"https://registry/zot/auth/token\",service=\"zot\"";

struct Guarded {
    sandbox: GatewaySandbox,
    _files: TempDir,
}

impl Guarded {
    async fn start() -> Self {
        let (issuer, files) = (Issuer::new(), TempDir::new().unwrap());
        let [users, cert] =
            [("htpasswd", HTPASSWD), ("cert", &issuer.pem())].map(|(name, text)| {
                let path = files.path().join(name);
                std::fs::write(&path, text).unwrap();
                path
            });
        let bearer = json!({"realm": service(issuer), "service": "zot", "cert": cert});
        let rules = json!({
            "team/**": {"policies": [{"users": ["alice"], "actions": ["read"]}]},
            "public/**": {"anonymousPolicy": ["read"]},
        });
        let http = json!({
            "externalUrl": "https://registry",
            "auth": {"htpasswd": {"path": users}, "bearer": bearer},
            "accessControl": {"repositories": rules},
        });
        Self { sandbox: configured(&http).await, _files: files }
    }

    async fn token(&self, login: Option<&str>) -> SandboxResponse {
        let request = self
            .sandbox
            .request("GET", "/zot/auth/token?service=zot&scope=repository:team/app:pull");
        let request = match login {
            Some(login) => {
                request.header("authorization", format!("Basic {}", STANDARD.encode(login)))
            }
            None => request,
        };
        send(&self.sandbox, request, "").await
    }

    /// The status of a request for the tags of a repository with a token.
    async fn tags(&self, repository: &str, token: &SandboxResponse) -> u16 {
        assert_eq!(token.status, 200, "{token:?}");
        send_with_token(
            &self.sandbox,
            "GET",
            &format!("/v2/{repository}/tags/list"),
            token.json()["token"].as_str().unwrap(),
        )
        .await
        .status
    }
}

/// A token service that knows bob, who may pull `ours/app`, and no anonymous clients.
fn service(issuer: Issuer) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/token", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut request = [0; 4096];
            let length = stream.read(&mut request).unwrap_or(0);
            let is_bob = String::from_utf8_lossy(&request[..length])
                .contains(&STANDARD.encode("bob:pw-bob"));
            let (status, body) = match is_bob {
                true => ("200 OK", json!({"token": issuer.token("ours/app", &["pull"])})),
                false => ("401 Unauthorized", json!({"details": "incorrect username or password"})),
            };
            let body = body.to_string();
            let _ = write!(
                stream,
                "HTTP/1.1 {status}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}",
                body.len()
            );
        }
    });
    url
}

#[tokio::test]
async fn users_of_both_kinds_get_tokens_at_one_place() {
    let guarded = Guarded::start().await;
    for path in ["/v2/", "/v2/team/app/tags/list"] {
        let reply = guarded.sandbox.get(path).await;
        let challenges: Vec<_> = reply
            .headers
            .get_all("www-authenticate")
            .iter()
            .map(|value| value.to_str().unwrap())
            .collect();
        assert!(
            matches!(challenges[..], [challenge] if challenge.starts_with(CHALLENGE)),
            "{path}: {challenges:?}"
        );
    }
    let alice = guarded.token(Some("alice:pw-alice")).await;
    assert_eq!(
        [guarded.tags("team/app", &alice).await, guarded.tags("ours/app", &alice).await],
        [404, 403]
    );
    let bob = guarded.token(Some("bob:pw-bob")).await;
    assert_eq!(
        [guarded.tags("ours/app", &bob).await, guarded.tags("team/app", &bob).await],
        [404, 401]
    );
    for wrong in ["alice:wrong", "bob:wrong", "carol:pw-alice"] {
        assert_eq!(guarded.token(Some(wrong)).await.status, 401, "{wrong}");
    }
}

#[tokio::test]
async fn a_form_is_as_good_as_a_header() {
    let guarded = Guarded::start().await;
    let request = guarded
        .sandbox
        .request("POST", "/zot/auth/token")
        .header("content-type", "application/x-www-form-urlencoded");
    let form = "grant_type=password&username=alice&password=pw-alice&service=zot&scope=repository:team/app:pull&client_id=containerd-client";
    let token = send(&guarded.sandbox, request, form).await;
    assert_eq!(guarded.tags("team/app", &token).await, 404);
}

#[tokio::test]
async fn a_password_in_a_form_may_have_spaces_and_plus_signs() {
    let guarded = Guarded::start().await;
    for (password, status) in [("one+%2B+two", 200), ("one%20%2b%20two", 200), ("one+++two", 401)] {
        let request = guarded
            .sandbox
            .request("POST", "/zot/auth/token")
            .header("content-type", "application/x-www-form-urlencoded");
        let token = send(
            &guarded.sandbox,
            request,
            format!("grant_type=password&username=dora&password={password}"),
        )
        .await;
        assert_eq!(token.status, status, "{password}: {token:?}");
    }
}

#[tokio::test]
async fn an_anonymous_client_gets_a_token_for_what_everybody_may_pull() {
    let guarded = Guarded::start().await;
    let anonymous = guarded.token(None).await;
    assert_eq!(
        [guarded.tags("public/app", &anonymous).await, guarded.tags("team/app", &anonymous).await],
        [404, 401]
    );
    // Harbor asks again with the token, to see whether the registry is well.
    let harbor =
        || guarded.sandbox.request("GET", "/v2/").header("user-agent", "harbor-registry-client");
    let token = format!("Bearer {}", anonymous.json()["token"].as_str().unwrap());
    assert_eq!(send(&guarded.sandbox, harbor(), "").await.status, 401);
    assert_eq!(
        send(&guarded.sandbox, harbor().header("authorization", token), "").await.status,
        200
    );
}

#[tokio::test]
async fn a_token_for_a_password_makes_no_api_keys() {
    let guarded = Guarded::start().await;
    let alice = guarded.token(Some("alice:pw-alice")).await;
    let reply = send_with_token(
        &guarded.sandbox,
        "GET",
        "/zot/auth/apikey",
        alice.json()["token"].as_str().unwrap(),
    )
    .await;
    assert_ne!(reply.status, 200, "{reply:?}");
}

#[tokio::test]
async fn renovate_learns_from_its_first_request_where_it_gets_tokens() {
    let files = TempDir::new().unwrap();
    let users = files.path().join("htpasswd");
    std::fs::write(&users, HTPASSWD).unwrap();
    let team = json!({"policies": [{"users": ["alice"], "actions": ["read"]}]});
    let rules = json!({"team/**": team, "public/**": {"anonymousPolicy": ["read"]}});
    let auth = json!({"htpasswd": {"path": users}});
    let sandbox = configured(&json!({"externalUrl": "https://registry", "auth": auth, "accessControl": {"repositories": rules}})).await;
    let ping = |host: &str, agent: &str| {
        sandbox.request("GET", "/v2/").header("user-agent", agent).header("x-forwarded-host", host)
    };
    let asked = send(&sandbox, ping("registry", "RenovateBot/41.0.0"), "").await;
    assert_eq!(
        (asked.status, asked.header("www-authenticate")),
        (401, "Bearer realm=\"https://registry/zot/auth/token\"")
    );
    // Others do not need it, or may not reach the tokens.
    for (host, agent) in
        [("10.0.0.1:8080", "RenovateBot/41.0.0"), ("registry", "Go-http-client/1.1")]
    {
        assert_eq!(send(&sandbox, ping(host, agent), "").await.status, 200, "{agent} at {host}");
    }
}

#[tokio::test]
async fn beside_a_token_service_renovate_needs_no_token_where_it_may_not_reach_any() {
    let guarded = Guarded::start().await;
    for (host, status) in [("registry", 401), ("10.0.0.1:8080", 200)] {
        let ping = guarded
            .sandbox
            .request("GET", "/v2/")
            .header("user-agent", "RenovateBot/41.0.0")
            .header("x-forwarded-host", host);
        assert_eq!(send(&guarded.sandbox, ping, "").await.status, status, "{host}");
    }
}
