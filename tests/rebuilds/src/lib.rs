//! Rebuilds from this registry's bucket and from zot's, for the tests of each bucket driver. They need the
//! engine, on which no driver depends.

#![expect(clippy::unwrap_used, reason = "these are tests")]

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use zot_bucket::{
    BucketBlobs,
    testing::{content, root},
};
use zot_contract::{
    Registry,
    suite::{
        SuiteClient,
        content::{CONFIG, LAYER, ManifestBuilder, describe},
    },
};
use zot_maintenance::{GarbageCollector, RetentionRules, UntaggedRules};
use zot_oci::{Digest, RepositoryName};
use zot_ports::{
    BlobAddress, BlobKey,
    blobs::BlobStore as _,
    layouts::{LayoutChange, LayoutContent, LayoutStore},
    metadata::{MemoryMetadata, MetadataStore as _, RowCondition, RowKey, Transaction},
    sessions::MemorySessions,
};
use zot_storage::{Engine, RebuildResult, RepositoryOwner, SharedStores};

/// Tests rebuilds, several of them at a time.
pub async fn rebuild_suite(open: &impl AsyncFn(&str) -> BucketBlobs) {
    futures::join!(
        all_rows_are_made_again_from_the_bucket_alone(open),
        a_bucket_of_zot_is_adopted_where_it_stands(open),
        an_empty_object_of_zot_does_not_hide_what_was_pushed_since(open),
        each_copy_of_a_layer_in_a_bucket_of_zot_goes_with_its_repository(open),
    );
}

/// Opens a registry with the bucket, but without its rows.
async fn without_rows(store: &BucketBlobs) -> (Engine, Option<RebuildResult>) {
    with_metadata(store, &Arc::default()).await
}

async fn with_metadata(
    store: &BucketBlobs,
    metadata: &Arc<MemoryMetadata>,
) -> (Engine, Option<RebuildResult>) {
    let shared = SharedStores {
        metadata: metadata.clone(),
        blobs: Arc::new(store.clone()),
        sessions: Arc::<MemorySessions>::default(),
        layouts: Arc::new(store.layouts()),
        dedupe: true,
        owner: Some(RepositoryOwner::new(|_| true)),
        format_check: None,
    };
    shared.open(&|_, _| {}).await.unwrap()
}

fn client(engine: &Engine, repository: &str) -> SuiteClient {
    let registry: Arc<dyn Registry> = Arc::new(engine.clone());
    SuiteClient::new(&registry, repository)
}

async fn all_rows_are_made_again_from_the_bucket_alone(open: &impl AsyncFn(&str) -> BucketBlobs) {
    let store = open(&root()).await;
    // Stored in a row, under its key, and at its own place.
    let blobs = [content(100), content(100_000), content(11 << 20)];
    let push = ManifestBuilder::image(
        &describe(CONFIG, &blobs[0]),
        &[describe(LAYER, &blobs[1]), describe(LAYER, &blobs[2])],
    )
    .push(&["v1", "v2"]);
    let (engine, rebuilt) = without_rows(&store).await;
    assert_eq!(rebuilt, Some(RebuildResult::default()));
    for name in ["app", "app/nested"] {
        let client = client(&engine, name);
        for blob in &blobs {
            client.push_blob(blob.clone()).await;
        }
        client.put(push.clone()).await.unwrap();
    }
    client(&engine, "app/nested").delete("v2").await.unwrap();
    let before = store.calls();
    engine.layouts.project().await.unwrap();
    assert_eq!(
        (store.calls().since(&before).list, store.calls().copy),
        (0, 0),
        "projecting lists and copies nothing"
    );
    drop(engine);

    let (engine, rebuilt) = without_rows(&store).await;
    assert_eq!(
        rebuilt,
        Some(RebuildResult { repositories: 2, manifests: 2, tags: 3, blobs: 6, damaged: 0 })
    );
    for (name, tags) in [("app", vec!["v1", "v2"]), ("app/nested", vec!["v1"])] {
        let client = client(&engine, name);
        assert_eq!(client.tags().await, tags);
        assert_eq!(client.get("v1").await.unwrap().bytes, push.bytes);
        for blob in &blobs {
            assert!(client.read(&Digest::sha256(blob)).await.unwrap() == *blob);
        }
    }

    // Deleted content does not come back.
    let app = client(&engine, "app");
    app.delete(push.digest).await.unwrap();
    app.delete_blob(&Digest::sha256(&blobs[2])).await.unwrap();
    engine.layouts.project().await.unwrap();
    drop((app, engine));
    let (engine, rebuilt) = without_rows(&store).await;
    assert_eq!(
        rebuilt,
        Some(RebuildResult { repositories: 2, manifests: 1, tags: 1, blobs: 5, damaged: 0 })
    );
    assert!(!client(&engine, "app").has_blob(&Digest::sha256(&blobs[2])).await);
}

