//! How a process follows the rows and the file.

use std::time::Duration;

use tokio::{
    sync::watch,
    time::{Instant, advance, sleep},
};

use super::*;

#[tokio::test]
async fn a_change_costs_its_own_rows_whatever_the_size_of_the_directory() {
    let database = Arc::<TestDatabase>::default();
    let (writer, reader) = (database.directory(json!({})), database.directory(json!({})));
    for number in 0..20 {
        let name = format!("p{number}");
        let mut changes: Vec<_> = (0..30).map(|at| robot(&name, &format!("r{at}"))).collect();
        changes.push(named(&name));
        write(&writer, &changes).await;
    }
    let before = reader.refresh().await.unwrap();
    assert_eq!((before.projects().len(), before.robots().count()), (20, 600));

    write(&writer, &[ProjectChange::DeleteRobot { project: "p3".into(), name: "r1".into() }]).await;
    database.rows_read.store(0, Relaxed);
    let after = reader.refresh().await.unwrap();
    assert!(after.robot("robot+p3+r1").is_none());
    assert_eq!(database.rows_read.swap(0, Relaxed), 4, "head, journal, record, head");
    assert!(Arc::ptr_eq(before.project("p3").unwrap(), after.project("p3").unwrap()));

    assert!(Arc::ptr_eq(&after, &reader.refresh().await.unwrap()));
    assert_eq!(database.rows_read.load(Relaxed), 1);
}

