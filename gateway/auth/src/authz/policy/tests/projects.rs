//! The file's rules together with projects.

use rand::{RngExt as _, SeedableRng as _, rngs::SmallRng, seq::IndexedRandom as _};
use zot_contract::UseSource;
use zot_projects::{
    ProjectAction, ProjectActions, ProjectChange, ProjectSnapshot, ProjectsConfig, RobotAccount,
};

use super::*;
use crate::authz::{ProjectRights, ReportGrants};

fn snapshot(projects: &[Value], robots: &[(&str, Value)]) -> ProjectSnapshot {
    let project = |project: &Value| {
        ProjectChange::PutProject(Box::new(serde_json::from_value(project.clone()).unwrap()))
    };
    let robot = |(project, robot): &(&str, Value)| {
        let robot: RobotAccount = serde_json::from_value(robot.clone()).unwrap();
        ProjectChange::PutRobot { project: (*project).to_owned(), robot }
    };
    let changes: Vec<_> = projects.iter().map(project).chain(robots.iter().map(robot)).collect();
    ProjectSnapshot::of_file(&ProjectsConfig { enable: true, ..Default::default() }).with(&changes)
}

#[test]
fn only_a_pattern_within_a_project_grants_to_everybody_there() {
    let read = json!({"defaultPolicy": ["read"], "anonymousPolicy": ["read"]});
    let rules = json!({"repositories": {
        "**": read, "org/**": read, "org/a/docs/**": read, "b/**": read,
        "${username}/**": {"defaultPolicy": ["create"]},
    }});
    let projects = ["org/a", "b", "b2", "alice"].map(|name| json!({"name": name}));
    let policy = policy(&rules).with_projects(ProjectDirectory::fixed(snapshot(&projects, &[])));
    for (repository, is_read) in [
        ("org/a", false),
        ("org/a/app", false),
        ("org/a/docs/guide", true),
        ("org/ab/app", true),
        ("b/app", true),
        ("b2/app", false),
    ] {
        for who in [Identity::anonymous(), user("bob", &[])] {
            assert_eq!(
                may(&policy, &who, RepositoryAction::Read, repository),
                is_read,
                "{repository}"
            );
            assert_eq!(policy.shows(&who, repository), is_read, "{repository}");
        }
    }
    assert!(may(&policy, &user("bob", &[]), RepositoryAction::Create, "bob/app"));
    assert!(!may(&policy, &user("alice", &[]), RepositoryAction::Create, "alice/app"));
}

#[test]
fn a_robot_gets_more_than_its_scopes_only_from_the_file_or_another_project() {
    let rules = json!({
        "repositories": {
            "cache/**": {"policies": [{"groups": ["robot+*"], "actions": ["read"]}]},
            "shared/**": {"policies": [{"users": ["robot+a+ci"], "actions": ["create"]}]},
        },
        "adminPolicy": {"groups": ["robot+*"], "actions": ["read", "update"]},
    });
    let members = json!([{"user": "robot+a+ci", "role": "owner"}]);
    let projects = ["a", "b"].map(|name| json!({"name": name, "members": members}));
    let robots = [("a", json!({"name": "ci", "scopes": [{"actions": ["read"]}]}))];
    let snapshot = snapshot(&projects, &robots);
    let policy = policy(&rules).with_projects(ProjectDirectory::fixed(snapshot.clone()));
    let robot = Identity { method: CredentialKind::Robot, ..user("robot+a+ci", &["robot+*"]) };
    for (action, repository, is_granted) in [
        (RepositoryAction::Read, "a/app", true),
        (RepositoryAction::Create, "a/app", false),
        (RepositoryAction::Create, "b/app", true),
        (RepositoryAction::Read, "cache/app", true),
        (RepositoryAction::Create, "shared/app", true),
        (RepositoryAction::Read, "shared/app", false),
    ] {
        assert_eq!(may(&policy, &robot, action, repository), is_granted, "{action:?} {repository}");
    }
    assert!(!is_admin(&policy, &robot));
    let in_other = ProjectRights::of(&snapshot, snapshot.project("b").unwrap(), &robot);
    assert!(!in_other.may(ProjectAction::ManageMembers));
}

