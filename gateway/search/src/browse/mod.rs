//! Views of the index for the web UI: everything that a page shows, in dedicated types.

mod around;
mod artifact_facts;
mod comparison;
mod details;
mod found_images;
mod home;
mod names;
mod results;
mod views;

use std::{collections::BTreeMap, sync::Arc};

use zot_contract::{DescribedImage, PageRequest, PastTag, RegistryError, Result};
use zot_macros::boxed;
use zot_oci::{Descriptor, Digest, RepositoryName, Tag};

pub use around::ImageAround;
pub use comparison::{ComparedLayer, ImageComparison, PropertyDifference};
pub use details::{ArtifactFile, BuildStep, Layer, ManifestDetails};
pub use names::{NameGroup, NameGroups};
pub use views::{
    BrowseOrder, BrowseQuery, BrowseResults, HomeView, ImageView, PagedList, PullVerdict,
    RepositoryTags, RepositoryView, SearchOutcome, SearchTarget, TagGroup,
};

use self::found_images::FoundImage;
use crate::{
    ImageSearch, RegistryCallScope, SearchUnavailable,
    artifact_kind::ArtifactKind,
    find::{ContentFilter, IndexedImage, PageWindow, ReaderRights, RepositoryMatch, contains_text},
    index::{IndexedRepository, OrderedImage, SearchIndex},
    manifest_facts::IndexedPlatform,
};

/// The entries of a short list.
const SHORT: usize = 6;

/// The index as one reader sees it.
pub struct ReaderIndex<'i> {
    index: &'i SearchIndex,
    reader: &'i dyn ReaderRights,
}

impl ImageSearch {
    /// Shows the index to a reader.
    ///
    /// # Errors
    /// The index is not complete yet.
    pub async fn with_index<T: Send + 'static>(
        self: &Arc<Self>,
        reader: Arc<dyn ReaderRights>,
        inspect: impl FnOnce(&ReaderIndex<'_>) -> T + Send + 'static,
    ) -> std::result::Result<T, SearchUnavailable> {
        self.acknowledged.wait_until_indexed().await;
        self.complete().await?;
        let search = Arc::clone(self);
        self.workers
            .run(move || inspect(&ReaderIndex { index: &search.index.read(), reader: &*reader }))
            .await
            .ok_or(SearchUnavailable::Interrupted)
    }

