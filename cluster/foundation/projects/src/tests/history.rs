//! The audit log, and restores.

use super::*;

async fn log(directory: &ProjectDirectory, entries: &[(&str, &str, &str)]) {
    let entry = |it: &(&str, &str, &str)| AuditEntry::new(it.0, it.1, it.2, "");
    let audit: Vec<AuditEntry> = entries.iter().map(entry).collect();
    let transaction = ProjectTransaction { changes: Vec::new(), audit };
    directory.update(&alice(), &|_| transaction.clone()).await.unwrap();
}

/// The targets of all matching entries, read in result pages of two.
async fn targets(directory: &ProjectDirectory, query: AuditQuery) -> String {
    let (mut query, mut targets) = (AuditQuery { limit: 2, ..query }, String::new());
    loop {
        let page = directory.audit_log(&query).await.unwrap();
        targets.extend(page.entries.into_iter().map(|entry| entry.target));
        query.cursor = page.next;
        if query.cursor.is_none() {
            return targets;
        }
    }
}

#[tokio::test]
async fn the_audit_log_is_filtered_paged_and_bounded() {
    let database = Arc::<TestDatabase>::default();
    let directory = database.directory(json!({"auditLogSize": 3}));
    log(&directory, &[("a", "project.create", "1")]).await;
    log(&directory, &[("a", "member.add", "2"), ("ab", "member.add", "3"), ("a", "members", "4")])
        .await;
    log(&directory, &[("", "role.create", "5"), ("a", "member.remove", "6")]).await;
    let all = AuditQuery::default;
    let of_a = || AuditQuery { project: Some("a".into()), ..all() };
    for (query, expected) in [
        (all(), "654321"),
        (of_a(), "6421"),
        (AuditQuery { from_revision: 2, ..of_a() }, "642"),
        (AuditQuery { action: Some("member".into()), ..all() }, "632"),
        (AuditQuery { actor: Some("alice".into()), target: Some("3".into()), ..all() }, "3"),
        (AuditQuery { actor: Some("bob".into()), ..all() }, ""),
        (AuditQuery { until: "2020-01-01".parse().ok(), ..all() }, ""),
        (AuditQuery { cursor: Some(u64::MAX), since: "2020-01-01".parse().ok(), ..of_a() }, "6421"),
    ] {
        assert_eq!(targets(&directory, query.clone()).await, expected, "{query:?}");
    }
    log(&directory, &[("b", "project.create", "7")]).await;
    assert_eq!(targets(&directory, all()).await, "765432");
    assert_eq!(targets(&directory, of_a()).await, "642");
}

#[tokio::test]
async fn a_busy_project_does_not_empty_the_audit_log_of_another() {
    let database = Arc::<TestDatabase>::default();
    let directory = database.directory(json!({"auditLogSize": 3}));
    write(&directory, &[named("busy"), named("quiet")]).await;
    let of = |project: &str| AuditQuery { project: Some(project.into()), ..AuditQuery::default() };
    let log_each = async |project: &str, targets: &str| {
        for target in targets.split(' ') {
            log(&directory, &[(project, "member.add", target)]).await;
        }
    };
    log_each("quiet", "1 2 3 4").await;
    log_each("busy", "a b c d e f").await;
    assert_eq!(targets(&directory, AuditQuery::default()).await, "fed");
    assert_eq!(targets(&directory, of("busy")).await, "fed");
    assert_eq!(targets(&directory, of("quiet")).await, "432");

    write(&directory, &[ProjectChange::DeleteProject("quiet".into())]).await;
    log(&directory, &[("quiet", "project.delete", "5")]).await;
    assert_eq!(targets(&directory, of("quiet")).await, "5432");
    log_each("busy", "g h i").await;
    assert_eq!(targets(&directory, of("quiet")).await, "");
}

async fn restore(into: &Arc<TestDatabase>, backup: &[ProjectRow]) -> RestoredProjects {
    restore_projects(into.clone(), backup, None, false).await.unwrap()
}

/// The login names of the robots that can log in.
async fn active(directory: &ProjectDirectory) -> Vec<String> {
    let snapshot = directory.refresh().await.unwrap();
    let active = snapshot.robots().filter(|it| !it.robot.disabled);
    active.map(|it| it.login.to_string()).collect()
}

