//! Access control over HTTP, for clients with and without credentials.

mod admin;
mod api;
mod catalog;
mod denials;
mod matrix;
mod metrics;
mod oracles;
pub(super) mod projects;
mod protection;
mod tags;

use axum::{body::Body, http::request::Builder};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use zot_auth::{
    AuthService, CredentialKind, CredentialRights, LoginChallenges,
    authn::{AuthenticatedUser, Authenticators, CredentialVerdict, PasswordSource, TokenSource},
    authz::{AccessPolicy, AccessScope, RepositoryAction, ScopeTarget},
    robots::RobotLogins,
};
use zot_config::{Config, Secret};
use zot_macros::boxed;
use zot_projects::ProjectDirectory;

use crate::sandbox::{GatewaySandbox, SandboxResponse, SandboxSettings};

/// A client, by its credentials.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Who {
    /// It sends none.
    Nobody,
    /// It sends a wrong password.
    Wrong,
    /// It sends the right password of a user.
    User(&'static str),
    /// It sends a key that is limited to one action on one repository.
    Key(&'static str, RepositoryAction, &'static str),
    /// It sends a token without a user, which grants one action on one repository.
    Token(RepositoryAction, &'static str),
    /// It sends a name and the secret of a robot.
    Robot(&'static str, &'static str),
}

impl Who {
    fn authorization(self) -> Option<String> {
        let basic = |user: &str, password: &str| {
            Some(format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))))
        };
        match self {
            Self::Nobody => None,
            Self::Wrong => basic("alice", "wrong"),
            Self::User(name) => basic(name, "secret"),
            Self::Robot(name, secret) => basic(name, secret),
            Self::Key(name, action, repository) => {
                basic(name, &format!("{}@{repository}", action.as_str()))
            }
            Self::Token(action, repository) => {
                Some(format!("Bearer {}@{repository}", action.as_str()))
            }
        }
    }

    fn name(self) -> Option<&'static str> {
        match self {
            Self::User(name) | Self::Key(name, ..) | Self::Robot(name, _) => Some(name),
            Self::Nobody | Self::Wrong | Self::Token(..) => None,
        }
    }
}

const ACTIONS: [RepositoryAction; 4] = [
    RepositoryAction::Read,
    RepositoryAction::Create,
    RepositoryAction::Update,
    RepositoryAction::Delete,
];

/// A password source in which every user has the password `secret`.
#[derive(Debug)]
struct Known;

/// The action and the repository that a text grants.
fn scopes(text: &str) -> Option<CredentialRights> {
    let (action, repository) = text.split_once('@')?;
    let action = ACTIONS.into_iter().find(|known| known.as_str() == action)?;
    let target = ScopeTarget::Repository(repository.to_owned());
    Some(CredentialRights::Narrowed(
        [AccessScope { target, actions: [action].into_iter().collect() }].into(),
    ))
}

#[boxed]
impl PasswordSource for Known {
    async fn check(&self, user: &str, password: &Secret) -> CredentialVerdict {
        let proof = AuthenticatedUser::of_user(user, CredentialKind::Htpasswd);
        match (password.reveal(), scopes(password.reveal())) {
            ("secret", _) => CredentialVerdict::Proved(proof),
            (_, Some(rights)) => CredentialVerdict::Proved(AuthenticatedUser {
                rights,
                method: CredentialKind::ApiKey,
                ..proof
            }),
            _ => CredentialVerdict::Wrong,
        }
    }
}

#[boxed]
impl TokenSource for Known {
    async fn check(&self, token: &Secret) -> CredentialVerdict {
        match scopes(token.reveal()) {
            Some(CredentialRights::Narrowed(scopes)) => {
                CredentialVerdict::Proved(AuthenticatedUser {
                    user: None,
                    groups: Vec::new(),
                    stale_groups: zot_auth::StaleGroups::default(),
                    method: CredentialKind::RegistryToken,
                    rights: CredentialRights::Granted(scopes),
                    claims: None,
                })
            }
            _ => CredentialVerdict::Wrong,
        }
    }
}

/// Access with these rules.
pub(super) fn access(access_control: &Value) -> AuthService {
    access_with(access_control, ProjectDirectory::off())
}

/// Access with these rules and projects.
pub(super) fn access_with(access_control: &Value, projects: ProjectDirectory) -> AuthService {
    // Rules about users need an authentication method.
    let tls = json!({ "cert": "/c", "key": "/k", "cacert": "/a" });
    let http = json!({ "accessControl": access_control, "tls": tls, "realm": "the registry" });
    let text =
        json!({ "storage": { "rootDirectory": "/r", "gc": false }, "http": http }).to_string();
    let http = Config::parse("c.json".as_ref(), &text).unwrap().config.http;
    let policy = AccessPolicy::compile(&http.access_control.unwrap()).unwrap();
    let logins = match projects.is_enabled() {
        true => known().with_robots(RobotLogins::of_secrets(projects.clone())),
        false => known(),
    };
    logins
        .governed(policy.with_projects(projects))
        .challenging(LoginChallenges { basic: Some(http.realm), ..LoginChallenges::default() })
}

/// Access that allows everything to users who are logged in.
pub(super) fn known() -> AuthService {
    AuthService::new(Authenticators {
        passwords: vec![Box::new(Known)],
        tokens: vec![Box::new(Known)],
        ..Authenticators::default()
    })
}

async fn sandbox(access_control: &Value) -> GatewaySandbox {
    GatewaySandbox::with(SandboxSettings {
        access: access(access_control),
        ..SandboxSettings::default()
    })
    .await
}

fn with_caller(request: Builder, who: Who) -> Builder {
    match who.authorization() {
        Some(authorization) => request.header("authorization", authorization),
        None => request,
    }
}

impl GatewaySandbox {
    async fn call_as(&self, who: Who, method: &str, path: &str) -> SandboxResponse {
        self.send(with_caller(self.request(method, path), who).body(Body::empty()).unwrap()).await
    }

    async fn push_blob_as(&self, who: Who, name: &str, content: &'static str) -> String {
        let digest = zot_oci::Digest::sha256(content.as_bytes()).to_string();
        let request = with_caller(
            self.request("POST", &format!("/v2/{name}/blobs/uploads/?digest={digest}")),
            who,
        );
        let reply = self.send(request.body(content.into()).unwrap()).await;
        assert_eq!(reply.status, 201, "{reply:?}");
        digest
    }

    async fn push_manifest_as(
        &self,
        who: Who,
        name: &str,
        reference: &str,
        content: &str,
    ) -> SandboxResponse {
        let request =
            with_caller(self.request("PUT", &format!("/v2/{name}/manifests/{reference}")), who);
        let request = request.header("content-type", "application/vnd.oci.image.index.v1+json");
        self.send(request.body(content.to_owned().into()).unwrap()).await
    }
}

/// An index without manifests. Each `number` makes another digest.
fn index(number: usize) -> String {
    format!(
        r#"{{"schemaVersion":2,"mediaType":"application/vnd.oci.image.index.v1+json","manifests":[],"annotations":{{"number":"{number}"}}}}"#
    )
}

/// The header `Authorization` of a user with the right password.
pub(super) fn password(user: &'static str) -> String {
    Who::User(user).authorization().unwrap()
}
