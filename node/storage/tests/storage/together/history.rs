//! Tags that moved or were deleted: their history is listed, and they are restored until they are
//! collected.

use futures::{FutureExt, future::try_join_all};
use zot_contract::{
    CallContext, CallSubject, Images as _, Manifests as _, PageRequest, RegistryError, RequestId,
    TagPush, TagRule, TaggedImage,
    suite::{
        SuiteClient,
        content::{ManifestBuilder, blob_of, describe},
    },
};
use zot_maintenance::{GarbageCollector, RetentionRules, UntaggedRules};
use zot_oci::{ManifestReference, RepositoryName};

use super::{
    collect::{CollectionFixture, HOUR, LARGE, pull, push},
    faults::{Event, InjectionPoint},
};

/// Removes what refers to an image together with it.
#[derive(Debug)]
struct WithReferrers;

impl RetentionRules for WithReferrers {
    fn untagged(&self, _: &RepositoryName) -> UntaggedRules {
        UntaggedRules { are_removed: true, removes_referrers: true, kept_for: HOUR }
    }
}

#[tokio::test]
async fn a_restored_image_has_its_signatures() {
    let scene = CollectionFixture::new(usize::MAX).await;
    let (client, engine) = (scene.client("a"), scene.engine());
    let image = client.push_image(1, &["v1"]).await;
    let signature =
        client.image(2).await.subject(&describe(image.media_type.as_str(), &image.bytes)).push(&[]);
    client.put(signature.clone()).await.unwrap();
    scene.pass(5);
    client.delete(image.digest).await.unwrap();
    scene.collect_by(&WithReferrers).await;
    engine
        .tag_history()
        .restore_tag(&client.cx, &client.repository, &"v1".parse().unwrap(), &image.digest)
        .await
        .unwrap();
    assert_eq!(client.get(signature.digest).await.unwrap().bytes, signature.bytes);

    scene.pass(5);
    client.delete(image.digest).await.unwrap();
    scene.pass(2);
    scene.collect_by(&WithReferrers).await;
    assert!(client.get(signature.digest).await.is_err(), "it goes with its image");
}

#[tokio::test]
async fn an_index_comes_back_with_its_images() {
    let scene = CollectionFixture::new(usize::MAX).await;
    let client = scene.client("a");
    let image = client.push_image(1, &[]).await;
    let inner =
        ManifestBuilder::index(&[describe(image.media_type.as_str(), &image.bytes)]).push(&[]);
    let outer =
        ManifestBuilder::index(&[describe(inner.media_type.as_str(), &inner.bytes)]).push(&["v1"]);
    for index in [&inner, &outer] {
        client.put(index.clone()).await.unwrap();
    }
    // A manifest can be deleted once no index lists it.
    for digest in [outer.digest, inner.digest, image.digest] {
        client.delete(digest).await.unwrap();
    }
    scene
        .engine()
        .tag_history()
        .restore_tag(&client.cx, &client.repository, &"v1".parse().unwrap(), &outer.digest)
        .await
        .unwrap();
    scene.pass(5);
    scene.collect().await;
    assert_eq!(client.resolve("v1").await, Some(outer.digest));
    client.get(inner.digest).await.unwrap();
    pull(&client, image.digest).await;
}

#[tokio::test]
async fn a_deleted_tag_and_a_deleted_image_can_be_restored_until_they_are_collected() {
    let scene = CollectionFixture::new(usize::MAX).await;
    let client = scene.client("a");
    let (old, _) = push(&client, 1, "v1").await;
    scene.pass(10);
    push(&client, 2, "v1").await;
    let engine = scene.engine();
    let (name, tag) = ("a".parse().unwrap(), "v1".parse().unwrap());
    for by_digest in [false, true] {
        let past = engine.tag_history().past_tags(&name, None).await.unwrap();
        assert!(past.iter().any(|past| past.digest == old && past.tag == tag), "{past:?}");
        engine.tag_history().restore_tag(&client.cx, &name, &tag, &old).await.unwrap();
        scene.pass(2);
        scene.collect().await;
        pull(&client, "v1").await;
        if by_digest {
            client.delete(old).await.unwrap()
        } else {
            client.delete("v1").await.unwrap()
        }
        assert!(client.get("v1").await.is_err());
    }
    scene.pass(1);
    scene.collect().await;
    let error = engine.tag_history().restore_tag(&client.cx, &name, &tag, &old).await.unwrap_err();
    assert!(
        matches!(error, RegistryError::ManifestUnknown { .. } | RegistryError::NameUnknown { .. }),
        "{error:?}"
    );
}

#[tokio::test]
async fn an_image_that_is_deleted_during_a_collection_can_be_restored() {
    for backwards in [false, true] {
        for number in 0.. {
            let scene = CollectionFixture::new(usize::MAX).await;
            let client = scene.client("a");
            let (image, _) = push(&client, 1, "v1").await;
            // When garbage collection removes another image with this layer, it asks who else needs
            // the layer.
            let other = ManifestBuilder::image(
                &describe("application/octet-stream", &blob_of(1, LARGE)),
                &[],
            )
            .push(&[]);
            client.put(other.clone()).await.unwrap();
            client.delete(other.digest).await.unwrap();
            scene.pass(5);
            let deleting = client.clone();
            let event: Event = Box::new(move || {
                async move {
                    deleting.delete(image).await.unwrap();
                    Ok(())
                }
                .boxed()
            });
            let (collecting, metadata) =
                scene.with_event_before(InjectionPoint::Read { backwards }, number, event);
            collecting.collect().await;
            if !metadata.happened() {
                assert!(number > 2, "it took {number} reads");
                break;
            }
            scene
                .engine()
                .tag_history()
                .restore_tag(&client.cx, &client.repository, &"v1".parse().unwrap(), &image)
                .await
                .unwrap();
            pull(&client, "v1").await;
        }
    }
}

