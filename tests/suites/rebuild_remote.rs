//! Lost metadata of a store in S3: `zot rebuild` restores it from the bucket alone, and refuses
//! while a registry serves it.

use std::fs;

use serde_json::{Value, json};
use zot_services::Redis;
use zot_tests::{
    Client, Cluster, Image, Sandbox,
    cluster::Services,
    content, digest_of,
    sandbox::{self, Builder, Output},
};

use crate::{
    rebuild::{push_variety, rebuild},
    registry::contents,
};

/// A line of a password file. Alice's password is `pw-alice`, with the lowest bcrypt cost.
const ALICE: &str = "alice:$2y$04$4QX9o67odHjqIMEQDgiXM.9tgvuk5ZVS/m.qkaBHMQlF3jdl.4e5.\n";
/// The size of a layer that is sent to S3 in several parts, in bytes.
const LARGE_BYTES: usize = 20_000_000;

/// Adds the user alice, and gives anonymous clients all rights.
fn with_alice(builder: Builder) -> Builder {
    let file = builder.directory().join("htpasswd");
    fs::write(&file, ALICE).unwrap();
    let everything = json!(["read", "create", "update", "delete"]);
    let builder = builder
        .set("/http/auth/htpasswd/path", file.to_str().unwrap())
        .set("/http/auth/apikey", true);
    builder.set(
        "/http/accessControl/repositories/**",
        json!({"anonymousPolicy": everything, "defaultPolicy": everything}),
    )
}

async fn make_key(client: &Client) -> String {
    let made = client
        .post("/zot/auth/apikey")
        .basic("alice", "pw-alice")
        .body("{}")
        .await
        .expect(201)
        .json();
    made["apiKey"].as_str().unwrap().to_owned()
}

