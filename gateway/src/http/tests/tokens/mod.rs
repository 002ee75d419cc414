//! Tokens over HTTP: the requests that each allows, and the challenges for clients without one.

mod endpoint;
mod passwords;
mod registry;
mod robots;

use std::{
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use axum::{body::Body, http::Request};
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
use rcgen::{KeyPair, PublicKeyData as _};
use serde_json::{Value, json};
use zot_auth::{AuthDependencies, AuthService, sessions::MemoryStore};
use zot_config::Config;
use zot_contract::{CallContext, MemoryRegistry};
use zot_projects::{ProjectChange, ProjectDirectory, ProjectSnapshot};
use zot_runtime::tasks::BackgroundTasks;

use crate::sandbox::{GatewaySandbox, SandboxResponse, SandboxSettings};

/// An issuer of tokens.
struct Issuer(KeyPair);

impl Issuer {
    fn new() -> Self {
        Self(KeyPair::generate().unwrap())
    }

    fn pem(&self) -> String {
        self.0.public_key_pem()
    }

    /// Its public keys, in the form in which OpenID providers publish them.
    fn keys(&self) -> Value {
        use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
        let point = self.0.der_bytes();
        let part = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
        json!({"keys": [{"kty": "EC", "crv": "P-256", "x": part(&point[1..33]), "y": part(&point[33..])}]})
    }

    fn sign(&self, claims: &Value) -> String {
        let key = EncodingKey::from_ec_pem(self.0.serialize_pem().as_bytes()).unwrap();
        encode(&Header::new(Algorithm::ES256), claims, &key).unwrap()
    }

    /// A token of the registry token protocol that grants `access` from now on for `seconds`.
    fn token_for(&self, access: &Value, seconds: i64) -> String {
        self.sign(&json!({"sub": "alice", "aud": "zot", "exp": now() + seconds, "access": access}))
    }

    fn token(&self, repository: &str, actions: &[&str]) -> String {
        self.token_for(&json!([{"type": "repository", "name": repository, "actions": actions}]), 60)
    }
}

fn now() -> i64 {
    i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()).unwrap()
}

/// A registry whose `http.auth.bearer` is `bearer`.
async fn registry(bearer: &Value) -> GatewaySandbox {
    configured(&json!({"auth": {"bearer": bearer}})).await
}

/// A registry with this `http` section.
async fn configured(http: &Value) -> GatewaySandbox {
    with_projects(http, &json!({}), &[]).await
}

/// A registry with these sections `http` and `projects`, and with what `changes` create.
async fn with_projects(
    http: &Value,
    projects: &Value,
    changes: &[ProjectChange],
) -> GatewaySandbox {
    // It holds the sessions and the key of tokens.
    let root = tempfile::tempdir().unwrap().keep();
    zot_services::guardian::remove(&root);
    let storage = json!({"rootDirectory": root, "gc": false});
    let config = json!({"storage": storage, "http": http, "projects": projects});
    let config = Config::parse("config.json".as_ref(), &config.to_string()).unwrap().config;
    let registry = Arc::new(MemoryRegistry::default());
    let (tasks, logins) = (BackgroundTasks::new(), Arc::new(MemoryStore::of_logins()));
    let surroundings = AuthDependencies {
        registry: registry.clone(),
        tasks,
        internal: Arc::new(CallContext::internal),
        logins,
        shared_keys: None,
        projects: match config.projects.enable {
            true => {
                ProjectDirectory::fixed(ProjectSnapshot::of_file(&config.projects).with(changes))
            }
            false => ProjectDirectory::off(),
        },
    };
    let access = AuthService::open(&config, &surroundings).await.unwrap();
    GatewaySandbox::with(SandboxSettings { registry, access, ..SandboxSettings::default() }).await
}

/// Sends a request with a token.
async fn send_with_token(
    sandbox: &GatewaySandbox,
    method: &str,
    path: &str,
    token: &str,
) -> SandboxResponse {
    let request = sandbox.request(method, path).header("authorization", format!("Bearer {token}"));
    sandbox.send(request.body(Body::empty()).unwrap()).await
}

async fn send(
    sandbox: &GatewaySandbox,
    request: axum::http::request::Builder,
    body: impl Into<Body>,
) -> SandboxResponse {
    let request: Request<Body> = request.body(body.into()).unwrap();
    sandbox.send(request).await
}
