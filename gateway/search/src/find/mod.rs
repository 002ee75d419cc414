//! Finds repositories and images in the index, as the reader may see them.

mod content_filter;
mod digest;
mod lineage;
mod page;
mod pasted;
mod rank;
mod untagged_images;

use std::{cmp::Reverse, collections::HashMap, sync::Arc};

use zot_contract::UserName;
use zot_oci::{Digest, RepositoryName, Tag};

pub(crate) use content_filter::{ContentFilter, contains_text};
pub(crate) use digest::WantedDigest;
pub(crate) use lineage::{ImageLineage, LOOKED_UP_MAX, is_built_on};
pub(crate) use page::{InvalidPage, PageWindow};
pub use pasted::pasted;
pub(crate) use pasted::without_address;
pub(crate) use rank::rank;
pub use untagged_images::UntaggedImages;

use crate::{
    index::{IndexedRepository, IndexedTag, SearchIndex},
    manifest_facts::IndexedPlatform,
};

/// The person who searches.
pub trait ReaderRights: Send + Sync {
    /// Whether the person may see all repositories. Then [`Self::sees`] is not asked.
    fn sees_everything(&self) -> bool;

    /// Whether the person may see a repository.
    fn sees(&self, repository: &RepositoryName) -> bool;

    /// Whether the person may delete an image.
    fn may_delete(&self, repository: &RepositoryName, tag: &Tag) -> bool;

    /// The person's name, if one is known.
    fn user(&self) -> Option<&UserName>;
}

/// A tag of a repository in the index.
#[derive(Debug, Clone, Copy)]
pub(crate) struct IndexedImage<'i> {
    pub(crate) name: &'i RepositoryName,
    pub(crate) repository: &'i IndexedRepository,
    pub(crate) tag: &'i Tag,
    pub(crate) tagged: &'i IndexedTag,
}

impl IndexedImage<'_> {
    /// The name of its tag; empty if it has none.
    pub(crate) fn tag_name(&self) -> &str {
        if self.repository.is_of_untagged { "" } else { self.tag.as_str() }
    }
}

/// A repository that was found.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RepositoryMatch<'i> {
    pub(crate) name: &'i RepositoryName,
    pub(crate) repository: &'i IndexedRepository,
    /// How well its name matches; smaller is better.
    pub(crate) rank: usize,
}

impl<'i> RepositoryMatch<'i> {
    /// A repository that was not found by its name.
    pub(crate) fn of(name: &'i RepositoryName, repository: &'i IndexedRepository) -> Self {
        Self { name, repository, rank: 0 }
    }
}

/// The order of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SearchOrder {
    Relevance,
    Updated,
    Ascending,
    Descending,
    Stars,
    Pulls,
}

/// Conditions on what is found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ImageFilter {
    /// In lower case. One platform must have one of these operating systems and one of these
    /// architectures.
    pub(crate) os: Option<Vec<String>>,
    pub(crate) arch: Option<Vec<String>>,
    pub(crate) is_signed: bool,
    /// Whether a trusted key or certificate must verify a signature.
    pub(crate) is_trusted: bool,
    pub(crate) is_bookmarked: Option<bool>,
    pub(crate) is_starred: Option<bool>,
    pub(crate) in_use: Option<Arc<UsedDigests>>,
}

/// The manifests that are in use, by repository.
pub type UsedDigests = HashMap<RepositoryName, Vec<Digest>>;

impl ImageFilter {
    fn admit_platforms(&self, platforms: &[IndexedPlatform]) -> bool {
        if self.os.is_none() && self.arch.is_none() {
            return true;
        }
        let has = |wanted: &Option<Vec<String>>, value: &str| {
            wanted.as_ref().is_none_or(|wanted| {
                wanted.is_empty() || wanted.iter().any(|one| one.eq_ignore_ascii_case(value))
            })
        };
        // People choose an architecture without its variant, which all images for `arm` have.
        let has_arch = |arch: &str| {
            has(&self.arch, arch)
                || arch.split_once('/').is_some_and(|(arch, _)| has(&self.arch, arch))
        };
        platforms.iter().any(|platform| {
            !platform.is_empty() && has(&self.os, &platform.os) && has_arch(&platform.arch)
        })
    }

    /// Whether use is no condition, or `admits` accepts a repository's manifests in use.
    pub(crate) fn admit_use(
        &self,
        name: &RepositoryName,
        admits: impl Fn(&[Digest]) -> bool,
    ) -> bool {
        self.in_use.as_ref().is_none_or(|all| all.get(name).is_some_and(|used| admits(used)))
    }

    /// Whether a repository meets the conditions. The image that people mean must be signed.
    pub(crate) fn admit_repository(&self, repository: &IndexedRepository) -> bool {
        let is_trusted = || repository.main_image().is_some_and(|(_, main)| has_signer(main));
        (!self.is_trusted || is_trusted()) && self.admit_platforms(&repository.platforms)
    }

