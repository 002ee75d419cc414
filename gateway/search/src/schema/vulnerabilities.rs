//! Queries for known vulnerabilities: those of an image, and the images that have one or no longer
//! have it.

use std::{cmp::Reverse, sync::Arc, time::Duration};

use async_graphql::{Context, SimpleObject};
use tokio::time::sleep;
use zot_findings::{self as findings, ScanReport, Severity};
use zot_oci::{Digest, RepositoryName};
use zot_timing::ExponentialBackoff;

use super::{
    GraphqlContext, Result, SearchQueryError,
    execution::spawned,
    found_image,
    input::{Filter, FoundOrder, PageInput},
    lists::images,
    output::{ImageVulnerabilitySummary, List, PageInfo, PaginatedImagesResult, list},
};
use crate::{
    ImageSearch,
    find::{IndexedImage, PageWindow, ReaderRights, SearchOrder, may_see},
    index::SearchIndex,
    scans::SeverityCounts,
};

/// The response if images are not scanned, in the words that zot's clients know.
pub(super) const DISABLED: &str = "cve search is disabled";

/// The pauses before polling again for the result of a scan.
const POLL_BACKOFF: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_millis(250), Duration::from_secs(8));

/// The number of these pauses. They take 16 seconds together.
const PAUSES: u32 = 6;

/// The text of zot for a path or a version that does not exist.
const NONE: &str = "Not Specified";

/// The vulnerabilities of an image.
#[derive(SimpleObject, Debug, Default)]
#[graphql(name = "CVEResultForImage")]
pub(super) struct VulnerabilitiesOfImage {
    #[graphql(name = "Tag")]
    tag: Option<String>,
    #[graphql(name = "CVEList")]
    list: List<Vulnerability>,
    #[graphql(name = "Summary")]
    summary: Option<ImageVulnerabilitySummary>,
    #[graphql(name = "Page")]
    page: Option<PageInfo>,
}

/// A vulnerability.
#[derive(SimpleObject, Debug)]
#[graphql(name = "CVE", rename_fields = "PascalCase")]
pub(super) struct Vulnerability {
    id: Option<String>,
    title: Option<String>,
    description: Option<String>,
    reference: Option<String>,
    severity: Option<String>,
    package_list: List<PackageInfo>,
}

/// A package with a vulnerability.
#[derive(SimpleObject, Debug)]
#[graphql(rename_fields = "PascalCase")]
pub(super) struct PackageInfo {
    name: Option<String>,
    package_path: Option<String>,
    installed_version: Option<String>,
    fixed_version: Option<String>,
}

/// Conditions on vulnerabilities.
#[derive(Debug, Default)]
pub(super) struct VulnerabilityFilter {
    searched: String,
    excluded: String,
    severity: Option<Severity>,
}

impl VulnerabilityFilter {
    pub(super) fn read(
        searched: Option<String>,
        excluded: Option<String>,
        severity: Option<String>,
    ) -> Self {
        let lower = |text: Option<String>| text.unwrap_or_default().to_lowercase();
        let severity = severity
            .filter(|severity| !severity.is_empty())
            .map(|severity| Severity::named(&severity));
        Self { searched: lower(searched), excluded: lower(excluded), severity }
    }

    pub(super) fn admit(&self, found: &findings::Vulnerability) -> bool {
        let severity = self.severity.is_none_or(|severity| severity == found.severity);
        severity
            && mentions(found, &self.searched)
            && (self.excluded.is_empty() || !mentions(found, &self.excluded))
    }
}

/// Whether a text in lower case occurs in a vulnerability.
fn mentions(found: &findings::Vulnerability, text: &str) -> bool {
    let own = [&found.id, &found.title, &found.description, &found.reference].map(String::as_str);
    let packages = found.packages.iter().flat_map(|package| {
        [&package.name, &package.path, &package.installed, &package.fixed].map(String::as_str)
    });
    text.is_empty()
        || own
            .into_iter()
            .chain([found.severity.name()])
            .chain(packages)
            .any(|own| own.to_lowercase().contains(text))
}

