//! The images of a repository in display order.
//!
//! A repository can have thousands of images. They are sorted when it changes, because the web UI
//! and searches read them far more often.

use std::{
    cmp::{Ordering, Reverse},
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use zot_oci::{Digest, Tag, TagVersion, natural_order};

use super::IndexedTag;
use crate::manifest_facts::ManifestFacts;

/// An image with its tags.
#[derive(Debug, Clone)]
pub(crate) struct OrderedImage {
    pub(crate) digest: Digest,
    /// The most usual one first. There is at least one.
    pub(crate) tags: Box<[Tag]>,
    /// Its manifest, then those that it lists if it is an index, as far as they could be read.
    pub(crate) manifests: Box<[Arc<ManifestFacts>]>,
    /// Whether one of the tags names a release.
    pub(crate) is_release: bool,
    /// When the first tag was pointed to it, in milliseconds since the Unix epoch.
    pub(crate) pushed_unix_ms: i64,
    pub(crate) pulls: u64,
}

/// The place of a tag among others. The largest one comes first: `latest`, then releases, the
/// highest version before the others.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TagPlace<'t> {
    is_latest: bool,
    is_release: bool,
    version: Option<TagVersion<'t>>,
}

impl<'t> TagPlace<'t> {
    pub(crate) fn of(tag: &'t Tag) -> Self {
        Self {
            is_latest: tag.as_str() == "latest",
            is_release: tag.is_release(),
            version: tag.version(),
        }
    }

    /// Whether the tag has a version.
    pub(crate) fn has_version(&self) -> bool {
        self.version.is_some()
    }
}

/// An image with what decides about its place.
struct PlacedImage<'t> {
    place: TagPlace<'t>,
    built_unix_ms: i64,
    image: OrderedImage,
}

impl<'t> PlacedImage<'t> {
    fn of(
        digest: Digest,
        mut own: Vec<(TagPlace<'t>, &'t Tag)>,
        tags: &BTreeMap<Tag, IndexedTag>,
    ) -> Option<Self> {
        own.sort_by(|(one, tag), (other, other_tag)| {
            other.cmp(one).then_with(|| natural_order(tag.as_str(), other_tag.as_str()))
        });
        let tagged = tags.get(own.first()?.1)?;
        let tags = own.iter().map(|(_, tag)| (*tag).clone()).collect();
        let place = own.into_iter().next()?.0;
        let image = OrderedImage {
            digest,
            is_release: place.is_release,
            pushed_unix_ms: tagged.pushed_unix_ms,
            pulls: tagged.pulls,
            tags,
            manifests: Box::default(),
        };
        Some(Self { place, built_unix_ms: tagged.built_unix_ms, image })
    }

    /// Releases come first, the highest version before the others; then the newest build.
    fn order(&self, other: &Self) -> Ordering {
        let newest = |one: &Self| Reverse((one.image.pushed_unix_ms, one.built_unix_ms));
        let releases = other.image.is_release.cmp(&self.image.is_release);
        let rest = || match self.image.is_release {
            true => other.place.cmp(&self.place),
            false => newest(self).cmp(&newest(other)),
        };
        releases.then_with(rest).then_with(|| natural_order(self.name(), other.name()))
    }

    fn name(&self) -> &str {
        self.image.tags.first().map_or("", Tag::as_str)
    }
}

impl OrderedImage {
    /// Puts the images of a repository in order. Their manifests are added later.
    pub(super) fn all_of(tags: &BTreeMap<Tag, IndexedTag>) -> Vec<Self> {
        let mut by_digest: HashMap<Digest, Vec<(TagPlace<'_>, &Tag)>> = HashMap::new();
        for (tag, tagged) in tags {
            by_digest.entry(tagged.digest).or_default().push((TagPlace::of(tag), tag));
        }
        let placed = by_digest.into_iter();
        let mut images: Vec<PlacedImage<'_>> =
            placed.filter_map(|(digest, own)| PlacedImage::of(digest, own, tags)).collect();
        images.sort_by(PlacedImage::order);
        images.into_iter().map(|placed| placed.image).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_come_before_builds_and_an_image_appears_once() {
        let tagged = |digest: &[u8], pushed_unix_ms| IndexedTag {
            digest: Digest::sha256(digest),
            pushed_unix_ms,
            pushed_by: String::new(),
            pulls: 0,
            pulled_unix_ms: 0,
            built_unix_ms: 0,
            signatures: Arc::default(),
        };
        let tags = [
            ("main", tagged(b"a", 9)),
            ("pr-1", tagged(b"b", 3)),
            ("pr-2", tagged(b"c", 4)),
            ("v1.9", tagged(b"d", 1)),
            ("v1.10", tagged(b"e", 2)),
            ("latest", tagged(b"e", 2)),
            ("v1", tagged(b"e", 2)),
        ];
        let tags = tags.into_iter().map(|(tag, tagged)| (tag.parse().unwrap(), tagged)).collect();
        let shown: Vec<String> = OrderedImage::all_of(&tags)
            .iter()
            .map(|image| image.tags.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "))
            .collect();
        assert_eq!(shown, ["latest v1.10 v1", "v1.9", "main", "pr-2", "pr-1"]);
    }
}