#[tokio::test]
async fn an_undone_deletion_keeps_the_pusher_and_leaves_no_history() {
    let scene = CollectionFixture::new(usize::MAX).await;
    let (client, engine) = (scene.client("a"), scene.engine());
    let (name, page) = (&client.repository, PageRequest::first(10));
    let bob = CallContext::new(CallSubject::of_name("bob"), RequestId::new("undo"));
    let tag = |rule| TagPush { tag: "v1".parse().unwrap(), rule };
    let current = async || engine.list_images(&bob, name, &page).await.unwrap().entries.remove(0);
    let (old, _) = push(&client, 1, "v1").await;
    scene.pass(1);
    let (new, _) = push(&client, 2, "v1").await;
    let before = current().await;
    scene.pass(1);
    client.delete("v1").await.unwrap();
    scene.pass(1);

    engine.restore_past_tag(&bob, name, &tag(TagRule::Any), &new).await.unwrap();
    let after = current().await;
    assert_eq!(TaggedImage { arrived_unix_ms: 0, ..after }, before);
    let past = engine.list_past_tags(&bob, name, None).await.unwrap();
    assert_eq!(past.iter().map(|past| past.digest).collect::<Vec<_>>(), [old]);

    // Going back to an earlier image moves the tag, which needs the permission, and is a change by bob.
    let refused = engine.restore_past_tag(&bob, name, &tag(TagRule::New), &old).await;
    assert!(matches!(refused, Err(RegistryError::TagExists { .. })), "{refused:?}");
    engine.restore_past_tag(&bob, name, &tag(TagRule::Any), &old).await.unwrap();
    let after = current().await;
    assert_eq!((after.digest, after.pushed_by.as_str()), (old, "bob"));

    let (other, _) = push(&client, 3, "other").await;
    let refused = engine.restore_past_tag(&bob, name, &tag(TagRule::Any), &other).await;
    assert!(matches!(refused, Err(RegistryError::ManifestUnknown { .. })), "{refused:?}");
}

#[tokio::test]
async fn the_last_changes_are_listed_first_also_after_thousands() {
    let scene = CollectionFixture::new(usize::MAX).await;
    let client = scene.client("a");
    for number in 0..1010 {
        push(&client, number % 2, "latest").await;
        scene.pass(1);
    }
    client.delete("latest").await.unwrap();
    push(&client, 2, "zebra").await;
    scene.pass(1);
    client.delete("zebra").await.unwrap();
    let engine = scene.engine();
    let past = engine.list_past_tags(&client.cx, &client.repository, None).await.unwrap();
    assert_eq!((past.len(), past[0].tag.as_str(), past[1].was_deleted), (1000, "zebra", true));
    assert!(past.is_sorted_by_key(|past| std::cmp::Reverse(past.replaced_unix_ms)));
    let latest = engine
        .list_past_tags(&client.cx, &client.repository, Some(&"latest".parse().unwrap()))
        .await
        .unwrap();
    assert_eq!((latest.len(), latest[0].was_deleted), (1000, true));
}

#[tokio::test]
async fn what_a_client_deleted_is_remembered_after_the_image_is_gone() {
    let scene = CollectionFixture::new(usize::MAX).await;
    let client = scene.client("a");
    let copies = SuiteClient { cx: CallContext::internal(), ..scene.client("a") };
    let (old, _) = push(&copies, 1, "copied").await;
    for (image, tag) in [(1, "v1"), (2, "v1"), (1, "v2")] {
        push(&client, image, tag).await;
    }
    let engine = scene.engine();
    let collector = GarbageCollector::new(&engine).with_deletions(true);
    let were_deleted = async || {
        let tags = ["v1", "v2", "copied"].map(|tag| ManifestReference::Tag(tag.parse().unwrap()));
        let all = tags.into_iter().chain([old.into()]).collect::<Vec<_>>();
        let deletions = engine.client_deletions();
        let asked = all.iter().map(|one| deletions.was_deleted(&client.repository, one, &old));
        try_join_all(asked).await.unwrap()
    };
    assert_eq!(were_deleted().await, [false; 4]);
    client.delete(old).await.unwrap();
    assert_eq!(were_deleted().await, [false, true, false, true], "`v1` was moved before");
    scene.pass(5);
    collector.collect(&WithReferrers, &|_| true, &|_, _| {}).await.unwrap();
    assert_eq!(engine.tag_history().past_tags(&client.repository, None).await.unwrap(), []);
    assert_eq!(were_deleted().await, [false, true, false, true]);
    push(&client, 1, "v2").await;
    assert_eq!(were_deleted().await, [false; 4], "it is there again");
}
