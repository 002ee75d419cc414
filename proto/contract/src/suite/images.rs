//! Tests for the descriptions of images.

use std::sync::Arc;

use super::{
    SuiteClient,
    content::{ManifestBuilder, context, repository, tag},
};
use crate::{PageRequest, Registry, RegistryError};

pub(super) async fn tags_are_listed_with_their_images(registry: Arc<dyn Registry>) {
    let client = SuiteClient::new(&registry, "a");
    let (first, second) =
        (client.push_image(1, &["v1", "v2"]).await, client.push_image(2, &["latest"]).await);
    let (cx, name) = (context("alice"), repository("a"));
    let (mut listed, mut request) = (Vec::new(), PageRequest::first(2));
    loop {
        let page = registry.list_images(&cx, &name, &request).await.unwrap();
        request = PageRequest::after(page.entries.last().unwrap().tag.as_str(), 2);
        listed.extend(page.entries.into_iter().map(|image| (image.tag, image.digest)));
        if !page.more {
            break;
        }
    }
    assert_eq!(
        listed,
        [(tag("latest"), second.digest), (tag("v1"), first.digest), (tag("v2"), first.digest)]
    );
    assert_refused!(
        registry.list_images(&cx, &repository("b"), &request).await,
        RegistryError::NameUnknown { .. }
    );
}

pub(super) async fn manifests_are_listed_with_and_without_tags(registry: Arc<dyn Registry>) {
    let (client, mut pushed) = (SuiteClient::new(&registry, "a"), Vec::new());
    for (seed, tags) in [(1, &["v1", "v2"][..]), (2, &[]), (3, &[])] {
        pushed.push(client.push_image(seed, tags).await.digest);
    }
    pushed.sort();
    let (cx, name) = (context("alice"), repository("a"));
    let mut request = PageRequest { by_digest: true, ..PageRequest::first(2) };
    let first = registry.list_images(&cx, &name, &request).await.unwrap();
    request.after = Some(pushed[1].to_string().into());
    let second = registry.list_images(&cx, &name, &request).await.unwrap();
    assert_eq!((first.more, second.more), (true, false));
    let listed = first.entries.iter().chain(&second.entries).map(|image| image.digest);
    assert_eq!(listed.collect::<Vec<_>>(), pushed);
    assert_eq!(first.entries[0].tag, zot_oci::Tag::of_digest(&pushed[0]));
}

pub(super) async fn manifests_are_described_with_all_that_belongs_to_them(
    registry: Arc<dyn Registry>,
) {
    let client = SuiteClient::new(&registry, "a");
    let image = client.image(1).await;
    let push = image.push(&["v1"]);
    client.put(push.clone()).await.unwrap();
    let signature = client.image(2).await.subject(&image.descriptor()).push(&[]);
    client.put(signature.clone()).await.unwrap();
    let index = ManifestBuilder::index(&[image.descriptor()]).push(&[]);
    client.put(index.clone()).await.unwrap();
    let unknown = zot_oci::Digest::sha256(b"unknown");
    let asked = [index.digest, unknown, push.digest];
    let described =
        registry.describe_images(&context("alice"), &repository("a"), &asked).await.unwrap();
    let [Some(an_index), None, Some(an_image)] = &described[..] else { panic!("{described:?}") };
    assert_eq!(
        (&an_index.media_type, &an_index.manifest, an_index.config.len()),
        (&index.media_type, &index.bytes, 0)
    );
    assert_eq!((&an_image.media_type, &an_image.manifest), (&push.media_type, &push.bytes));
    let config = push.parse().unwrap().config().unwrap().digest;
    assert_eq!(zot_oci::Digest::sha256(&an_image.config), config);
    assert_eq!(
        an_image.referrers.iter().map(|referrer| referrer.digest).collect::<Vec<_>>(),
        [signature.digest]
    );
    assert!(an_index.referrers.is_empty());
    assert_eq!((&an_image.indexes[..], &an_index.indexes[..]), (&[index.digest][..], &[][..]));
    assert_eq!(
        registry
            .describe_images(&context("alice"), &repository("b"), &[push.digest])
            .await
            .unwrap(),
        [None]
    );
}
