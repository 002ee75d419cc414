//! Several registries write backups to one directory.

use std::{fs, path::Path, process::Command};

use serde_json::{Value, json};
use zot_services::Postgres;
use zot_tests::{
    Sandbox,
    cluster::{Endpoints, Services},
    sandbox,
};

use super::{assert_pulls, image, prefix, result, run_postgres};

/// Makes a backup with `--keep 1`. Returns its name, and the backups that it removed.
fn back_up(sandbox: &Sandbox, at: &str) -> (String, Value) {
    let backup = &result(&sandbox.run_with("backup", &[at, "--keep", "1", "--json"]), 0)[0];
    (backup["backup"].as_str().unwrap().to_owned(), backup["removed"].clone())
}

/// Turns a backup into one of a release that recorded no origin.
fn remove_origin(directory: &Path, backup: &str) {
    let file = directory.join(format!("backups/{backup}.json"));
    let mut record: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    record.as_object_mut().unwrap().remove("origin").unwrap();
    fs::write(file, record.to_string()).unwrap();
}

#[tokio::test]
async fn a_copy_at_the_same_path_neither_removes_nor_restores_the_backups_of_the_original() {
    let target = tempfile::tempdir().unwrap();
    let at = target.path().to_str().unwrap();
    let mut sandbox = Sandbox::start().await;
    sandbox.client().push_image("app", "v1", &image(1)).await;
    let (production, _) = back_up(&sandbox, at);
    assert!(sandbox.terminate().await.success());

    let (root, original) = (sandbox.root().to_owned(), sandbox.directory().join("original"));
    fs::rename(&root, &original).unwrap();
    assert!(Command::new("cp").arg("-a").args([&original, &root]).status().unwrap().success());
    sandbox.restart().await;
    sandbox.client().delete(&format!("/v2/app/manifests/{}", image(1).digest())).await.expect(202);
    sandbox.client().push_image("app", "staging", &image(2)).await;
    let (first, removed) = back_up(&sandbox, at);
    assert_eq!(removed, json!([]));
    let (staging, removed) = back_up(&sandbox, at);
    assert_eq!(removed, json!([first]));
    assert_eq!(sandbox::run(&["backup", "verify", at]).code, Some(0));
    assert!(sandbox.terminate().await.success());

    fs::remove_dir_all(&root).unwrap();
    fs::rename(&original, &root).unwrap();
    sandbox.restart().await;
    sandbox.client().delete("/v2/app/manifests/v1").await.expect(202);
    let restored = sandbox.run_with("restore", &[at, "--json"]);
    assert_eq!(result(&restored, 0)[0]["tags"], json!(["v1"]));
    assert!(restored.stderr.contains(&format!("the newer {staging} of")), "{restored:?}");

    // A third registry cannot know which of the two it replaces.
    let new = Sandbox::start().await;
    let refused = new.run_with("restore", &[at]);
    let is_explained = ["--from", &production, &staging].map(|text| refused.stderr.contains(text));
    assert_eq!((refused.code, is_explained), (Some(1), [true; 3]), "{refused:?}");
    result(&new.run_with("restore", &[at, "--from", &production, "--json"]), 0);
    assert_pulls(&new.client(), "app", "v1", &image(1)).await;
}

#[tokio::test]
async fn an_empty_backup_after_the_loss_of_the_disk_is_not_taken_for_the_good_one() {
    let target = tempfile::tempdir().unwrap();
    let at = target.path().to_str().unwrap();
    let mut sandbox = Sandbox::start().await;
    sandbox.client().push_image("app", "v1", &image(1)).await;
    let (good, _) = back_up(&sandbox, at);
    assert!(sandbox.terminate().await.success());
    fs::rename(sandbox.root(), sandbox.directory().join("lost")).unwrap();
    sandbox.restart().await;
    back_up(&sandbox, at);

    for arguments in [&[at][..], &[at, "app"]] {
        let refused = sandbox.run_with("restore", arguments);
        let is_explained = refused.stderr.contains(&format!("`--from {good}`"));
        assert!(refused.code == Some(1) && is_explained, "{refused:?}");
    }
    result(&sandbox.run_with("restore", &[at, "--from", &good, "--json"]), 0);
    assert_pulls(&sandbox.client(), "app", "v1", &image(1)).await;
}

