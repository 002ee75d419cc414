//! The queries of the schema. Each checks its arguments and searches for what the reader may see.
#![expect(clippy::too_many_arguments, reason = "the queries have the arguments that zot's have")]

use std::{collections::HashMap, sync::Arc};

use async_graphql::{Context, Object};
use futures::{StreamExt as _, TryStreamExt as _};
use zot_contract::{PAGE_ENTRIES_MAX, PageRequest, list_pages};
use zot_oci::{Descriptor, Digest, RepositoryName};

use super::{
    GraphqlContext, Result, SearchQueryError,
    budget::QueryBudget,
    difference::{self, VulnerabilitiesBetween},
    execution::spawned,
    found_image,
    input::{Filter, ImageInput, PageInput, check_length},
    lists,
    output::{
        GlobalSearchResult, ImageSummary, PaginatedImagesResult, PaginatedReposResult, Referrer,
        RepoInfo, RepoSummary,
    },
    vulnerabilities::{self, VulnerabilitiesOfImage},
};
use crate::{
    ImageSearch, RegistryCallScope,
    find::{
        ImageFilter, ImageLineage, IndexedImage, PageWindow, RepositoryMatch, SearchOrder, may_see,
        ordered,
    },
};

/// The maximum number of result pages of an image's referrers that one search scans: 160,000
/// referrers, or 64 MiB of them.
const REFERRERS_PAGES_MAX: usize = 16;

/// The queries.
pub(crate) struct Root;

#[Object(name = "Query", rename_fields = "PascalCase")]
impl Root {
    /// The known vulnerabilities of an image.
    #[graphql(name = "CVEListForImage")]
    async fn vulnerabilities_of(
        &self,
        context: &Context<'_>,
        image: String,
        #[graphql(name = "requestedPage")] page: Option<PageInput>,
        #[graphql(name = "searchedCVE")] searched: Option<String>,
        #[graphql(name = "excludedCVE")] excluded: Option<String>,
        severity: Option<String>,
    ) -> Result<VulnerabilitiesOfImage> {
        vulnerabilities::of_image(
            context,
            image,
            page,
            vulnerabilities::VulnerabilityFilter::read(searched, excluded, severity),
        )
        .await
    }

    /// The known vulnerabilities that one image has and another one lacks.
    #[graphql(name = "CVEDiffListForImages")]
    async fn vulnerabilities_between(
        &self,
        context: &Context<'_>,
        minuend: ImageInput,
        subtrahend: ImageInput,
        #[graphql(name = "requestedPage")] page: Option<PageInput>,
        #[graphql(name = "searchedCVE")] searched: Option<String>,
        #[graphql(name = "excludedCVE")] excluded: Option<String>,
    ) -> Result<VulnerabilitiesBetween> {
        difference::between(
            context,
            minuend,
            subtrahend,
            page,
            vulnerabilities::VulnerabilityFilter::read(searched, excluded, None),
        )
        .await
    }

    /// The images with a vulnerability.
    #[graphql(name = "ImageListForCVE")]
    async fn vulnerable(
        &self,
        context: &Context<'_>,
        id: String,
        filter: Option<Filter>,
        requested_page: Option<PageInput>,
    ) -> Result<PaginatedImagesResult> {
        vulnerabilities::images_with(context, id, filter, requested_page).await
    }

    /// The images of a repository in which a vulnerability is fixed.
    #[graphql(name = "ImageListWithCVEFixed")]
    async fn fixed(
        &self,
        context: &Context<'_>,
        id: String,
        image: String,
        filter: Option<Filter>,
        requested_page: Option<PageInput>,
    ) -> Result<PaginatedImagesResult> {
        vulnerabilities::images_without(context, id, image, filter, requested_page).await
    }

