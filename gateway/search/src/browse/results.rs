//! Searches for repositories and images, as people type or paste them.

use std::{cmp::Reverse, sync::Arc};

use zot_oci::{RepositoryName, Tag, natural_order};

use super::{
    BrowseOrder, BrowseQuery, BrowseResults, PagedList, ReaderIndex, RepositoryView, SearchOutcome,
    SearchTarget, found_images::FoundImage, names::is_within,
};
use crate::{
    find::{
        ContentFilter, ImageFilter, LOOKED_UP_MAX, PageWindow, RepositoryMatch, UntaggedImages,
        WantedDigest, contains_text, pasted, rank, without_address,
    },
    index::{IndexedRepository, OrderedImage},
    manifest_facts::ManifestFacts,
};

/// The maximum number of words of a sentence that are searched for as content.
const CONTENT_WORDS_MAX: usize = 2;

/// The rank of a repository whose description matches, and not its name.
const DESCRIBED: usize = 1_000_000;

impl ReaderIndex<'_> {
    /// Searches for repositories, or for images if the text names a tag or content.
    ///
    /// `untagged` has what [`ImageSearch::untagged`](crate::ImageSearch::untagged) found for the
    /// same text.
    pub fn find(&self, wanted: &BrowseQuery, untagged: &UntaggedImages) -> SearchOutcome {
        let text = pasted(&wanted.text).trim_matches('/').to_owned();
        let lower = text.to_lowercase();
        let conditions = self.conditions(wanted);
        if let Some(digest) = WantedDigest::read(&lower) {
            let found = self.find_digest(&digest, &wanted.within, &conditions, untagged);
            return self.listed(found, wanted, None);
        }
        if let Some(content) = ContentFilter::read(&text) {
            // Tags of builds often end with their commit.
            let is_hash = matches!(content, ContentFilter::Hash(..));
            let found = self.images(&wanted.within, |_, OrderedImage { tags, manifests, .. }| {
                let named = tags.iter().find(|tag| is_hash && contains_text(tag, &lower));
                named.or_else(|| tags.first().filter(|_| content.admits_any(manifests)))
            });
            let found = conditions.admitted(found);
            if !found.is_empty() || !is_hash {
                return self.listed(found, wanted, None);
            }
        }
        if let Some((name, tag)) = lower.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')) {
            return self.find_tags(name, tag, wanted, &conditions);
        }
        self.find_names(&lower, wanted, &conditions)
    }

    /// The repositories below a part of their names, by words in their names and descriptions.
    pub fn repositories_within(&self, wanted: &BrowseQuery) -> PagedList<RepositoryView> {
        let text = wanted.text.trim().to_lowercase();
        let found = self.repositories(&text, &wanted.within, &ImageFilter::default());
        let (total, part) =
            (found.len(), PageWindow { limit: wanted.limit, offset: wanted.offset });
        let shown = self.ordered_repositories(found, wanted.sorting, part);
        PagedList {
            total,
            entries: shown.iter().map(|found| self.repository_view(found)).collect(),
        }
    }

    /// Finds images by a digest that they have or name.
    fn find_digest<'a>(
        &'a self,
        wanted: &WantedDigest,
        within: &str,
        conditions: &ImageFilter,
        untagged: &'a UntaggedImages,
    ) -> Vec<FoundImage<'a>> {
        let digests = self.index.digests_with(&wanted.digest);
        let naming: usize = digests.iter().map(|digest| self.index.naming(digest).len()).sum();
        if naming > LOOKED_UP_MAX {
            // Many images have this layer. Scanning all images is quicker than looking them up.
            let found = self.images(within, |name, image| {
                let names = |found: &Arc<ManifestFacts>| found.names_any(&digests);
                let is_found = wanted.admits(name) && image.manifests.iter().any(names);
                image.tags.first().filter(|_| is_found)
            });
            return conditions.admitted(found);
        }
        let found = self.index.images_by(self.reader, wanted, untagged).into_iter();
        let admitted = found
            .filter(|(image, manifests)| conditions.admit_some(image, manifests))
            .map(|(image, _)| image)
            .filter(|image| is_within(image.name.as_str(), within));
        FoundImage::of_tags(&admitted.collect::<Vec<_>>())
    }

    fn conditions(&self, wanted: &BrowseQuery) -> ImageFilter {
        let one = |text: &str| (!text.is_empty()).then(|| vec![text.to_lowercase()]);
        ImageFilter {
            os: one(&wanted.os),
            arch: one(&wanted.arch),
            is_trusted: wanted.is_signed,
            in_use: wanted.in_use.clone(),
            ..ImageFilter::default()
        }
    }

    /// Finds images by a name and the beginning of a tag, or by a part of a tag alone.
    fn find_tags(
        &self,
        name: &str,
        tag: &str,
        wanted: &BrowseQuery,
        conditions: &ImageFilter,
    ) -> SearchOutcome {
        let is_same = |found: &&Tag| found.as_str().eq_ignore_ascii_case(tag);
        let mut found = if name.is_empty() {
            self.images(&wanted.within, |_, OrderedImage { tags, .. }| {
                tags.iter()
                    .find(is_same)
                    .or_else(|| tags.iter().find(|found| contains_text(found, tag)))
            })
        } else {
            let named = |name: &str| {
                let one = self.index.visible_one(self.reader, name);
                let found = one.into_iter().flat_map(|(name, found)| {
                    FoundImage::among(name, found, |image| tag_beginning(image, tag))
                });
                found.collect::<Vec<_>>()
            };
            let mut found = named(name);
            let short = without_address(name);
            if let Some(short) = short.filter(|_| found.is_empty()) {
                found = named(short);
            }
            // People often leave out the first part of a name.
            if found.is_empty() {
                let part = short.unwrap_or(name);
                found = self.images(&wanted.within, |name, image| {
                    let is_named = name.as_str().contains(part);
                    if is_named { tag_beginning(image, tag) } else { None }
                });
            }
            found
        };
        found = conditions.admitted(found);
        let is_named = |found: &&FoundImage<'_>| {
            let full = found.name.as_str();
            (name == full || without_address(name) == Some(full)) && is_same(&found.tag)
        };
        let target = found.iter().find(is_named).map(target);
        self.listed(found, wanted, target)
    }

    /// Finds repositories by words in their names and descriptions.
    fn find_names(
        &self,
        text: &str,
        wanted: &BrowseQuery,
        conditions: &ImageFilter,
    ) -> SearchOutcome {
        let found = self.repositories(text, &wanted.within, conditions);
        let short = without_address(text).filter(|_| found.is_empty());
        let found = match short {
            Some(short) => self.repositories(short, &wanted.within, conditions),
            None => found,
        };
        let name = short.unwrap_or(text);
        if found.is_empty() && !name.is_empty() && !name.contains([' ', '/']) {
            let images = self.images(&wanted.within, |_, image| {
                image.tags.iter().find(|tag| contains_text(tag, name))
            });
            return self.listed(conditions.admitted(images), wanted, None);
        }
        if found.is_empty()
            && let Some(images) = self.find_content_among(text, wanted, conditions)
        {
            return self.listed(images, wanted, None);
        }
        let total = found.len();
        let is_named =
            |found: &&RepositoryMatch<'_>| name.contains('/') && found.name.as_str() == name;
        let only = found.first().filter(|_| total == 1 && !text.is_empty());
        let target = found.iter().find(is_named).or(only);
        let target = target.map(|found| SearchTarget::Repository(found.name.to_string()));
        let part = PageWindow { limit: wanted.limit, offset: wanted.offset };
        let shown = self.ordered_repositories(found, wanted.sorting, part);
        let entries = shown.iter().map(|found| self.repository_view(found)).collect();
        SearchOutcome { results: BrowseResults::Repositories(PagedList { total, entries }), target }
    }

    /// Finds images by a word that names content, such as the last one of `where is CVE-2024-3094`.
    fn find_content_among(
        &self,
        text: &str,
        wanted: &BrowseQuery,
        conditions: &ImageFilter,
    ) -> Option<Vec<FoundImage<'_>>> {
        let words = text.split_whitespace().filter_map(ContentFilter::read).take(CONTENT_WORDS_MAX);
        let mut found = words.map(|content| {
            conditions.admitted(self.images(
                &wanted.within,
                |_, OrderedImage { tags, manifests, .. }| {
                    tags.first().filter(|_| content.admits_any(manifests))
                },
            ))
        });
        found.find(|found| !found.is_empty())
    }

    /// The repositories with all words of a text, also those whose tags were all deleted.
    pub(super) fn repositories(
        &self,
        text: &str,
        within: &str,
        conditions: &ImageFilter,
    ) -> Vec<RepositoryMatch<'_>> {
        let (sees_everything, mut found) = (self.reader.sees_everything(), Vec::new());
        for (name, repository) in &self.index.repositories {
            if !is_within(name.as_str(), within) || !(sees_everything || self.reader.sees(name)) {
                continue;
            }
            let Some(rank) = rank_of_words(text, name, repository) else { continue };
            if conditions.admit_repository(repository)
                && conditions.admit_use(name, |used| !used.is_empty())
            {
                found.push(RepositoryMatch { name, repository, rank });
            }
        }
        found
    }

    pub(super) fn ordered_repositories<'i>(
        &self,
        found: Vec<RepositoryMatch<'i>>,
        order: BrowseOrder,
        part: PageWindow,
    ) -> Vec<RepositoryMatch<'i>> {
        let keyed = found.into_iter().map(|found| {
            let first = match order {
                BrowseOrder::Relevance => (found.rank as u64, Reverse(0)),
                BrowseOrder::Name => (0, Reverse(0)),
                BrowseOrder::Updated => {
                    (0, Reverse(found.repository.updated_unix_ms.cast_unsigned()))
                }
                BrowseOrder::Pulls => (0, Reverse(found.repository.image_pulls)),
                BrowseOrder::Stars => (0, Reverse(u64::from(self.index.stars.count(found.name)))),
            };
            (first, found)
        });
        let ordered = part.of(keyed.collect(), |(one, found), (other, other_found)| {
            one.cmp(other)
                .then_with(|| natural_order(found.name.as_str(), other_found.name.as_str()))
        });
        ordered.unwrap_or_default().into_iter().map(|(_, found)| found).collect()
    }

    /// A part of the found images. The only one is the target of the search.
    fn listed(
        &self,
        found: Vec<FoundImage<'_>>,
        wanted: &BrowseQuery,
        target: Option<SearchTarget>,
    ) -> SearchOutcome {
        let (total, part) =
            (found.len(), PageWindow { limit: wanted.limit, offset: wanted.offset });
        let only = found.first().filter(|only| total == 1 && !only.repository.is_of_untagged);
        let target = target.or_else(|| only.map(self::target));
        let shown = FoundImage::ordered(found, wanted.sorting, part);
        let entries = shown.iter().filter_map(|found| self.found_view(found, |_| true)).collect();
        SearchOutcome { results: BrowseResults::Images(PagedList { total, entries }), target }
    }
}

