//! The lists of repositories and images in query results.

use async_graphql::Context;
use zot_oci::Digest;

use super::{
    GraphqlContext, Result, SearchQueryError,
    budget::QueryBudget,
    found_image,
    input::PageInput,
    output::{
        GlobalSearchResult, ImageSummary, PaginatedImagesResult, PaginatedReposResult, RepoSummary,
    },
};
use crate::{
    find::{
        ImageFilter, ImageLineage, IndexedImage, PageWindow, ReaderRights, RepositoryMatch,
        SearchOrder, UntaggedImages, WantedDigest, ordered,
    },
    index::SearchIndex,
};

/// Lists repositories under some conditions, those that changed last first.
pub(super) async fn repositories(
    context: &Context<'_>,
    conditions: ImageFilter,
    page: Option<PageInput>,
) -> Result<PaginatedReposResult> {
    let budget = GraphqlContext::budget(context)?;
    GraphqlContext::find(context, move |index, reader| {
        let page = PageInput::read(page, SearchOrder::Updated, "repos")?;
        let mut found = index.repositories_like(reader, "", &conditions);
        found.iter_mut().for_each(|found| found.rank = 0);
        shown(index, reader, found, page, budget)
    })
    .await
}

/// The form of the text decides what is searched for.
pub(super) fn global_search(
    index: &SearchIndex,
    reader: &dyn ReaderRights,
    (query, conditions): (&str, &ImageFilter),
    page: Option<PageInput>,
    untagged: &UntaggedImages,
    budget: &QueryBudget,
) -> Result<GlobalSearchResult, SearchQueryError> {
    let query = query.trim().trim_matches('/').to_lowercase();
    let wanted = PageInput::read(page, SearchOrder::Relevance, "images")?;
    if !query.contains([':', '@']) {
        return Ok(shown(
            index,
            reader,
            index.repositories_like(reader, &query, conditions),
            wanted,
            budget,
        )?
        .into());
    }
    if let Some(digest) = WantedDigest::read(&query) {
        let mut found = index.images_by(reader, &digest, untagged);
        found.retain(|(image, manifests)| conditions.admit_some(image, manifests));
        return Ok(
            images(found, |(image, manifests)| (*image, Some(manifests)), wanted, budget)?.into()
        );
    }
    let mut found = match query.split_once(':') {
        Some((name, tag)) if !name.is_empty() && tag.contains(':') => {
            return Err(SearchQueryError::RepositoryAndTag);
        }
        Some((name, tag)) if !name.is_empty() => {
            index.images(reader, Some(name), |found| found.as_str().to_lowercase().starts_with(tag))
        }
        Some((_, tag)) if !tag.is_empty() => {
            index.images(reader, None, |found| found.as_str().to_lowercase().contains(tag))
        }
        _ => return Err(SearchQueryError::Query),
    };
    found.retain(|image| conditions.admit(image));
    Ok(images(found, |image| (*image, None), wanted, budget)?.into())
}

/// Lists the images with a digest.
pub(super) fn images_with_digest(
    index: &SearchIndex,
    reader: &dyn ReaderRights,
    id: &str,
    page: Option<PageInput>,
    untagged: &UntaggedImages,
    budget: &QueryBudget,
) -> Result<PaginatedImagesResult, SearchQueryError> {
    let page = PageInput::read(page, SearchOrder::Relevance, "images")?;
    let mut found = index.images_with(reader, id);
    found.extend(untagged.images());
    images(found, |(image, manifests)| (*image, Some(manifests)), page, budget)
}

/// Lists the derived images of an image, or its base images.
pub(super) async fn related(
    context: &Context<'_>,
    image: String,
    digest: Option<String>,
    page: Option<PageInput>,
    relation: ImageLineage,
) -> Result<PaginatedImagesResult> {
    let budget = GraphqlContext::budget(context)?;
    GraphqlContext::find(context, move |index, reader| {
        let page = PageInput::read(page, SearchOrder::Updated, "images")?;
        let digest = digest.filter(|digest| !digest.is_empty());
        let only = digest
            .map(|digest| digest.parse::<Digest>().map_err(|_| SearchQueryError::Digest(digest)))
            .transpose()?;
        let found = found_image(index, reader, &image).map_err(|failure| match failure {
            SearchQueryError::Repository => SearchQueryError::RepositoryOfImage,
            other => other,
        });
        let Some(image) = found? else { return Ok(PaginatedImagesResult::default()) };
        images(
            index.related(reader, &image, only.as_ref(), relation),
            |(image, manifests)| (*image, Some(manifests)),
            page,
            budget,
        )
    })
    .await
}

fn shown(
    index: &SearchIndex,
    reader: &dyn ReaderRights,
    found: Vec<RepositoryMatch<'_>>,
    (part, order): (PageWindow, SearchOrder),
    budget: &QueryBudget,
) -> Result<PaginatedReposResult, SearchQueryError> {
    let total = found.len();
    let shown = index.ordered(found, order, part)?;
    Ok(PaginatedReposResult::of(
        total,
        shown
            .iter()
            .map(|found| RepoSummary::new(index, reader, found, budget))
            .collect::<Result<_, _>>()?,
    ))
}

/// Shows a part of some images. `image` is the image of an entry, with those of its manifests that
/// are shown if not all are.
pub(super) fn images<'i, T>(
    found: Vec<T>,
    image: impl Fn(&T) -> (IndexedImage<'i>, Option<&Vec<Digest>>),
    (part, order): (PageWindow, SearchOrder),
    budget: &QueryBudget,
) -> Result<PaginatedImagesResult, SearchQueryError> {
    let total = found.len();
    let shown = ordered(found, |entry| image(entry).0, order, part)?;
    let summary = |entry| {
        let (image, only) = image(entry);
        ImageSummary::new(&image, only.map(Vec::as_slice), budget)
    };
    Ok(PaginatedImagesResult::of(total, shown.iter().map(summary).collect::<Result<_, _>>()?))
}
