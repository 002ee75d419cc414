//! Markers, and the placeholders of projects that the database has lost.

use std::collections::BTreeSet;

use super::*;

type Markers = BTreeSet<ProjectMarker>;

/// Does what a node does with the markers of its store. Returns the projects that it has closed.
async fn reconcile(directory: &ProjectDirectory, markers: &mut Markers) -> Vec<String> {
    let snapshot = directory.refresh().await.unwrap();
    let found = directory.compare_markers(&snapshot, markers).await.unwrap();
    markers.extend(found.missing);
    markers.retain(|marker| !found.obsolete.contains(marker));
    assert!(directory.store_placeholders(&snapshot, &found.lost).await.unwrap());
    found.lost.into_iter().map(|marker| marker.project).collect()
}

async fn delete(directory: &ProjectDirectory, name: &str) {
    let entry = AuditEntry::new(name, "project.delete", name, "");
    let deletion = ProjectTransaction::of(ProjectChange::DeleteProject(name.into()), entry);
    directory.update(&alice(), &|_| deletion.clone()).await.unwrap();
}

async fn placeholders(directory: &ProjectDirectory) -> Vec<String> {
    let snapshot = directory.refresh().await.unwrap();
    let all = snapshot.projects().filter(|it| it.info.is_placeholder);
    all.map(|it| it.name().to_owned()).collect()
}

#[test]
fn a_marker_is_its_name() {
    for (name, project) in [("a.3.1700000000", "a"), ("users..a.b..c-1.20.0", "users/a.b/c-1")] {
        let marker = ProjectMarker::parse(name).unwrap();
        assert_eq!((&*marker.project, &*marker.to_string()), (project, name));
    }
    for foreign in ["", "a", "a.1", ".1.2", "a/b.1.2", "a.01.2", "a.1.2.tmp", "A.1.2", "a...b.1.2"]
    {
        assert_eq!(ProjectMarker::parse(foreign), None, "{foreign}");
    }
}

#[tokio::test]
async fn a_lost_project_is_closed_and_a_deleted_one_is_not() {
    let (database, mut markers) = (Arc::<TestDatabase>::default(), Markers::new());
    let directory = database.directory(json!({"static": [{"name": "file"}]}));
    write(&directory, &[named("kept"), named("deleted"), named("again")]).await;
    reconcile(&directory, &mut markers).await;
    assert_eq!(markers.len(), 3);
    // Their markers stay, as after a crash or with an earlier release.
    delete(&directory, "deleted").await;
    delete(&directory, "again").await;
    let (dump, stale) = (database.dump().await, markers.clone());
    let public = project(json!({"name": "users/new", "visibility": "public"}));
    write(&directory, &[named("again"), public]).await;
    reconcile(&directory, &mut markers).await;
    markers.extend(stale);

    database.reset_to(&dump).await;
    assert_eq!(reconcile(&directory, &mut markers).await, ["again", "users/new"]);
    assert!(reconcile(&directory, &mut markers).await.is_empty());
    assert_eq!(placeholders(&directory).await, ["again", "users/new"]);
    assert_eq!(markers.len(), 3);
    let closed = directory.current().project("users/new").cloned().unwrap();
    assert_eq!((closed.visibility, closed.project.members.len()), (ProjectVisibility::Private, 0));
    let protection = closed.immutable_tags.protect("app", "v1", Default::default());
    assert!(protection.prevents_move && protection.prevents_delete);
    assert!(directory.update(&alice(), &|_| changing(&[robot("again", "ci")])).await.is_err());

    write(&directory, &[named("again")]).await;
    delete(&directory, "users/new").await;
    assert!(reconcile(&directory, &mut markers).await.is_empty());
    assert!(placeholders(&directory).await.is_empty());
    assert_eq!(Vec::from_iter(markers.iter().map(|it| &it.project)), ["again", "kept"]);
}