    /// The images whose index, manifest, config or layers have a digest.
    async fn image_list_for_digest(
        &self,
        context: &Context<'_>,
        id: String,
        requested_page: Option<PageInput>,
    ) -> Result<PaginatedImagesResult> {
        let budget = GraphqlContext::budget(context)?;
        let untagged = GraphqlContext::untagged(context, &id).await?;
        GraphqlContext::find(context, move |index, reader| {
            lists::images_with_digest(index, reader, &id, requested_page, &untagged, budget)
        })
        .await
    }

    /// All repositories, each with its newest image.
    async fn repo_list_with_newest_image(
        &self,
        context: &Context<'_>,
        requested_page: Option<PageInput>,
    ) -> Result<PaginatedReposResult> {
        lists::repositories(context, ImageFilter::default(), requested_page).await
    }

    /// The images of a repository, or of all if it has no name.
    async fn image_list(
        &self,
        context: &Context<'_>,
        repo: String,
        requested_page: Option<PageInput>,
    ) -> Result<PaginatedImagesResult> {
        let budget = GraphqlContext::budget(context)?;
        GraphqlContext::find(context, move |index, reader| {
            let page = PageInput::read(requested_page, SearchOrder::Relevance, "images")?;
            lists::images(
                index.images(reader, Some(&*repo).filter(|repo| !repo.is_empty()), |_| true),
                |image| (*image, None),
                page,
                budget,
            )
        })
        .await
    }

    /// A repository with all of its images.
    async fn expanded_repo_info(&self, context: &Context<'_>, repo: String) -> Result<RepoInfo> {
        let budget = GraphqlContext::budget(context)?;
        GraphqlContext::find(context, move |index, reader| {
            if !may_see(reader, &repo) {
                return Ok(RepoInfo::default());
            }
            let (name, repository) =
                index.visible_one(reader, &repo).ok_or(SearchQueryError::Repository)?;
            // This query has no pagination, and zot's web UI cannot show a repository without its
            // result.
            let images = ordered(
                index.images(reader, Some(&repo), |_| true),
                |image| *image,
                SearchOrder::Updated,
                PageWindow::LARGEST,
            )?;
            let deletable = |image: &IndexedImage<'_>| {
                let may_delete = reader.may_delete(image.name, image.tag);
                ImageSummary::new(image, None, budget).map(|summary| summary.deletable(may_delete))
            };
            let summary = RepoSummary::new(
                index,
                reader,
                &RepositoryMatch { name, repository, rank: 0 },
                budget,
            )?;
            Ok(RepoInfo::new(summary, images.iter().map(deletable).collect::<Result<_, _>>()?))
        })
        .await
    }

    /// The repositories, images or tags that match a text.
    async fn global_search(
        &self,
        context: &Context<'_>,
        query: String,
        filter: Option<Filter>,
        requested_page: Option<PageInput>,
    ) -> Result<GlobalSearchResult> {
        let budget = GraphqlContext::budget(context)?;
        let untagged = GraphqlContext::untagged(context, &query).await?;
        GraphqlContext::find(context, move |index, reader| {
            PageInput::check(requested_page)?;
            check_length(&query, "query")?;
            lists::global_search(
                index,
                reader,
                (&query, &Filter::read(filter)?),
                requested_page,
                &untagged,
                budget,
            )
        })
        .await
    }

    /// The images derived from an image.
    async fn derived_image_list(
        &self,
        context: &Context<'_>,
        image: String,
        digest: Option<String>,
        requested_page: Option<PageInput>,
    ) -> Result<PaginatedImagesResult> {
        lists::related(context, image, digest, requested_page, ImageLineage::Derived).await
    }

    /// The images on which an image is built.
    async fn base_image_list(
        &self,
        context: &Context<'_>,
        image: String,
        digest: Option<String>,
        requested_page: Option<PageInput>,
    ) -> Result<PaginatedImagesResult> {
        lists::related(context, image, digest, requested_page, ImageLineage::Base).await
    }

    /// An image.
    async fn image(&self, context: &Context<'_>, image: String) -> Result<ImageSummary> {
        let budget = GraphqlContext::budget(context)?;
        GraphqlContext::find(context, move |index, reader| {
            match found_image(index, reader, &image)? {
                Some(image) => Ok(ImageSummary::new(&image, None, budget)?),
                None => Ok(ImageSummary::default()),
            }
        })
        .await
    }

    /// The manifests that refer to an image, in the order of their pushes.
    async fn referrers(
        &self,
        context: &Context<'_>,
        repo: String,
        digest: String,
        #[graphql(name = "type")] types: Option<Vec<String>>,
    ) -> Result<Vec<Option<Referrer>>> {
        let GraphqlContext { search, reader, budget, .. } = context.data()?;
        let subject: Digest = digest.parse().map_err(|_| SearchQueryError::Digest(digest))?;
        let Ok(name) = repo.parse::<RepositoryName>() else { return Ok(Vec::new()) };
        if !reader.sees_everything() && !reader.sees(&name) {
            return Ok(Vec::new());
        }
        let types: Vec<String> =
            types.into_iter().flatten().filter(|wanted| !wanted.is_empty()).collect();
        let (search, budget) = (Arc::clone(search), Arc::clone(budget));
        let read = async move { read_referrers(&search, &name, subject, &types, &budget).await };
        let referrers = spawned(read).await?;
        Ok(referrers.iter().map(|referrer| Some(Referrer::from(referrer))).collect())
    }

    /// The repositories that the reader starred.
    async fn starred_repos(
        &self,
        context: &Context<'_>,
        requested_page: Option<PageInput>,
    ) -> Result<PaginatedReposResult> {
        lists::repositories(
            context,
            ImageFilter { is_starred: Some(true), ..ImageFilter::default() },
            requested_page,
        )
        .await
    }

    /// The repositories that the reader bookmarked.
    async fn bookmarked_repos(
        &self,
        context: &Context<'_>,
        requested_page: Option<PageInput>,
    ) -> Result<PaginatedReposResult> {
        lists::repositories(
            context,
            ImageFilter { is_bookmarked: Some(true), ..ImageFilter::default() },
            requested_page,
        )
        .await
    }
}

