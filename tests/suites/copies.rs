//! Copies of other registries' repositories, by schedule and on request.

use std::time::Duration;

use futures::future::join_all;
use serde_json::{Value, json};
use zot_services::{DockerRegistry, Fault, Proxy};
use zot_tests::{
    Client, Cluster, Image, Sandbox,
    cluster::Services,
    content, digest_of, in_each_shape,
    shapes::{Settings, Shape},
    wait,
};

/// The section that copies everything below `team/` to `mirror/`, every second.
fn section(url: &str) -> Value {
    let content = json!([{"prefix": "team/**", "destination": "/mirror", "stripPrefix": true}]);
    json!({"registries": [{"urls": [url], "pollInterval": "1s", "content": content}]})
}

/// Returns how often a registry has sent a blob completely.
fn sent(there: &Sandbox, digest: &str) -> usize {
    let is_pull = |line: &&Value| {
        line["method"] == "GET" && line["path"].as_str().is_some_and(|path| path.ends_with(digest))
    };
    there.logs().with_message("HTTP API").iter().filter(is_pull).count()
}

/// Waits until a registry has sent a blob, and returns how often it has. A request is logged after
/// its answer.
async fn sent_at_last(there: &Sandbox, digest: &str) -> usize {
    wait::until("the other registry has logged the request", async || sent(there, digest) > 0)
        .await;
    sent(there, digest)
}

/// Waits until a tag points to an image.
async fn here(client: &Client, repository: &str, tag: &str, image: &Image) {
    let is_here = async || {
        let manifest = client.get_manifest(repository, tag).await;
        manifest.status == 200 && manifest.body == image.manifest.bytes
    };
    wait::until("the image is copied", is_here).await;
    for blob in image.blobs() {
        assert!(client.get_blob(repository, &digest_of(blob)).await.expect(200).body == blob);
    }
}

async fn repositories_follow_those_of_another_registry_but_not_over_what_clients_push(
    shape: Shape,
) {
    let there = Sandbox::start().await;
    let (origin, images) = (
        there.client(),
        [1, 2, 3].map(|seed| Image::with_layers(seed, vec![content::bytes(seed, 200_000)])),
    );
    for (number, image) in images.iter().enumerate() {
        origin.push_image(&format!("team/app-{number}"), "v1", image).await;
    }
    origin.push_image("other/app", "v1", &images[0]).await;
    let registry = shape
        .start(Settings::of(|settings| settings.set("/extensions/sync", section(&there.url()))))
        .await;
    let client = registry.client();
    for (number, image) in images.iter().enumerate() {
        here(&client, &format!("mirror/app-{number}"), "v1", image).await;
        let layer = digest_of(image.blobs().last().unwrap());
        assert_eq!(
            sent_at_last(&there, &layer).await,
            1,
            "each repository has one node that copies it"
        );
    }
    client.get_manifest("mirror/other/app", "v1").await.expect(404);

    client.push_image("mirror/app-1", "v1", &images[0]).await;
    let again = client.put_manifest("mirror/app-1", "v1", &images[0].manifest).await.expect(201);
    assert!(
        again
            .header("warning")
            .starts_with("299 - \"mirror/app-1 also comes from an upstream: v1 stays"),
        "{:?}",
        again.header("warning")
    );
    origin.push_image("team/app-1", "v1", &images[2]).await;
    origin.push_image("team/app-1", "v2", &images[2]).await;
    here(&client, "mirror/app-1", "v2", &images[2]).await;
    here(&client, "mirror/app-1", "v1", &images[0]).await;
    client.delete("/v2/mirror/app-1/manifests/v1").await.expect(202);
    here(&client, "mirror/app-1", "v1", &images[2]).await;
}
in_each_shape!(
    repositories_follow,
    repositories_follow_those_of_another_registry_but_not_over_what_clients_push
);