async fn a_bucket_of_zot_is_adopted_where_it_stands(open: &impl AsyncFn(&str) -> BucketBlobs) {
    let store = open(&root()).await;
    let blobs = [content(300), content(200_000)];
    let push = ManifestBuilder::image(&describe(CONFIG, &blobs[0]), &[describe(LAYER, &blobs[1])])
        .push(&["v1"]);
    let index = format!(
        r#"{{"schemaVersion":2,"manifests":[{{"mediaType":"{}","digest":"{}","size":{},"annotations":{{"org.opencontainers.image.ref.name":"v1"}}}}]}}"#,
        push.media_type,
        push.digest,
        push.bytes.len(),
    );
    let layouts = store.layouts();
    for (name, shares) in [("original", false), ("shares", true)] {
        let name = name.parse().unwrap();
        // zot stores content once, and writes an empty object in all other repositories.
        let blob = |bytes: &Bytes| LayoutContent::Inline {
            digest: Digest::sha256(bytes),
            bytes: if shares { Bytes::new() } else { bytes.clone() },
        };
        let manifest = LayoutContent::Inline { digest: push.digest, bytes: push.bytes.clone() };
        layouts
            .apply(&name, blobs.iter().map(blob).chain([manifest]).map(LayoutChange::Add).collect())
            .await
            .unwrap();
        layouts.write_index(&name, Bytes::from(index.clone())).await.unwrap();
    }

    let before = store.calls();
    let (engine, rebuilt) = without_rows(&store).await;
    assert_eq!(
        rebuilt,
        Some(RebuildResult { repositories: 2, manifests: 2, tags: 2, blobs: 4, damaged: 0 })
    );
    let made = store.calls().since(&before);
    assert_eq!(
        (made.put, made.copy),
        (2, 0),
        "the large blob is marked, the small one replaces an empty object"
    );
    for name in ["original", "shares"] {
        let client = client(&engine, name);
        assert_eq!(client.get("v1").await.unwrap().bytes, push.bytes);
        for blob in &blobs {
            assert!(client.read(&Digest::sha256(blob)).await.unwrap() == *blob);
        }
    }

    // If one repository deletes the content, the others keep it, whichever has the bytes.
    let original = client(&engine, "original");
    original.delete(push.digest).await.unwrap();
    for blob in &blobs {
        original.delete_blob(&Digest::sha256(blob)).await.unwrap();
    }
    engine.layouts.project().await.unwrap();
    for blob in &blobs {
        assert!(client(&engine, "shares").read(&Digest::sha256(blob)).await.unwrap() == *blob);
    }
    drop((original, engine));
    let (engine, _) = without_rows(&store).await;
    for blob in &blobs {
        assert!(
            client(&engine, "shares").read(&Digest::sha256(blob)).await.unwrap() == *blob,
            "the bucket alone has it too"
        );
    }
}

