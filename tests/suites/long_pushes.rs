//! Pushes that take longer than `gcDelay`, as those of models do.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use tokio::sync::oneshot;
use zot_tests::{Image, Registry, content, digest_of, in_both_shapes, shapes::Shape, wait};

const GC_DELAY: Duration = Duration::from_secs(2);

async fn outlasts_gc_delay(registry: Registry) {
    let mut round = 0;
    wait::until("a manifest follows its last blob within `gcDelay`", async || {
        round += 1;
        push_slowly(&registry, &format!("model-{round}"), &format!("idle-{round}")).await
    })
    .await;
}

/// Holds the last blob back until a younger one in `idle` is collected. Returns false if the machine
/// was too slow for the push.
async fn push_slowly(registry: &Registry, name: &str, idle: &str) -> bool {
    let client = registry.client();
    let shards = [content::bytes(1, 100_000), content::bytes(2, 200_000)];
    let model = Image::with_layers(1, shards.to_vec());
    let upload = client.start_upload(name).await;
    let (release, released) = oneshot::channel::<()>();
    let last = Bytes::from(shards[1].clone());
    let (start, rest) = (last.slice(..1000), last.slice(1000..));
    let rest = stream::once(async move { released.await.map(|()| rest).unwrap() });
    let slow = client.put(&format!("{upload}?digest={}", digest_of(&last)));
    let slow = slow.stream(stream::iter([start]).chain(rest).map(Ok));
    let meanwhile = async {
        client.push_blob(name, &model.config).await;
        client.push_blob(name, &shards[0]).await;
        // Reading a blob would renew it, so the log tells when this younger one is gone.
        let abandoned = client.push_blob(idle, b"abandoned").await;
        wait::until("the abandoned blob is collected", async || {
            let is_collected =
                |line: &str| line.contains("garbage collected") && line.contains(idle);
            registry.logs().lines().any(is_collected)
        })
        .await;
        client.get_blob(idle, &abandoned).await.expect(404);
        let released_at = Instant::now();
        release.send(()).ok();
        released_at
    };
    let (finished, released_at) = tokio::join!(slow.into_future(), meanwhile);
    // A gateway took the node for lost. A patient client cannot send a stream again.
    if finished.status == 503 && registry.shape() == Shape::Cluster {
        return false;
    }
    finished.expect(201);
    let reply = client.put_manifest(name, "v1", &model.manifest).await;
    if reply.status != 201 && released_at.elapsed() >= GC_DELAY {
        reply.expect_error(400, "MANIFEST_BLOB_UNKNOWN");
        return false;
    }
    reply.expect(201);
    true
}

in_both_shapes!(
    the_first_blobs_stay_while_the_last_one_arrives,
    |settings| settings
        .set("/storage/gc", true)
        .set("/storage/gcDelay", format!("{GC_DELAY:?}"))
        .set("/storage/gcInterval", "200ms"),
    outlasts_gc_delay
);
