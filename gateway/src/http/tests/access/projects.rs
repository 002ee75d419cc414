//! The route matrix for projects: every method of every endpoint of a repository, for every role
//! and for robots, in a private, an internal and a public project.

use std::sync::Arc;

use serde_json::{Value, json};
use zot_auth::{AuthService, authz::RepositoryAction, robots};
use zot_contract::MemoryRegistry;
use zot_projects::{
    AuditEntry, ChangeAuthor, ProjectChange, ProjectDirectory, ProjectSnapshot, ProjectTransaction,
    ProjectsConfig, RobotAccount, UtcTime,
};

use super::{
    Who, access_with,
    matrix::{TABLE, path_of},
};
use crate::sandbox::{GatewaySandbox, SandboxSettings};

/// The `projects` section of a file with this text.
pub(in crate::http::tests) fn section(mut projects: Value) -> ProjectsConfig {
    projects["enable"] = json!(true);
    // Rules about users need an authentication method.
    let tls = json!({ "cert": "/c", "key": "/k", "cacert": "/a" });
    let http = json!({ "accessControl": { "repositories": { "**": {} } }, "tls": tls });
    let text = json!({ "storage": { "rootDirectory": "/r" }, "http": http, "projects": projects });
    zot_config::Config::parse("c.json".as_ref(), &text.to_string()).unwrap().config.projects
}

pub(in crate::http::tests) fn put_project(project: Value) -> ProjectChange {
    ProjectChange::PutProject(Box::new(serde_json::from_value(project).unwrap()))
}

/// The change that creates a robot, and its secret.
pub(in crate::http::tests) fn put_robot(project: &str, robot: Value) -> (ProjectChange, String) {
    let (secret, stored) = robots::new_secret(UtcTime::now());
    let robot = RobotAccount { secrets: vec![stored], ..serde_json::from_value(robot).unwrap() };
    (ProjectChange::PutRobot { project: project.to_owned(), robot }, secret.reveal().to_owned())
}

/// Each user, with the actions on `PROJECT/web/a` and on `PROJECT/db` in each project.
const USERS: [(&str, &str, &str); 11] = [
    ("guest", "read", "read"),
    ("auditor", "read", "read"),
    ("developer", "read create update", "read create update"),
    ("maintainer", "read create update delete", "read create update delete"),
    ("owner", "read create update delete", "read create update delete"),
    ("cleaner", "delete", "delete"),
    ("in-group", "read create update", "read create update"),
    ("web-only", "read create update delete", ""),
    ("inspector", "read", "read"),
    ("scanner", "read", "read"),
    ("stranger", "", ""),
];

/// The file grants everything to everybody, which must not reach into projects.
fn file_rules() -> Value {
    let all = ["read", "create", "update", "delete"];
    let scanner = json!([{ "users": ["scanner"], "actions": ["read"] }]);
    json!({
        "repositories": {
            "**": { "defaultPolicy": all, "anonymousPolicy": ["read"], "policies": scanner },
        },
        "groups": { "dev": { "users": ["in-group"] } },
        "adminPolicy": { "users": ["robot+private+ci"], "actions": all },
    })
}

/// The access control of three projects, and the secret of a robot in the private one.
fn projects() -> (AuthService, &'static str) {
    let mut members: Vec<Value> =
        USERS[..6].iter().map(|(role, ..)| json!({ "user": role, "role": role })).collect();
    members.push(json!({ "group": "dev", "role": "developer" }));
    members.push(json!({ "user": "web-only", "role": "owner", "repositories": ["web/**"] }));
    let mut changes: Vec<_> = ["private", "internal", "public"]
        .map(|name| put_project(json!({ "name": name, "visibility": name, "members": members })))
        .into();
    let scopes = json!([{ "actions": ["read", "create"], "repositories": ["web/**"] }]);
    let (robot, secret) = put_robot("private", json!({ "name": "ci", "scopes": scopes }));
    changes.push(robot);
    let config = section(json!({
        "auditors": { "users": ["inspector"] },
        "roles": [{ "name": "cleaner", "actions": ["delete"] }],
    }));
    let projects = ProjectDirectory::fixed(ProjectSnapshot::of_file(&config).with(&changes));
    (access_with(&file_rules(), projects), secret.leak())
}

