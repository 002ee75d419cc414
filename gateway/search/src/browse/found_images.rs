//! Images in search results, in display order.

use std::{cmp::Reverse, collections::HashSet, ptr};

use zot_oci::{Digest, RepositoryName, Tag, natural_order};

use super::{BrowseOrder, ReaderIndex, names::is_within};
use crate::{
    find::{IndexedImage, PageWindow},
    index::{IndexedRepository, OrderedImage},
};

/// An image that was found.
#[derive(Debug, Clone, Copy)]
pub(super) struct FoundImage<'i> {
    pub(super) name: &'i RepositoryName,
    pub(super) repository: &'i IndexedRepository,
    pub(super) image: &'i OrderedImage,
    /// The tag by which it was found, or else the most usual one.
    pub(super) tag: &'i Tag,
    /// Its place in its repository. The first one is the image that people mean.
    place: usize,
}

impl<'i> FoundImage<'i> {
    /// The images of a repository for which `find` returns a tag.
    pub(super) fn among(
        name: &'i RepositoryName,
        repository: &'i IndexedRepository,
        find: impl Fn(&'i OrderedImage) -> Option<&'i Tag>,
    ) -> impl Iterator<Item = Self> {
        let images = repository.images.iter().enumerate();
        images.filter_map(move |(place, image)| {
            Some(Self { name, repository, image, tag: find(image)?, place })
        })
    }

    /// The images to which some tags point. Tags of one repository must follow each other.
    pub(super) fn of_tags(tags: &[IndexedImage<'i>]) -> Vec<Self> {
        let is_one = |one: &IndexedImage<'_>, other: &IndexedImage<'_>| {
            ptr::eq(one.repository, other.repository)
        };
        let mut found = Vec::new();
        for of_one in tags.chunk_by(is_one) {
            let Some(IndexedImage { name, repository, .. }) = of_one.first().copied() else {
                continue;
            };
            let digests: HashSet<Digest> = of_one.iter().map(|tag| tag.tagged.digest).collect();
            let first = |image: &'i OrderedImage| {
                image.tags.first().filter(|_| digests.contains(&image.digest))
            };
            found.extend(Self::among(name, repository, first));
        }
        found
    }

    /// The tag with what is known about it.
    pub(super) fn tagged(&self) -> Option<IndexedImage<'i>> {
        let Self { name, repository, .. } = *self;
        let (tag, tagged) = repository.tags.get_key_value(self.tag)?;
        Some(IndexedImage { name, repository, tag, tagged })
    }

    /// Returns a part of some images in an order. By relevance, the image that people mean in a
    /// repository comes before others.
    pub(super) fn ordered(found: Vec<Self>, order: BrowseOrder, part: PageWindow) -> Vec<Self> {
        let name = |one: &Self, other: &Self| {
            if ptr::eq(one.name, other.name) {
                return one.place.cmp(&other.place);
            }
            natural_order(one.name.as_str(), other.name.as_str())
        };
        let ordered = part.of(found, |one, other| {
            let order = match order {
                BrowseOrder::Relevance => (one.place > 0).cmp(&(other.place > 0)),
                BrowseOrder::Name | BrowseOrder::Stars if ptr::eq(one.name, other.name) => {
                    natural_order(one.tag.as_str(), other.tag.as_str())
                }
                BrowseOrder::Name | BrowseOrder::Stars => std::cmp::Ordering::Equal,
                BrowseOrder::Updated => {
                    let pushed = |one: &Self| Reverse(one.image.pushed_unix_ms);
                    pushed(one).cmp(&pushed(other))
                }
                BrowseOrder::Pulls => other.image.pulls.cmp(&one.image.pulls),
            };
            order.then_with(|| name(one, other))
        });
        ordered.unwrap_or_default()
    }
}

impl ReaderIndex<'_> {
    /// The images for which `find` returns a tag, in repositories whose names begin with `within`.
    pub(super) fn images<'a>(
        &'a self,
        within: &str,
        find: impl Fn(&RepositoryName, &'a OrderedImage) -> Option<&'a Tag>,
    ) -> Vec<FoundImage<'a>> {
        let (sees_everything, mut found) = (self.reader.sees_everything(), Vec::new());
        for (name, repository) in &self.index.repositories {
            if !is_within(name.as_str(), within) {
                continue;
            }
            let before = found.len();
            found.extend(FoundImage::among(name, repository, |image| find(name, image)));
            // Most repositories have no such image, and permissions take longer to decide.
            if found.len() > before && !sees_everything && !self.reader.sees(name) {
                found.truncate(before);
            }
        }
        found
    }
}
