//! Changes between sites of both shapes.

use std::collections::BTreeMap;

use serde_json::json;
use zot_services::{Fault, Postgres, SeededRandom};
use zot_tests::{
    Cluster, Image, Manifest,
    cluster::{Endpoints, Services},
    content::bytes,
    digest_of, in_each_shape,
    shapes::Shape,
    wait,
};

use super::{
    SiteProcesses, TestSite, cut, digest, follows_at_once, heal, pair, pull, serves, tags,
};

/// Pushes, moves, signs and deletes at both sites, which do not ask each other for pulls.
async fn changes_go_both_ways(mut west: TestSite, mut east: TestSite) {
    pair(&mut west, &mut east, json!({"pullAtOnce": "never"})).await;
    let (at_west, at_east) = (west.client(), east.client());
    let [first, second, third] = [1, 2, 3].map(Image::small);
    at_west.push_image("team/app", "v1", &first).await;
    at_east.push_image("team/app", &second.digest(), &second).await;
    let index = Manifest::index(&[second.manifest.descriptor()]);
    at_east.put_manifest("team/app", "multi", &index).await.expect(201);
    for site in [&west, &east] {
        site.has("team/app", &["multi", "v1"]).await;
        pull(&site.client(), "team/app", "v1", &first).await;
        pull(&site.client(), "team/app", &second.digest(), &second).await;
    }

    let signature =
        Image::artifact("application/vnd.example.signature", 1, Some(&index.descriptor()));
    at_west.push_image("team/app", &signature.digest(), &signature).await;
    at_west.push_image("team/app", "v1", &third).await;
    at_west.delete("/v2/team/app/manifests/multi").await.expect(202);
    // The changes before it have arrived with it.
    east.has("team/app", &["v1"]).await;
    pull(&at_east, "team/app", "v1", &third).await;
    let referrers = at_east.get(&format!("/v2/team/app/referrers/{}", index.digest())).await;
    assert_eq!(referrers.json()["manifests"][0]["digest"], signature.digest());

    at_east.delete(&format!("/v2/team/app/manifests/{}", third.digest())).await.expect(202);
    wait::until("the image is deleted", async || {
        digest(&at_west, "team/app", &third.digest()).await.is_empty()
    })
    .await;
    west.has("team/app", &[]).await;

    cut(&[&west, &east]);
    at_west.push_image("team/app", "latest", &first).await;
    at_west.push_image("team/app", "west", &first).await;
    at_east.push_image("team/app", "latest", &second).await;
    heal(&[&west, &east]);
    east.has("team/app", &["latest", "west"]).await;
    wait::until("the log names the conflict", async || {
        west.logs().contains("two sites changed the same tag")
    })
    .await;
    for client in [&at_west, &at_east] {
        pull(client, "team/app", "latest", &second).await;
    }
}

async fn a_site_keeps_in_step_with_one_process(shape: Shape) {
    let (west, east) =
        (TestSite::prepare("west", shape), TestSite::prepare("east", Shape::AllInOne));
    changes_go_both_ways(west.await, east.await).await;
}

