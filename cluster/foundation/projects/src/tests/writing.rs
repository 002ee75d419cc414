//! Transactions.

use super::*;

#[tokio::test]
async fn another_process_reads_a_record_as_it_was_written() {
    let database = Arc::<TestDatabase>::default();
    let team = project(json!({
        "name": "org/team", "visibility": "internal", "quota": "1.5GB",
        "members": [{"group": "devs", "role": "owner", "repositories": ["web/**"]}],
        "retention": [{"repositories": ["**"], "keepTags": [{"pulledWithin": "1h30m"}]}],
        "immutableTags": [{"tags": ["v*"], "preventDelete": false}],
        "pullPolicies": [{"vulnerabilities": {"refuseFrom": "high"}}],
        "webhooks": [{"name": "cd", "url": "https://cd.example.com/", "secret": "hunter2"}],
    }));
    let ci = robot("org/team", "ci");
    write(&database.directory(json!({})), &[team.clone(), ci.clone()]).await;

    let snapshot = database.directory(json!({})).refresh().await.unwrap();
    let (entry, relative) = snapshot.project_of("org/team/web/app").unwrap();
    assert_eq!(ProjectChange::PutProject(Box::new(entry.project.clone())), team);
    assert_eq!((relative, entry.info.created_by.as_str()), ("web/app", "alice"));
    assert!(!serde_json::to_string(&entry.project).unwrap().contains("hunter2"));
    assert!(snapshot.project_of("org/teams").is_none() && snapshot.project_of("org").is_none());
    let robot = snapshot.robot("robot+org/team+ci").unwrap().robot.clone();
    assert_eq!(ProjectChange::PutRobot { project: "org/team".into(), robot }, ci);

    let is_in_group = |group: &str| group == "devs";
    let grants: Vec<_> = snapshot.grants_of(entry, "bob", &is_in_group).collect();
    assert!(grants[0].repositories.matches("web/app") && !grants[0].repositories.matches("db"));
    assert!(grants[0].actions.contains(ProjectAction::Delete));
    assert!(!grants[0].actions.contains(ProjectAction::ManageMembers), "it has a pattern");
}

#[tokio::test]
async fn a_transaction_with_one_invalid_change_stores_nothing() {
    let database = Arc::<TestDatabase>::default();
    let directory = database.directory(json!({"static": [{"name": "infra"}]}));
    let member = |name: &str, role: &str| {
        project(json!({"name": name, "members": [{"user": "bob", "role": role}]}))
    };
    let base = write(&directory, &[member("a/b", "reader"), role("reader")]).await;
    let before = database.dump().await;
    let braces = json!({"name": "c", "immutableTags": [{"tags": ["{a,b}".repeat(20)]}]});
    for (change, reason) in [
        (named("a"), "overlaps the project `a/b`"),
        (named("a/b/c"), "overlaps the project `a/b`"),
        (named("Team"), "name: must be"),
        (named("infra"), "configuration file"),
        (ProjectChange::DeleteProject("infra".into()), "configuration file"),
        (ProjectChange::DeleteRole("owner".into()), "built in"),
        (ProjectChange::DeleteRole("reader".into()), "is in use"),
        (member("c", "nobody"), "unknown role `nobody`"),
        (robot("c", "ci"), "unknown project `c`"),
        (robot("a/b", "c+i"), "name: must be"),
        (project(braces), "braces that expand"),
    ] {
        let refused = directory.commit(&base, &alice(), changing(&[named("fine"), change])).await;
        let Err(ProjectWriteError::Invalid(message)) = refused else { panic!("{refused:?}") };
        assert!(message.contains(reason), "{message}");
    }
    let many: Vec<_> = (0..=TRANSACTION_RECORDS_MAX).map(|at| named(&format!("p{at}"))).collect();
    let refused = directory.commit(&base, &alice(), changing(&many)).await;
    assert!(matches!(refused, Err(ProjectWriteError::TooLarge(_))), "{refused:?}");
    assert_eq!(database.dump().await, before);
}

#[tokio::test(start_paused = true)]
async fn concurrent_writers_lose_no_change() {
    let database = Arc::<TestDatabase>::default();
    let first = database.directory(json!({}));
    let base = write(&first, &[named("team"), role("reader")]).await;
    let mut writers = tokio::task::JoinSet::new();
    for number in 0..8 {
        let directory = database.directory(json!({}));
        writers.spawn(async move {
            let add = |snapshot: &ProjectSnapshot| {
                let mut team = snapshot.project("team").unwrap().project.clone();
                team.members.push(ProjectMember::of_user(&format!("user{number}"), "reader"));
                changing(&[ProjectChange::PutProject(Box::new(team))])
            };
            directory.update(&alice(), &add).await.unwrap();
        });
    }
    writers.join_all().await;
    // In this snapshot, nobody has the role.
    let deletion = changing(&[ProjectChange::DeleteRole("reader".into())]);
    let refused = first.commit(&base, &alice(), deletion).await;
    assert!(matches!(refused, Err(ProjectWriteError::Conflict)), "{refused:?}");
    assert_eq!(first.refresh().await.unwrap().project("team").unwrap().project.members.len(), 8);
}

#[tokio::test]
async fn a_lost_response_is_distinguished_from_a_failed_write() {
    let database = Arc::<TestDatabase>::default();
    let directory = database.directory(json!({}));
    database.loses_responses.store(true, Relaxed);
    let written = write(&directory, &[named("a")]).await;
    assert_eq!((names(&written), written.revision()), (vec!["a"], 1));

    database.is_down.store(true, Relaxed);
    let failed = directory.commit(&written, &alice(), changing(&[named("b")])).await;
    assert!(matches!(failed, Err(ProjectWriteError::Failed(_))), "{failed:?}");
}

#[tokio::test]
async fn a_refusal_during_an_upgrade_names_the_older_member() {
    let database = Arc::<TestDatabase>::default();
    let directory = database.directory(json!({}));
    database.has_older_member.store(true, Relaxed);
    let refused = directory.update(&alice(), &|_| changing(&[named("a")])).await.unwrap_err();
    assert!(refused.to_string().starts_with("node2 runs an older release"), "{refused}");
    assert!(names(&directory.current()).is_empty());
}

#[tokio::test]
async fn the_robots_of_a_deleted_project_never_come_back() {
    let database = Arc::<TestDatabase>::default();
    let directory = database.directory(json!({}));
    let robots: Vec<_> = (0..90).map(|at| robot("team", &format!("r{at}"))).collect();
    write(&directory, &[named("team"), named("team2"), robot("team2", "ci")]).await;
    for robots in robots.chunks(TRANSACTION_RECORDS_MAX) {
        write(&directory, robots).await;
    }
    let again = [ProjectChange::DeleteProject("team".into()), named("team")];
    assert_eq!(directory.current().with(&again).robots_of("team").count(), 0);
    let snapshot = write(&directory, &again).await;
    assert!(snapshot.robot("robot+team+r0").is_none() && snapshot.robots().count() == 1);
    let rows = database.dump().await;
    assert_eq!(rows.iter().filter(|row| row.key.starts_with("record/robot/")).count(), 1);
}
