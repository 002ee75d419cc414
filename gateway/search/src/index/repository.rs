//! A repository in the index, with the facts that lists show and sort by.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use zot_contract::{DESCRIBED_MAX, TaggedImage};
use zot_oci::{Descriptor, Digest, Tag};
use zot_trust::ImageSignature;

use super::{OrderedImage, tag::IndexedTag};
use crate::{
    artifact_kind::ArtifactKind,
    manifest_facts::{ImageTexts, IndexedPlatform, ManifestFacts},
    scans::{ManifestFindings, SeverityCounts},
};

/// A repository.
#[derive(Debug, Default)]
pub(crate) struct IndexedRepository {
    /// Its images by tag. Tags of signatures and other attachments are not among them.
    pub(crate) tags: BTreeMap<Tag, IndexedTag>,
    /// Whether this is not the whole repository, but one of its images without a tag. The tag here
    /// only stands for it.
    pub(crate) is_of_untagged: bool,
    /// The manifests of these attachments.
    pub(crate) attachments: HashSet<Digest>,
    /// The manifests of these images, and those that they list.
    pub(crate) manifests: HashMap<Digest, RepositoryManifest>,
    /// The size of everything that the images need, in bytes. Content that several need counts
    /// once.
    pub(crate) size: u64,
    /// When an image was last built or tagged, in milliseconds since the Unix epoch.
    pub(crate) updated_unix_ms: i64,
    /// The tag of the image that was built last.
    pub(crate) newest: Option<Tag>,
    /// Its images in display order.
    pub(crate) images: Vec<OrderedImage>,
    /// The description of its main image, in lower case for searches.
    pub(crate) description: Box<str>,
    pub(crate) platforms: Vec<IndexedPlatform>,
    pub(crate) vendors: Vec<String>,
    /// The pulls of all tags, as zot counts them: those of an image count for each of its tags.
    pub(crate) pulls: u64,
    /// The pulls of all images.
    pub(crate) image_pulls: u64,
}

/// A manifest of a repository.
#[derive(Debug, Clone)]
pub(crate) struct RepositoryManifest {
    pub(crate) summary: Arc<ManifestFacts>,
    pub(crate) referrers: Arc<[Descriptor]>,
    pub(crate) signatures: Arc<[ImageSignature]>,
}

impl IndexedRepository {
    /// A repository with the tags of these images, whose manifests are among `manifests`.
    pub(crate) fn new(
        images: Vec<TaggedImage>,
        manifests: HashMap<Digest, RepositoryManifest>,
    ) -> Self {
        let mut repository = Self { manifests, ..Self::default() };
        for image in images {
            let tagged = repository.tagged(&image);
            repository.tags.insert(image.tag, tagged);
        }
        repository.sum_up();
        repository
    }

