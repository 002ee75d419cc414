//! The types of query results. Their names and fields are zot's; most fields may be null there, and
//! so they may here.

mod history;
mod images;

use async_graphql::SimpleObject;
use zot_oci::Descriptor;
use zot_trust::ImageSignature;

pub(super) use self::images::ImageSummary;
use super::{
    budget::{QueryBudget, QueryStopped},
    time::Time,
};
use crate::{
    find::{IndexedImage, ReaderRights, RepositoryMatch},
    index::SearchIndex,
    manifest_facts,
};

/// Nullable lists of nullable entries.
pub(super) type List<T> = Option<Vec<Option<T>>>;

pub(super) fn list<T>(entries: impl IntoIterator<Item = T>) -> List<T> {
    Some(entries.into_iter().map(Some).collect())
}

/// A number that fits into zot's type.
fn int(number: u64) -> Option<i64> {
    Some(i64::try_from(number).unwrap_or(i64::MAX))
}

/// A layer of an image.
#[derive(SimpleObject, Debug, Clone)]
#[graphql(rename_fields = "PascalCase")]
pub(super) struct LayerSummary {
    size: Option<String>,
    digest: Option<String>,
}

/// A step that built an image, with the layer that it made.
#[derive(SimpleObject, Debug)]
#[graphql(rename_fields = "PascalCase")]
pub(super) struct LayerHistory {
    pub(super) layer: Option<LayerSummary>,
    pub(super) history_description: Option<HistoryDescription>,
}

/// A step that built an image.
#[derive(SimpleObject, Debug, Default)]
#[graphql(rename_fields = "PascalCase")]
pub(super) struct HistoryDescription {
    pub(super) created: Option<Time>,
    pub(super) created_by: Option<String>,
    pub(super) author: Option<String>,
    pub(super) comment: Option<String>,
    pub(super) empty_layer: Option<bool>,
}

/// A platform.
#[derive(SimpleObject, Debug)]
#[graphql(rename_fields = "PascalCase")]
pub(super) struct Platform {
    os: Option<String>,
    arch: Option<String>,
}

/// A signature of an image.
#[derive(SimpleObject, Debug)]
#[graphql(rename_fields = "PascalCase")]
pub(super) struct SignatureSummary {
    tool: Option<String>,
    is_trusted: Option<bool>,
    author: Option<String>,
}

/// The number of known vulnerabilities by severity.
#[derive(SimpleObject, Debug, Default)]
#[graphql(rename_fields = "PascalCase")]
pub(super) struct ImageVulnerabilitySummary {
    pub(super) max_severity: Option<String>,
    pub(super) count: Option<i32>,
    pub(super) unknown_count: Option<i32>,
    pub(super) low_count: Option<i32>,
    pub(super) medium_count: Option<i32>,
    pub(super) high_count: Option<i32>,
    pub(super) critical_count: Option<i32>,
}

/// A manifest that refers to an image.
#[derive(SimpleObject, Debug)]
#[graphql(rename_fields = "PascalCase")]
pub(super) struct Referrer {
    media_type: Option<String>,
    artifact_type: Option<String>,
    size: Option<i64>,
    digest: Option<String>,
    annotations: Vec<Option<Annotation>>,
}

/// An annotation.
#[derive(SimpleObject, Debug)]
#[graphql(rename_fields = "PascalCase")]
pub(super) struct Annotation {
    key: Option<String>,
    value: Option<String>,
}

/// A repository.
#[derive(SimpleObject, Debug, Default)]
#[graphql(rename_fields = "PascalCase")]
pub(super) struct RepoSummary {
    name: Option<String>,
    last_updated: Option<Time>,
    size: Option<String>,
    platforms: List<Platform>,
    vendors: List<String>,
    newest_image: Option<ImageSummary>,
    download_count: Option<i64>,
    star_count: Option<i64>,
    is_bookmarked: Option<bool>,
    is_starred: Option<bool>,
    rank: Option<i64>,
}

/// A repository with its images.
#[derive(SimpleObject, Debug, Default)]
#[graphql(rename_fields = "PascalCase")]
pub(super) struct RepoInfo {
    pub(super) images: List<ImageSummary>,
    pub(super) summary: Option<RepoSummary>,
}

/// The repositories or images that a search found.
#[derive(SimpleObject, Debug, Default)]
#[graphql(rename_fields = "PascalCase")]
pub(super) struct GlobalSearchResult {
    page: Option<PageInfo>,
    images: List<ImageSummary>,
    repos: List<RepoSummary>,
    layers: List<LayerSummary>,
}

/// The size of a list and of its shown part.
#[derive(SimpleObject, Debug, Clone, Copy, Default)]
#[graphql(rename_fields = "PascalCase")]
pub(super) struct PageInfo {
    pub(super) total_count: i64,
    pub(super) item_count: i64,
}