/// Whether the model grants an action.
fn may(who: Who, action: &str, repository: &str) -> bool {
    let (project, below) = repository.split_once('/').unwrap();
    let is_visible = match project {
        "public" | "outside" => true,
        "internal" => who.name().is_some(),
        _ => false,
    };
    let granted = match who {
        Who::Robot(..) if repository == "private/web/a" => "read create",
        Who::User(_) | Who::Key(..) if project == "outside" => "read create update delete",
        Who::User(name) | Who::Key(name, ..) => {
            let (_, web, db) = USERS.into_iter().find(|(user, ..)| *user == name).unwrap();
            if below == "db" { db } else { web }
        }
        _ => "",
    };
    let is_granted = action == "read" && is_visible || granted.split(' ').any(|it| it == action);
    match who {
        Who::Key(_, scope, scoped) => {
            is_granted && scope.as_str() == action && scoped == repository
        }
        _ => is_granted,
    }
}

#[tokio::test]
async fn every_role_may_do_what_the_table_says() {
    let (access, secret) = projects();
    let sandbox = GatewaySandbox::with(SandboxSettings { access, ..Default::default() }).await;
    let mut clients: Vec<Who> = USERS.iter().map(|(name, ..)| Who::User(name)).collect();
    clients.extend([
        Who::Nobody,
        Who::Robot("robot+private+ci", secret),
        Who::Key("owner", RepositoryAction::Read, "private/db"),
        Who::Key("guest", RepositoryAction::Create, "private/db"),
    ]);
    let repositories = ["private/web/a", "private/db", "internal/db", "public/db", "outside/db"];
    let mut asked = 0;
    for (_, path, methods) in TABLE.iter().filter(|(_, path, _)| path.starts_with("/v2/$/")) {
        for (method, need) in *methods {
            for (repository, who) in
                repositories.iter().flat_map(|name| clients.iter().map(move |who| (*name, *who)))
            {
                let path = path_of(path, repository);
                let status = sandbox.call_as(who, method, &path).await.status;
                let is_allowed = need.split(' ').any(|action| may(who, action, repository));
                let expected = (!is_allowed).then_some(if who == Who::Nobody { 401 } else { 403 });
                let refused = Some(status).filter(|status| matches!(status, 401 | 403));
                assert_eq!(refused, expected, "{method} {path} by {who:?}");
                assert!(status < 500, "{method} {path} by {who:?}: {status}");
                asked += 1;
            }
        }
    }
    assert!(asked > 1000, "{asked} requests");
}

#[tokio::test]
async fn the_catalog_mounts_and_caches_follow_the_projects() {
    let (access, secret) = projects();
    let sandbox = GatewaySandbox::with(SandboxSettings { access, ..Default::default() }).await;
    let names = ["internal/db", "outside/db", "private/db", "private/web/a", "public/db"];
    let (owner, robot) = (Who::User("owner"), Who::Robot("robot+private+ci", secret));
    for name in names {
        let pushed = sandbox.push_manifest_as(owner, name, "v1", &super::index(1)).await;
        assert_eq!(pushed.status, 201, "{pushed:?}");
    }
    for who in [Who::Nobody, Who::User("stranger"), Who::User("web-only"), owner, robot] {
        let expected: Vec<_> = names.into_iter().filter(|name| may(who, "read", name)).collect();
        let catalog = sandbox.call_as(who, "GET", "/v2/_catalog").await.json();
        assert_eq!(catalog["repositories"], json!(expected), "{who:?}");
    }

    // `**` lets a stranger read everything outside of projects, which is not everything.
    let layer = sandbox.push_blob_as(owner, "private/db", "private layer").await;
    for (who, from, status) in [
        (Who::User("stranger"), "&from=private/db", 202),
        (Who::User("stranger"), "", 202),
        (Who::User("guest"), "&from=private/db", 201),
    ] {
        let path = format!("/v2/outside/copy/blobs/uploads/?mount={layer}{from}");
        assert_eq!(sandbox.call_as(who, "POST", &path).await.status, status, "{who:?} {from}");
    }

    for (name, cached_by) in [("public/db", "private,"), ("outside/db", "public,")] {
        let path = format!("/v2/{name}/blobs/{}", sandbox.push_blob_as(owner, name, "x").await);
        let reply = sandbox.call_as(Who::Nobody, "GET", &path).await;
        assert!(reply.header("cache-control").starts_with(cached_by), "{name}: {reply:?}");
    }
}

