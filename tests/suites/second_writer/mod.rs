//! A second registry on the bucket or the database of a running one: a staging copy, a node with an
//! old address, or a command from a laptop. It stays out, and no image is lost.

mod in_cluster;
mod one_process;

use std::process::{Command, Stdio};

use serde_json::Value;
use zot_services::{Postgres, postgres, wait};
use zot_tests::{
    Client, Image,
    cluster::{Endpoints, Services},
    content, digest_of,
    sandbox::Output,
};

const OTHER_DATABASE: &str = "another registry writes to this bucket with a different database";

/// Starts a PostgreSQL server, and returns it with the servers of all tests.
async fn with_postgres() -> (Postgres, Endpoints) {
    let (server, services) = tokio::join!(Postgres::start(), Services::shared());
    let postgresql = Some(server.url("postgres"));
    (server, Endpoints { postgresql, ..services.endpoints() })
}

/// Restores a dump of a database on a new server, under the same name.
async fn copy_of(original: &Postgres) -> Postgres {
    let (copy, programs) = (Postgres::start().await, postgres::programs());
    let mut dump = Command::new(programs.join("pg_dump"))
        .arg(original.url("postgres"))
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let restored = Command::new(programs.join("psql"))
        .args([&copy.url("postgres"), "--no-psqlrc", "-v", "ON_ERROR_STOP=1"])
        .stdin(dump.stdout.take().unwrap())
        .output()
        .unwrap();
    assert!(dump.wait().unwrap().success() && restored.status.success(), "{restored:?}");
    copy
}

/// Returns the heartbeats in the database of a store, as text that changes with each.
fn heartbeats(server: &Postgres, storage: &Value) -> String {
    let schema = storage["cacheDriver"]["schema"].as_str().unwrap();
    server.query(&format!(
        "SELECT encode(value, 'escape') FROM {schema}.metadata WHERE position('writer/' IN key) > 0 ORDER BY key"
    ))
}

/// An image whose layer is an object of its own.
fn image(seed: u64) -> Image {
    Image::with_layers(seed, vec![content::bytes(seed, 100_000)])
}

async fn assert_pulls(client: &Client, repository: &str, tag: &str, image: &Image) {
    assert!(client.get_manifest(repository, tag).await.expect(200).body == image.manifest.bytes);
    for blob in image.blobs() {
        assert!(client.get_blob(repository, &digest_of(blob)).await.expect(200).body == blob);
    }
}

fn assert_fails_with(output: &Output, text: &str) {
    let printed = [output.stdout.as_str(), &output.stderr].concat();
    assert!(output.code == Some(1) && printed.contains(text), "{text}: {output:?}");
}

/// Checks that `verify` fails. It only warns if a store responds too late, and then runs again.
async fn assert_verify_fails_with(verify: impl Fn() -> Output, text: &str) {
    wait::until("`verify` reaches the stores", async || {
        let output = verify();
        let is_reached = output.code != Some(0) || !output.stdout.contains("not respond");
        if is_reached {
            assert_fails_with(&output, text);
        }
        is_reached
    })
    .await;
}
