//! One process whose bucket and metadata do not belong together: it refuses to start, until the
//! user says that one of the two was moved.

use serde_json::Value;
use zot_tests::{Image, Sandbox, cluster::Services, sandbox::Output};

fn assert_refused(output: &Output, because: &str) {
    assert_eq!(output.code, Some(1), "{output:?}");
    assert!(output.stderr.contains(because), "{because}: {output:?}");
}

/// Starts a registry that must not start, for this reason, which `verify` finds too.
async fn assert_stays_out(sandbox: &mut Sandbox, because: &str) {
    sandbox.tolerate_errors(because);
    sandbox.spawn();
    assert!(!sandbox.ended().await.success());
    assert!(sandbox.logs().text().contains(because), "{because}: {}", sandbox.logs());
    let (verified, setting) =
        (sandbox.run("verify"), because.split(": ").next().unwrap_or_default());
    assert!(
        verified.code == Some(1) && (verified.stdout.clone() + &verified.stderr).contains(setting),
        "{setting}: {verified:?}"
    );
}

/// The database of a configuration with other names for its tables.
fn renamed(sandbox: &Sandbox, database: &Value) -> (String, Value) {
    let from = sandbox
        .setting("/storage/cacheDriver/versionTablename")
        .trim_end_matches("version")
        .to_owned();
    let mut database = database.clone();
    for (_, name) in
        database.as_object_mut().unwrap().iter_mut().filter(|(key, _)| key.ends_with("Tablename"))
    {
        *name = name.as_str().unwrap().replacen(&from, "moved-", 1).into();
    }
    (from, database)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn restored_tables_are_used_once_the_user_says_so() {
    let services = Services::shared().await;
    let store = services.endpoints().store();
    let builder = Sandbox::builder()
        .in_services()
        .set("/storage/storageDriver", store["storageDriver"].clone());
    let mut sandbox =
        builder.set("/storage/cacheDriver", store["cacheDriver"].clone()).start().await;
    let image = Image::small(1);
    sandbox.client().push_image("app", "v1", &image).await;
    assert_refused(&sandbox.run("pair"), &format!("a registry runs at {}", sandbox.address()));
    assert!(sandbox.terminate().await.success());

    // A release without records of the store knows neither of them.
    let root = sandbox.setting("/storage/storageDriver/rootdirectory").trim_matches('/').to_owned();
    let bucket = sandbox.setting("/storage/storageDriver/bucket").to_owned();
    let versions = sandbox.setting("/storage/cacheDriver/versionTablename").to_owned();
    services.s3.lock().await.delete(&bucket, &format!("{root}/{root}/_zot/store.json"));
    services.dynamodb.lock().await.delete_item(&versions, "identity", "store");
    sandbox.set("/storage/storageDriver/rootdirectory", "/nothing");
    assert_stays_out(&mut sandbox, "storage.storageDriver: names a bucket without the images")
        .await;
    sandbox.set("/storage/storageDriver/rootdirectory", format!("/{root}"));
    sandbox.restart().await;
    sandbox.client().get_manifest("app", "v1").await.expect(200);
    assert!(sandbox.terminate().await.success());

    let (from, database) = renamed(&sandbox, &store["cacheDriver"]);
    {
        let dynamodb = services.dynamodb.lock().await;
        dynamodb.restore(&dynamodb.back_up(&from).renamed(&from, "moved-"));
    }
    sandbox.set("/storage/cacheDriver", database);
    let preview = sandbox.run_with("pair", &["--dry-run"]);
    assert!(preview.code == Some(0) && preview.stdout.contains("would pair"), "{preview:?}");
    assert_stays_out(&mut sandbox, "storage.cacheDriver.cacheTablename").await;
    let paired = sandbox.run("pair");
    assert_eq!(paired.code, Some(0), "{paired:?}");
    sandbox.restart().await;
    assert_eq!(
        sandbox.client().get_manifest("app", "v1").await.expect(200).body,
        image.manifest.bytes
    );
    assert!(sandbox.terminate().await.success());
    sandbox.set("/storage/cacheDriver", store["cacheDriver"].clone());
    assert_stays_out(&mut sandbox, "storage.cacheDriver.cacheTablename").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn a_second_process_does_not_take_a_bucket_from_one_that_runs() {
    let services = Services::shared().await;
    let driver = services.endpoints().storage_driver();
    let on_disk = || {
        Sandbox::builder()
            .set("/storage/storageDriver", driver.clone())
            .set("/storage/remoteCache", false)
    };
    let mut first = on_disk().start().await;
    first.client().push_image("app", "v1", &Image::small(1)).await;
    let mut second = on_disk().tolerate_errors("uses this bucket").prepare();
    second.spawn();
    assert!(!second.ended().await.success());
    assert!(
        second.logs().text().contains("uses this bucket, and has its metadata on its own disk"),
        "{}",
        second.logs()
    );

    assert!(first.terminate().await.success());
    first.set("/storage/storageDriver/rootdirectory", "/elsewhere");
    assert_stays_out(&mut first, "storage.storageDriver.rootdirectory").await;
    // The next process may have another disk, as a container does.
    second.restart().await;
    second.client().get_manifest("app", "v1").await.expect(200);
    assert!(second.terminate().await.success());
}