#[tokio::test]
async fn no_person_passes_for_a_robot_and_no_robot_for_a_person() {
    let (access, secret) = projects();
    let sandbox = GatewaySandbox::with(SandboxSettings { access, ..Default::default() }).await;
    // The source of passwords would accept `secret` for any name.
    for who in [
        Who::User("robot+private+ci"),
        Who::User("Robot+private+ci"),
        Who::Robot("robot+private+other", secret),
        Who::Robot("robot+public+ci", secret),
        Who::Robot("owner", secret),
    ] {
        assert_eq!(sandbox.call_as(who, "GET", "/v2/").await.status, 401, "{who:?}");
    }
    assert_eq!(
        sandbox.call_as(Who::Robot("robot+private+ci", secret), "GET", "/v2/").await.status,
        200
    );
}

#[tokio::test]
async fn what_another_gateway_has_granted_holds_at_once() {
    let (config, rows) = (section(json!({})), Arc::new(MemoryRegistry::default()));
    // Nothing polls here.
    let [other, own] = [(); 2].map(|()| ProjectDirectory::connected(&config, rows.clone()));
    let access = access_with(&file_rules(), own.clone());
    let sandbox = GatewaySandbox::with(SandboxSettings { access, ..Default::default() }).await;
    let write = async |change: ProjectChange| {
        let audit = AuditEntry::new("team", "project.update", "team", "");
        let transaction = ProjectTransaction::of(change, audit);
        other.update(&ChangeAuthor::default(), &|_| transaction.clone()).await.unwrap();
    };
    let status = async |who| sandbox.call_as(who, "GET", "/v2/team/app/tags/list").await.status;
    write(put_project(json!({ "name": "team" }))).await;
    assert_eq!(status(Who::User("bob")).await, 403, "the projects are loaded before a decision");
    let members = json!([{ "user": "bob", "role": "guest" }]);
    write(put_project(json!({ "name": "team", "members": members }))).await;
    assert_eq!(status(Who::User("bob")).await, 404);
    let robot = json!({ "name": "ci", "scopes": [{ "actions": ["read"] }] });
    let (robot, secret) = put_robot("team", robot);
    write(robot).await;
    assert_eq!(status(Who::Robot("robot+team+ci", secret.leak())).await, 404);
    assert!(own.last_uses("team").await.unwrap().contains_key("ci"));
}

#[tokio::test]
async fn nothing_is_served_while_the_projects_are_unknown() {
    let access = access_with(&file_rules(), ProjectDirectory::new(&section(json!({}))));
    let sandbox = GatewaySandbox::with(SandboxSettings { access, ..Default::default() }).await;
    for who in [Who::Nobody, Who::User("bob"), Who::Robot("robot+team+ci", "zrs_0")] {
        for path in ["/v2/team/app/tags/list", "/v2/_catalog"] {
            assert_eq!(sandbox.call_as(who, "GET", path).await.status, 503, "{path} by {who:?}");
        }
    }
}
