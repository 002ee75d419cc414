//! Immutable tags at two sites.

use serde_json::json;
use zot_tests::{Image, shapes::Shape, wait};

use super::{TestSite, cut, digest, heal, pair};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_site_keeps_its_immutable_tag_and_shows_the_conflict() {
    let mut west = TestSite::prepare("west", Shape::AllInOne).await;
    let mut east = TestSite::prepare("east", Shape::AllInOne).await;
    west.set("/storage/immutableTags", json!([{"tags": ["v*", "west"]}]));
    west.set("/extensions/search", json!({}));
    west.set("/extensions/ui", json!({}));
    east.set("/storage/immutableTags", json!([{"tags": ["v*"]}]));
    pair(&mut west, &mut east, json!({"pullAtOnce": "always"})).await;
    let (at_west, at_east, [earlier, later]) =
        (west.client(), east.client(), [1, 2].map(Image::small));
    at_west.push_image("app", "west", &earlier).await;
    east.has("app", &["west"]).await;

    cut(&[&west, &east]);
    for (client, image) in [(&at_west, &earlier), (&at_east, &later)] {
        client.push_image("app", "v1", image).await;
        client.push_image("app", "latest", image).await;
    }
    heal(&[&west, &east]);
    for (site, other, here, there) in
        [(&mut west, "east", &earlier, &later), (&mut east, "west", &later, &earlier)]
    {
        let (here, there) = (here.digest(), there.digest());
        let conflict = format!("\"here\":\"{here}\",\"there\":\"{there}\"");
        wait::until("the site logs the conflict", async || site.logs().contains(&conflict)).await;
        assert_eq!(digest(&site.client(), "app", "v1").await, here, "in conflict with {other}");
    }
    let page = async || at_west.get("/image/app").await.text();
    wait::until("the web UI shows it", async || page().await.contains("differs at east")).await;
    wait::until("the other tag follows", async || west.logs().contains("two sites changed")).await;
    assert_eq!(digest(&at_west, "app", "latest").await, later.digest());

    // The other site has no rule for this tag.
    at_east.delete("/v2/app/manifests/west").await.expect(202);
    let conflict =
        format!("app:west is immutable: it is {} here, and deleted at site east", earlier.digest());
    wait::until("the status shows the conflict", async || {
        west.sandbox().run("replication status").stdout.contains(&conflict)
    })
    .await;
    assert_eq!(digest(&at_west, "app", "west").await, earlier.digest());
    assert_eq!(digest(&at_west, "app", "v1").await, earlier.digest());
}