/// Whatever a member may grant, the member may do on every repository that the grant covers.
#[test]
fn nobody_can_grant_more_than_they_hold() {
    const PATTERNS: [&str; 10] =
        ["**", "*", "web", "web/**", "web/*", "web/a/**", "web*/**", "{web,db}/**", "db/**", "*/a"];
    const NAMES: [&str; 9] =
        ["", "web", "db", "web/a", "web/a/b", "web/b", "web2/a", "db/a", "x/a"];
    let mut random = SmallRng::seed_from_u64(55);
    let member = |random: &mut SmallRng, name: &str| {
        let role = ["guest", "developer", "maintainer"].choose(random).unwrap();
        let patterns: Vec<_> =
            (0..random.random_range(0..3)).map(|_| PATTERNS.choose(random).unwrap()).collect();
        json!({"user": name, "role": role, "repositories": patterns})
    };
    let (alice, bob, mut covered) = (user("alice", &[]), user("bob", &[]), 0);
    for _ in 0..300 {
        let members = ["alice", "alice", "bob"].map(|name| member(&mut random, name));
        let snapshot = snapshot(&[json!({"name": "p", "members": members})], &[]);
        let project = snapshot.project("p").unwrap();
        let [of_alice, of_bob] =
            [&alice, &bob].map(|who| ProjectRights::of(&snapshot, project, who));
        let grant = &project.project.members[2];
        let actions: ProjectActions = snapshot.role(&grant.role).unwrap().actions;
        if !of_alice.missing(actions, &grant.repositories).is_empty() {
            continue;
        }
        covered += 1;
        assert!(of_alice.actions().contains_all(of_bob.actions()), "{members:?}");
        for (action, name) in actions.iter().flat_map(|action| NAMES.map(|name| (action, name))) {
            let gains = of_bob.may_in(action, name) && !of_alice.may_in(action, name);
            assert!(!gains, "{action:?} on {name:?}: {members:?}");
        }
    }
    assert!((50..250).contains(&covered), "{covered} grants were covered");
}

#[test]
fn a_source_keeps_the_groups_of_its_login_and_in_doubt_its_scope() {
    let rules = json!({"repositories": {"app": {"policies": [{"groups": ["fleet"], "actions": ["reportUse"]}]}}});
    let with_roles = |rules: &Value, actions: Value| {
        let members = json!([{"group": "fleet", "role": "reporter"}]);
        let role = serde_json::from_value(json!({"name": "reporter", "actions": actions})).unwrap();
        let project = serde_json::from_value(json!({"name": "p", "members": members})).unwrap();
        let (roles, fixed) = (vec![role], vec![project]);
        let config = ProjectsConfig { enable: true, roles, fixed, ..Default::default() };
        policy(rules).with_projects(ProjectDirectory::fixed(ProjectSnapshot::of_file(&config)))
    };
    let (policy, who) = (with_roles(&rules, json!(["reportUse"])), user("bob", &["fleet"]));
    let ReportGrants { scope, configured_rules, rules_digest } = policy.report_grants(&who);
    let (reporter, login_groups) = ("bob".to_owned(), policy.login_groups(&who));
    let source = UseSource {
        reporter,
        login_groups,
        scope,
        configured_rules,
        rules_digest,
        ..Default::default()
    };
    let patterns = |policy: &AccessPolicy, source: &UseSource| {
        let scope = policy.source_grants(source)?.scope;
        Some(scope.iter().map(|rule| &*rule.pattern).collect::<Vec<_>>().join(" "))
    };
    assert_eq!(patterns(&policy, &source).unwrap(), "app p/**");
    let without_groups = UseSource { login_groups: Some("[]".to_owned()), ..source.clone() };
    assert_eq!(patterns(&policy, &without_groups).unwrap(), "app");
    assert_eq!(
        patterns(&policy, &UseSource { login_groups: None, ..source.clone() }),
        None,
        "it was restored"
    );
    let robot = UseSource { reporter: "robot+a+ci".to_owned(), ..source.clone() };
    assert_eq!(patterns(&policy, &robot), None, "the projects are lost");

    let other_rules = with_roles(&json!({}), json!(["reportUse"]));
    assert_eq!(patterns(&other_rules, &source).unwrap(), "app p/**");
    assert_eq!(patterns(&with_roles(&rules, json!(["read"])), &source), None, "another role");
    assert!(patterns(&with_roles(&rules, json!(["read", "reportUse"])), &source).is_some());
}