impl From<findings::Vulnerability> for Vulnerability {
    fn from(found: findings::Vulnerability) -> Self {
        Self {
            id: Some(found.id),
            title: Some(found.title),
            description: Some(found.description),
            reference: Some(found.reference),
            severity: Some(found.severity.name().to_owned()),
            package_list: list(found.packages.into_iter().map(PackageInfo::from)),
        }
    }
}

impl From<findings::VulnerablePackage> for PackageInfo {
    fn from(package: findings::VulnerablePackage) -> Self {
        let known = |text: String| Some(if text.is_empty() { NONE.to_owned() } else { text });
        Self {
            name: Some(package.name),
            package_path: known(package.path),
            installed_version: Some(package.installed),
            fixed_version: known(package.fixed),
        }
    }
}

impl From<SeverityCounts> for ImageVulnerabilitySummary {
    fn from(tally: SeverityCounts) -> Self {
        let int = |count: usize| Some(i32::try_from(count).unwrap_or(i32::MAX));
        let [unknown, low, medium, high, critical] = tally.counts.map(int);
        Self {
            max_severity: Some(tally.worst().map_or("NONE", |(worst, _)| worst.name()).to_owned()),
            count: int(tally.total()),
            unknown_count: unknown,
            low_count: low,
            medium_count: medium,
            high_count: high,
            critical_count: critical,
        }
    }
}

/// Reads the vulnerabilities of manifests. An image that was not scanned is not one without
/// vulnerabilities.
///
/// zot scans an image when a client asks for its vulnerabilities, and zui shows any error as "No
/// Vulnerabilities". So a new image gets time for its scan.
pub(super) async fn report(
    context: &Context<'_>,
    repository: &RepositoryName,
    manifests: &[Digest],
) -> Result<ScanReport> {
    let search = Arc::clone(&context.data::<GraphqlContext>()?.search);
    let (repository, manifests) = (repository.clone(), manifests.to_vec());
    spawned(async move { wait_for_report(&search, &repository, &manifests).await }).await
}

async fn wait_for_report(
    search: &ImageSearch,
    repository: &RepositoryName,
    manifests: &[Digest],
) -> Result<ScanReport> {
    let mut found = search.vulnerabilities(repository, manifests).await?;
    for pause in 0..PAUSES {
        // Nodes scan nothing of an image without manifests.
        if found.is_some() || manifests.is_empty() {
            break;
        }
        sleep(POLL_BACKOFF.pause(pause)).await;
        found = search.vulnerabilities(repository, manifests).await?;
    }
    match found.ok_or(SearchQueryError::Unscanned)? {
        ScanReport { error, .. } if !error.is_empty() => Err(SearchQueryError::Scan(error).into()),
        report => Ok(report),
    }
}

/// Returns a part of some vulnerabilities in an order.
pub(super) fn shown(
    found: Vec<findings::Vulnerability>,
    (part, order): (PageWindow, FoundOrder),
) -> Result<(List<Vulnerability>, Option<PageInfo>), SearchQueryError> {
    let total = found.len();
    let shown = part.of(found, |one, other| match order {
        FoundOrder::Worst => {
            (Reverse(one.severity), &one.id).cmp(&(Reverse(other.severity), &other.id))
        }
        FoundOrder::Ascending => one.id.cmp(&other.id),
        FoundOrder::Descending => other.id.cmp(&one.id),
    })?;
    let page = PageInfo::of(total, &shown);
    Ok((list(shown.into_iter().map(Vulnerability::from)), Some(page)))
}