fn assert_refused(output: &Output, because: &str) {
    assert_eq!(output.code, Some(1), "{output:?}");
    assert!(output.stderr.contains(because), "{because}: {output:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn a_registry_whose_stores_are_remote_needs_no_directory_of_its_own() {
    let services = Services::shared().await;
    let mut sandbox = Sandbox::builder()
        .shared(&services.endpoints())
        .set("/storage/rootDirectory", Value::Null)
        .start()
        .await;
    let image = Image::with_layers(30, vec![content::bytes(30, 200_000)]);
    sandbox.client().push_image("app", "v1", &image).await;
    zot_tests::wait::until_logged("kept in a temporary directory", || sandbox.logs()).await;
    assert!(sandbox.terminate().await.success());

    sandbox.restart().await;
    let client = sandbox.client();
    client.get_manifest("app", "v1").await.expect(200);
    for blob in image.blobs() {
        assert!(client.get_blob("app", &digest_of(blob)).await.expect(200).body == blob);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn without_any_table_the_bucket_gives_back_the_same_registry() {
    let services = Services::shared().await;
    let mut sandbox = Sandbox::builder().shared(&services.endpoints()).start().await;
    let client = sandbox.client();
    let untagged = push_variety(&client).await;
    let large =
        Image::with_layers(20, vec![content::bytes(20, LARGE_BYTES), content::bytes(2, 200_000)]);
    for repository in ["large", "copied"] {
        client.push_image(repository, "latest", &large).await;
    }
    let untagged: Vec<(&str, &str)> =
        untagged.iter().map(|(name, digest)| (*name, digest.as_str())).collect();
    let before = contents(&client, &untagged).await;
    assert!(sandbox.terminate().await.success());

    let prefix = sandbox
        .setting("/storage/cacheDriver/versionTablename")
        .trim_end_matches("version")
        .to_owned();
    let dynamodb = services.dynamodb.lock().await;
    let tables = dynamodb.tables(&prefix);
    assert_eq!(tables.len(), 6, "{tables:?}");
    dynamodb.delete_tables(tables.iter().map(String::as_str));
    assert!(dynamodb.tables(&prefix).is_empty());
    let found = rebuild(&sandbox);
    assert_eq!((&found["repositories"], &found["damaged"]), (&json!(5), &json!(0)), "{found}");
    assert_eq!(dynamodb.tables(&prefix), tables);
    drop(dynamodb);

    sandbox.restart().await;
    assert_eq!(contents(&sandbox.client(), &untagged).await, before);
    // The registry continues to work.
    sandbox.client().push_image("apps/web", "v3", &Image::small(11)).await;
    sandbox.client().delete("/v2/apps/web/manifests/v1").await.expect(202);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn with_the_tables_what_no_layout_shows_yet_is_kept_and_so_are_users() {
    let services = Services::shared().await;
    let mut sandbox = with_alice(Sandbox::builder()).shared(&services.endpoints()).start().await;
    let client = sandbox.client();
    let key = make_key(&client).await;
    push_variety(&client).await;
    let before = contents(&client, &[]).await;
    let last = ["v1", "v2", "v3"];
    for (seed, tag) in (30..).zip(last) {
        client.push_image("last", tag, &Image::small(seed)).await;
    }
    client.delete("/v2/last/manifests/v2").await.expect(202);
    sandbox.kill9();
    rebuild(&sandbox);
    sandbox.restart().await;
    let client = sandbox.client();
    let mut after = contents(&client, &[]).await;
    let kept = after.remove("last").expect("what was pushed last");
    assert_eq!(kept.tags.keys().collect::<Vec<_>>(), ["v1", "v3"]);
    assert_eq!(after, before);
    client.get("/v2/").basic("alice", &key).await.expect(200);
    client.get("/v2/").basic("alice", "pw-mallory").await.expect(401);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn without_its_redis_the_bucket_gives_back_the_same_registry() {
    let services = Services::shared().await;
    let mut redis = Redis::start().await;
    let database = json!({"name": "redis", "url": redis.url()});
    let mut sandbox = Sandbox::builder()
        .shared(&services.endpoints())
        .set("/storage/cacheDriver", database)
        .start()
        .await;
    push_variety(&sandbox.client()).await;
    let before = contents(&sandbox.client(), &[]).await;
    assert!(sandbox.terminate().await.success());
    rebuild(&sandbox);
    sandbox.restart().await;
    assert_eq!(contents(&sandbox.client(), &[]).await, before);

    assert!(sandbox.terminate().await.success());
    redis.restart().await;
    assert_eq!(redis.keys(), Vec::<String>::new());
    sandbox.restart().await;
    assert_eq!(contents(&sandbox.client(), &[]).await, before);
    sandbox.client().push_image("apps/web", "v3", &Image::small(11)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn an_image_that_redis_has_lost_is_found_in_the_bucket() {
    let services = Services::shared().await;
    let redis = Redis::start().await;
    let database = json!({"name": "redis", "url": redis.url()});
    let mut sandbox = Sandbox::builder()
        .shared(&services.endpoints())
        .set("/storage/cacheDriver", database)
        .start()
        .await;
    let client = sandbox.client();
    for (seed, tag) in (1..).zip(["v1", "v2", "v3"]) {
        client.push_image("app", tag, &Image::small(seed)).await;
    }
    // A replica that takes over may have only these rows. The layout does not show all of them yet.
    redis.query(&["EVAL", "for _, key in ipairs(redis.call('KEYS', 'zot:*')) do redis.call('COPY', key, 'old:' .. key) end", "0"]);
    client.push_image("app", "v4", &Image::small(4)).await;
    assert!(sandbox.terminate().await.success());
    redis.query(&["EVAL", "for _, key in ipairs(redis.call('KEYS', 'old:*')) do redis.call('RENAME', key, string.sub(key, 5)) end", "0"]);
    rebuild(&sandbox);
    sandbox.restart().await;
    assert_eq!(sandbox.client().tags("app").await, ["v1", "v2", "v3", "v4"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn under_a_process_that_serves_nothing_is_rebuilt() {
    let services = Services::shared().await;
    let sandbox = Sandbox::builder().shared(&services.endpoints()).start().await;
    sandbox.client().push_image("a", "v1", &Image::small(1)).await;
    assert_refused(&sandbox.run("rebuild"), &format!("a registry runs at {}", sandbox.address()));
    assert_eq!(sandbox.client().tags("a").await, ["v1"]);

    let cluster = Cluster::builder().shared(&services.endpoints()).sized(1, 1).start().await;
    cluster.gateways()[0].client().push_image("a", "v1", &Image::small(1)).await;
    let file = cluster.gateways()[0].config_file();
    let refused = sandbox::run(&["rebuild", file.to_str().unwrap()]);
    assert_refused(&refused, &format!("a registry runs at {}", cluster.nodes()[0].address()));
    assert_eq!(cluster.gateways()[0].client().tags("a").await, ["v1"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn metadata_on_the_disk_beside_a_bucket_is_one_process_s_at_a_time() {
    let services = Services::shared().await;
    let driver = services.endpoints().storage_driver();
    let mut sandbox = Sandbox::builder()
        .set("/storage/storageDriver", driver.clone())
        .set("/storage/remoteCache", false)
        .start()
        .await;
    push_variety(&sandbox.client()).await;
    let before = contents(&sandbox.client(), &[]).await;
    // A rebuild with another address or a second process cannot open the file.
    let second = Sandbox::builder()
        .root(sandbox.root())
        .set("/storage/storageDriver", driver)
        .set("/storage/remoteCache", false);
    let mut second = second.tolerate_errors("in use by another process").prepare();
    assert_refused(&second.run("rebuild"), "is in use by another process");
    second.spawn();
    assert!(!second.ended().await.success());
    assert!(second.logs().text().contains("is in use by another process"));
    assert!(sandbox.terminate().await.success());
    fs::remove_file(sandbox.root().join("metadata.redb")).unwrap();
    rebuild(&sandbox);
    sandbox.restart().await;
    assert_eq!(contents(&sandbox.client(), &[]).await, before);
}
