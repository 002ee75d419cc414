//! Pushes of manifests that have more rows than a transaction may change, or that meet other
//! pushes.

use std::sync::Arc;

use futures::FutureExt;
use zot_contract::{
    CallContext, ManifestPush, RegistryError,
    suite::{
        SuiteClient,
        content::{CONFIG, LAYER, ManifestBuilder, describe},
    },
};
use zot_oci::Digest;

use super::{
    Stores,
    faults::{Event, EventfulMetadata, InjectionPoint},
};

/// Pushes some blobs, and makes a manifest that needs them.
pub(super) async fn image(
    client: &SuiteClient,
    layers: usize,
    tags: &[&str],
) -> (ManifestPush, Vec<Digest>) {
    let contents: Vec<String> = (0..layers).map(|number| format!("layer {number}")).collect();
    let mut digests = Vec::new();
    for content in &contents {
        digests.push(client.push_blob(content.clone()).await);
    }
    let layers: Vec<_> =
        contents.iter().map(|content| describe(LAYER, content.as_bytes())).collect();
    (ManifestBuilder::image(&describe(CONFIG, contents[0].as_bytes()), &layers).push(tags), digests)
}

#[tokio::test]
async fn a_manifest_of_many_layers_keeps_them_all_until_it_is_deleted() {
    for changes_max in [8, 100, 1000] {
        let client = Stores::limited(changes_max).client("a");
        let (push, blobs) = image(&client, 200, &["v1"]).await;
        client.put(push.clone()).await.unwrap();
        assert_eq!(client.get("v1").await.unwrap().bytes, push.bytes);
        for blob in &blobs {
            let refusal = client.delete_blob(blob).await.unwrap_err();
            assert!(
                matches!(refusal, RegistryError::BlobReferenced { manifest, .. } if manifest == push.digest),
                "{refusal:?}"
            );
        }
        client.delete(push.digest).await.unwrap();
        for blob in &blobs {
            client.delete_blob(blob).await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_push_under_persistent_contention_returns_unavailable() {
    let stores = Stores::new();
    let (push, _) = image(&stores.client("a"), 1, &["v1"]).await;
    let metadata = Arc::new(EventfulMetadata::contended(&stores.metadata));
    let refusal = Stores { metadata, ..stores }.client("a").put(push).await.unwrap_err();
    assert!(matches!(refusal, RegistryError::Unavailable { .. }), "{refusal:?}");
}

#[tokio::test]
async fn a_copy_never_replaces_a_tag_that_a_client_pushed() {
    for changes_max in [8, usize::MAX] {
        for number in 0.. {
            let stores = Stores::limited(changes_max);
            let client = stores.client("a");
            let (pushed, copied) =
                (client.image(1).await.push(&["v1"]), client.image(2).await.push(&["v1", "v2"]));
            let (pushing, push) = (client.clone(), pushed.clone());
            let event: Event = Box::new(move || {
                let pushed = async move {
                    pushing.put(push).await.unwrap();
                    Ok(())
                };
                pushed.boxed()
            });
            let metadata = Arc::new(EventfulMetadata::new(&stores.metadata, number, event));
            let copying = Stores { metadata: metadata.clone(), ..stores }.client("a");
            SuiteClient { cx: CallContext::internal(), ..copying }
                .put(copied.clone())
                .await
                .unwrap();
            if !metadata.happened() {
                assert!(number > 0);
                break;
            }
            let tags = (client.resolve("v1").await, client.resolve("v2").await);
            assert_eq!(
                tags,
                (Some(pushed.digest), Some(copied.digest)),
                "pushed before commit {number}"
            );
        }
    }
}

#[tokio::test]
async fn a_tag_can_be_read_while_it_moves_and_its_old_image_is_deleted() {
    for number in 0.. {
        let stores = Stores::new();
        let client = stores.client("a");
        let (old, new) = (client.image(1).await.push(&["v1"]), client.image(2).await.push(&["v1"]));
        client.put(old.clone()).await.unwrap();
        let (moving, digests) = (client.clone(), [old.digest, new.digest]);
        let event: Event = Box::new(move || {
            let moved = async move {
                moving.put(new).await.unwrap();
                moving.delete(old.digest).await.unwrap();
                Ok(())
            };
            moved.boxed()
        });
        let metadata = Arc::new(EventfulMetadata::before(
            InjectionPoint::Read { backwards: false },
            &stores.metadata,
            number,
            event,
        ));
        let found =
            Stores { metadata: metadata.clone(), ..stores }.client("a").get("v1").await.unwrap();
        assert!(digests.contains(&found.info.digest));
        if !metadata.happened() {
            assert!(number > 1, "it took {number} reads");
            break;
        }
    }
}

#[tokio::test]
async fn a_manifest_may_have_many_tags() {
    for changes_max in [8, 100] {
        let client = Stores::limited(changes_max).client("a");
        let names: Vec<String> = (0..250).map(|number| format!("t{number:03}")).collect();
        let tags: Vec<&str> = names.iter().map(String::as_str).collect();
        let (push, _) = image(&client, 20, &tags).await;
        client.put(push.clone()).await.unwrap();
        assert_eq!(client.tags().await, names);
        client.delete(push.digest).await.unwrap();
        assert_eq!(client.tags().await, Vec::<String>::new());
    }
}

#[tokio::test]
async fn an_index_of_many_children_keeps_them_until_it_is_deleted() {
    let client = Stores::limited(8).client("a");
    let mut children = Vec::new();
    for number in 0..40_u64 {
        let child = ManifestBuilder::index(&[]).annotation("number", &number.to_string());
        client.put(child.push(&[])).await.unwrap();
        children.push(child.descriptor());
    }
    let index = ManifestBuilder::index(&children).push(&["all"]);
    client.put(index.clone()).await.unwrap();
    for child in &children {
        assert!(matches!(
            client.delete(child.digest).await,
            Err(RegistryError::ManifestReferenced { .. })
        ));
    }
    client.delete(index.digest).await.unwrap();
    for child in &children {
        client.delete(child.digest).await.unwrap();
    }
}
