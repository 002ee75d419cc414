//! SIGTERM under load and during a database outage, and both signals while the registry adopts a directory.

use std::{fs, path::Path};

use serde_json::{Value as Json, json};
use zot_services::{Postgres, S3};
use zot_tests::{
    Image, Sandbox,
    cluster::{BUCKET, Endpoints},
    content::bytes,
    digest_of,
    sandbox::OUTAGE,
};

use crate::{
    layouts,
    load::{AfterFailure, Load},
    model::{Fact, Model, check, push_to_every_repository},
    rounds::Rounds,
};

/// The number of repositories in an adopted directory, and of images in each.
const REPOSITORIES: u64 = 60;
const IMAGES: u64 = 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sigterm_under_load_drains_and_loses_nothing() {
    let rounds = Rounds::of("SIGTERM under load", 6);
    let mut sandbox = Sandbox::builder().set("/log/level", "warn").start().await;
    let mut load = Load::new(&rounds.random);
    for _ in 0..rounds.count {
        let running = load.start(&sandbox.url());
        // The signal may come at any time, so there is no condition to wait for.
        tokio::time::sleep(rounds.random.milliseconds(50..500)).await;
        let status = sandbox.terminate().await;
        load = running.stopped().await;
        assert_eq!(status.code(), Some(0));
        sandbox.restart().await;
        let client = sandbox.client();
        load.resume_uploads(&client, AfterFailure::Kept).await;
        check(&load.model, &client).await;
        push_to_every_repository(&load.model, &client, rounds.random.next()).await;
        layouts::catch_up(&load.model, sandbox.root()).await;
    }
    println!("{} terminations, {} acknowledged", rounds.count, load.model.acknowledged());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3 and PostgreSQL"]
async fn sigterm_during_a_database_outage_is_reported_as_a_failed_shutdown() {
    const FAILURE: &str = "could not shut down cleanly";
    let (s3, mut database) = tokio::join!(S3::start(), Postgres::start());
    s3.create_bucket(BUCKET);
    let (dynamodb, redis) = (String::new(), String::new());
    let postgresql = Some(database.url("postgres"));
    let endpoints = Endpoints { s3: s3.endpoint(), dynamodb, redis, postgresql };
    let mut sandbox = Sandbox::builder().shared(&endpoints).tolerate_errors(FAILURE).start().await;
    OUTAGE.iter().for_each(|error| sandbox.tolerate_errors(error));
    let image = Image::small(1);
    sandbox.client().push_image("app", "v1", &image).await;

    database.kill();
    assert_eq!(sandbox.terminate().await.code(), Some(1));
    assert_eq!(sandbox.logs().with_message(FAILURE).len(), 1);

    database.restart().await;
    sandbox.restart().await;
    let found = sandbox.client().patient().get_manifest("app", "v1").await.expect(200);
    assert_eq!(found.body, image.manifest.bytes);
}

/// Writes a repository as an OCI image layout, like another tool, and records it in the model.
fn write_layout(root: &Path, repository: &str, model: &Model, seed: u64) {
    let directory = root.join(repository);
    fs::create_dir_all(directory.join("blobs/sha256")).unwrap();
    fs::write(directory.join("oci-layout"), br#"{"imageLayoutVersion":"1.0.0"}"#).unwrap();
    let mut manifests = Vec::new();
    for number in 0..IMAGES {
        let image = Image::with_layers(
            seed + number,
            vec![bytes(seed + number, 2_000), bytes(number, 30_000)],
        );
        for blob in image.blobs().chain([image.manifest.bytes.as_slice()]) {
            fs::write(directory.join("blobs").join(digest_of(blob).replace(':', "/")), blob)
                .unwrap();
        }
        let (tag, digest) = (format!("v{number}"), image.digest());
        let mut descriptor: Json = image.manifest.descriptor();
        descriptor["annotations"] = json!({"org.opencontainers.image.ref.name": tag});
        manifests.push(descriptor);
        let facts = [Fact::manifest(repository, &digest), Fact::tag(repository, &tag)];
        model.begin(facts.map(|fact| (fact, Some(digest.clone())))).acknowledged();
    }
    let index = json!({"schemaVersion": 2, "manifests": manifests});
    fs::write(directory.join("index.json"), index.to_string()).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_directory_is_adopted_whole_however_often_the_adoption_is_ended() {
    let rounds = Rounds::of("SIGKILL and SIGTERM while adopting", 10);
    let mut sandbox = Sandbox::builder().set("/log/level", "warn").prepare();
    let model = Model::default();
    for repository in 0..REPOSITORIES {
        write_layout(
            sandbox.root(),
            &format!("group-{}/repository-{repository}", repository % 5),
            &model,
            1000 * (1 + repository),
        );
    }
    for round in 0..rounds.count {
        sandbox.spawn();
        tokio::time::sleep(rounds.random.milliseconds(5..600)).await;
        if round % 2 == 0 {
            sandbox.kill9();
        } else {
            // Before the process handles signals, this one ends it directly.
            let code = sandbox.terminate().await.code();
            assert!([Some(0), None].contains(&code), "{code:?}");
        }
    }
    sandbox.restart().await;
    let checked = check(&model, &sandbox.client()).await;
    assert_eq!(layouts::leftovers(sandbox.root()), [""; 0]);
    assert_eq!(sandbox.terminate().await.code(), Some(0));
    layouts::check(&model, sandbox.root());
    println!("{} ends, {checked:?}", rounds.count);
}
