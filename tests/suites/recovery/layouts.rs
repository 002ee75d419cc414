//! Image layouts are the second copy of the metadata, so they must not stay behind it.

use std::fs;

use zot_services::{Postgres, S3, process::Signal};
use zot_tests::{
    Cluster, Image, Sandbox,
    cluster::{BUCKET, Endpoints, Services},
    digest_of,
    sandbox::OUTAGE,
    wait,
};

use super::{assert_pulls, image, prefix, run_postgres};
use crate::doctor;

const WARNING: &str = "an image layout is missing or incomplete";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn the_start_writes_a_deleted_prefix_again() {
    let services = Services::shared().await;
    let mut sandbox = Sandbox::builder().shared(&services.endpoints()).start().await;
    sandbox.client().push_image("rel/app", "v1", &image(1)).await;
    sandbox.client().push_image("other", "v1", &image(2)).await;
    assert!(sandbox.terminate().await.success());
    assert!(!sandbox.logs().text().contains(WARNING));
    let deleted = format!("{}/rel", prefix(&sandbox));
    services.s3.lock().await.delete_prefix(BUCKET, &deleted);
    sandbox.restart().await;
    wait::until("the layout is back", async || {
        services.s3.lock().await.has(BUCKET, &format!("{deleted}/app/index.json"))
    })
    .await;
    assert!(sandbox.terminate().await.success());
    wait::until_logged(WARNING, || sandbox.logs()).await;

    let tables =
        sandbox.setting("/storage/cacheDriver/versionTablename").trim_end_matches("version");
    let dynamodb = services.dynamodb.lock().await;
    dynamodb.delete_tables(dynamodb.tables(tables).iter().map(String::as_str));
    drop(dynamodb);
    sandbox.restart().await;
    assert_pulls(&sandbox.client(), "rel/app", "v1", &image(1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn a_scrub_writes_deleted_objects_of_a_layout_again() {
    let services = Services::shared().await;
    let sandbox = Sandbox::builder()
        .set("/storage/storageDriver", services.endpoints().storage_driver())
        .set("/storage/remoteCache", false)
        .start()
        .await;
    let image = image(1);
    sandbox.client().push_image("app", "v1", &image).await;
    let layout = format!("{}/app", prefix(&sandbox));
    let path = |digest: String| digest.replace(':', "/");
    let objects = [
        "index.json".to_owned(),
        "oci-layout".to_owned(),
        format!("blobs/{}", path(image.digest())),
        format!("_pointers/{}.100000", path(digest_of(&image.layers[0]))),
    ];
    let is_complete = async || {
        let s3 = services.s3.lock().await;
        objects.iter().all(|name| s3.has(BUCKET, &format!("{layout}/{name}")))
    };
    wait::until("the layout is written", is_complete).await;
    // The whole layout goes first: after a partial repair, the projector is still about to write
    // the index, and would put it into the deleted layout.
    for deleted in [layout.clone(), format!("{layout}/_pointers"), format!("{layout}/blobs")] {
        services.s3.lock().await.delete_prefix(BUCKET, &deleted);
        assert!(!is_complete().await);
        wait::until("the layout is complete again", async || {
            assert_eq!(sandbox.run("scrub").code, Some(0));
            is_complete().await
        })
        .await;
    }
}

#[tokio::test]
async fn the_start_writes_a_deleted_directory_again() {
    let mut sandbox = Sandbox::start().await;
    sandbox.client().push_image("app", "v1", &image(1)).await;
    assert!(sandbox.terminate().await.success());
    let layout = sandbox.root().join("app");
    fs::remove_dir_all(&layout).unwrap();
    sandbox.restart().await;
    wait::until("the layout is back", async || layout.join("index.json").exists()).await;
    assert!(layout.join("blobs").join(digest_of(&image(1).layers[0]).replace(':', "/")).exists());
}

#[tokio::test]
async fn a_deleted_marker_file_is_written_again_so_that_a_rebuild_finds_the_repository() {
    let mut sandbox = Sandbox::start().await;
    sandbox.client().push_image("app", "v1", &image(1)).await;
    assert!(sandbox.terminate().await.success());
    let marker = sandbox.root().join("app/oci-layout");
    fs::remove_file(&marker).unwrap();
    sandbox.restart().await;
    wait::until_logged(WARNING, || sandbox.logs()).await;
    fs::remove_file(&marker).unwrap();
    assert_eq!(sandbox.run("scrub").code, Some(0));
    assert!(marker.exists());

    assert!(sandbox.terminate().await.success());
    assert_eq!(sandbox.run("rebuild").code, Some(0));
    sandbox.restart().await;
    assert_pulls(&sandbox.client(), "app", "v1", &image(1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn a_scrub_with_a_database_writes_a_deleted_marker_object_again() {
    let services = Services::shared().await;
    let sandbox = Sandbox::builder().shared(&services.endpoints()).start().await;
    sandbox.client().push_image("app", "v1", &image(1)).await;
    let key = |name: &str| format!("{}/app/{name}", prefix(&sandbox));
    let has = async |name: &str| services.s3.lock().await.has(BUCKET, &key(name));
    wait::until("the layout is written", async || has("index.json").await).await;
    services.s3.lock().await.delete(BUCKET, &key("oci-layout"));
    assert!(!has("oci-layout").await);
    assert_eq!(sandbox.run("scrub").code, Some(0));
    assert!(has("oci-layout").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3 and PostgreSQL"]
async fn a_dump_that_is_restored_under_running_nodes_loses_no_acknowledged_push() {
    let (mut s3, database) = tokio::join!(S3::start(), Postgres::start());
    s3.create_bucket(BUCKET);
    let url = database.url("postgres");
    let (dynamodb, redis, postgresql) = (String::new(), String::new(), Some(url.clone()));
    let endpoints = Endpoints { s3: s3.endpoint(), dynamodb, redis, postgresql };
    let mut cluster = Cluster::builder().sized(1, 2).shared(&endpoints).start().await;
    OUTAGE.iter().for_each(|error| cluster.tolerate_errors(error));
    let client = cluster.gateways()[0].client().patient();
    client.push_image("app", "latest", &Image::small(0)).await;
    let dump = cluster.directory().join("dump");
    let dump = dump.to_str().unwrap();
    run_postgres("pg_dump", &["--format=custom", "--file", dump, &url]);

    // While the bucket is paused, no layout gets these pushes. Small images are in the rows only.
    s3.process().signal(Signal::STOP);
    let pushes = [("app", "v1", 1), ("app", "latest", 2), ("new", "v1", 3)];
    for (repository, tag, seed) in pushes {
        client.push_image(repository, tag, &Image::small(seed)).await;
    }
    run_postgres("pg_restore", &["--clean", "--dbname", &url, dump]);
    s3.process().signal(Signal::CONT);

    for (repository, tag, seed) in pushes {
        let image = Image::small(seed);
        wait::until("the push is back", async || {
            let found = client.get_manifest(repository, tag).await;
            found.status == 200 && found.body == image.manifest.bytes
        })
        .await;
        assert_pulls(&client, repository, tag, &image).await;
    }
    let warning = "the database lost acknowledged pushes";
    wait::until("the log reports it", async || cluster.logs().contains(warning)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3 and PostgreSQL"]
async fn tables_that_are_dropped_under_a_running_registry_lose_no_acknowledged_push() {
    let (mut s3, database) = tokio::join!(S3::start(), Postgres::start());
    s3.create_bucket(BUCKET);
    let endpoints = Endpoints {
        s3: s3.endpoint(),
        dynamodb: String::new(),
        redis: String::new(),
        postgresql: Some(database.url("postgres")),
    };
    let builder = Sandbox::builder().shared(&endpoints).tolerate_errors("PostgreSQL");
    let builder = doctor::settings().into_iter().fold(builder, |all, (path, it)| all.set(path, it));
    let mut sandbox = builder.start().await;
    OUTAGE.iter().for_each(|error| sandbox.tolerate_errors(error));
    let client = sandbox.client();
    client.push_image("app", "v1", &image(1)).await;

    // While the bucket is paused, no layout gets these pushes. Small images are in the rows only.
    s3.process().signal(Signal::STOP);
    for (repository, seed) in [("app", 2), ("new", 3)] {
        client.push_image(repository, "v2", &Image::small(seed)).await;
    }
    let schema = sandbox.setting("/storage/cacheDriver/schema");
    database.query(&format!("DROP SCHEMA {schema} CASCADE"));
    s3.process().signal(Signal::CONT);
    wait::until("both layouts are written", async || {
        sandbox.logs().text().matches("wrote the last pushes from memory").count() == 2
    })
    .await;
    doctor::assert_finds(&sandbox.url(), "problem store", "zot rebuild").await;

    sandbox.kill9();
    assert_eq!(sandbox.run("rebuild").code, Some(0));
    sandbox.restart().await;
    let client = sandbox.client();
    assert_pulls(&client, "app", "v1", &image(1)).await;
    for (repository, seed) in [("app", 2), ("new", 3)] {
        assert_pulls(&client, repository, "v2", &Image::small(seed)).await;
    }
}
