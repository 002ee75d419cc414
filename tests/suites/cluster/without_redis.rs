//! A cluster with a bucket, PostgreSQL and no third service.

use std::fs;

use zot_services::Postgres;
use zot_tests::{
    Client, Cluster,
    cluster::{Endpoints, Services},
    content, digest_of,
};

use crate::start::until_ready;

/// A line of a password file. Alice's password is `pw-alice`, with the lowest bcrypt cost.
const ALICE: &str = "alice:$2y$04$4QX9o67odHjqIMEQDgiXM.9tgvuk5ZVS/m.qkaBHMQlF3jdl.4e5.\n";
const USER: &str = "alice";
const PASSWORD: &str = "pw-alice";
const PAGES: (&str, &str) = ("x-zot-api-client", "zot-ui");

/// Logs in like the registry's pages, and returns the cookie of the session.
async fn log_in(gateway: &Client) -> String {
    let reply =
        gateway.get("/v2/").basic(USER, PASSWORD).header(PAGES.0, PAGES.1).await.expect(200);
    let cookies = reply.all("set-cookie");
    let cookie = cookies.first().expect("a session").split(';').next().expect("a cookie");
    cookie.to_owned()
}

async fn with_session(gateway: &Client, cookie: &str) -> u16 {
    let listed = gateway.get("/v2/_catalog").header("cookie", cookie).header(PAGES.0, PAGES.1);
    listed.await.status.as_u16()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn uploads_and_sessions_outlive_all_processes() {
    let server = Postgres::start().await;
    let endpoints = Endpoints {
        postgresql: Some(server.url("postgres")),
        ..Services::shared().await.endpoints()
    };
    let builder = Cluster::builder().shared(&endpoints);
    let users = builder.directory().join("htpasswd");
    fs::write(&users, ALICE).expect("a file");
    let mut cluster =
        builder.set("/http/auth/htpasswd/path", users.to_str().expect("a path")).start().await;

    let [one, other] = [0, 1].map(|gateway| cluster.gateways()[gateway].client());
    let cookie = log_in(&one).await;
    assert_eq!(with_session(&other, &cookie).await, 200, "another gateway knows it at once");
    let bytes = content::bytes(1, 3_000_000);
    let (first, rest) = bytes.split_at(1_000_001);
    let begun = one.post("/v2/team/app/blobs/uploads/").basic(USER, PASSWORD).await;
    let upload = one.append(&begun.expect(202).location(), 0, first).basic(USER, PASSWORD).await;
    let upload = upload.expect(202).location();

    cluster.kill9();
    cluster.start().await;
    for node in 0..cluster.nodes().len() {
        until_ready(&cluster, node).await;
    }
    cluster.all_nodes_up().await;
    let [one, other] = [0, 1].map(|gateway| cluster.gateways()[gateway].client());
    let status = other.get(&upload).basic(USER, PASSWORD).await.expect(204);
    assert_eq!(status.header("range"), format!("0-{}", first.len() - 1));
    let digest = digest_of(&bytes);
    other.finish_upload(&upload, &digest, rest).basic(USER, PASSWORD).await.expect(201);
    let pulled = one.get_blob("team/app", &digest).basic(USER, PASSWORD).await.expect(200);
    assert!(pulled.body == bytes);

    assert_eq!(with_session(&one, &cookie).await, 200, "the session goes on");
    let ended = other.post("/zot/auth/logout").header("cookie", &cookie).header(PAGES.0, PAGES.1);
    ended.await.expect(200);
    assert_eq!(with_session(&one, &cookie).await, 401, "it has ended at every gateway");
}