#[tokio::test]
async fn a_database_that_went_back_is_noticed_at_any_revision() {
    for later_writes in 0..3 {
        let database = Arc::<TestDatabase>::default();
        let reader = database.directory(json!({}));
        write(&reader, &[named("kept")]).await;
        let copy = database.dump().await;
        write(&reader, &[named("lost")]).await;

        database.reset_to(&copy).await;
        let writer = database.directory(json!({}));
        for number in 0..later_writes {
            write(&writer, &[named(&format!("new{number}"))]).await;
        }
        let refused = reader.commit(&reader.current(), &alice(), changing(&[named("x")])).await;
        assert!(matches!(refused, Err(ProjectWriteError::Conflict)), "{refused:?}");
        let snapshot = reader.refresh().await.unwrap();
        assert_eq!(names(&snapshot), ["kept", "new0", "new1"][..=later_writes]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_stops_changes_at_once_and_pulls_after_their_limit() {
    let database = Arc::<TestDatabase>::default();
    let section = json!({"staleFor": "1m"});
    let (writer, gateway) = (database.directory(json!({})), database.directory(section.clone()));
    assert!(gateway.usable().is_err(), "nothing is loaded");
    let file = watch::Sender::new(Arc::new(config(section)));
    tokio::spawn(gateway.clone().follow(file.subscribe()));
    sleep(Duration::from_secs(5)).await;
    write(&writer, &[project(json!({"name": "team", "visibility": "public"}))]).await;
    sleep(Duration::from_secs(1)).await;
    assert_eq!(gateway.usable().unwrap().widest_visibility(), ProjectVisibility::Public);

    database.is_down.store(true, Relaxed);
    sleep(Duration::from_secs(3)).await;
    assert!(gateway.fresh().await.is_err() && gateway.usable().is_ok());
    sleep(Duration::from_secs(60)).await;
    assert!(gateway.usable().is_err());

    database.is_down.store(false, Relaxed);
    let limits = json!({"limits": {"maxVisibility": "internal", "deniedActions": ["delete"]}});
    file.send_replace(Arc::new(config(limits)));
    sleep(Duration::from_secs(1)).await;
    let snapshot = gateway.usable().unwrap();
    assert_eq!(snapshot.widest_visibility(), ProjectVisibility::Internal);
    assert!(!snapshot.role("owner").unwrap().actions.contains(ProjectAction::Delete));
}

#[tokio::test(start_paused = true)]
async fn reads_wait_for_a_refresh_after_a_pause_but_not_in_an_outage() {
    let database = Arc::<TestDatabase>::default();
    let (writer, gateway) = (database.directory(json!({})), database.directory(json!({})));
    write(&writer, &[named("team"), robot("team", "ci")]).await;
    let file = watch::Sender::new(Arc::new(config(json!({}))));
    let mut following = std::pin::pin!(gateway.clone().follow(file.subscribe()));
    // The follower is paused whenever this does not poll it.
    let mut follow_for = async |seconds| {
        tokio::time::timeout(Duration::from_secs(seconds), &mut following).await.unwrap_err();
    };
    let wait = async || {
        let begun = Instant::now();
        gateway.catch_up().await;
        begun.elapsed().as_secs()
    };
    follow_for(1).await;
    write(&writer, &[ProjectChange::DeleteRobot { project: "team".into(), name: "ci".into() }])
        .await;
    advance(Duration::from_secs(4)).await;
    assert!(!gateway.is_fresh() && gateway.usable().unwrap().robot("robot+team+ci").is_some());
    // The follower resumes too: it was paused within a refresh, and holds the lock for it.
    let read = async { (wait().await, gateway.usable().unwrap().robot("robot+team+ci").is_none()) };
    assert_eq!(tokio::join!(read, follow_for(1)).0, (0, true));

    database.is_down.store(true, Relaxed);
    follow_for(10).await;
    assert_eq!(wait().await, 0);

    advance(Duration::from_secs(4)).await;
    assert_eq!(tokio::join!(wait(), follow_for(6)).0, 5);
    assert_eq!(wait().await, 0);
    assert!(!gateway.is_fresh() && gateway.usable().is_ok());
}

#[tokio::test]
async fn an_emptied_database_opens_no_project() {
    let database = Arc::<TestDatabase>::default();
    let gateway = database.directory(json!({}));
    write(&gateway, &[named("team")]).await;
    let backup = database.dump().await;
    database.reset_to(&[]).await;
    let error = gateway.refresh().await.unwrap_err();
    assert!(format!("{error:?}").contains("zot restore"), "{error:?}");
    assert_eq!(names(&gateway.usable().unwrap()), ["team"]);

    restore_projects(database.clone(), &backup, None, false).await.unwrap();
    assert_eq!(names(&gateway.refresh().await.unwrap()), ["team"]);
}

#[tokio::test(start_paused = true)]
async fn a_process_without_projects_notices_the_first_one_and_reads_little() {
    let database = Arc::<TestDatabase>::default();
    let waiting =
        tokio::spawn(wait_for_projects(database.clone(), Arc::new(CallContext::internal)));
    sleep(Duration::from_secs(58)).await;
    assert_eq!(database.rows_read.load(Relaxed), 12);

    let writer = database.directory(json!({}));
    write(&writer, &[role("reader")]).await;
    for is_down in [true, false] {
        database.is_down.store(is_down, Relaxed);
        sleep(Duration::from_secs(10)).await;
        assert!(!waiting.is_finished());
    }
    write(&writer, &[named("team")]).await;
    sleep(Duration::from_secs(5)).await;
    assert!(waiting.is_finished());
}

#[tokio::test]
async fn an_unreadable_record_is_not_taken_for_an_absent_one() {
    let database = Arc::<TestDatabase>::default();
    write(&database.directory(json!({})), &[named("team")]).await;
    let mut rows = database.dump().await;
    let row = rows.iter_mut().find(|row| row.key == "record/project/team").unwrap();
    row.value = String::from_utf8_lossy(&row.value).replace("\"members\"", "\"newer\"").into();
    database.reset_to(&rows).await;
    let error = database.directory(json!({})).refresh().await.unwrap_err();
    assert!(format!("{error:?}").contains("record/project/team"), "{error:?}");
}

#[tokio::test]
async fn the_use_of_a_robot_changes_no_snapshot() {
    let database = Arc::<TestDatabase>::default();
    let (gateway, other) = (database.directory(json!({})), database.directory(json!({})));
    let snapshot = write(&gateway, &[named("a"), robot("a", "ci"), robot("a", "idle")]).await;
    gateway.note_use(snapshot.robot("robot+a+ci").unwrap());
    assert_eq!(gateway.last_uses("a").await.unwrap().into_keys().collect::<Vec<_>>(), ["ci"]);
    assert_eq!(other.refresh().await.unwrap().revision(), snapshot.revision());
    assert_eq!(other.last_uses("a").await.unwrap().len(), 1);

    let deletion = ProjectChange::DeleteRobot { project: "a".into(), name: "ci".into() };
    write(&other, &[deletion]).await;
    write(&other, &[robot("a", "ci")]).await;
    assert!(other.last_uses("a").await.unwrap().is_empty());
}
