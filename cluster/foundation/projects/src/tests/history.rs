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
async fn a_restore_adds_what_is_missing_and_undoes_no_revocation() {
    let section = json!({"static": [{"name": "infra"}]});
    let database = Arc::<TestDatabase>::default();
    let directory = database.directory(section.clone());
    let robots = [robot("a", "ci"), robot("b", "ci"), robot("infra", "ci")];
    write(&directory, &[named("a"), named("b"), role("reader")]).await;
    write(&directory, &robots).await;
    log(&directory, &[("a", "member.add", "bob")]).await;
    let backup = database.dump().await;

    let empty = Arc::<TestDatabase>::default();
    let everything = RestoredProjects { projects: 2, roles: 1, robots: 3 };
    assert_eq!(restore_projects(empty.clone(), &backup, true).await.unwrap(), everything);
    assert!(!has_stored_projects(empty.clone()).await.unwrap());
    let running = empty.directory(section);
    running.refresh().await.unwrap();
    assert_eq!(restore_projects(empty.clone(), &backup, false).await.unwrap(), everything);
    assert_eq!(running.refresh().await.unwrap().robots().count(), 3);
    let of_a = AuditQuery { project: Some("a".into()), ..AuditQuery::default() };
    assert_eq!(targets(&running, of_a).await, "bob");
    let again = restore_projects(empty.clone(), &backup, false).await.unwrap();
    assert_eq!(again, RestoredProjects::default());

    let revoke = |project: &str| ProjectChange::DeleteRobot {
        project: project.to_owned(),
        name: "ci".to_owned(),
    };
    let deletions = [revoke("a"), revoke("infra"), ProjectChange::DeleteProject("b".into())];
    write(&directory, &deletions).await;
    let restored = restore_projects(database.clone(), &backup, false).await.unwrap();
    assert_eq!(restored.to_string(), "1 project, 0 roles and 1 robot");
    let snapshot = directory.refresh().await.unwrap();
    assert_eq!(snapshot.robots().map(|robot| &*robot.login).collect::<Vec<_>>(), ["robot+b+ci"]);
}