impl ImageFilter {
    /// The images that meet the conditions.
    fn admitted<'i>(&self, mut found: Vec<FoundImage<'i>>) -> Vec<FoundImage<'i>> {
        if *self != Self::default() {
            found.retain(|found| found.tagged().is_some_and(|image| self.admit(&image)));
        }
        found
    }
}

/// The tag of an image that is the same as a text, or else one that begins with it.
fn tag_beginning<'i>(image: &'i OrderedImage, text: &str) -> Option<&'i Tag> {
    let begins = |tag: &&Tag| {
        let beginning = tag.as_str().get(..text.len());
        beginning.is_some_and(|beginning| beginning.eq_ignore_ascii_case(text))
    };
    let mut tags = image.tags.iter().filter(begins);
    let first = tags.next()?;
    if first.as_str().len() == text.len() {
        return Some(first);
    }
    tags.find(|tag| tag.as_str().len() == text.len()).or(Some(first))
}

fn target(found: &FoundImage<'_>) -> SearchTarget {
    SearchTarget::Image(found.name.to_string(), found.tag.to_string())
}

/// How well a repository matches a text; smaller is better. Each word must be in its name or its
/// description, in any order.
fn rank_of_words(
    text: &str,
    name: &RepositoryName,
    repository: &IndexedRepository,
) -> Option<usize> {
    if text.is_empty() {
        return Some(if repository.tags.is_empty() { DESCRIBED } else { 1 });
    }
    if let Some(rank) = rank(text, name.as_str()) {
        return Some(rank);
    }
    text.split_whitespace().try_fold(0_usize, |sum, word| {
        let is_described = || repository.description.contains(word).then_some(DESCRIBED);
        Some(sum.saturating_add(rank(word, name.as_str()).or_else(is_described)?))
    })
}