async fn an_empty_object_of_zot_does_not_hide_what_was_pushed_since(
    open: &impl AsyncFn(&str) -> BucketBlobs,
) {
    let store = open(&root()).await;
    let blobs = [content(300), content(200_000)];
    // zot lost the layer, and left an empty object.
    let lost = LayoutChange::Add(LayoutContent::Inline {
        digest: Digest::sha256(&blobs[1]),
        bytes: Bytes::new(),
    });
    store.layouts().apply(&"app".parse().unwrap(), vec![lost]).await.unwrap();
    let (engine, _) = without_rows(&store).await;
    let app = client(&engine, "app");
    for blob in &blobs {
        app.push_blob(blob.clone()).await;
    }
    let image = ManifestBuilder::image(&describe(CONFIG, &blobs[0]), &[describe(LAYER, &blobs[1])]);
    app.put(image.push(&["v1"])).await.unwrap();
    engine.layouts.project().await.unwrap();
    drop((app, engine));
    let (engine, rebuilt) = without_rows(&store).await;
    assert_eq!(
        rebuilt,
        Some(RebuildResult { repositories: 1, manifests: 1, tags: 1, blobs: 2, damaged: 0 })
    );
    assert!(client(&engine, "app").read(&Digest::sha256(&blobs[1])).await.unwrap() == blobs[1]);
}

/// Removes what nothing needs, at once.
#[derive(Debug)]
struct AtOnce;

impl RetentionRules for AtOnce {
    fn untagged(&self, _: &RepositoryName) -> UntaggedRules {
        UntaggedRules { are_removed: true, removes_referrers: true, kept_for: Duration::ZERO }
    }
}

async fn each_copy_of_a_layer_in_a_bucket_of_zot_goes_with_its_repository(
    open: &impl AsyncFn(&str) -> BucketBlobs,
) {
    let (blob, names) = (content(200_000), ["one", "other"]);
    let digest = Digest::sha256(&blob);
    let place = |name: &str| format!("{name}/blobs/sha256/{}", digest.hex());
    for has_own_places in [false, true] {
        let store = open(&root()).await;
        // Without `dedupe`, zot stores the layer in each repository.
        for name in names.map(|name| name.parse().unwrap()) {
            let copy = LayoutChange::Add(LayoutContent::Inline { digest, bytes: blob.clone() });
            store.layouts().apply(&name, vec![copy]).await.unwrap();
            let index = Bytes::from_static(br#"{"schemaVersion":2,"manifests":[]}"#);
            store.layouts().write_index(&name, index).await.unwrap();
        }
        let metadata = Arc::default();
        let (engine, rebuilt) = with_metadata(&store, &metadata).await;
        assert_eq!(rebuilt.map(|rebuilt| rebuilt.blobs), Some(2));
        if has_own_places {
            // The release before let each link name the copy of its repository.
            let (other, key) = ("other".parse().unwrap(), BlobKey::shared(&digest));
            assert_eq!(store.layouts().keep(&other, &digest, &key).await.unwrap(), place("other"));
            let (mut link, at) = (vec![0x08, 0xc0, 0x9a, 0x0c, 0x22], place("other"));
            link.push(u8::try_from(at.len()).unwrap());
            link.extend(at.bytes());
            let mut older = Transaction::new();
            older.put(RowKey::Link(other, digest), RowCondition::Present, link);
            metadata.commit(older).await.unwrap();
        }
        let engine = engine.with_collection(Duration::ZERO);
        for (name, left) in [("other", [true, false]), ("one", [false; 2])] {
            let client = client(&engine, name);
            assert!(client.read(&digest).await.unwrap() == blob);
            client.push_blob(content(300)).await;
            let config = describe(CONFIG, &content(300));
            let image = ManifestBuilder::image(&config, &[describe(LAYER, &blob)]).push(&["v1"]);
            client.put(image.clone()).await.unwrap();
            client.delete(image.digest).await.unwrap();
            GarbageCollector::new(&engine).collect(&AtOnce, &|_| true, &|_, _| {}).await.unwrap();
            engine.layouts.project().await.unwrap();
            let mut stored = Vec::new();
            for name in names {
                let at = BlobAddress { key: BlobKey::shared(&digest), place: place(name) };
                stored.push(store.size(&at).await.unwrap().is_some());
            }
            assert_eq!(stored, left, "after {name}, {has_own_places}");
        }
    }
}