#[tokio::test]
async fn a_restore_replaces_the_placeholder_of_its_own_project() {
    let (database, mut markers) = (Arc::<TestDatabase>::default(), Markers::new());
    let directory = database.directory(json!({}));
    write(&directory, &[named("old"), robot("old", "ci")]).await;
    let backup = database.dump().await;
    let names: Vec<String> = (0..50).map(|number| format!("new{number:02}")).collect();
    for name in &names {
        write(&directory, &[named(name)]).await;
    }
    reconcile(&directory, &mut markers).await;

    let emptied = Arc::<TestDatabase>::default();
    let directory = emptied.directory(json!({}));
    assert_eq!(reconcile(&directory, &mut markers).await.len(), 51);
    let restored = restore_projects(emptied.clone(), &backup, None, false).await.unwrap();
    assert_eq!(restored.to_string(), "1 project, 0 roles and 1 robot");
    assert!(reconcile(&directory, &mut markers).await.is_empty());
    assert_eq!(placeholders(&directory).await, names);
    assert!(!directory.current().robot("robot+old+ci").unwrap().robot.disabled);
}

#[tokio::test]
async fn a_deletion_that_a_restore_has_undone_releases_no_marker() {
    let (database, mut markers) = (Arc::<TestDatabase>::default(), Markers::new());
    let directory = database.directory(json!({}));
    write(&directory, &[named("team")]).await;
    let backup = database.dump().await;
    delete(&directory, "team").await;
    let dump = database.dump().await;
    restore_projects(database.clone(), &backup, None, false).await.unwrap();
    assert!(reconcile(&directory, &mut markers).await.is_empty());

    database.reset_to(&dump).await;
    assert_eq!(reconcile(&directory, &mut markers).await, ["team"]);
}

#[tokio::test]
async fn an_earlier_project_of_the_name_does_not_get_the_images_of_a_lost_one() {
    let database = Arc::<TestDatabase>::default();
    let directory = database.directory(json!({}));
    let public = project(json!({"name": "team", "visibility": "public"}));
    let snapshot = write(&directory, &[public, robot("team", "ci")]).await;
    let (own, backup) =
        (ProjectMarker::of(snapshot.project("team").unwrap()).unwrap(), database.dump().await);
    let later = own.created_at.after(std::time::Duration::from_secs(60));

    // One from a gateway with a fast clock, and one from a database that was further.
    let earlier = [(0, later), (9, UtcTime::default())]
        .map(|(revision, created_at)| ProjectMarker { revision, created_at, ..own.clone() });
    let mut markers = Markers::from(earlier);
    assert!(reconcile(&directory, &mut markers).await.is_empty());
    assert_eq!(markers, Markers::from([own.clone()]));

    let mut markers = Markers::from([ProjectMarker { revision: 3, created_at: later, ..own }]);
    assert_eq!(reconcile(&directory, &mut markers).await, ["team"]);
    let restored = restore_projects(database.clone(), &backup, None, false).await.unwrap();
    assert_eq!(restored.replaced, ["team"]);
    assert_eq!(placeholders(&directory).await, ["team"]);
    assert_eq!(directory.current().robots().count(), 0);
}

#[tokio::test]
async fn an_earlier_project_below_a_lost_one_is_closed_with_it() {
    let database = Arc::<TestDatabase>::default();
    let directory = database.directory(json!({}));
    let public = project(json!({"name": "team/a", "visibility": "public"}));
    let snapshot = write(&directory, &[public, named("teams")]).await;
    let own = ProjectMarker::of(snapshot.project("team/a").unwrap()).unwrap();
    let created_at = own.created_at.after(std::time::Duration::from_secs(60));
    let lost = ProjectMarker { project: "team".to_owned(), revision: 3, created_at };

    let mut markers = Markers::from([lost]);
    assert_eq!(reconcile(&directory, &mut markers).await, ["team", "team/a"]);
    assert!(reconcile(&directory, &mut markers).await.is_empty());
    assert_eq!(placeholders(&directory).await, ["team", "team/a"]);
}

#[tokio::test]
async fn a_restore_nests_no_project_in_a_later_one() {
    let database = Arc::<TestDatabase>::default();
    let directory = database.directory(json!({}));
    let public = project(json!({"name": "team/a", "visibility": "public"}));
    write(&directory, &[public, robot("team/a", "ci")]).await;
    let backup = database.dump().await;
    delete(&directory, "team/a").await;
    write(&directory, &[named("team")]).await;

    let restored = restore_projects(database.clone(), &backup, None, false).await.unwrap();
    assert!(restored.entries.is_empty(), "{restored}");
    assert_eq!(restored.replaced, ["team/a"]);
}
