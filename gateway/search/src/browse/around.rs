//! An image with its attachments, base images and derived images.

use std::{cmp::Reverse, collections::HashMap};

use zot_oci::{Descriptor, Digest};

use super::{BrowseOrder, ImageView, PagedList, ReaderIndex, SHORT, found_images::FoundImage};
use crate::{
    find::{LOOKED_UP_MAX, PageWindow, is_built_on},
    index::{IndexedRepository, OrderedImage, RepositoryManifest, TagPlace},
    manifest_facts::{ContentReference, ManifestFacts},
};

/// The maximum number of tags that a user chooses from. Others can be typed.
const OFFERED_MAX: usize = 100;

/// An image with its attachments, base images and derived images.
#[derive(Debug, Clone)]
pub struct ImageAround {
    /// The image.
    pub image: ImageView,
    /// The digests of its manifests, one for each platform.
    pub manifests: Vec<Digest>,
    /// The platforms in their configs, like `linux/amd64`; empty if unknown.
    pub platforms: HashMap<Digest, String>,
    /// The manifests that refer to it.
    pub referrers: Vec<Descriptor>,
    /// The base images of the shown platform, the nearest first.
    pub bases: Vec<ImageView>,
    /// The images derived from the shown platform, the newest first.
    pub derived: PagedList<ImageView>,
    /// The last layer of the shown platform, which all of these have.
    pub last_layer: Option<Digest>,
    /// The tags of other images in the repository: releases first.
    pub others: Vec<String>,
    /// The tag that people want to compare it with: the release before, or the main image.
    pub before: Option<String>,
}

impl ImageAround {
    /// The platform of one of its manifests; empty if unknown.
    pub fn platform(&self, manifest: &Digest) -> &str {
        self.platforms.get(manifest).map_or("", String::as_str)
    }
}

impl ReaderIndex<'_> {
    /// An image with its related images. `shown` is the index of the selected platform.
    pub fn image(&self, name: &str, tag: &str, shown: usize) -> Option<ImageAround> {
        let image = self.index.visible_image(self.reader, name, tag)?;
        let repository = image.repository;
        let parts = repository.parts_of(&image.tagged.digest).into_iter().map(|(digest, _)| digest);
        let manifests: Vec<Digest> =
            parts.filter(|digest| repository.manifests.contains_key(digest)).collect();
        let shown = manifests.get(shown).or(manifests.first()).copied();
        let digest = image.tagged.digest;
        let own = repository.images.iter().find(|other| other.digest == digest)?;
        let others = repository.images.iter().filter(|other| other.digest != digest);
        let others = others.take(OFFERED_MAX).filter_map(|other| other.tags.first());
        let before = image_before(repository, own);
        let shown_facts = shown.and_then(|shown| self.index.summary(&shown));
        let (bases, derived) = match shown_facts {
            Some(shown) => (self.bases(shown), self.derived(shown)),
            None => Default::default(),
        };
        let mut view = self.image_view(&image);
        view.tags = own.tags.iter().map(ToString::to_string).collect();
        let found = repository.manifests.get(&image.tagged.digest);
        let platform =
            |found: &RepositoryManifest| (found.summary.digest, found.summary.platform.name());
        Some(ImageAround {
            platforms: repository.images_of(&digest).map(platform).collect(),
            image: view,
            referrers: found.map(|found| found.referrers.to_vec()).unwrap_or_default(),
            bases,
            derived,
            last_layer: shown_facts.and_then(|shown| shown.layers.last()).map(|last| last.digest),
            others: others.map(ToString::to_string).collect(),
            before,
            manifests,
        })
    }

    /// Images whose layers are the first ones of a manifest, the nearest first.
    fn bases(&self, own: &ManifestFacts) -> Vec<ImageView> {
        let is_base = |other: &ManifestFacts| {
            other.layers.len() < own.layers.len() && is_built_on(own, other)
        };
        let mut found = self.relatives(own.layers.first(), is_base);
        found.sort_by_cached_key(|found| {
            let bases = found.image.manifests.iter().filter(|other| is_base(other));
            let layers = bases.map(|base| base.layers.len()).max();
            (Reverse(layers), found.name.clone())
        });
        let shown = found.iter().take(SHORT);
        shown.filter_map(|found| self.found_view(found, |_| true)).collect()
    }

    /// The images derived from a manifest, the newest first.
    fn derived(&self, own: &ManifestFacts) -> PagedList<ImageView> {
        let is_derived = |other: &ManifestFacts| {
            other.layers.len() > own.layers.len() && is_built_on(other, own)
        };
        let found = self.relatives(own.layers.last(), is_derived);
        let (total, part) = (found.len(), PageWindow { limit: SHORT, offset: 0 });
        let shown = FoundImage::ordered(found, BrowseOrder::Updated, part);
        let entries = shown.iter().filter_map(|found| self.found_view(found, |_| true));
        PagedList { total, entries: entries.collect() }
    }

    /// The images with a manifest that has a layer and `is_related`. One with the same layers
    /// differs in its settings only, so neither is the other's base image.
    fn relatives(
        &self,
        layer: Option<&ContentReference>,
        is_related: impl Fn(&ManifestFacts) -> bool,
    ) -> Vec<FoundImage<'_>> {
        let sharing = layer.map(|layer| self.index.naming(&layer.digest)).unwrap_or_default();
        let related = sharing.iter().filter(|other| is_related(other)).map(|other| other.digest);
        let related: Vec<Digest> = related.take(LOOKED_UP_MAX + 1).collect();
        if related.len() > LOOKED_UP_MAX {
            return self.images("", |_, image| {
                let is_found = image.manifests.iter().any(|manifest| is_related(manifest));
                image.tags.first().filter(|_| is_found)
            });
        }
        let tags = self.index.images_of(self.reader, related.into_iter()).into_iter();
        FoundImage::of_tags(&tags.map(|(image, _)| image).collect::<Vec<_>>())
    }
}

/// The tag of the release before an image. A build is compared with the image that people use, and
/// that one with the image that was pushed before it.
fn image_before(repository: &IndexedRepository, own: &OrderedImage) -> Option<String> {
    let others = || repository.images.iter().filter(|other| other.digest != own.digest);
    // `latest` says nothing about the version, but another tag of the image may.
    let version = own.tags.iter().map(TagPlace::of).find(TagPlace::has_version);
    // The highest version comes first.
    let is_earlier = |other: &&OrderedImage| {
        let place = other.tags.first().map(TagPlace::of);
        place.is_some_and(|place| version.as_ref().is_some_and(|own| place < *own))
    };
    let mut releases = others().take_while(|other| own.is_release && other.is_release);
    let main = || repository.images.first().filter(|main| main.digest != own.digest);
    let last = || {
        let pushed = |other: &&OrderedImage| other.pushed_unix_ms;
        others().filter(|other| pushed(other) <= own.pushed_unix_ms).max_by_key(pushed)
    };
    let before = releases.find(is_earlier).or_else(main).or_else(last)?;
    before.tags.first().map(ToString::to_string)
}