    /// Whether a repository exists, even if the index has not learned of it yet. The caller has
    /// checked that the reader may see it.
    ///
    /// # Errors
    /// The registry cannot be asked at the moment.
    #[boxed]
    pub async fn exists(self: &Arc<Self>, repository: &RepositoryName) -> Result<bool> {
        if self.has(repository).await? {
            return Ok(true);
        }
        let (cx, page) = (self.reading(repository), PageRequest::first(1));
        match self.source.registry.list_images(&cx, repository, &page).await {
            Ok(_) => Ok(true),
            Err(RegistryError::NameUnknown { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns what a tag pointed to before, or what all tags of a repository did: the last change
    /// first. The caller has checked that the reader may see it.
    ///
    /// # Errors
    /// The registry cannot read it at the moment.
    #[boxed]
    pub async fn past_tags(
        &self,
        repository: &RepositoryName,
        tag: Option<&Tag>,
    ) -> Result<Vec<PastTag>> {
        self.source
            .registry
            .list_past_tags(
                &self.source.context(RegistryCallScope::Repository(repository)),
                repository,
                tag,
            )
            .await
    }

    /// Reads what only a manifest and its config contain. The caller has checked that the reader
    /// may see them.
    ///
    /// # Errors
    /// The registry cannot read them at the moment.
    #[boxed]
    pub async fn details(
        &self,
        repository: &RepositoryName,
        manifest: Digest,
    ) -> Result<Option<ManifestDetails>> {
        let Some(image) = self.describe_one(repository, manifest).await? else { return Ok(None) };
        self.workers.try_run(move || Some(ManifestDetails::read(manifest, &image))).await
    }

    pub(crate) async fn describe_one(
        &self,
        repository: &RepositoryName,
        manifest: Digest,
    ) -> Result<Option<DescribedImage>> {
        let context = self.reading(repository);
        let described =
            self.source.registry.describe_images(&context, repository, &[manifest]).await;
        Ok(described?.pop().flatten())
    }
}

impl ReaderIndex<'_> {
    /// A repository with the images that have a text in their tags, or that have the content which
    /// the text names.
    pub fn repository(&self, name: &str, wanted: &BrowseQuery) -> Option<RepositoryTags> {
        let (name, repository) = self.index.visible_one(self.reader, name)?;
        let text = wanted.text.trim().to_lowercase();
        let content = ContentFilter::read(&wanted.text);
        let has_text = |tag: &&Tag| contains_text(tag, &text);
        let has_content = |image: &OrderedImage| {
            content.as_ref().is_some_and(|content| content.admits_any(&image.manifests))
        };
        let found = FoundImage::among(name, repository, |image| {
            let named = image.tags.iter().find(has_text);
            named.or_else(|| image.tags.first().filter(|_| has_content(image)))
        });
        let mut found: Vec<FoundImage<'_>> = found.collect();
        let releases = found.iter().filter(|found| found.image.is_release).count();
        let builds = found.len() - releases;
        match wanted.group {
            TagGroup::All => {}
            TagGroup::Releases => found.retain(|found| found.image.is_release),
            TagGroup::Builds => found.retain(|found| !found.image.is_release),
        }
        let (total, part) =
            (found.len(), PageWindow { limit: wanted.limit, offset: wanted.offset });
        let shown = FoundImage::ordered(found, wanted.sorting, part);
        let entries = shown.iter().filter_map(|found| {
            // Someone who deletes a row means the tags of the search.
            let is_whole = has_content(found.image);
            self.found_view(found, |tag| is_whole || has_text(&tag))
        });
        Some(RepositoryTags {
            images: PagedList { total, entries: entries.collect() },
            repository: self.repository_view(&RepositoryMatch::of(name, repository)),
            releases,
            builds,
            main_digest: repository.main_image().map(|(_, main)| main.digest),
            readme: readme(repository),
        })
    }

    /// When each tag of a repository was pushed, in milliseconds since the Unix epoch.
    pub fn pushes(&self, name: &str) -> BTreeMap<Tag, i64> {
        let found = self.index.visible_one(self.reader, name).into_iter();
        let tags = found.flat_map(|(_, repository)| &repository.tags);
        tags.map(|(tag, tagged)| (tag.clone(), tagged.pushed_unix_ms)).collect()
    }

    /// The names of all repositories.
    pub fn repository_names(&self) -> Vec<RepositoryName> {
        self.index.visible(self.reader).map(|(name, _)| name.clone()).collect()
    }

    fn repository_view(&self, found: &RepositoryMatch<'_>) -> RepositoryView {
        let RepositoryMatch { name, repository, .. } = found;
        let marked = self.index.stars.of(self.reader.user());
        let main = repository.main_image();
        let texts = main.map(|(_, main)| repository.texts_of(&main.digest)).unwrap_or_default();
        RepositoryView {
            name: (*name).clone(),
            description: texts.description,
            source: texts.source,
            documentation: texts.documentation,
            size: repository.size,
            tags: repository.tags.len(),
            updated_unix_ms: repository.updated_unix_ms,
            pulls: repository.image_pulls,
            stars: self.index.stars.count(name),
            is_starred: marked.starred.contains(name),
            is_bookmarked: marked.bookmarked.contains(name),
            platforms: repository
                .platforms
                .iter()
                .filter(|platform| platform.os != "unknown")
                .map(ToString::to_string)
                .collect(),
            signatures: main.map(|(_, main)| Arc::clone(&main.signatures)).unwrap_or_default(),
            kind: main.map(|(_, main)| repository.kind_of(&main.digest)).unwrap_or_default(),
            main: main.map(|(tag, _)| tag.to_string()),
        }
    }

    /// An image with those of its tags that `shows` admits. The one by which it was found is first.
    fn found_view(
        &self,
        found: &FoundImage<'_>,
        shows: impl Fn(&Tag) -> bool,
    ) -> Option<ImageView> {
        let mut view = self.image_view(&found.tagged()?);
        if !found.repository.is_of_untagged {
            let others = found.image.tags.iter().filter(|tag| *tag != found.tag && shows(tag));
            let tags: Vec<&Tag> = [found.tag].into_iter().chain(others).collect();
            let may_delete = |tag: &&&Tag| self.reader.may_delete(found.name, tag);
            view.deletable = tags.iter().filter(may_delete).map(ToString::to_string).collect();
            view.tags = tags.iter().map(ToString::to_string).collect();
        }
        Some(view)
    }

    fn image_view(&self, image: &IndexedImage<'_>) -> ImageView {
        let IndexedImage { name, repository, tag, tagged } = image;
        let platforms = repository.platforms_of(&tagged.digest);
        let is_deletable = !repository.is_of_untagged && self.reader.may_delete(name, tag);
        // An image is not clean while the scan of one of its platforms has failed.
        let tally = repository.tally_of(&tagged.digest);
        let has_failed_scan = repository.scanned_of(&tagged.digest).any(|found| {
            found.summary.platform.os != "unknown"
                && found.summary.scan().is_some_and(|scan| !scan.is_known)
        });
        ImageView {
            repository: (*name).clone(),
            tag: image.tag_name().to_owned(),
            tags: vec![image.tag_name().to_owned()],
            digest: tagged.digest,
            kind: repository.kind_of(&tagged.digest),
            size: repository
                .images_of(&tagged.digest)
                .map(|found| found.summary.size())
                .fold(0, u64::saturating_add),
            platforms: platforms
                .iter()
                .filter(|platform| !platform.is_empty() && platform.os != "unknown")
                .map(ToString::to_string)
                .collect(),
            built_unix_ms: tagged.built_unix_ms,
            pushed_unix_ms: tagged.pushed_unix_ms,
            pushed_by: tagged.pushed_by.clone(),
            pulls: tagged.pulls,
            signatures: Arc::clone(&tagged.signatures),
            vulnerabilities: tally.filter(|tally| tally.total() > 0 || !has_failed_scan),
            deletable: if is_deletable { vec![tag.to_string()] } else { Vec::new() },
            was: None,
            verdict: PullVerdict::Allowed,
            workloads: Some(0),
        }
    }
}

/// The manifest that may have a description of a repository in Markdown: one that is attached to
/// its main image, or that itself if it consists of files.
fn readme(repository: &IndexedRepository) -> Option<Digest> {
    let (_, main) = repository.main_image()?;
    let referrers = &repository.manifests.get(&main.digest)?.referrers;
    let is_markdown = |referrer: &&Descriptor| {
        referrer.artifact_type.as_deref().is_some_and(|kind| kind.contains("markdown"))
    };
    let has_files = repository.kind_of(&main.digest) == ArtifactKind::Files;
    let attached = referrers.iter().find(is_markdown).map(|referrer| referrer.digest);
    attached.or(has_files.then_some(main.digest))
}

impl std::fmt::Display for IndexedPlatform {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.os, self.arch)
    }
}