    /// Whether an image meets the conditions. Stars and bookmarks concern repositories only.
    pub(crate) fn admit(&self, image: &IndexedImage<'_>) -> bool {
        self.admit_some(image, &[image.tagged.digest])
    }

    /// The same, if only some manifests of the image are shown. Its own digest stands for all of
    /// them.
    pub(crate) fn admit_some(&self, image: &IndexedImage<'_>, shown: &[Digest]) -> bool {
        if !self.admit_use(image.name, |used| used.contains(&image.tagged.digest)) {
            return false;
        }
        let is_shown =
            |digest: &Digest| shown.contains(&image.tagged.digest) || shown.contains(digest);
        let parts = image
            .repository
            .parts_of(&image.tagged.digest)
            .into_iter()
            .filter(|(digest, _)| is_shown(digest));
        let platforms: Vec<IndexedPlatform> = parts.map(|(_, platform)| platform).collect();
        (!self.is_signed || !image.tagged.signatures.is_empty())
            && (!self.is_trusted || has_signer(image.tagged))
            && self.admit_platforms(&platforms)
    }
}

/// Whether a trusted key or certificate verifies a signature of an image.
fn has_signer(tagged: &IndexedTag) -> bool {
    tagged.signatures.iter().any(|signature| signature.signed_by().is_some())
}

/// Whether a reader may see a repository of this name, if there is one. Only such a reader learns
/// that there is none.
pub(crate) fn may_see(reader: &dyn ReaderRights, name: &str) -> bool {
    reader.sees_everything() || name.parse::<RepositoryName>().is_ok_and(|name| reader.sees(&name))
}

