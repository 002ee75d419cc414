//! Images in S3 and their metadata in PostgreSQL.

use std::fs;

use serde_json::json;
use zot_services::{
    PgBouncer, Postgres, Redis,
    postgres::{CAREFUL_USER, PASSWORD},
};
use zot_tests::{
    Cluster, Image, Sandbox,
    cluster::{Endpoints, Services},
    content, digest_of, in_each_shape,
    sandbox::OUTAGE,
    shapes::{Settings, Shape},
    wait,
};

async fn images_are_kept(shape: Shape) {
    let server = Postgres::start().await;
    // A large registry has a pooler in front of its database.
    let bouncer = PgBouncer::start(&server).await;
    let endpoints = Endpoints {
        postgresql: Some(bouncer.url("postgres")),
        ..Services::shared().await.endpoints()
    };
    let store = endpoints.store();
    let stored = ["storageDriver", "cacheDriver", "remoteCache"]
        .into_iter()
        .fold(Settings::default().shared(), |settings, key| {
            settings.set(&format!("/storage/{key}"), store[key].clone())
        });
    let registry = shape.start(stored).await;
    let client = registry.client();

    let (image, other) = (Image::small(1), Image::small(2));
    for repository in ["apps/web", "apps/api"] {
        client.push_image(repository, "v1", &image).await;
        client.push_image(repository, "v2", &other).await;
    }
    client.push_image("apps/web", "v1", &other).await;
    client.delete("/v2/apps/api/manifests/v2").await.expect(202);
    let layer = content::bytes(3, 300_000);
    let digest = client.push_blob("apps/web", &layer).await;
    let mount = format!("/v2/apps/api/blobs/uploads/?mount={digest}&from=apps/web");
    client.post(&mount).await.expect(201);

    for client in registry.gateways() {
        let tags = async |repository: &str| {
            client.get(&format!("/v2/{repository}/tags/list")).await.expect(200).list("tags")
        };
        assert_eq!(
            (tags("apps/web").await, tags("apps/api").await),
            (vec!["v1".to_owned(), "v2".to_owned()], vec!["v1".to_owned()])
        );
        let moved = client.get_manifest("apps/web", "v1").await.expect(200);
        assert!(moved.body == other.manifest.bytes);
        assert!(client.get_blob("apps/api", &digest_of(&layer)).await.expect(200).body == layer);
    }
    let schema = store["cacheDriver"]["schema"].as_str().unwrap();
    assert_ne!(server.query(&format!("SELECT count(*) FROM {schema}.metadata")), "0");
}

in_each_shape!(
    #[ignore = "needs S3, PostgreSQL, pgbouncer and Redis"]
    images_are_kept_in_a_bucket_and_a_database,
    images_are_kept
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn a_fresh_server_with_a_dump_replaces_a_promoted_one() {
    let services = Services::shared().await;
    let (first, fresh) = tokio::join!(Postgres::start(), Postgres::start());
    let mut server = first.standby().await;
    drop(first);
    server.promote();
    let endpoints = Endpoints { postgresql: Some(server.url("postgres")), ..services.endpoints() };
    let mut registry = Sandbox::builder().shared(&endpoints).start().await;
    OUTAGE.iter().for_each(|error| registry.tolerate_errors(error));
    let (client, image) = (registry.client().patient(), Image::small(1));
    client.push_image("app", "v1", &image).await;

    for section in ["pre-data", "data", "post-data"] {
        server.copy_section(section, &fresh);
    }
    server.replace_by(fresh).await;
    assert!(client.get_manifest("app", "v1").await.expect(200).body == image.manifest.bytes);
    client.push_image("app", "v2", &Image::small(2)).await;
    wait::until_logged("upgraded or replaced by another instance", || registry.logs()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn a_changed_password_is_reported_until_the_file_has_it() {
    let services = Services::shared().await;
    let server = Postgres::start().await;
    server.query(&format!("GRANT CREATE ON DATABASE postgres TO {CAREFUL_USER}"));
    let (socket, port) = (server.directory().display(), server.port());
    let url = format!("postgresql://{CAREFUL_USER}@/postgres?host={socket}&port={port}");
    let endpoints = Endpoints { postgresql: Some(url), ..services.endpoints() };
    let builder = Cluster::builder().sized(1, 2).shared(&endpoints);
    let file = builder.directory().join("password");
    fs::write(&file, PASSWORD).unwrap();
    let mut cluster = builder.set("/storage/cacheDriver/password_file", json!(file)).start().await;
    let refusal = "password authentication failed";
    cluster.tolerate_errors(refusal);
    cluster.all_nodes_up().await;
    let client = cluster.gateways()[0].client().patient();
    client.push_image("app", "v1", &Image::small(1)).await;

    server.query(&format!("ALTER ROLE {CAREFUL_USER} PASSWORD 'new'"));
    let verified = cluster.nodes()[0].verify();
    assert!(verified.code == Some(1) && verified.stderr.contains(refusal), "{verified:?}");
    let sessions = format!("FROM pg_stat_activity WHERE usename = '{CAREFUL_USER}'");
    server.query(&format!("SELECT pg_terminate_backend(pid) {sessions}"));
    wait::until("the status shows the failure of both nodes", async || {
        let status = cluster.shows("status").await;
        status.split_once("UNAVAILABLE STORE").is_some_and(|(_, after)| {
            let is_shown = |name: &str| {
                after.lines().any(|line| line.starts_with(name) && line.contains(refusal))
            };
            cluster.nodes().iter().all(|node| is_shown(node.name()))
        })
    })
    .await;

    fs::write(&file, "new\n").unwrap();
    client.push_image("app", "v2", &Image::small(2)).await;
    wait::until("the status shows no failure", async || {
        let status = cluster.shows("status").await;
        status.contains("NODE") && !status.contains("UNAVAILABLE STORE")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn a_refused_password_of_redis_fails_verify_too() {
    let services = Services::shared().await;
    let redis = Redis::start_with_password().await;
    for login in [":wrong@", ""] {
        let url = format!("redis://{login}127.0.0.1:{}", redis.port());
        for section in ["/storage/cacheDriver", "/http/auth/sessionDriver"] {
            let registry = Sandbox::builder()
                .shared(&services.endpoints())
                .set(section, json!({"name": "redis", "url": url, "pasword": "right"}));
            let verified = registry.prepare().run("verify");
            assert!(
                verified.code == Some(1) && verified.stderr.contains("log in to Redis"),
                "{verified:?}"
            );
            let output = format!("{}{}", verified.stdout, verified.stderr);
            assert!(output.contains("did you mean `password`?"), "{output}");
        }
    }
}
