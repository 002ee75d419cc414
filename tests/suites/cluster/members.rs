//! zot's scale-out configurations: all-in-one processes that name each other's HTTP addresses serve
//! as one registry.

use std::fs;

use serde_json::Value;
use tempfile::TempDir;
use zot_services::{Haproxy, port};
use zot_tests::{
    Client, Image, Sandbox,
    cluster::{prepare_members, start_members},
    wait,
};

use crate::start::shared_endpoints;

/// The number of repositories. With so many, each member almost certainly owns some. With a dozen,
/// one member had none in one of fifty starts.
const REPOSITORIES: usize = 48;

#[tokio::test]
async fn all_in_one_processes_that_name_each_other_are_one_registry() {
    let mut members = prepare_members::<3>();
    start_members(&mut members).await;
    let mut expected: Vec<String> =
        (0..REPOSITORIES).map(|number| format!("team-{number}/app")).collect();
    expected.sort();
    for (repository, member) in expected.iter().zip(members.iter().cycle()) {
        member.client().patient().push_image(repository, "v1", &Image::small(1)).await;
    }
    for member in &members {
        let client = member.client().patient();
        assert_eq!(client.catalog().await, expected);
        for repository in &expected {
            client.get(&format!("/v2/{repository}/manifests/v1")).await.expect(200);
        }
    }
    // The layouts are written after the push is acknowledged.
    let keeps_some =
        |member: &Sandbox| expected.iter().any(|name| member.root().join(name).exists());
    wait::until("every member keeps some of them", async || members.iter().all(keeps_some)).await;
    for member in &mut members {
        assert!(member.terminate().await.success());
    }
}

#[tokio::test]
async fn images_of_a_member_whose_disk_was_emptied_are_unavailable_and_not_absent() {
    let mut members = prepare_members::<3>();
    start_members(&mut members).await;
    let client = members[0].client();
    let repositories: Vec<String> =
        (0..REPOSITORIES).map(|number| format!("team-{number}/app")).collect();
    for repository in &repositories {
        client.patient().push_image(repository, "v1", &Image::small(1)).await;
    }
    let root = members[2].root().to_owned();
    let kept = || repositories.iter().find(|name| root.join(name).exists());
    wait::until("the last member keeps one of them", async || kept().is_some()).await;
    let manifest = format!("/v2/{}/manifests/v1", kept().unwrap());
    assert!(members[2].terminate().await.success());
    client.get(&manifest).await.expect(503);
    fs::remove_dir_all(&root).unwrap();
    members[2].spawn();
    // The cluster does not take it as a member again, but its port answers.
    let is_reached = |line: Value| {
        line["message"]
            .as_str()
            .is_some_and(|message| message.ends_with(" receives requests again"))
    };
    wait::until("the first member reaches the last one", async || {
        members[0].logs().lines().any(is_reached)
    })
    .await;
    client.get(&manifest).await.expect(503);
}

#[tokio::test]
async fn a_member_without_a_majority_says_so_in_its_log() {
    let mut members = prepare_members::<3>();
    start_members(&mut members).await;
    for lost in &mut members[1..] {
        lost.kill9();
    }
    let has_told = |line: Value| {
        line["message"]
            .as_str()
            .is_some_and(|message| message.starts_with("no quorum of the cluster's nodes"))
    };
    wait::until("the last member tells it", async || members[0].logs().lines().any(has_told)).await;
}

/// Returns a published configuration for members with shared storage.
fn shipped(name: &str) -> String {
    let folder = zot_tests::repository().join("examples/scale-out-cluster-cloud");
    fs::read_to_string(folder.join(name)).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, Redis and HAProxy"]
async fn the_files_that_are_shipped_make_one_registry_behind_their_load_balancer() {
    let endpoints = shared_endpoints().await;
    let names = [
        "config-cluster-member0.json",
        "config-cluster-member1.json",
        "config-cluster-member2.json",
    ];
    let mut configs = names.map(|name| serde_json::from_str::<Value>(&shipped(name)).unwrap());
    let shipped_at = configs
        .clone()
        .map(|config| format!("127.0.0.1:{}", config["http"]["port"].as_str().unwrap()));
    endpoints.lend(&mut configs);
    // In zot's own files, all members have the same directory.
    let root = TempDir::new().unwrap();
    let mut members = configs
        .map(|config| Sandbox::builder().with(config).root(root.path()).in_services().prepare());
    let addresses = members.each_ref().map(|member| member.address().to_string());
    start_members(&mut members).await;
    let front = port::free();
    let places = shipped_at.iter().zip(&addresses);
    let balancer = places.fold(shipped("haproxy.cfg"), |text, (shipped, here)| {
        assert!(text.contains(&format!(" {shipped}\n")), "{shipped}: {text}");
        text.replace(shipped, here)
    });
    let _balancer = Haproxy::configured(
        &balancer.replace("127.0.0.1:8080", &format!("127.0.0.1:{front}")),
        front,
    )
    .await;

    let client = Client::new(&format!("http://127.0.0.1:{front}")).patient();
    wait::until("the load balancer has found the members", async || {
        client.get("/v2/").await.status == 200
    })
    .await;
    let image = Image::small(1);
    let repositories = crate::start::repositories();
    for repository in &repositories {
        client.push_image(repository, "v1", &image).await;
        assert!(
            client.get_manifest(repository, "v1").await.expect(200).body == image.manifest.bytes
        );
    }
    let mut expected = repositories.clone();
    expected.sort();
    for member in &members {
        let client = member.client().patient();
        assert_eq!(client.catalog().await, expected);
        client.get_manifest(&repositories[0], "v1").await.expect(200);
    }
    let is_asked = |member: &Sandbox| {
        member.logs().lines().any(|line| line["path"] == "/v2/balanced/tags/list")
    };
    wait::until("every member is asked by the load balancer", async || {
        client.get("/v2/balanced/tags/list").await.expect(404);
        members.iter().all(is_asked)
    })
    .await;
    for member in &mut members {
        assert!(member.terminate().await.success());
        let own = root.path().join("_members").join(member.address().port().to_string());
        assert!(own.join("_cluster").is_dir(), "{}", own.display());
    }
    let besides = fs::read_dir(root.path())
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .filter(|name| name != "_members");
    assert_eq!(besides.count(), 0, "members of one host share nothing on its disk");
}
