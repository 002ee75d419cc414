//! The service over a registry in memory, through its API.

mod escalation;
mod faults;
mod limits;
mod names;
mod routes;
mod rules;
mod subjects;

use std::sync::{Arc, LazyLock};

use axum::{
    body::{Body, to_bytes},
    extract::Request,
    response::Response,
};
use serde_json::{Value, json};
use zot_auth::{CredentialKind, CredentialRights, Identity};
use zot_config::Config;
use zot_contract::{CallContext, CallSubject, MemoryRegistry};
use zot_projects::ProjectDirectory;

use crate::{
    FileSettings, NodeAccess, ProjectCaller, ProjectService,
    api::{API_PREFIX, ManagementApi, project_section},
};

static API: LazyLock<ManagementApi> = LazyLock::new(|| ManagementApi::new(project_section()));

struct TestRegistry {
    registry: Arc<MemoryRegistry>,
    directory: ProjectDirectory,
    file: FileSettings,
}

/// A configuration with these settings, by their JSON pointers. `root` is the administrator.
fn config(settings: &[(&str, Value)]) -> Config {
    let admin = json!({"users": ["root"], "actions": ["read", "create", "update", "delete"]});
    // Rules about users need an authentication method.
    let tls = json!({"cert": "/c", "key": "/k", "cacert": "/a"});
    let http =
        json!({"tls": tls, "accessControl": {"repositories": {"**": {}}, "adminPolicy": admin}});
    let mut file =
        json!({"storage": {"rootDirectory": "/r"}, "http": http, "projects": {"enable": true}});
    for (path, value) in settings {
        *path.split('/').skip(1).fold(&mut file, |place, key| &mut place[key]) = value.clone();
    }
    Config::parse("c.json".as_ref(), &file.to_string()).unwrap().config
}

/// The caller with a name. `NAME!` uses a key with scopes, and `dave` and `erin` are in `devs`, which
/// is an aged group of `NAME~`. `viewer` is an administrator without `update`.
fn caller(name: &str) -> ProjectCaller {
    let aged = name.ends_with('~').then(|| Arc::from("devs")).into_iter().collect();
    let name = name.trim_end_matches('~');
    let user = name.trim_end_matches('!');
    let identity = Identity {
        subject: CallSubject::User(user.into()),
        groups: ["dave", "erin"].contains(&user).then(|| Arc::from("devs")).into_iter().collect(),
        stale_groups: zot_auth::StaleGroups { aged, ..zot_auth::StaleGroups::default() },
        method: if user.starts_with("robot+") {
            CredentialKind::Robot
        } else {
            CredentialKind::Htpasswd
        },
        rights: if user == name {
            CredentialRights::OfUser
        } else {
            CredentialRights::Narrowed([].into())
        },
        ..Identity::anonymous()
    };
    let (is_admin, may_administer) = (["root", "viewer"].contains(&name), name == "root");
    ProjectCaller { identity, is_admin, may_administer, request: String::new() }
}

/// A request such as `POST /projects?adopt`, for any revision.
fn http_request(request: &str, body: &Value) -> Request {
    let (method, target) = request.split_once(' ').unwrap();
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let head = axum::http::Request::builder().method(method).uri(format!("{API_PREFIX}{target}"));
    head.header("if-match", "*").body(Body::from(body)).unwrap()
}

/// The body of a response; null if it has none.
async fn json_body(response: Response) -> Value {
    let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
    if body.is_empty() { Value::Null } else { serde_json::from_slice(&body).unwrap() }
}

impl TestRegistry {
    fn new(settings: &[(&str, Value)]) -> Self {
        Self::over(Arc::default(), settings)
    }

    /// Another gateway of the same registry.
    fn over(registry: Arc<MemoryRegistry>, settings: &[(&str, Value)]) -> Self {
        let config = config(settings);
        let directory = ProjectDirectory::connected(&config.projects, registry.clone());
        Self { registry, directory, file: FileSettings::of(&config) }
    }

    fn service(&self, name: &str) -> ProjectService {
        let recent = caller(name).identity.with_recent_groups();
        ProjectService {
            directory: self.directory.clone(),
            registry: self.registry.clone(),
            contexts: Arc::new(|_: NodeAccess<'_>| CallContext::internal()),
            file: self.file.clone(),
            caller: caller(name),
            writer: recent.map(|identity| ProjectCaller { identity, ..caller(name) }),
        }
    }

    /// Sends a request such as `POST /projects?adopt`. The body of an error is its text.
    async fn send(&self, name: &str, request: &str, body: Value) -> (u16, Value) {
        let request = http_request(request, &body);
        let route = API.route(request.uri().path()).unwrap();
        let success = route.operation(request.method()).unwrap().status;
        match API.serve(self.service(name), request).await {
            Ok(response) => {
                assert_eq!(response.status().as_u16(), success, "{route}");
                (success, json_body(response).await)
            }
            Err(error) => (error.status(), error.to_string().into()),
        }
    }

    async fn ok(&self, name: &str, request: &str, body: Value) -> Value {
        let (status, response) = self.send(name, request, body).await;
        assert!(status < 300, "{request} by {name}: {status} {response}");
        response
    }

    /// Expects a refusal whose status and text, joined by a space, contain `reason`.
    async fn refuses(&self, name: &str, request: &str, body: Value, reason: &str) {
        let (status, response) = self.send(name, request, body).await;
        let found = format!("{status} {}", response.as_str().unwrap_or_default());
        assert!(status >= 400 && found.contains(reason), "{request} by {name}: {found}");
    }
}
