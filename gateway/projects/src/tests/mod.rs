//! The service over a registry in memory, through its API.

mod escalation;
mod faults;
mod limits;
mod names;
mod rules;
mod subjects;

use std::sync::Arc;

use serde_json::{Value, json};
use zot_auth::{CredentialKind, CredentialRights, Identity};
use zot_config::Config;
use zot_contract::{CallContext, CallSubject, MemoryRegistry};
use zot_projects::ProjectDirectory;

use crate::{
    FileSettings, NodeAccess, ProjectCaller, ProjectService,
    api::{self, API_PREFIX, ApiRequest, ApiRoute},
};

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

    /// Sends a request such as `POST /projects?adopt`. The body of an error is its text.
    async fn send(&self, name: &str, request: &str, body: Value) -> (u16, Value) {
        let recent = caller(name).identity.with_recent_groups();
        let service = ProjectService {
            directory: self.directory.clone(),
            registry: self.registry.clone(),
            contexts: Arc::new(|_: NodeAccess<'_>| CallContext::internal()),
            file: self.file.clone(),
            caller: caller(name),
            writer: recent.map(|identity| ProjectCaller { identity, ..caller(name) }),
        };
        let (method, target) = request.split_once(' ').unwrap();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let route = ApiRoute::parse(&format!("{API_PREFIX}{path}")).unwrap();
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let request =
            ApiRequest { method, route: &route, query, if_match: Some("*"), body: body.as_bytes() };
        match api::serve(&service, request).await {
            Ok(response) => (response.status, response.body.unwrap_or_default()),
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
