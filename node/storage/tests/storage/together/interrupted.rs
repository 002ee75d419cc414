//! Garbage collection while clients change what it examines, and collections that end between any
//! two steps.

use std::time::Duration;

use futures::FutureExt;
use zot_contract::{
    RegistryError,
    suite::content::{ManifestBuilder, blob_of, describe},
};
use zot_oci::Digest;
use zot_ports::metadata::{RowCondition, RowKey, Transaction};

use super::{
    collect::{CollectionFixture, LARGE, pull, push},
    faults::Event,
};

/// A change that a client makes, and after which it relies on an image.
#[derive(Debug, Clone, Copy)]
enum Change {
    /// Pushes the same image again, with its blobs.
    Push,
    /// Pushes the manifest only, after it has learned that all blobs are there.
    PushFound,
    /// Mounts the blobs from another repository that still has them.
    Mount,
    /// Restores the deleted tag.
    Restore,
}

/// Makes a change. Returns whether it was acknowledged.
async fn change(scene: &CollectionFixture, change: Change) -> bool {
    let client = scene.client("a");
    let (config, layer) = (blob_of(1001, 100), blob_of(1, LARGE));
    let image = ManifestBuilder::image(
        &describe("application/octet-stream", &config),
        &[describe("application/octet-stream", &layer)],
    );
    match change {
        Change::Push => {}
        Change::PushFound => {
            for blob in [&config, &layer] {
                if !client.has_blob(&Digest::sha256(blob)).await {
                    client.push_blob(blob.clone()).await;
                }
            }
            return client.put(image.push(&["v1"])).await.is_ok();
        }
        Change::Mount => {
            for blob in [&config, &layer] {
                if !client.mount(&Digest::sha256(blob), "b").await.unwrap() {
                    client.push_blob(blob.clone()).await;
                }
            }
            return client.put(image.push(&["v1"])).await.is_ok();
        }
        Change::Restore => {
            let cx = zot_contract::CallContext::internal();
            let (name, tag) = ("a".parse().unwrap(), "v1".parse().unwrap());
            return scene
                .engine()
                .tag_history()
                .restore_tag(&cx, &name, &tag, &image.push(&[]).digest)
                .await
                .is_ok();
        }
    }
    client.push_blob(config).await;
    client.push_blob(layer).await;
    client.put(image.push(&["v1"])).await.is_ok()
}

/// An image in two repositories, deleted in both and old enough to go.
async fn doomed() -> CollectionFixture {
    let scene = CollectionFixture::new(usize::MAX).await;
    for (name, by_digest) in [("a", false), ("b", true)] {
        let client = scene.client(name);
        let (manifest, _) = push(&client, 1, "v1").await;
        if by_digest {
            client.delete(manifest).await.unwrap()
        } else {
            client.delete("v1").await.unwrap()
        }
    }
    scene.pass(1);
    scene
}

/// Checks that collections take nothing from an acknowledged change, and that a client can push
/// again after any.
async fn outlives_collections(scene: &CollectionFixture, is_acknowledged: bool, case: &str) {
    for _ in 0..3 {
        if is_acknowledged {
            pull(&scene.client("a"), "v1").await;
            assert!(scene.client("a").repositories().await.contains(&"a".to_owned()));
        }
        scene.pass(2);
        scene.collect().await;
    }
    assert!(change(scene, Change::PushFound).await, "{case}");
    pull(&scene.client("a"), "v1").await;
}

/// Every change of a client, between any two steps of a collection.
#[tokio::test]
async fn what_a_client_pushes_during_a_collection_stays() {
    for pushed in [Change::Push, Change::PushFound, Change::Mount, Change::Restore] {
        for step in 0.. {
            let scene = doomed().await;
            let other = scene.clone();
            let (sender, outcome) = tokio::sync::oneshot::channel();
            let event: Event = Box::new(move || {
                async move {
                    sender.send(change(&other, pushed).await).unwrap();
                    Ok(())
                }
                .boxed()
            });
            let (interrupted, metadata) = scene.with_event(step, event);
            interrupted.collect().await;
            if !metadata.happened() {
                assert!(step > 5, "the collection had {step} steps");
                break;
            }
            let is_acknowledged = outcome.await.unwrap();
            outlives_collections(&scene, is_acknowledged, &format!("{pushed:?} at step {step}"))
                .await;
        }
    }
}