    /// The tags whose manifests could be read, without those that another state of the repository
    /// has for the same manifest.
    pub(crate) fn tags_beside<'r>(
        &'r self,
        other: &'r Self,
    ) -> impl Iterator<Item = (&'r Tag, &'r IndexedTag)> {
        let is_there = move |tag: &Tag, digest: &Digest| {
            other.manifests.contains_key(digest)
                && other.tags.get(tag).is_some_and(|tagged| tagged.digest == *digest)
        };
        self.tags.iter().filter(move |(tag, tagged)| {
            self.manifests.contains_key(&tagged.digest) && !is_there(tag, &tagged.digest)
        })
    }

    fn tagged(&self, image: &TaggedImage) -> IndexedTag {
        // An index may have a date of its own.
        let own = self
            .manifests
            .get(&image.digest)
            .map(|found| found.summary.built_unix_ms)
            .filter(|built| *built > 0);
        let built = own.or_else(|| {
            self.images_of(&image.digest).map(|found| found.summary.built_unix_ms).max()
        });
        IndexedTag {
            digest: image.digest,
            pushed_unix_ms: image.pushed_unix_ms.cast_signed(),
            pushed_by: image.pushed_by.clone(),
            pulls: image.pulls,
            pulled_unix_ms: image.pulled_unix_ms.cast_signed(),
            built_unix_ms: built.unwrap_or_default(),
            signatures: self
                .manifests
                .get(&image.digest)
                .map(|found| Arc::clone(&found.signatures))
                .unwrap_or_default(),
        }
    }

    /// The manifest with a digest, or for an index the manifests that it lists, as far as the
    /// repository has them.
    pub(crate) fn images_of(&self, digest: &Digest) -> impl Iterator<Item = &RepositoryManifest> {
        self.first_images_of(digest, usize::MAX)
    }

    /// The same, but only what is among the first `most` entries of an index.
    fn first_images_of(
        &self,
        digest: &Digest,
        most: usize,
    ) -> impl Iterator<Item = &RepositoryManifest> {
        let found = self.manifests.get(digest);
        let children =
            found.into_iter().flat_map(move |found| found.summary.children.iter().take(most));
        let itself = found.filter(|found| found.summary.children.is_empty());
        children.filter_map(|child| self.manifests.get(&child.digest)).chain(itself)
    }

    /// Those of them that nodes scan together with an index: no index in it, and only the first
    /// entries of a large one.
    pub(crate) fn scanned_of(&self, digest: &Digest) -> impl Iterator<Item = &RepositoryManifest> {
        self.first_images_of(digest, DESCRIBED_MAX).filter(|found| found.summary.config.is_some())
    }

    /// The numbers of an image's known vulnerabilities, for all platforms together; nothing until
    /// all of them were scanned.
    pub(crate) fn tally_of(&self, digest: &Digest) -> Option<SeverityCounts> {
        let scans: Vec<_> =
            self.scanned_of(digest).map(|found| found.summary.scan()).collect::<Option<_>>()?;
        ManifestFindings::tally(scans.iter().map(|scan| &**scan))
    }

    /// The texts that describe an image: for an index its own, then those of its first manifest.
    pub(crate) fn texts_of(&self, digest: &Digest) -> ImageTexts {
        let Some(found) = self.manifests.get(digest) else { return ImageTexts::default() };
        match self.images_of(digest).next() {
            Some(first) if !found.summary.children.is_empty() => {
                found.summary.texts().or(&first.summary.texts())
            }
            _ => found.summary.texts(),
        }
    }

    /// The kind of an artifact: for an index, that of its first manifest.
    pub(crate) fn kind_of(&self, digest: &Digest) -> ArtifactKind {
        self.images_of(digest).next().map_or(ArtifactKind::Image, |found| found.summary.kind())
    }

    /// The sentence that describes an image; empty if there is none.
    pub(crate) fn description_of(&self, digest: &Digest) -> &str {
        let own = self.manifests.get(digest).map_or("", |found| found.summary.description());
        let first =
            || self.images_of(digest).next().map_or("", |found| found.summary.description());
        if own.is_empty() { first() } else { own }
    }

    /// The image that people mean who name no tag: `latest`, else the highest version, else the
    /// newest.
    pub(crate) fn main_image(&self) -> Option<(&Tag, &IndexedTag)> {
        self.tags.get_key_value(self.images.first()?.tags.first()?)
    }

    /// Gives the images their manifests.
    pub(crate) fn link_manifests(&mut self) {
        let mut images = std::mem::take(&mut self.images);
        for image in &mut images {
            let own = self.manifests.get(&image.digest);
            // Without a list, these are the manifest itself.
            let listed = self.images_of(&image.digest);
            let listed = listed.filter(|found| found.summary.digest != image.digest);
            let all = own.into_iter().chain(listed);
            image.manifests = all.map(|found| Arc::clone(&found.summary)).collect();
        }
        self.images = images;
    }

    /// The platforms of an image. The entry of an index says it if the config does not.
    pub(crate) fn platforms_of(&self, digest: &Digest) -> Vec<IndexedPlatform> {
        let Some(found) = self.manifests.get(digest) else { return Vec::new() };
        if found.summary.children.is_empty() {
            return vec![found.summary.platform.clone()];
        }
        let platform = |child: &crate::manifest_facts::ChildManifest| {
            let known = self
                .manifests
                .get(&child.digest)
                .map(|found| &found.summary.platform)
                .filter(|platform| !platform.is_empty());
            known.unwrap_or(&child.platform).clone()
        };
        found.summary.children.iter().map(platform).collect()
    }

    /// The digest of an image, or for an index those of the images that it lists, each with its
    /// platform.
    pub(crate) fn parts_of(&self, digest: &Digest) -> Vec<(Digest, IndexedPlatform)> {
        let Some(found) = self.manifests.get(digest) else { return Vec::new() };
        let itself = found.summary.children.is_empty().then_some(*digest);
        found
            .summary
            .children
            .iter()
            .map(|child| child.digest)
            .chain(itself)
            .zip(self.platforms_of(digest))
            .collect()
    }

    fn sum_up(&mut self) {
        let mut contents: HashMap<Digest, u64> = HashMap::new();
        for (digest, found) in &self.manifests {
            contents.insert(*digest, found.summary.bytes);
            contents.extend(
                found
                    .summary
                    .config
                    .iter()
                    .chain(&found.summary.layers)
                    .map(|content| (content.digest, content.size)),
            );
        }
        self.size = contents.into_values().fold(0, u64::saturating_add);
        let newest = self.tags.iter().max_by_key(|(_, tagged)| tagged.built_unix_ms);
        self.newest = newest.map(|(tag, _)| tag.clone());
        self.images = OrderedImage::all_of(&self.tags);
        let main = self.main_image().map(|(_, main)| self.description_of(&main.digest));
        self.description = main.unwrap_or_default().to_lowercase().into();
        let times =
            self.tags.values().map(|tagged| tagged.built_unix_ms.max(tagged.pushed_unix_ms));
        self.updated_unix_ms = times.max().unwrap_or_default();
        self.pulls = self.tags.values().map(|tagged| tagged.pulls).fold(0, u64::saturating_add);
        let pulls: HashMap<Digest, u64> =
            self.tags.values().map(|tagged| (tagged.digest, tagged.pulls)).collect();
        self.image_pulls = pulls.into_values().fold(0, u64::saturating_add);
        let digests: BTreeSet<Digest> = self.tags.values().map(|tagged| tagged.digest).collect();
        let platforms: BTreeSet<IndexedPlatform> = digests
            .iter()
            .flat_map(|digest| self.platforms_of(digest))
            .filter(|one| !one.is_empty())
            .collect();
        self.platforms = platforms.into_iter().collect();
        let vendors: BTreeSet<String> = digests
            .iter()
            .map(|digest| self.texts_of(digest).vendor)
            .filter(|vendor| !vendor.is_empty())
            .collect();
        self.vendors = vendors.into_iter().collect();
    }
}
