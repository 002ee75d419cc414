//! Sends random changes as random callers, and compares everybody's permissions before and after
//! with a naive model. Nobody may gain anything that the caller did not have.

use std::collections::BTreeSet;

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use serde_json::{Value, json};
use zot_projects::{ProjectAction as A, ProjectSnapshot, ProjectVisibility, RecordSource, UtcTime};

use super::TestRegistry;

const USERS: [&str; 5] = ["alice", "bob", "carol", "dave", "erin"];
const ROBOTS: [&str; 3] = ["robot+a+one", "robot+a+two", "robot+b+one"];
const ROLES: [&str; 7] =
    ["guest", "developer", "maintainer", "owner", "recruiter", "mechanic", "clerk"];

/// Some repositories below a project, and the patterns with those that each matches.
const REPOSITORIES: [&str; 4] = ["web/a", "web/a/b", "web-2", "db"];
const PATTERNS: [(&str, &[&str]); 6] = [
    ("web/**", &["web/a", "web/a/b"]),
    ("web/*", &["web/a"]),
    ("web*", &["web-2"]),
    ("{db,web/a}", &["db", "web/a"]),
    ("db", &["db"]),
    ("**", &REPOSITORIES),
];

/// A project, a repository or nothing for the whole project, and an action.
type Permissions = BTreeSet<(&'static str, &'static str, A)>;

/// The permissions that grants give to a user or a robot, without those of the visibility.
fn granted(snapshot: &ProjectSnapshot, name: &str) -> Permissions {
    let mut all = Permissions::new();
    for project in ["a", "b"] {
        let mut add = |actions: &[A], patterns: &[String]| {
            let listed = PATTERNS.iter().filter(|(text, _)| patterns.iter().any(|it| it == text));
            let matched: Vec<&str> = listed.flat_map(|(_, names)| names.iter().copied()).collect();
            for action in actions.iter().filter(|action| **action != A::ReadVulnerable) {
                let places = match (action.is_on_repository(), patterns.is_empty()) {
                    (true, true) => REPOSITORIES.to_vec(),
                    (true, false) => matched.clone(),
                    (false, true) => vec![""],
                    (false, false) => Vec::new(),
                };
                all.extend(places.into_iter().map(|place| (project, place, *action)));
            }
        };
        let robot = snapshot.robot(name).filter(|it| it.robot.is_active_at(UtcTime::now()));
        if let Some(robot) = robot.filter(|robot| robot.project == project) {
            robot.robot.scopes.iter().for_each(|scope| add(&scope.actions, &scope.repositories));
        }
        for member in &snapshot.project(project).unwrap().project.members {
            let is_in_group = member.group.is_some() && ["dave", "erin"].contains(&name);
            if member.user.as_deref() == Some(name) || is_in_group {
                add(&snapshot.role(&member.role).unwrap().role.actions, &member.repositories);
            }
        }
    }
    all
}

/// The permissions that a caller may pass on: an exemption from pull policies goes with managing them.
fn grantable(snapshot: &ProjectSnapshot, name: &str) -> Permissions {
    let mut all = granted(snapshot, name);
    for project in ["a", "b"] {
        if all.contains(&(project, "", A::ManagePullPolicies)) {
            all.extend(REPOSITORIES.map(|place| (project, place, A::ReadUnsigned)));
        }
        if all.contains(&(project, "", A::ManageRetention)) {
            all.extend(REPOSITORIES.map(|place| (project, place, A::ReportUse)));
        }
        if all.contains(&(project, "", A::ViewAuditLog)) {
            all.insert((project, "", A::ViewWorkloads));
        }
    }
    all
}

struct RandomRequests(StdRng);