/// A collection whose process ends between any two steps.
#[tokio::test]
async fn emptied_repositories_leave_the_catalog_although_a_collection_was_interrupted() {
    for step in 0.. {
        let scene = doomed().await;
        let (sender, ended) = tokio::sync::oneshot::channel();
        let event: Event = Box::new(move || {
            sender.send(()).unwrap();
            std::future::pending().boxed()
        });
        let (interrupted, metadata) = scene.with_event(step, event);
        tokio::select! {
            _ = interrupted.collect() => {}
            _ = ended => {}
        }
        for _ in 0..2 {
            scene.pass(1);
            scene.collect().await;
        }
        assert_eq!(scene.client("a").repositories().await, [""; 0], "interrupted at step {step}");
        if !metadata.happened() {
            assert!(step > 5, "the collection had {step} steps");
            break;
        }
    }
}

/// The projector changes the row of a repository whenever it has written the image layout.
#[tokio::test]
async fn emptied_repositories_leave_the_catalog_although_their_rows_change_meanwhile() {
    for step in 0.. {
        let scene = doomed().await;
        let rows = scene.stores.metadata.clone();
        let event: Event = Box::new(move || {
            async move {
                for name in ["a", "b"] {
                    let mut change = Transaction::new();
                    change.put(
                        RowKey::Repository(name.parse().unwrap()),
                        RowCondition::Present,
                        "",
                    );
                    rows.commit(change).await.unwrap();
                }
                Ok(())
            }
            .boxed()
        });
        let (changed, metadata) = scene.with_event(step, event);
        changed.collect().await;
        assert_eq!(scene.client("a").repositories().await, [""; 0], "changed at step {step}");
        if !metadata.happened() {
            break;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_image_can_be_pulled_although_it_cannot_be_renewed() {
    let scene = CollectionFixture::new(usize::MAX).await;
    let (digest, _) = push(&scene.client("a"), 1, "v1").await;
    scene.pass(1);
    let (hanging, metadata) = scene.with_event(0, Box::new(|| std::future::pending().boxed()));
    let client = hanging.client("a");
    let pulled = tokio::time::timeout(Duration::from_secs(30), client.get(digest)).await;
    pulled.expect("it does not wait for the disk").unwrap();
    assert!(metadata.happened());
}

/// A whole collection, between any two steps of a client's change, after which the client's process
/// may continue or have died.
#[tokio::test]
async fn a_collection_during_a_push_takes_nothing_from_it() {
    for pushed in [Change::Push, Change::PushFound, Change::Mount, Change::Restore] {
        for (step, dies) in (0..).flat_map(|step| [(step, false), (step, true)]) {
            let scene = doomed().await;
            let other = scene.clone();
            let event: Event = Box::new(move || {
                async move {
                    // The client's process was paused for long, so that even what it has just
                    // touched is old.
                    other.pass(3);
                    other.collect().await;
                    if dies { Err(zot_storage::Error::MetadataClosed) } else { Ok(()) }
                }
                .boxed()
            });
            let (interrupted, metadata) = scene.with_event(step, event);
            let changing = std::panic::AssertUnwindSafe(change(&interrupted, pushed));
            let is_acknowledged = changing.catch_unwind().await.unwrap_or(false);
            if !metadata.happened() {
                break;
            }
            outlives_collections(
                &scene,
                is_acknowledged,
                &format!("{pushed:?} at step {step}, dies: {dies}"),
            )
            .await;
        }
    }
}

/// While a push links a repository to blobs that are being removed, and then stores them again,
/// another client reads them.
#[tokio::test]
async fn a_blob_that_was_collected_is_missing_and_not_damaged_until_a_push_stores_it_again() {
    let mut missing = 0;
    for step in 0.. {
        let scene = doomed().await;
        let (other, reader) = (scene.clone(), scene.client("c"));
        let (collected, metadata) = scene.with_event(
            step,
            Box::new(|| async move { other.collect().await }.map(|_| Ok(())).boxed()),
        );
        let (sender, read) = tokio::sync::oneshot::channel();
        let event: Event = Box::new(|| {
            async move {
                let digests =
                    [blob_of(1001, 100), blob_of(1, LARGE)].map(|blob| Digest::sha256(&blob));
                sender
                    .send((reader.read(&digests[0]).await, reader.read(&digests[1]).await))
                    .unwrap();
                Ok(())
            }
            .boxed()
        });
        push(&collected.with_event(step + 1, event).0.client("c"), 1, "v1").await;
        pull(&scene.client("c"), "v1").await;
        if !metadata.happened() {
            break;
        }
        let Ok((small, large)) = read.await else { continue };
        for error in [small, large].into_iter().filter_map(Result::err) {
            assert!(
                matches!(
                    error,
                    RegistryError::BlobUnknown { .. } | RegistryError::NameUnknown { .. }
                ),
                "{error}"
            );
            missing += 1;
        }
    }
    assert!(missing > 0);
}