#[tokio::test]
async fn a_damaged_description_blocks_no_other_backup() {
    let target = tempfile::tempdir().unwrap();
    let at = target.path().to_str().unwrap();
    let (production, staging) = (Sandbox::start().await, Sandbox::start().await);
    production.client().push_image("app", "v1", &image(1)).await;
    let [good, damaged] = [&production, &staging].map(|sandbox| back_up(sandbox, at).0);
    let file = format!("backups/{damaged}.json");
    fs::write(target.path().join(&file), "").unwrap();

    let listed = sandbox::run(&["backup", "list", at]);
    assert!(listed.stdout.contains(&good) && listed.stderr.contains(&file), "{listed:?}");
    let verified = sandbox::run(&["backup", "verify", at]);
    assert!(verified.code == Some(1) && verified.stdout.contains(&file), "{verified:?}");
    let refused = production.run_with("restore", &[at]);
    let is_explained = refused.stderr.contains(&format!("`--from {good}`"));
    assert!(refused.code == Some(1) && is_explained, "{refused:?}");
    result(&staging.run_with("restore", &[at, "--from", &good, "--json"]), 0);
    assert_pulls(&staging.client(), "app", "v1", &image(1)).await;
    // The content of the damaged backup is unknown, so nothing may be removed.
    let kept = production.run_with("backup", &[at, "--keep", "1"]);
    assert!(kept.code == Some(1) && kept.stderr.contains(&file), "{kept:?}");
}

#[tokio::test]
async fn backups_of_earlier_releases_belong_to_the_registry_with_their_source() {
    let target = tempfile::tempdir().unwrap();
    let at = target.path().to_str().unwrap();
    let (one, other) = (Sandbox::start().await, Sandbox::start().await);
    one.client().push_image("app", "one", &image(1)).await;
    other.client().push_image("app", "other", &image(2)).await;
    let [own, foreign] = [&one, &other].map(|sandbox| back_up(sandbox, at).0);
    remove_origin(target.path(), &own);
    remove_origin(target.path(), &foreign);
    one.client().delete("/v2/app/manifests/one").await.expect(202);
    assert_eq!(result(&one.run_with("restore", &[at, "--json"]), 0)[0]["tags"], json!(["one"]));
    assert_eq!(back_up(&one, at).1, json!([own]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn a_registry_on_a_dump_of_the_database_keeps_the_backups_of_the_original() {
    let services = Services::shared().await;
    let (database, copy) = tokio::join!(Postgres::start(), Postgres::start());
    let [url, copy_url] = [&database, &copy].map(|server| server.url("postgres"));
    let endpoints = Endpoints { postgresql: Some(url.clone()), ..services.endpoints() };
    let mut sandbox = Sandbox::builder().shared(&endpoints).start().await;
    let target = tempfile::tempdir().unwrap();
    let at = target.path().to_str().unwrap();
    sandbox.client().push_image("app", "v1", &image(1)).await;
    back_up(&sandbox, at);
    assert!(sandbox.terminate().await.success());

    let dump = sandbox.directory().join("dump");
    let dump = dump.to_str().unwrap();
    run_postgres("pg_dump", &["--format=custom", "--file", dump, &url]);
    run_postgres("pg_restore", &["--dbname", &copy_url, dump]);
    sandbox.set("/storage/cacheDriver/url", copy_url);
    assert_eq!(back_up(&sandbox, at).1, json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn a_backup_into_the_repositories_of_the_registry_is_refused() {
    let services = Services::shared().await;
    let sandbox = Sandbox::builder().shared(&services.endpoints()).start().await;
    let back_up_to = |directory: String| {
        let (mut driver, file) =
            (services.endpoints().storage_driver(), sandbox.directory().join("backup.json"));
        driver["rootdirectory"] = directory.into();
        fs::write(&file, driver.to_string()).unwrap();
        sandbox.run_with("backup", &[file.to_str().unwrap()])
    };
    let refused = back_up_to(format!("/{}/backup", prefix(&sandbox)));
    let is_explained = refused.stderr.contains("inside the registry's own storage");
    assert!(refused.code == Some(1) && is_explained, "{refused:?}");
    let beside = back_up_to(format!("/{}-backup", prefix(&sandbox)));
    assert_eq!(beside.code, Some(0), "{beside:?}");
}