/// The vulnerabilities of an image, by its tag or digest.
pub(super) async fn of_image(
    context: &Context<'_>,
    image: String,
    page: Option<PageInput>,
    conditions: VulnerabilityFilter,
) -> Result<VulnerabilitiesOfImage> {
    let page = PageInput::read_found(page)?;
    let found = GraphqlContext::find_scanned(context, move |index, reader| {
        let Some((name, digest)) = image.split_once('@') else {
            let found = found_image(index, reader, &image)?;
            return Ok(
                found.map(|found| (found.name.clone(), found.tag.to_string(), manifests(&found)))
            );
        };
        let wanted: Digest =
            digest.parse().map_err(|_| SearchQueryError::Digest(digest.to_owned()))?;
        // As in the names that other clients take, a tag before the digest has no effect.
        let name = name.split(':').next().unwrap_or_default();
        if !may_see(reader, name) {
            return Ok(None);
        }
        // An empty result would look like one about an image without vulnerabilities.
        let (name, repository) =
            index.visible_one(reader, name).ok_or(SearchQueryError::Repository)?;
        let manifests: Vec<Digest> =
            repository.scanned_of(&wanted).map(|found| found.summary.digest).collect();
        if manifests.is_empty() {
            Err(SearchQueryError::Image(image))
        } else {
            Ok(Some((name.clone(), digest.to_owned(), manifests)))
        }
    })
    .await?;
    let Some((name, reference, manifests)) = found else {
        return Ok(VulnerabilitiesOfImage::default());
    };
    let mut report = report(context, &name, &manifests).await?;
    let summary = SeverityCounts::of(&report).into();
    report.vulnerabilities.retain(|found| conditions.admit(found));
    let (list, page) = shown(report.vulnerabilities, page)?;
    Ok(VulnerabilitiesOfImage { tag: Some(reference), list, summary: Some(summary), page })
}

fn manifests(image: &IndexedImage<'_>) -> Vec<Digest> {
    image.repository.scanned_of(&image.tagged.digest).map(|found| found.summary.digest).collect()
}

/// The images with a vulnerability.
pub(super) async fn images_with(
    context: &Context<'_>,
    id: String,
    filter: Option<Filter>,
    page: Option<PageInput>,
) -> Result<PaginatedImagesResult> {
    let budget = GraphqlContext::budget(context)?;
    GraphqlContext::find_scanned(context, move |index, reader| {
        let (page, conditions) =
            (PageInput::read(page, SearchOrder::Updated, "images")?, Filter::read(filter)?);
        let mut found =
            index.among_all(reader, |summary| summary.scan().is_some_and(|scan| scan.has(&id)));
        found.retain(|(image, manifests)| conditions.admit_some(image, manifests));
        images(found, |(image, manifests)| (*image, Some(manifests)), page, budget)
    })
    .await
}

/// The images of a repository in which a vulnerability is fixed.
pub(super) async fn images_without(
    context: &Context<'_>,
    id: String,
    repository: String,
    filter: Option<Filter>,
    page: Option<PageInput>,
) -> Result<PaginatedImagesResult> {
    let budget = GraphqlContext::budget(context)?;
    GraphqlContext::find_scanned(context, move |index, reader| {
        if may_see(reader, &repository) && !index.repositories.contains_key(&*repository) {
            return Err(SearchQueryError::Repository);
        }
        let (page, conditions) =
            (PageInput::read(page, SearchOrder::Updated, "images")?, Filter::read(filter)?);
        let mut found = fixed(index, reader, &repository, &id);
        found.retain(|(image, manifests)| conditions.admit_some(image, manifests));
        images(found, |(image, manifests)| (*image, Some(manifests)), page, budget)
    })
    .await
}

/// The images without a vulnerability that are not older than the first one with it. An image that
/// could not be scanned may have it, but a chart does not.
fn fixed<'i>(
    index: &'i SearchIndex,
    reader: &'i dyn ReaderRights,
    repository: &str,
    id: &str,
) -> Vec<(IndexedImage<'i>, Vec<Digest>)> {
    let images = index.images(reader, Some(repository), |_| true);
    let each = images
        .iter()
        .flat_map(|image| image.repository.images_of(&image.tagged.digest))
        .map(|found| &found.summary);
    let lacks = |summary: &crate::manifest_facts::ManifestFacts| {
        summary.scan().is_some_and(|scan| scan.lacks(id))
    };
    let first = each
        .filter(|summary| summary.is_runnable() && !lacks(summary))
        .map(|summary| summary.built_unix_ms)
        .min();
    let fixed = |image: IndexedImage<'i>| {
        let all = image.repository.images_of(&image.tagged.digest).map(|found| &found.summary);
        let fixed = all.filter(|summary| {
            first.is_none_or(|first| summary.built_unix_ms >= first) && lacks(summary)
        });
        (image, fixed.map(|summary| summary.digest).collect::<Vec<_>>())
    };
    images.into_iter().map(fixed).filter(|(_, manifests)| !manifests.is_empty()).collect()
}