in_each_shape!(a_site_keeps_in_step_with_one_process, a_site_keeps_in_step_with_one_process);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn a_cluster_with_shared_stores_keeps_in_step_with_another_cluster() {
    let builder = Cluster::builder().sized(1, 2).shared(&Services::shared().await.endpoints());
    let downloads = builder.directory().join("downloads");
    let cluster = builder.set("/extensions/replication/downloadDir", json!(downloads)).prepare();
    let west = TestSite::of("west", SiteProcesses::Many(Box::new(cluster))).await;
    changes_go_both_ways(west, TestSite::prepare("east", Shape::Cluster).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, Redis and PostgreSQL"]
async fn changes_that_wait_in_postgresql_outlive_their_node() {
    let database = Postgres::start().await;
    let postgresql = Some(database.url("postgres"));
    let services = Endpoints { postgresql, ..Services::shared().await.endpoints() };
    let builder = Cluster::builder().sized(1, 3).shared(&services);
    let downloads = builder.directory().join("downloads");
    let cluster = builder.set("/extensions/replication/downloadDir", json!(downloads)).prepare();
    let mut west = TestSite::of("west", SiteProcesses::Many(Box::new(cluster))).await;
    let mut east = TestSite::prepare("east", Shape::AllInOne).await;
    pair(&mut west, &mut east, json!({})).await;
    west.client().push_image("first", "v1", &Image::small(0)).await;
    east.has("first", &["v1"]).await;

    cut(&[&west, &east]);
    // So many that each node owns some.
    let images: Vec<_> = (1..=12).map(|seed| (format!("app{seed}"), Image::small(seed))).collect();
    for (repository, image) in &images {
        west.client().push_image(repository, "v1", image).await;
    }
    let SiteProcesses::Many(cluster) = &mut west.processes else { unreachable!() };
    cluster.node(0).kill9();
    heal(&[&west, &east]);
    for (repository, image) in &images {
        east.has(repository, &["v1"]).await;
        pull(&east.client(), repository, "v1", image).await;
    }
}

async fn an_image_is_pulled_before_it_has_arrived(shape: Shape) {
    let mut west = TestSite::prepare("west", Shape::AllInOne).await;
    let mut east = TestSite::prepare("east", shape).await;
    // No notice reaches the east, so only its clients can bring an image there.
    east.line.set(Fault::Cut);
    west.start(vec![east.entry(json!({}))]).await;
    east.start(vec![west.entry(json!({}))]).await;
    let (at_west, at_east) = (west.client(), east.client());
    let base = bytes(7, 3 << 20);
    let images =
        [1, 2, 3].map(|seed| Image::with_layers(seed, vec![base.clone(), bytes(seed, 100_000)]));
    at_west.push_image("app", "latest", &images[0]).await;
    pull(&at_east, "app", "latest", &images[0]).await;
    east.has("app", &["latest"]).await;
    at_west.push_image("app", "latest", &images[1]).await;
    follows_at_once(&at_east, "app", "latest", &images[1].digest()).await;
    pull(&at_east, "app", &images[1].digest(), &images[1]).await;
    at_west.push_image("app", &images[2].digest(), &images[2]).await;
    pull(&at_east, "app", &images[2].digest(), &images[2]).await;
    at_west.delete("/v2/app/manifests/latest").await.expect(202);
    follows_at_once(&at_east, "app", "latest", "").await;
    assert_eq!(digest(&at_east, "unknown", "latest").await, "");
    at_east.get_blob("app", &digest_of(b"nowhere")).await.expect(404);

    // Nodes with disks of their own share no blobs.
    east.line.heal();
    if shape == Shape::AllInOne {
        at_west.push_image("other", "v1", &images[0]).await;
        east.has("other", &["v1"]).await;
        pull(&at_east, "other", "v1", &images[0]).await;
    }
    for layer in images.iter().flat_map(|image| &image.layers) {
        let path = format!("/blobs/{}", digest_of(layer));
        let is_download = |line: &&str| line.contains(&path) && line.contains("\"GET\"");
        let sent = || west.logs().lines().filter(is_download).count();
        // A request is logged after its answer.
        wait::until("the download is logged", async || sent() > 0).await;
        assert_eq!(sent(), 1, "{path}");
    }

    // A site works while its line drops everything.
    west.line.set(Fault::Hang);
    at_east.push_image("app", "local", &images[1]).await;
    pull(&at_east, "app", "local", &images[1]).await;
    assert_eq!(digest(&at_east, "app", "missing").await, "");
}

in_each_shape!(an_image_is_pulled_before_it_has_arrived, an_image_is_pulled_before_it_has_arrived);

/// The short form of the simulation in `tests/simulation/tests/sites`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_sites_agree_after_their_lines_were_cut() {
    let mut sites = Vec::new();
    for name in ["a", "b", "c"] {
        sites.push(TestSite::prepare(name, Shape::AllInOne).await);
    }
    let entries: Vec<_> = sites.iter().map(|site| site.entry(json!({}))).collect();
    for site in &mut sites {
        let others = entries.iter().filter(|entry| entry["name"] != site.name).cloned().collect();
        site.start(others).await;
    }
    let (seed, all) = (SeededRandom::fresh_seed(), sites.iter().collect::<Vec<_>>());
    let (random, mut pushed) = (SeededRandom::new(seed), Vec::new());
    // The last push of each tag, unless a client has deleted that one.
    let mut expected = BTreeMap::new();
    for round in 0..3 {
        cut(&all);
        for number in 0..25 {
            let (client, tag) =
                (random.pick(&sites).unwrap().client(), format!("v{}", random.within(0..6)));
            let before = digest(&client, "app", &tag).await;
            if random.once_in(4) && !before.is_empty() {
                client.delete(&format!("/v2/app/manifests/{tag}")).await.expect(202);
                expected.retain(|known, digest| (known, &*digest) != (&tag, &before));
            } else {
                let image = Image::small(round * 100 + number);
                expected.insert(tag.clone(), client.push_image("app", &tag, &image).await);
                pushed.push(image);
            }
        }
        heal(&all);
        let mut found = BTreeMap::new();
        let agreed = wait::within(wait::PATIENCE, async || {
            for site in &sites {
                found.clear();
                for tag in tags(&site.client(), "app").await {
                    found.insert(tag.clone(), digest(&site.client(), "app", &tag).await);
                }
                // A site that knows that its line is back asks the others.
                let logs = site.logs();
                let [cuts, returns] =
                    ["is interrupted", "works again"].map(|text| logs.matches(text).count());
                if found != expected || cuts != returns {
                    return false;
                }
            }
            true
        });
        assert!(agreed.await, "seed {seed}, round {round}: a site has {found:?}, not {expected:?}");
    }
    // Replaced images may still be on their way, and a site does not ask one that has just failed.
    for (site, image) in sites.iter().flat_map(|site| pushed.iter().map(move |image| (site, image)))
    {
        serves(&site.client(), "app", &image.digest(), image).await;
    }
}

/// Retention at the new site must keep the same images as at the old one.
async fn a_new_site_gets_the_original_push_times(shape: Shape) {
    let (mut west, mut east) =
        (TestSite::prepare("west", Shape::AllInOne).await, TestSite::prepare("east", shape).await);
    for site in [&mut west, &mut east] {
        site.set("/extensions/search", json!({"enable": true}));
    }
    // These pushes have no stamps, and their order is not that of their names.
    west.sandbox().restart().await;
    let names = ["1.8", "1.9", "1.10", "1.11"];
    for (seed, tag) in (1..).zip(names) {
        west.client().push_image("app", tag, &Image::small(seed)).await;
    }
    pair(&mut west, &mut east, json!({"pullAtOnce": "never"})).await;
    west.client().push_image("app", "1.12", &Image::small(5)).await;
    let push_time = async |site: &TestSite, tag: &str| {
        let query = json!({"query": format!(r#"{{Image(image: "app:{tag}") {{PushTimestamp}}}}"#)});
        let (client, mut time) = (site.client(), None);
        wait::until("search has the image", async || {
            let reply = client.post("/v2/_zot/ext/search").body(query.to_string()).await;
            time = reply.json()["data"]["Image"]["PushTimestamp"].as_str().map(str::to_owned);
            time.is_some()
        })
        .await;
        time
    };
    for tag in names.into_iter().chain(["1.12"]) {
        assert_eq!(push_time(&east, tag).await, push_time(&west, tag).await, "{tag}");
    }
}

in_each_shape!(a_new_site_gets_the_original_push_times, a_new_site_gets_the_original_push_times);