/// A part of a list of repositories.
#[derive(SimpleObject, Debug, Default)]
#[graphql(rename_fields = "PascalCase")]
pub(super) struct PaginatedReposResult {
    pub(super) page: Option<PageInfo>,
    pub(super) results: Vec<RepoSummary>,
}

/// A part of a list of images.
#[derive(SimpleObject, Debug, Default)]
#[graphql(rename_fields = "PascalCase")]
pub(super) struct PaginatedImagesResult {
    pub(super) page: Option<PageInfo>,
    pub(super) results: Vec<ImageSummary>,
}

impl PageInfo {
    /// The sizes of a list with `total` entries, of which some are shown.
    pub(super) fn of<T>(total: usize, shown: &[T]) -> Self {
        let int = |number: usize| i64::try_from(number).unwrap_or(i64::MAX);
        Self { total_count: int(total), item_count: int(shown.len()) }
    }
}

impl PaginatedReposResult {
    /// The shown ones of `total` repositories.
    pub(super) fn of(total: usize, results: Vec<RepoSummary>) -> Self {
        Self { page: Some(PageInfo::of(total, &results)), results }
    }
}

impl PaginatedImagesResult {
    /// The shown ones of `total` images.
    pub(super) fn of(total: usize, results: Vec<ImageSummary>) -> Self {
        Self { page: Some(PageInfo::of(total, &results)), results }
    }
}

impl From<PaginatedReposResult> for GlobalSearchResult {
    fn from(found: PaginatedReposResult) -> Self {
        Self { page: found.page, repos: list(found.results), images: list([]), layers: list([]) }
    }
}

impl From<PaginatedImagesResult> for GlobalSearchResult {
    fn from(found: PaginatedImagesResult) -> Self {
        Self { page: found.page, repos: list([]), images: list(found.results), layers: list([]) }
    }
}

impl RepoInfo {
    pub(super) fn new(summary: RepoSummary, images: Vec<ImageSummary>) -> Self {
        Self { images: list(images), summary: Some(summary) }
    }
}

impl RepoSummary {
    /// Describes a repository to a reader.
    pub(super) fn new(
        index: &SearchIndex,
        reader: &dyn ReaderRights,
        found: &RepositoryMatch<'_>,
        budget: &QueryBudget,
    ) -> Result<Self, QueryStopped> {
        let RepositoryMatch { name, repository, rank } = found;
        let marked = index.stars.of(reader.user());
        let newest = repository.newest.as_ref().and_then(|tag| repository.tags.get_key_value(tag));
        let newest = newest.map(|(tag, tagged)| {
            ImageSummary::new(&IndexedImage { name, repository, tag, tagged }, None, budget)
        });
        Ok(Self {
            name: Some(name.to_string()),
            last_updated: Time::known(repository.updated_unix_ms),
            size: Some(repository.size.to_string()),
            platforms: list(repository.platforms.iter().cloned().map(Platform::from)),
            vendors: list(repository.vendors.iter().cloned()),
            newest_image: newest.transpose()?,
            download_count: int(repository.pulls),
            star_count: Some(index.stars.count(name).into()),
            is_bookmarked: Some(marked.bookmarked.contains(name)),
            is_starred: Some(marked.starred.contains(name)),
            rank: int(*rank as u64),
        })
    }
}

impl From<&manifest_facts::ContentReference> for LayerSummary {
    fn from(layer: &manifest_facts::ContentReference) -> Self {
        Self { size: Some(layer.size.to_string()), digest: Some(layer.digest.to_string()) }
    }
}

impl From<manifest_facts::IndexedPlatform> for Platform {
    fn from(manifest_facts::IndexedPlatform { os, arch }: manifest_facts::IndexedPlatform) -> Self {
        Self { os: Some(os.into_owned()), arch: Some(arch.into_owned()) }
    }
}

impl From<&Descriptor> for Referrer {
    fn from(referrer: &Descriptor) -> Self {
        let annotation = |(key, value): (&String, &String)| {
            Some(Annotation { key: Some(key.clone()), value: Some(value.clone()) })
        };
        Self {
            media_type: Some(referrer.media_type.clone()),
            artifact_type: Some(referrer.artifact_type.clone().unwrap_or_default()),
            size: int(referrer.size),
            digest: Some(referrer.digest.to_string()),
            annotations: referrer.annotations.iter().map(annotation).collect(),
        }
    }
}

impl From<&ImageSignature> for SignatureSummary {
    fn from(signature: &ImageSignature) -> Self {
        let author = signature.signed_by();
        Self {
            tool: Some(signature.tool.name().to_owned()),
            is_trusted: Some(author.is_some()),
            author: Some(author.unwrap_or_default().to_owned()),
        }
    }
}