impl RandomRequests {
    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.0.random_range(0..all.len())]
    }

    fn patterns(&mut self) -> Vec<&'static str> {
        (0..self.pick(&[0, 0, 1, 2])).map(|_| self.pick(&PATTERNS).0).collect()
    }

    fn member(&mut self) -> Value {
        let mut member = json!({"role": self.pick(&ROLES), "repositories": self.patterns()});
        match self.pick(&[0, 1, 2, 3]) {
            0 => member["group"] = json!("devs"),
            _ => member["user"] = json!(self.pick(&USERS)),
        }
        member
    }

    fn scopes(&mut self) -> Value {
        let likely = [A::Read, A::Read, A::ManageRobots, A::ManageMembers, self.pick(&A::ALL)];
        let scope = |_| json!({"actions": [self.pick(&likely), self.pick(&likely)], "repositories": self.patterns()});
        (0..2).map(scope).collect()
    }

    fn request(&mut self) -> (String, Value) {
        let (project, robot) = (self.pick(&["a", "a", "b"]), self.pick(&["one", "two"]));
        let (path, role) = (format!("/projects/{project}"), self.pick(&ROLES));
        let robots = format!("{path}/robots/{robot}");
        match self.0.random_range(0..12) {
            0..=2 => (format!("POST {path}/members"), self.member()),
            3 => (format!("DELETE {path}/members?user={}", self.pick(&USERS)), Value::Null),
            4 => (format!("POST {path}/robots"), json!({"name": robot, "scopes": self.scopes()})),
            5 => (format!("PATCH {robots}"), json!({"scopes": self.scopes()})),
            6 => (format!("PATCH {robots}"), json!({"disabled": self.pick(&[true, false, false])})),
            7 => (format!("POST {robots}/secrets"), json!({"grace": "0s"})),
            8 => {
                let visibility = self.pick(&["private", "internal", "public"]);
                (format!("PATCH {path}"), json!({ "visibility": visibility }))
            }
            9 => (format!("PATCH /roles/{role}"), json!({"actions": A::ALL})),
            _ => {
                let owner = json!({"user": "alice", "role": "owner"});
                let members = json!([owner, self.member(), self.member(), self.member()]);
                let [members, scopes] = [members, self.scopes()].map(without_empty_patterns);
                let robots = json!([{"name": robot, "scopes": scopes}]);
                let listed = json!({"name": project, "members": members, "robots": robots});
                ("POST /apply".to_owned(), json!({ "projects": [listed] }))
            }
        }
    }
}

/// A document has no empty list of patterns.
fn without_empty_patterns(mut grants: Value) -> Value {
    for grant in grants.as_array_mut().unwrap() {
        grant.as_object_mut().unwrap().retain(|_, value| *value != json!([]));
    }
    grants
}

async fn registry() -> TestRegistry {
    let limits = json!({"maxVisibility": "internal", "deniedActions": ["readVulnerable"]});
    let registry = TestRegistry::new(&[("/projects/limits", limits)]);
    let roles = json!([
        {"name": "recruiter", "actions": ["read", "manageMembers"]},
        {"name": "mechanic", "actions": ["read", "create", "manageRobots"]},
        {"name": "clerk", "actions": ["manageProject", "manageMembers", "manageRobots"]},
    ]);
    let members = json!([
        {"user": "alice", "role": "owner"},
        {"user": "bob", "role": "recruiter"},
        {"user": "bob", "role": "maintainer", "repositories": ["web/**"]},
        {"user": "carol", "role": "clerk"},
        {"group": "devs", "role": "mechanic"},
    ]);
    let projects = ["a", "b"].map(|name| json!({"name": name, "members": members}));
    registry.ok("root", "POST /apply", json!({"roles": roles, "projects": projects})).await;
    registry
}

#[tokio::test]
async fn nobody_grants_what_they_do_not_have() {
    let callers = [&USERS[..], &ROBOTS, &["alice!"]].concat();
    let (mut gains, mut refusals) = (0, 0);
    for seed in 0..6 {
        let (registry, mut random) =
            (registry().await, RandomRequests(StdRng::seed_from_u64(seed)));
        for step in 0..250 {
            let (caller, (request, body)) = (random.pick(&callers), random.request());
            let context = format!("seed {seed}, step {step}: {request} {body} by {caller}");
            let before = registry.directory.current();
            let (status, response) = registry.send(caller, &request, body).await;
            let after = registry.directory.current();
            if status >= 300 {
                assert!(status < 500 && after.revision() == before.revision(), "{context}");
                refusals += usize::from(status == 403);
                continue;
            }
            assert!(!caller.ends_with('!'), "{context}");
            let own = grantable(&before, caller);
            for name in &callers {
                // A secret gives all permissions of its robot.
                let is_handed_over = response["secret"].is_string() && response["login"] == *name;
                let had = if is_handed_over { Permissions::new() } else { granted(&before, name) };
                let gained = &granted(&after, name) - &had;
                assert!(gained.is_subset(&own), "{context}: {name} gains {:?}", &gained - &own);
                gains += usize::from(!gained.is_empty());
            }
            for name in ["a", "b"] {
                let [old, new] = [&before, &after].map(|it| &it.project(name).unwrap().project);
                let reads = REPOSITORIES.iter().all(|place| own.contains(&(name, *place, A::Read)));
                assert!(new.visibility <= old.visibility || reads, "{context}");
                assert!(new.visibility < ProjectVisibility::Public, "{context}");
                let mut members = new.members.iter();
                assert!(
                    members.any(|it| it.role == "owner" && it.repositories.is_empty()),
                    "{context}"
                );
            }
            let mut roles = after.roles().filter(|it| it.info.source == RecordSource::Api);
            assert!(roles.all(|it| it.info.revision == 1), "{context}");
        }
    }
    assert!(gains > 50 && refusals > 50, "{gains} gains, {refusals} refusals");
}
