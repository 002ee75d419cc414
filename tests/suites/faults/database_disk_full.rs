//! The disk of PostgreSQL is full.

use std::{fs, os::unix::fs::PermissionsExt as _};

use serde_json::Value;
use zot_services::Postgres;
use zot_tests::{
    Image, Manifest, Sandbox,
    cluster::{Endpoints, Services},
    content,
    sandbox::{Builder, OUTAGE},
    wait,
};

use crate::disk::{Disk, PLAIN};

/// A new database takes 40.
const DISK_MEBIBYTES: u64 = 96;
/// More than fit into the pages that the tables have already.
const PUSHES_MAX: u64 = 500;

/// A manifest of the image that needs a page of the database.
fn annotated(image: &Image, number: u64) -> Manifest {
    let mut manifest: Value = serde_json::from_slice(&image.manifest.bytes).unwrap();
    manifest["annotations"]["filling"] = hex::encode(content::bytes(number, 4000)).into();
    Manifest::new(&manifest)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL, Redis and root"]
async fn pushes_are_refused_until_there_is_room_and_nothing_is_lost() {
    let disk = Disk::new(DISK_MEBIBYTES, PLAIN);
    // The server runs as another user.
    for directory in disk.path().ancestors().take(2) {
        fs::set_permissions(directory, fs::Permissions::from_mode(0o755)).unwrap();
    }
    let mut server = Postgres::start_in(disk.path()).await;
    let postgresql = Some(server.url("postgres"));
    let services = Endpoints { postgresql, ..Services::shared().await.endpoints() };
    let builder = Sandbox::builder().shared(&services);
    let registry = OUTAGE.into_iter().fold(builder, Builder::tolerate_errors).start().await;
    let (client, image) = (registry.client(), Image::small(1));
    client.push_image("app", "before", &image).await;

    disk.fill(0);
    let push = async |number: u64| {
        client.put_manifest("app", &format!("v{number}"), &annotated(&image, number)).await
    };
    let mut acknowledged = 0;
    let refused = loop {
        let reply = push(acknowledged).await;
        if reply.status != 201 || acknowledged == PUSHES_MAX {
            break reply;
        }
        acknowledged += 1;
    };
    assert!(refused.expect(503).headers.contains_key("retry-after"));
    client.get_manifest("app", "before").await.expect(200);

    disk.free();
    wait::until("pushes work again", async || push(acknowledged).await.status == 201).await;
    server.restart().await;
    let client = client.patient();
    for number in 0..=acknowledged {
        let pulled = client.get_manifest("app", &format!("v{number}")).await.expect(200);
        assert!(pulled.body == annotated(&image, number).bytes);
    }
}
