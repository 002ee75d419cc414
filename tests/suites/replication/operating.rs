//! Sites that are lost, restored or misconfigured, and what operators see of them.

use std::fs;

use serde_json::json;
use zot_services::Postgres;
use zot_tests::{
    Image, PASSWORDS, Sandbox,
    cluster::{Endpoints, Services},
    shapes::Shape,
    wait,
};

use super::{SiteProcesses, TestSite, cut, digest, heal, pair, pull, serves};

async fn two() -> (TestSite, TestSite) {
    (
        TestSite::prepare("west", Shape::AllInOne).await,
        TestSite::prepare("east", Shape::AllInOne).await,
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_that_is_restored_from_an_old_backup_catches_up_and_undoes_nothing() {
    let (mut west, mut east) = two().await;
    pair(&mut west, &mut east, json!({"pullAtOnce": "never"})).await;
    let (at_west, [old, new]) = (west.client(), [1, 2].map(Image::small));
    for tag in ["deleted", "kept", "moved"] {
        at_west.push_image("app", tag, &old).await;
    }
    east.has("app", &["deleted", "kept", "moved"]).await;
    let backup = east.sandbox().directory().join("backup");
    fs::create_dir(&backup).unwrap();
    let done = east.sandbox().run_with("backup", &[backup.to_str().unwrap()]);
    assert_eq!(done.code, Some(0), "{}", done.stderr);
    at_west.push_image("app", "moved", &new).await;
    at_west.delete("/v2/app/manifests/deleted").await.expect(202);
    east.client().push_image("app", "east", &new).await;
    for site in [&west, &east] {
        site.has("app", &["east", "kept", "moved"]).await;
    }

    east.sandbox().kill9();
    fs::remove_dir_all(east.sandbox().root()).unwrap();
    fs::create_dir(east.sandbox().root()).unwrap();
    let done = east.sandbox().run_with("restore", &[backup.to_str().unwrap()]);
    assert_eq!(done.code, Some(0), "{}", done.stderr);
    east.sandbox().restart().await;
    east.has("app", &["east", "kept", "moved"]).await;
    east.client().delete("/v2/app/manifests/kept").await.expect(202);
    west.has("app", &["east", "moved"]).await;
    for site in [&west, &east] {
        pull(&site.client(), "app", "moved", &new).await;
    }
    assert!(!east.logs().contains("two sites changed"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retention_waits_for_the_other_site_and_removes_nothing_there() {
    let (mut west, mut east) = two().await;
    let policies = json!([{"repositories": ["**"], "keepTags": [{"patterns": ["^v"]}]}]);
    west.set("/storage/retention", json!({"policies": policies, "delay": "1s"}));
    let (of_west, of_east) = (west.entry(json!({})), east.entry(json!({"repositories": ["app"]})));
    tokio::join!(west.start(vec![of_east]), east.start(vec![of_west]));
    cut(&[&west, &east]);
    let (at_west, [release, build, replaced]) = (west.client(), [1, 2, 3].map(Image::small));
    // The second repository is not replicated, and shows when the first would have lost its images.
    for repository in ["app", "local"] {
        at_west.push_image(repository, "v1", &replaced).await;
        at_west.push_image(repository, "v1", &release).await;
        at_west.push_image(repository, "v2", &release).await;
        at_west.push_image(repository, "build", &build).await;
    }
    // Only now, because a push may take longer than this delay.
    west.set("/storage/gcDelay", "3s");
    west.set("/storage/gcInterval", "1s");
    west.sandbox().restart().await;
    let (at_west, layer) = (west.client(), zot_tests::digest_of(&build.layers[0]));
    wait::until("garbage is collected", async || {
        at_west.get_blob("local", &layer).await.status == 404
    })
    .await;
    // The queue is stored with the changes.
    west.sandbox().restart().await;
    heal(&[&west, &east]);
    east.has("app", &["build", "v1", "v2"]).await;
    west.has("app", &["v1", "v2"]).await;
    assert_eq!(digest(&west.client(), "app", "build").await, "");
    cut(&[&west, &east]);
    pull(&east.client(), "app", "build", &build).await;
    pull(&east.client(), "app", &replaced.digest(), &replaced).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_names_a_wrong_address_and_a_site_that_the_other_does_not_know() {
    let (mut west, mut east) = two().await;
    let mut north = west.entry(json!({}));
    north["name"] = json!("north");
    west.start(vec![east.entry(json!({}))]).await;
    east.start(vec![north]).await;
    for site in [&west, &east] {
        site.client().push_image("app", "v1", &Image::small(1)).await;
    }
    let unknown = "east reports: `extensions.replication.sites` has no site `west`";
    wait::until("the west says so", async || west.logs().contains(unknown)).await;
    let misled = "the `url` of north points to the site `west`";
    wait::until("the east says so", async || east.logs().contains(misled)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operators_see_what_waits_what_fails_and_each_conflict() {
    let (mut west, mut east) = two().await;
    let all = json!(["read", "create", "update", "delete"]);
    west.set("/http/auth", json!({"htpasswd": {"path": PASSWORDS}}));
    west.set(
        "/http/accessControl",
        json!({
            "adminPolicy": {"users": ["root"], "actions": all},
            "metrics": {"users": ["root"]},
            "repositories": {"**": {"anonymousPolicy": all}},
        }),
    );
    for extension in ["search", "ui", "metrics"] {
        west.set(&format!("/extensions/{extension}"), json!({}));
    }
    pair(&mut west, &mut east, json!({})).await;
    cut(&[&west, &east]);
    let (at_west, [lost, won]) = (west.client(), [1, 2].map(Image::small));
    at_west.push_image("app", "v1", &lost).await;
    east.client().push_image("app", "v1", &won).await;
    let shows = async |path: &str, texts: &[&str]| {
        let mut said = String::new();
        let came = wait::within(wait::PATIENCE, async || {
            said = at_west.get(path).basic("root", "secret").await.expect(200).text();
            texts.iter().all(|text| said.contains(text))
        });
        assert!(came.await, "{texts:?} in {said}");
    };
    shows("/operations", &["Replication with <strong>east</strong> is failing", "2 changes"]).await;
    shows(
        "/metrics",
        &["zot_replication_waiting{site=\"east\"} 2", "zot_replication_failing{site=\"east\"} 1"],
    )
    .await;
    let status = west.sandbox().run_with("replication status", &["--json"]);
    let lines: serde_json::Value = serde_json::from_str(&status.stdout).unwrap();
    assert_eq!(
        (status.code, &lines[0]["name"], &lines[0]["waiting"]),
        (Some(1), &json!("east"), &json!(2))
    );
    assert!(lines[0]["failure"].as_str().unwrap().contains(&east.host()), "{lines}");
    assert_eq!(
        (&lines[1]["kind"], &lines[1]["name"], &lines[1]["waiting"]),
        (&json!("repository"), &json!("app"), &json!(2))
    );
    heal(&[&west, &east]);
    let conflict =
        format!("app:v1: {} of site east replaced {} of site west", won.digest(), lost.digest());
    shows("/operations", &["1 conflict", &conflict, "No problems"]).await;
    shows("/metrics", &["zot_replication_changes_total{result=\"conflict\",site=\"east\"} 1"])
        .await;
    let history = west.sandbox().run_with("tags history", &["app:v1", "--json"]).stdout;
    assert!(
        history.contains(&lost.digest()) && history.contains("site east, in a conflict"),
        "{history}"
    );
    // A notice fails once more if the east still pauses its own requests to the west.
    let mut status = String::new();
    wait::until("the status has no failure", async || {
        let output = west.sandbox().run("replication status");
        status = output.stdout;
        output.code == Some(0)
    })
    .await;
    assert!(status.contains(&format!("Last conflict: {conflict}")), "{status}");
    // A restored tag is a change like any other.
    assert_eq!(west.sandbox().run_with("tags restore", &["app:v1"]).code, Some(0));
    serves(&east.client(), "app", "v1", &lost).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quota_holds_for_the_images_of_another_site() {
    let (mut west, mut east) = two().await;
    east.set("/storage/quotas", json!([{"repositories": ["small/**"], "size": "1MiB"}, {"repositories": ["probe"], "size": "1MiB"}]));
    pair(&mut west, &mut east, json!({"pullAtOnce": "never"})).await;
    let large = Image::with_layers(1, vec![zot_tests::content::bytes(1, 2 << 20)]);
    // A quota holds once its repositories are counted.
    let mut seed = 0;
    wait::until("the quota holds", async || {
        seed += 1;
        let (client, blob) = (east.client(), zot_tests::content::bytes(100 + seed, 2 << 20));
        let upload = client.start_upload("probe").await;
        client.finish_upload(&upload, &zot_tests::digest_of(&blob), &blob).await.status != 201
    })
    .await;
    west.client().push_image("small/app", "large", &large).await;
    west.client().push_image("small/app", "v1", &Image::small(2)).await;
    wait::until("the log says why", async || west.logs().contains("has no room for the content"))
        .await;
    east.has("small/app", &["v1"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, Redis and PostgreSQL"]
async fn an_empty_site_catches_up_without_starving_its_connection_pool() {
    let (database, services) = tokio::join!(Postgres::start(), Services::shared());
    let stores = Endpoints { postgresql: Some(database.url("postgres")), ..services.endpoints() };
    let builder = Sandbox::builder().shared(&stores).set("/storage/cacheDriver/pool_size", 2);
    let downloads = builder.directory().join("downloads");
    let east = builder.set("/extensions/replication/downloadDir", json!(downloads)).prepare();
    let mut east = TestSite::of("east", SiteProcesses::One(Box::new(east))).await;
    let mut west = TestSite::prepare("west", Shape::AllInOne).await;
    west.start(vec![east.entry(json!({"direction": "send"}))]).await;
    // More images than are fetched ahead. They share a layer, and each has two tags.
    let (base, mut tags) = (zot_tests::content::bytes(0, 100), Vec::new());
    for seed in 1..=24 {
        let image =
            Image::with_layers(seed, vec![base.clone(), zot_tests::content::bytes(seed, 100)]);
        let (first, second) = (format!("v{seed:02}"), format!("v{seed:02}.0"));
        west.client().push_image("app", &first, &image).await;
        west.client().put_manifest("app", &second, &image.manifest).await.expect(201);
        tags.extend([first, second]);
    }
    east.start(vec![west.entry(json!({"direction": "receive"}))]).await;
    east.has("app", &tags.iter().map(String::as_str).collect::<Vec<_>>()).await;
    let logs = east.logs();
    assert!(
        !logs.contains("all connections are in use") && !logs.contains("could not replicate"),
        "{logs}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn patterns_that_match_no_repository_cause_a_warning() {
    let (mut west, mut east) = two().await;
    west.start(vec![east.entry(json!({}))]).await;
    west.client().push_image("apps/web", "v1", &Image::small(1)).await;
    east.start(vec![west.entry(json!({"repositories": ["app/**"]}))]).await;
    let warning = "`repositories` matches none of 1 repositories, such as `apps/web`";
    wait::until("the log warns", async || east.logs().contains(warning)).await;
    let status = east.sandbox().run("replication status");
    assert!(status.stdout.contains(&format!("Warning for west: {warning}")), "{status:?}");
    let status = |site: &mut TestSite| {
        let printed = site.sandbox().run_with("replication status", &["--json"]).stdout;
        let lines: serde_json::Value = serde_json::from_str(&printed).unwrap();
        (lines[0]["matchingRepositories"].as_u64(), lines[0]["warning"].is_string())
    };
    assert_eq!(status(&mut east), (Some(0), true));

    east.start(vec![west.entry(json!({"repositories": ["apps/**"]}))]).await;
    east.has("apps/web", &["v1"]).await;
    assert_eq!(status(&mut east), (Some(1), false));
}

#[test]
fn mistakes_in_the_configuration_are_named() {
    let section = json!({
        "sites": [{"name": "east", "url": "https://west:secret@east.example", "tags": ["("]}],
        "targets": [{"name": "east", "url": "https://ghcr.io", "destination": "My Team"}],
    });
    let said = Sandbox::builder().set("/extensions/replication", section).prepare().run("verify");
    assert_eq!(said.code, Some(1));
    for key in
        ["name", "sites[0].url", "sites[0].tags[0]", "targets[0].name", "targets[0].destination"]
    {
        assert!(
            said.stderr.contains(&format!("extensions.replication.{key}: ")),
            "{}",
            said.stderr
        );
    }
    assert!(!format!("{}{}", said.stdout, said.stderr).contains("west:secret"));
}