impl SearchIndex {
    /// The repositories with images that the reader may see.
    pub(crate) fn visible<'i>(
        &'i self,
        reader: &'i dyn ReaderRights,
    ) -> impl Iterator<Item = (&'i RepositoryName, &'i IndexedRepository)> {
        let sees_everything = reader.sees_everything();
        let all = self.repositories.iter().map(|(name, repository)| (name, &**repository));
        all.filter(move |(name, repository)| {
            !repository.tags.is_empty() && (sees_everything || reader.sees(name))
        })
    }

    /// A repository, if it is there and the reader may see it.
    pub(crate) fn visible_one<'i>(
        &'i self,
        reader: &dyn ReaderRights,
        name: &str,
    ) -> Option<(&'i RepositoryName, &'i IndexedRepository)> {
        let (name, repository) = self.repositories.get_key_value(name)?;
        (reader.sees_everything() || reader.sees(name)).then_some((name, &**repository))
    }

    /// An image, if it is there and the reader may see it.
    pub(crate) fn visible_image<'i>(
        &'i self,
        reader: &dyn ReaderRights,
        name: &str,
        tag: &str,
    ) -> Option<IndexedImage<'i>> {
        let (name, repository) = self.visible_one(reader, name)?;
        let (tag, tagged) = repository.tags.get_key_value(tag)?;
        Some(IndexedImage { name, repository, tag, tagged })
    }

    /// The repositories whose names match a search, under some conditions.
    pub(crate) fn repositories_like<'i>(
        &'i self,
        reader: &'i dyn ReaderRights,
        query: &str,
        conditions: &ImageFilter,
    ) -> Vec<RepositoryMatch<'i>> {
        let marked = self.stars.of(reader.user());
        let is = |wanted: Option<bool>, names: &[RepositoryName], name| {
            wanted.is_none_or(|wanted| names.contains(name) == wanted)
        };
        let mut found = Vec::new();
        for (name, repository) in self.visible(reader) {
            // The empty text is in every name.
            let rank = if query.is_empty() { Some(1) } else { rank(query, name.as_str()) };
            let Some(rank) = rank else { continue };
            let newest = repository.newest.as_ref().and_then(|tag| repository.tags.get(tag));
            let is_admitted = is(conditions.is_starred, &marked.starred, name)
                && is(conditions.is_bookmarked, &marked.bookmarked, name)
                && (!conditions.is_signed
                    || newest.is_some_and(|newest| !newest.signatures.is_empty()))
                && conditions.admit_platforms(&repository.platforms);
            if is_admitted {
                found.push(RepositoryMatch { name, repository, rank });
            }
        }
        found
    }

    /// The images whose tags a condition admits, in the repository with a name or in all.
    pub(crate) fn images<'i>(
        &'i self,
        reader: &'i dyn ReaderRights,
        name: Option<&str>,
        admits: impl Fn(&Tag) -> bool,
    ) -> Vec<IndexedImage<'i>> {
        let mut found = Vec::new();
        let mut add = |(name, repository): (&'i RepositoryName, &'i IndexedRepository)| {
            let tags = repository.tags.iter().filter(|(tag, _)| admits(tag));
            found.extend(tags.map(|(tag, tagged)| IndexedImage { name, repository, tag, tagged }));
        };
        match name {
            Some(name) => self.visible_one(reader, name).into_iter().for_each(&mut add),
            None => self.visible(reader).for_each(&mut add),
        }
        found
    }

    /// The images that a user finds by a digest, with or without a tag.
    pub(crate) fn images_by<'i>(
        &'i self,
        reader: &dyn ReaderRights,
        wanted: &WantedDigest,
        untagged: &'i UntaggedImages,
    ) -> Vec<(IndexedImage<'i>, Vec<Digest>)> {
        let mut found = self.images_with(reader, &wanted.digest);
        found.retain(|(image, _)| wanted.admits(image.name));
        found.extend(untagged.images());
        found
    }

    /// The images whose index, manifest, config or layers have a digest with `part` in it, each
    /// with the manifests that have. An index among them stands for all of its manifests.
    pub(crate) fn images_with<'i>(
        &'i self,
        reader: &dyn ReaderRights,
        part: &str,
    ) -> Vec<(IndexedImage<'i>, Vec<Digest>)> {
        let digests = self.digests_with(part);
        let mut manifests = std::collections::BTreeSet::new();
        for digest in &digests {
            manifests.extend(self.summary(digest).map(|_| *digest));
            manifests.extend(self.naming(digest).iter().map(|naming| naming.digest));
        }
        let mut found = self.images_of(reader, manifests.into_iter());
        for (image, manifests) in &mut found {
            let index = image.tagged.digest;
            let has_another = manifests
                .iter()
                .any(|digest| *digest != index && image.repository.manifests.contains_key(digest));
            // The index is there only because it names the wanted manifest.
            if has_another && !digests.contains(&index) {
                manifests.retain(|digest| *digest != index);
            }
        }
        found
    }

    /// The images that consist of some manifests, each with those of them that it has.
    pub(crate) fn images_of<'i>(
        &'i self,
        reader: &dyn ReaderRights,
        manifests: impl Iterator<Item = Digest>,
    ) -> Vec<(IndexedImage<'i>, Vec<Digest>)> {
        let mut found = std::collections::BTreeMap::<(&RepositoryName, &Tag), Vec<Digest>>::new();
        for manifest in manifests {
            for digest in
                self.naming(&manifest).iter().map(|naming| &naming.digest).chain([&manifest])
            {
                for (name, tag) in self.tags_of(digest) {
                    found.entry((name, tag)).or_default().push(manifest);
                }
            }
        }
        let image = |((name, tag), manifests): ((&'i RepositoryName, &Tag), _)| {
            Some((self.visible_image(reader, name.as_str(), tag.as_str())?, manifests))
        };
        found.into_iter().filter_map(image).collect()
    }

    /// Returns a part of some repositories in an order.
    pub(crate) fn ordered<'i>(
        &self,
        found: Vec<RepositoryMatch<'i>>,
        order: SearchOrder,
        part: PageWindow,
    ) -> Result<Vec<RepositoryMatch<'i>>, InvalidPage> {
        let name = |one: &RepositoryMatch<'i>| one.name;
        // Users star repositories meanwhile, but an order needs numbers that stay the same.
        let counts: HashMap<&RepositoryName, u32> = match order {
            SearchOrder::Stars => {
                found.iter().map(|found| (found.name, self.stars.count(found.name))).collect()
            }
            _ => HashMap::new(),
        };
        let stars = |one: &RepositoryMatch<'i>| Reverse(counts.get(one.name));
        part.of(found, |one, other| match order {
            SearchOrder::Relevance => (one.rank, name(one)).cmp(&(other.rank, name(other))),
            SearchOrder::Ascending => name(one).cmp(name(other)),
            SearchOrder::Descending => name(other).cmp(name(one)),
            SearchOrder::Updated => (Reverse(one.repository.updated_unix_ms), name(one))
                .cmp(&(Reverse(other.repository.updated_unix_ms), name(other))),
            SearchOrder::Pulls => (Reverse(one.repository.pulls), name(one))
                .cmp(&(Reverse(other.repository.pulls), name(other))),
            SearchOrder::Stars => (stars(one), name(one)).cmp(&(stars(other), name(other))),
        })
    }
}

/// Returns a part of some images in an order. `image` is the image of an entry.
pub(crate) fn ordered<'i, T>(
    found: Vec<T>,
    image: impl Fn(&T) -> IndexedImage<'i>,
    order: SearchOrder,
    part: PageWindow,
) -> Result<Vec<T>, InvalidPage> {
    part.of(found, |one, other| {
        let (one, other) = (image(one), image(other));
        let name = |image: &IndexedImage<'i>| (image.name, image.tag);
        match order {
            SearchOrder::Relevance | SearchOrder::Ascending | SearchOrder::Stars => {
                name(&one).cmp(&name(&other))
            }
            SearchOrder::Descending => name(&other).cmp(&name(&one)),
            SearchOrder::Updated => (Reverse(one.tagged.built_unix_ms), name(&one))
                .cmp(&(Reverse(other.tagged.built_unix_ms), name(&other))),
            SearchOrder::Pulls => (Reverse(one.tagged.pulls), name(&one))
                .cmp(&(Reverse(other.tagged.pulls), name(&other))),
        }
    })
}