#[tokio::test]
async fn a_signature_that_is_made_after_an_image_was_copied_comes_with_one_of_the_next_copies() {
    let there = Sandbox::start().await;
    let (origin, image) = (there.client(), Image::small(1));
    origin.push_image("team/app", "v1", &image).await;
    let registry = Sandbox::builder().set("/extensions/sync", section(&there.url())).start().await;
    let client = registry.client();
    here(&client, "mirror/app", "v1", &image).await;
    let signature = Image::artifact(
        "application/vnd.dev.sigstore.bundle.v0.3+json",
        2,
        Some(&image.manifest.descriptor()),
    );
    origin.push_image("team/app", &signature.digest(), &signature).await;
    let referrers = format!("/v2/mirror/app/referrers/{}", image.digest());
    wait::until("the signature is copied", async || {
        client.get(&referrers).await.expect(200).json()["manifests"] != json!([])
    })
    .await;
}

/// Runs `zot sync` and returns its exit code and its result.
fn sync(sandbox: &Sandbox, command: &str, arguments: &[&str]) -> (Option<i32>, Vec<Value>) {
    let output = sandbox.run_with(&format!("sync {command}"), &[arguments, &["--json"]].concat());
    (
        output.code,
        serde_json::from_str(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}")),
    )
}

#[tokio::test]
#[ignore = "needs Distribution"]
async fn a_cache_is_warmed_from_docker_s_registry_and_says_what_it_has() {
    let there = DockerRegistry::start().await;
    let origin = Client::new(&there.url());
    origin.push_image("other/app", "v1", &Image::small(4)).await;
    let mut section = section(&there.url());
    section["registries"][0]["pollInterval"] = "1h".into();
    let mut sandbox = Sandbox::builder().set("/extensions/sync", section).start().await;
    let client = sandbox.client();
    // The schedule begins at a random time within half a minute. After this command it knows no
    // repository for an hour, so it copies none of the images that the next commands are to copy.
    assert_eq!(sync(&sandbox, "now", &[]), (Some(0), Vec::<Value>::new()));
    let images = [1, 2].map(|seed| Image::with_layers(seed, vec![content::bytes(seed, 300_000)]));
    for (tag, image) in ["v1", "v2"].iter().zip(&images) {
        origin.push_image("team/app", tag, image).await;
    }
    let signature = format!("{}.sig", images[0].digest().replace(':', "-"));
    origin.push_image("team/app", &signature, &Image::small(3)).await;

    let (code, copied) = sync(&sandbox, "now", &["mirror/app:v1"]);
    assert_eq!(
        (code, &copied[0]["copied"], &copied[0]["failure"]),
        (Some(0), &json!(1), &Value::Null),
        "{copied:?}"
    );
    assert_eq!(client.tags("mirror/app").await, [&signature, "v1"]);
    let (code, refused) = sync(&sandbox, "now", &["mirror/app:v3"]);
    assert_eq!(
        (code, refused[0]["failure"].as_str().unwrap().starts_with("no upstream")),
        (Some(1), true),
        "{refused:?}"
    );
    let (code, copied) = sync(&sandbox, "now", &[]);
    assert_eq!(
        (code, &copied[0]["copied"], &copied[0]["unchanged"]),
        (Some(0), &json!(1), &json!(1)),
        "{copied:?}"
    );
    here(&client, "mirror/app", "v2", &images[1]).await;

    let (_, status) = sync(&sandbox, "status", &[]);
    assert_eq!(
        (&status[0]["repository"], &status[0]["there"], &status[0]["images"]),
        (&json!("mirror/app"), &json!("team/app"), &json!(2))
    );
    assert!(
        status[0]["copied_unix_ms"].as_u64().unwrap() + 3_000_000
            < status[0]["next_unix_ms"].as_u64().unwrap(),
        "{status:?}"
    );
    let shown = sandbox.run("sync status").stdout;
    assert!(shown.contains("mirror/app") && shown.contains("in 59 min"), "{shown}");

    assert!(sandbox.terminate().await.success());
    assert!(sandbox.run("sync status").stderr.contains("no registry runs with this configuration"));
    assert_eq!(
        sync(&sandbox, "now", &["mirror/app"]).1[0]["unchanged"],
        2,
        "the command copies by itself if nothing runs"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, PostgreSQL and Redis"]
async fn another_node_goes_on_with_the_copies_of_one_that_was_killed() {
    let there = Sandbox::start().await;
    let layers: Vec<_> = (0..12).map(|seed| content::bytes(seed, 1_000_000)).collect();
    let images: Vec<_> = layers
        .chunks(2)
        .zip(1..)
        .map(|(layers, seed)| Image::with_layers(seed, layers.to_vec()))
        .collect();
    for (number, image) in images.iter().enumerate() {
        there.client().push_image(&format!("team/app-{number}"), "v1", image).await;
    }
    let way = Proxy::start(there.address().port()).await;
    // The copies wait until all three nodes vote. The cluster forms with two, and if one of these
    // dies before the third votes, no majority is left to give its repositories to others.
    way.set(Fault::Hang);
    let mut section = section(&format!("http://127.0.0.1:{}", way.port()));
    let builder = Cluster::builder().sized(1, 3).shared(&Services::shared_with_postgresql().await);
    section["downloadDir"] = builder.directory().join("downloads").to_str().into();
    let mut cluster = builder.set("/extensions/sync", section).start().await;
    way.set(Fault::Latency(Duration::from_millis(20)));
    wait::until("copies are under way", async || {
        layers.iter().any(|layer| sent(&there, &digest_of(layer)) > 0)
    })
    .await;
    cluster.node(0).kill9();
    let client = cluster.gateways()[0].client().patient();
    join_all(images.iter().enumerate().map(async |(number, image)| {
        here(&client, &format!("mirror/app-{number}"), "v1", image).await
    }))
    .await;
    let mut again = 0;
    for layer in &layers {
        again += sent_at_last(&there, &digest_of(layer)).await - 1;
    }
    assert!(again <= 6, "only blobs that were under way may come twice: {again} did");
}

#[tokio::test]
async fn a_cache_at_the_edge_asks_the_one_of_its_region_first() {
    let there = Sandbox::start().await;
    let image = Image::small(1);
    there.client().push_image("team/app", "v1", &image).await;
    let content = json!([{"prefix": "**", "destination": "/there"}]);
    let region = json!({"registries": [{"urls": [there.url()], "onDemand": true, "listUpstreamTags": false, "content": content}]});
    let region = Sandbox::builder().set("/extensions/sync", region).start().await;
    let edge = json!({"registries": [{"urls": [there.url(), region.url()], "onDemand": true, "listUpstreamTags": false}]});
    let edge = Sandbox::builder().set("/extensions/sync", edge).start().await;
    here(&edge.client(), "team/app", "v1", &image).await;
    let asked = |registry: &Sandbox| {
        registry
            .logs()
            .with_message("HTTP API")
            .iter()
            .filter(|line| {
                line["headers"]["User-Agent"][0] == concat!("zot/", env!("CARGO_PKG_VERSION"))
            })
            .count()
    };
    // A request is logged after its answer.
    wait::until("the region was asked for everything", async || asked(&region) >= 3).await;
    assert_eq!(sent_at_last(&there, &digest_of(&image.config)).await, 1);
    wait::until("the region keeps it too", async || {
        region.client().tags_so_far("there/team/app").await == ["v1"]
    })
    .await;
}

/// zot's published file for well-known registries, none of which can be reached here.
#[tokio::test]
#[ignore = "needs zot's example files"]
async fn a_published_file_starts_and_works_while_its_registries_are_away() {
    let file = crate::published::examples().join("2026-08/config-sync.json");
    let text = std::fs::read_to_string(file).unwrap();
    let published: Value = serde_json::from_str(&text).unwrap();
    let mut section = published["extensions"]["sync"].clone();
    let away = format!("http://127.0.0.1:{}", zot_services::port::free());
    for registry in section["registries"].as_array_mut().unwrap() {
        registry["urls"] = json!([away]);
        registry.as_object_mut().unwrap().remove("certDir");
    }
    section.as_object_mut().unwrap().remove("credentialsFile");
    let registry = Sandbox::builder().set("/extensions/sync", section).start().await;
    let (client, image) = (registry.client(), Image::small(1));
    client.push_image("own/app", "v1", &image).await;
    here(&client, "own/app", "v1", &image).await;
    client.get_manifest("library/alpine", "latest").await.expect(503);
    wait::until("the status has a problem", async || {
        sync(&registry, "status", &[])
            .1
            .iter()
            .any(|state| state["failure"].is_string() && state["next_unix_ms"].is_u64())
    })
    .await;
}

async fn images_that_were_not_pulled_for_longest_make_room_for_new_ones(shape: Shape) {
    let there = Sandbox::start().await;
    let images: Vec<_> =
        (0..4).map(|seed| Image::with_layers(seed, vec![content::bytes(seed, 290_000)])).collect();
    for (number, image) in images.iter().enumerate() {
        there.client().push_image("app", &format!("v{number}"), image).await;
    }
    let section = json!({"cacheSize": "1MB", "registries": [{"urls": [there.url()], "onDemand": true, "listUpstreamTags": false}]});
    let registry =
        shape.start(Settings::of(|settings| settings.set("/extensions/sync", section))).await;
    let client = registry.client();
    client.push_image("app", "own", &Image::with_layers(9, vec![content::bytes(9, 900_000)])).await;
    for (number, image) in images.iter().enumerate() {
        here(&client, "app", &format!("v{number}"), image).await;
        wait::until("the image is kept", async || {
            client.tags("app").await.contains(&format!("v{number}"))
        })
        .await;
    }
    wait::until("the oldest has gone", async || {
        client.tags("app").await == ["own", "v1", "v2", "v3"]
    })
    .await;
    here(&client, "app", "v0", &images[0]).await;
}
in_each_shape!(images_make_room, images_that_were_not_pulled_for_longest_make_room_for_new_ones);

#[tokio::test]
async fn images_make_no_room_in_a_store_whose_retention_is_a_dry_run() {
    let there = Sandbox::start().await;
    let builder = Sandbox::builder();
    let wet = json!({"/wet": {"rootDirectory": builder.directory().join("wet"), "gc": true}});
    let section = json!({"cacheSize": "1MB", "registries": [{"urls": [there.url()], "onDemand": true, "listUpstreamTags": false}]});
    let builder =
        builder.set("/storage/retention", json!({"dryRun": true})).set("/storage/subPaths", wet);
    let registry = builder.set("/extensions/sync", section).start().await;
    let (client, tags) = (registry.client(), ["v0", "v1", "v2", "v3"]);
    for repository in ["dry/app", "wet/app"] {
        for (seed, tag) in (0..).zip(tags) {
            let image = Image::with_layers(seed, vec![content::bytes(seed, 290_000)]);
            there.client().push_image(repository, tag, &image).await;
            here(&client, repository, tag, &image).await;
            let is_kept = async || {
                // The repository is unknown until its first image is kept.
                let reply = client.get(&format!("/v2/{repository}/tags/list")).await;
                reply.status == 200 && reply.list("tags").iter().any(|kept| kept == tag)
            };
            wait::until("the image is kept", is_kept).await;
        }
    }
    // The same run looks at the default store first.
    wait::until("the oldest has gone", async || client.tags("wet/app").await == tags[1..]).await;
    assert_eq!(client.tags("dry/app").await, tags);
}

#[tokio::test]
async fn two_registries_that_copy_each_other_come_to_rest() {
    let mut both = [Sandbox::builder().prepare(), Sandbox::builder().prepare()];
    let urls = [both[1].url(), both[0].url()];
    for (registry, url) in both.iter_mut().zip(&urls) {
        let section = json!({"registries": [{"urls": [url], "pollInterval": "1s", "content": [{"prefix": "**"}]}]});
        registry.set("/extensions/sync", section);
        registry.spawn();
        registry.ready().await;
    }
    let [one, other] = [both[0].client(), both[1].client()];
    let images = [1, 2, 3].map(Image::small);
    one.push_image("app", "one", &images[0]).await;
    other.push_image("app", "other", &images[1]).await;
    // Each keeps what was pushed to it.
    one.push_image("app", "both", &images[0]).await;
    other.push_image("app", "both", &images[2]).await;
    here(&one, "app", "other", &images[1]).await;
    here(&other, "app", "one", &images[0]).await;
    let requests = |method: &str| {
        let lines = both.iter().flat_map(|registry| registry.logs().with_message("HTTP API"));
        lines
            .filter(|line| {
                line["method"] == method && line["path"].as_str().unwrap().contains("/manifests/")
            })
            .count()
    };
    let looks = async |times: usize| {
        let before = requests("HEAD");
        wait::until("they look again", async || requests("HEAD") >= before + times).await;
    };
    looks(12).await;
    let before = requests("GET");
    looks(12).await;
    assert_eq!(requests("GET"), before, "nothing is copied any more");
    here(&one, "app", "both", &images[0]).await;
    here(&other, "app", "both", &images[2]).await;
}

async fn a_tag_that_is_deleted_where_it_was_pushed_does_not_come_back_from_a_copy(shape: Shape) {
    let section = |url: &str| {
        let content = json!([{"prefix": "**"}]);
        json!({"registries": [{"urls": [url], "onDemand": true, "listUpstreamTags": false, "pollInterval": "1s", "content": content}]})
    };
    let mut other = Sandbox::builder().prepare();
    let settings = Settings::of(|settings| {
        let settings = settings.set("/storage/gcDelay", "3s").set("/storage/gcInterval", "1s");
        settings.set("/extensions/sync", section(&other.url()))
    });
    let registry = shape.start(settings).await;
    other.set("/extensions/sync", section(&registry.url()));
    other.spawn();
    other.ready().await;
    let (client, there, images) = (registry.client(), other.client(), [1, 2].map(Image::small));
    client.push_despite_gc("app", "v1", &images[0]).await;
    let has_tag = async |client: &Client| {
        let reply = client.get("/v2/app/tags/list").await;
        reply.status == 200 && reply.list("tags") == ["v1"]
    };
    wait::until("the other registry has a copy", async || has_tag(&there).await).await;
    client.delete("/v2/app/manifests/v1").await.expect(202);
    client.get_manifest("app", "v1").await.expect(404);
    // The blobs of a slow push may have been collected before, but no manifest.
    let is_removal =
        |line: &str| line.contains("garbage collected blobs") && line.contains(r#""manifests":1"#);
    wait::until("the image is gone", async || registry.logs().lines().any(is_removal)).await;
    let looks = || {
        let logs = other.logs();
        let is_look = |line: &&Value| {
            line["method"] == "HEAD" && line["path"].as_str() == Some("/v2/app/manifests/v1")
        };
        logs.with_message("HTTP API").iter().filter(is_look).count()
    };
    let before = looks();
    wait::until("the schedule looks for it again", async || looks() > before + 4).await;
    client.get_manifest("app", "v1").await.expect(404);
    assert!(!has_tag(&client).await && has_tag(&there).await);
    there.push_image("app", "v1", &images[1]).await;
    here(&client, "app", "v1", &images[1]).await;
}
in_each_shape!(
    a_tag_that_is_deleted,
    a_tag_that_is_deleted_where_it_was_pushed_does_not_come_back_from_a_copy
);
