//! Pushes that take longer than `gcDelay`, as those of models do.

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use tokio::sync::oneshot;
use zot_tests::{Image, Registry, content, digest_of, in_both_shapes, wait};

async fn outlasts_gc_delay(registry: Registry) {
    let client = registry.client();
    let shards = [content::bytes(1, 100_000), content::bytes(2, 200_000)];
    let model = Image::with_layers(1, shards.to_vec());
    let upload = client.start_upload("model").await;
    let (release, released) = oneshot::channel::<()>();
    let last = Bytes::from(shards[1].clone());
    let (start, rest) = (last.slice(..1000), last.slice(1000..));
    let rest = stream::once(async move { released.await.map(|()| rest).unwrap() });
    let slow = client.put(&format!("{upload}?digest={}", digest_of(&last)));
    let slow = slow.stream(stream::iter([start]).chain(rest).map(Ok));
    let meanwhile = async {
        client.push_blob("model", &model.config).await;
        client.push_blob("model", &shards[0]).await;
        // Reading a blob would renew it, so the log tells when this younger one is gone.
        let abandoned = client.push_blob("idle", b"abandoned").await;
        wait::until("the abandoned blob is collected", async || {
            let is_collected =
                |line: &str| line.contains("garbage collected") && line.contains("idle");
            registry.logs().lines().any(is_collected)
        })
        .await;
        client.get_blob("idle", &abandoned).await.expect(404);
        release.send(()).unwrap();
    };
    let (finished, ()) = tokio::join!(slow.into_future(), meanwhile);
    finished.expect(201);
    client.put_manifest("model", "v1", &model.manifest).await.expect(201);
}

in_both_shapes!(
    the_first_blobs_stay_while_the_last_one_arrives,
    |settings| settings
        .set("/storage/gc", true)
        .set("/storage/gcDelay", "2s")
        .set("/storage/gcInterval", "200ms"),
    outlasts_gc_delay
);