#[tokio::test]
async fn a_restore_adds_what_is_missing_and_undoes_no_revocation() {
    let section = json!({"static": [{"name": "infra"}]});
    let database = Arc::<TestDatabase>::default();
    let directory = database.directory(section.clone());
    let robots = [robot("a", "ci"), robot("b", "ci"), robot("infra", "ci")];
    write(&directory, &[named("a"), named("b"), role("reader")]).await;
    write(&directory, &robots).await;
    log(&directory, &[("a", "member.add", "bob"), ("b", "member.add", "bob")]).await;
    let backup = database.dump().await;

    let empty = Arc::<TestDatabase>::default();
    let planned = restore_projects(empty.clone(), &backup, None, true).await.unwrap();
    assert_eq!(planned.to_string(), "2 projects, 1 role and 3 robots");
    assert_eq!(stored_projects(empty.clone()).await.unwrap(), StoredProjects::Never);
    let running = empty.directory(section);
    running.refresh().await.unwrap();
    restore_projects(empty.clone(), &backup, Some(&["a/app".to_owned()]), false).await.unwrap();
    assert_eq!(names(&running.refresh().await.unwrap()), ["a", "infra"]);
    assert_eq!(restore(&empty, &backup).await.to_string(), "1 project, 0 roles and 1 robot");
    assert_eq!(active(&running).await.len(), 3);
    let of_a = AuditQuery { project: Some("a".into()), ..AuditQuery::default() };
    assert_eq!(targets(&running, of_a).await, "acibob");
    assert_eq!(restore(&empty, &backup).await, RestoredProjects::default());

    let revoke = |project: &str| ProjectChange::DeleteRobot {
        project: project.to_owned(),
        name: "ci".to_owned(),
    };
    let deletions = [revoke("a"), revoke("infra"), ProjectChange::DeleteProject("b".into())];
    write(&directory, &deletions).await;
    log(&directory, &[("b", "project.delete", "b")]).await;
    assert_eq!(restore(&database, &backup).await.to_string(), "1 project, 0 roles and 1 robot");
    assert!(active(&directory).await.is_empty());
    assert!(directory.current().robot("robot+b+ci").is_some());
}

#[tokio::test]
async fn a_restore_gives_nothing_to_a_new_project_of_an_old_name() {
    let database = Arc::<TestDatabase>::default();
    let directory = database.directory(json!({}));
    let members = json!([{"user": "robot+gone+ci", "role": "guest"}]);
    write(&directory, &[project(json!({"name": "team", "members": members}))]).await;
    write(&directory, &[named("gone"), robot("gone", "ci")]).await;
    let backup = database.dump().await;

    let emptied = Arc::<TestDatabase>::default();
    let directory = emptied.directory(json!({}));
    write(&directory, &[named("gone")]).await;
    let restored = restore(&emptied, &backup).await;
    assert_eq!(restored.replaced_project_of("gone/app"), Some("gone"));
    assert_eq!(restored.replaced_project_of("team/app"), None);
    assert!(restored.entries[0].detail.contains("robot+gone+ci"), "{restored:?}");
    let snapshot = directory.refresh().await.unwrap();
    assert!(snapshot.project("team").unwrap().project.members.is_empty());
    assert_eq!(snapshot.robots().count(), 0);
}

#[tokio::test]
async fn the_quota_of_a_deleted_project_is_restored_and_is_no_record() {
    let database = Arc::<TestDatabase>::default();
    let directory = database.directory(json!({}));
    write(&directory, &[project(json!({"name": "team", "quota": "1MB"}))]).await;
    write(&directory, &[ProjectChange::DeleteProject("team".into())]).await;
    let backup = database.dump().await;
    // An earlier release fails on a record, or a key in the journal, whose kind it does not know.
    let mentions = backup.iter().filter(|row| {
        row.key.contains("quota/") || String::from_utf8_lossy(&row.value).contains("quota/")
    });
    assert_eq!(mentions.map(|row| row.key.as_str()).collect::<Vec<_>>(), ["quota/team"]);

    let emptied = Arc::<TestDatabase>::default();
    restore(&emptied, &backup).await;
    let (team, other) = (Project::named("team"), Project::named("other"));
    let kept = kept_quotas(&emptied.directory(json!({})), &[&team, &other]).await.unwrap();
    assert_eq!(kept, [Some(zot_config::ByteSize::of_bytes(1_000_000)), None]);
}
