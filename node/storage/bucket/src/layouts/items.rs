//! The content of a layout, including what zot left in it.

use std::{collections::HashMap, time::SystemTime};

use zot_oci::{Digest, RepositoryName};
use zot_ports::Result;

use crate::{BucketListEntry, keys, store::BucketStore};

/// An item in a layout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct BucketLayoutItem {
    /// The name of the object that has the content, or that points to it.
    pub(super) name: String,
    pub(super) is_pointer: bool,
    /// The size of the content.
    pub(super) size: u64,
    pub(super) since: Option<SystemTime>,
}

impl BucketLayoutItem {
    /// Returns whether this is an empty object that zot left because another repository has the
    /// content.
    pub(super) fn is_placeholder(&self, digest: &Digest) -> bool {
        !self.is_pointer && self.size == 0 && *digest != Digest::of(digest.algorithm(), b"")
    }
}

/// Returns everything in a repository's layout, by digest. Content takes precedence over pointers,
/// an empty object of zot does not.
pub(super) async fn list(
    store: &BucketStore,
    repository: &RepositoryName,
) -> Result<HashMap<Digest, BucketLayoutItem>> {
    let (keys, mut found) = (&store.keys, HashMap::new());
    for object in store.bucket.list(&keys.of(&keys::pointers(repository))).await? {
        let Some(name) = keys.name(&object.what) else { continue };
        let pointed = keys::digest_of_pointer(name)
            .filter(|(digest, size)| keys::pointer(repository, digest, *size) == name);
        let shown = |size| BucketLayoutItem {
            name: name.to_owned(),
            is_pointer: true,
            size,
            since: object.since,
        };
        found.extend(pointed.map(|(digest, size)| (digest, shown(size))));
    }
    for object in store.bucket.list(&keys.of(&keys::contents(repository))).await? {
        let Some(name) = keys.name(&object.what) else { continue };
        let digest = keys::digest_of_content(name)
            .filter(|digest| keys::content(repository, digest) == name);
        let shown = BucketLayoutItem {
            name: name.to_owned(),
            is_pointer: false,
            size: object.size,
            since: object.since,
        };
        // A pointer beside an empty object leads to bytes that were pushed since.
        let digest =
            digest.filter(|digest| !shown.is_placeholder(digest) || !found.contains_key(digest));
        found.extend(digest.map(|digest| (digest, shown)));
    }
    Ok(found)
}

/// The objects with content that other repositories have only as empty objects: zot stores the same
/// content once.
#[derive(Debug)]
pub(super) struct DedupeOriginals(HashMap<Digest, (String, u64)>);

impl DedupeOriginals {
    /// Finds them in a scan of the whole bucket.
    pub(super) async fn find(store: &BucketStore) -> Result<Self> {
        let (keys, mut found) = (&store.keys, HashMap::new());
        let mut visit = |object: BucketListEntry<String>| {
            let Some(name) = keys.name(&object.what).filter(|_| object.size > 0) else { return };
            found.extend(
                keys::digest_of_content(name)
                    .map(|digest| (digest, (name.to_owned(), object.size))),
            );
        };
        store.bucket.visit(keys.prefix(), &mut visit).await?;
        Ok(Self(found))
    }

    /// Replaces an empty object by the one with the content, if there is one.
    pub(super) fn resolve(&self, digest: &Digest, shown: &mut BucketLayoutItem) {
        if let Some((name, size)) = self.0.get(digest) {
            (shown.name, shown.size) = (name.clone(), *size);
        }
    }
}
