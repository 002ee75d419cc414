//! Withdrawn images stay refused, and tags that move all the time do not freeze unnoticed.

use std::{
    mem,
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use zot_tests::{Client, Image, Sandbox, digest_of, in_each_shape, shapes::Shape, wait};

use super::{APP, cache, pull, shown_to_administrators, stored, upstream};

const COOLDOWN: Duration = Duration::from_secs(3);

/// Returns the entry for `there`, whose images other than charts wait for `cooldown`.
fn delayed(there: &Sandbox, cooldown: &str) -> Value {
    let entry = |prefix: &str, follows: bool| json!({"prefix": prefix, "destination": "there", "cooldown": cooldown, "cooldownServeReplaced": follows});
    let charts = json!({"prefix": "chart", "destination": "there", "cooldown": "1h", "cooldownNewTags": "wait", "cooldownExcept": ["**:edge"]});
    let content = json!({"content": [charts, entry("following", true), entry("**", false)]});
    upstream(&there.url(), content)
}

/// Publishes a new build each night, until one tag is frozen and the other has left `good`.
async fn build_nightly(publisher: &Client, client: &Client, good: &Image) {
    let (mut nights, mut last_night, mut was_slow) = (100.., Instant::now(), false);
    wait::until("one tag is frozen, and the other follows", async || {
        let night_before = mem::replace(&mut last_night, Instant::now());
        let build = Image::small(nights.next().unwrap());
        for name in ["frozen", "following"] {
            publisher.push_image(name, "latest", &build).await;
        }
        let frozen = client.get_manifest("there/frozen", "latest").await.expect(200);
        let following = client.get_manifest("there/following", "latest").await.expect(200);
        // A build that the tag pointed to for a whole cooldown may be served.
        was_slow |= night_before.elapsed() >= COOLDOWN;
        let is_held = following.body != build.manifest.bytes;
        assert!(was_slow || (is_held && frozen.body == good.manifest.bytes));
        is_held
            && frozen.all("warning").concat().contains("is frozen")
            && following.body != good.manifest.bytes
    })
    .await;
}

async fn withdrawn_images_stay_refused_and_nightly_tags_warn_or_follow(shape: Shape) {
    let there = Sandbox::start().await;
    // The bad image must be withdrawn during its cooldown, however long that takes.
    let registry = shape.start(cache(&[delayed(&there, "1h")])).await;
    let (client, publisher, [good, bad]) =
        (registry.client(), there.client(), [1, 2].map(Image::small));
    for (tag, image) in [("1.0.0", &bad), ("edge", &good)] {
        publisher.push_image("chart", tag, image).await;
    }
    assert_eq!(client.tags("there/chart").await, ["edge"], "a list has no tag that is refused");
    for name in ["app", "frozen", "following"] {
        publisher.push_image(name, "latest", &good).await;
        pull(&client, &format!("there/{name}"), "latest", &good).await;
        stored(&registry, &format!("there/{name}"), &good).await;
    }
    for (image, is_held) in [(&bad, true), (&good, false)] {
        publisher.push_image("app", "latest", image).await;
        wait::until("the cache has seen the tag move", async || {
            client.get_manifest(APP, "latest").await.expect(200).headers.contains_key("warning")
                == is_held
        })
        .await;
    }

    let sync = json!({"registries": [delayed(&there, &format!("{COOLDOWN:?}"))]});
    registry.reconfigure(&[("/extensions/sync", sync)], &["upstreams"]).await;
    build_nightly(&publisher, &client, &good).await;
    wait::until_logged("there/frozen:latest is frozen", || registry.logs()).await;
    assert!(!registry.logs().contains("there/following:latest is frozen"));
    shown_to_administrators(&client, "frozen: the tag moves more often").await;

    // A whole cooldown has passed since the bad image was withdrawn.
    client.get_manifest(APP, &bad.digest()).await.expect_error(403, "DENIED");
    client.get_blob(APP, &digest_of(&bad.layers[0])).await.expect_error(403, "DENIED");
    let accepted = format!("/v2/{APP}/_zot/accepted/{}", bad.digest());
    client.put(&accepted).basic("alice", "secret").await.expect(204);
    pull(&client, APP, &bad.digest(), &bad).await;
}
in_each_shape!(withdrawn, withdrawn_images_stay_refused_and_nightly_tags_warn_or_follow);