/// Reads the referrers of some types, or of all, in the order of their pushes.
async fn read_referrers(
    search: &ImageSearch,
    name: &RepositoryName,
    subject: Digest,
    types: &[String],
    budget: &QueryBudget,
) -> Result<Vec<Descriptor>> {
    let is_wanted = |found: &Option<String>| {
        types.is_empty() || found.as_ref().is_some_and(|found| types.contains(found))
    };
    let pages = list_pages(PageRequest::first(PAGE_ENTRIES_MAX), |page| async move {
        let cx = search.source.context(RegistryCallScope::Repository(name));
        search.source.registry.list_referrers(&cx, name, &subject, &page).await
    });
    let (mut referrers, mut pages) = (Vec::new(), pages.take(REFERRERS_PAGES_MAX));
    while let Some(page) = pages.try_next().await? {
        budget.add_loaded(page.iter().map(Descriptor::json_bytes).sum())?;
        referrers.extend(page.into_iter().filter(|referrer| is_wanted(&referrer.artifact_type)));
    }
    if referrers.len() > 1 {
        let cx = search.source.context(RegistryCallScope::Repository(name));
        // Without a response, the referrers are still all there.
        let described = search.source.registry.describe_images(&cx, name, &[subject]).await;
        if let Some(image) = described.ok().and_then(|mut images| images.pop()?) {
            sort_like(&mut referrers, &image.referrers);
        }
    }
    Ok(referrers)
}

/// Sorts manifests in the order that they have in `sorted`. The others come last.
fn sort_like(manifests: &mut [Descriptor], sorted: &[Descriptor]) {
    let places: HashMap<Digest, usize> =
        sorted.iter().enumerate().map(|(place, manifest)| (manifest.digest, place)).collect();
    manifests.sort_by_key(|manifest| places.get(&manifest.digest).copied().unwrap_or(places.len()));
}
