//! The query for vulnerabilities that one image has and another one lacks.

use std::collections::BTreeSet;

use async_graphql::{Context, SimpleObject};
use zot_oci::{Digest, RepositoryName};

use super::{
    GraphqlContext, Result, SearchQueryError, found_image,
    input::{ImageInput, PageInput},
    output::{ImageVulnerabilitySummary, List, PageInfo, Platform},
    vulnerabilities::{Vulnerability, VulnerabilityFilter, report, shown},
};
use crate::{find::ReaderRights, index::SearchIndex, manifest_facts, scans::SeverityCounts};

/// An image in a comparison.
#[derive(SimpleObject, Debug, Default)]
#[graphql(rename_fields = "PascalCase")]
pub(super) struct ImageIdentifier {
    repo: String,
    tag: String,
    digest: Option<String>,
    platform: Option<Platform>,
}

/// The vulnerabilities that one image has and another one lacks.
#[derive(SimpleObject, Debug, Default)]
#[graphql(name = "CVEDiffResult")]
pub(super) struct VulnerabilitiesBetween {
    #[graphql(name = "Minuend")]
    minuend: ImageIdentifier,
    #[graphql(name = "Subtrahend")]
    subtrahend: ImageIdentifier,
    #[graphql(name = "CVEList")]
    list: List<Vulnerability>,
    #[graphql(name = "Summary")]
    summary: Option<ImageVulnerabilitySummary>,
    #[graphql(name = "Page")]
    page: Option<PageInfo>,
}

/// An image for one platform.
#[derive(Debug)]
struct ComparedImage {
    repository: RepositoryName,
    tag: String,
    manifest: Digest,
    platform: manifest_facts::IndexedPlatform,
}

impl ComparedImage {
    /// Finds the image that a client names. It is `None` if the reader may not see it. `role` is
    /// its part in the comparison.
    fn find(
        index: &SearchIndex,
        reader: &dyn ReaderRights,
        role: &'static str,
        named: &ImageInput,
    ) -> Result<Option<Self>, SearchQueryError> {
        let ImageInput { repo, tag, digest, platform } = named;
        for (text, what) in [(repo, "repo name"), (tag, "tag")] {
            if text.is_empty() {
                return Err(SearchQueryError::Side { role, image: format!("{repo}:{tag}"), what });
            }
        }
        let Some(image) = found_image(index, reader, &format!("{repo}:{tag}"))? else {
            return Ok(None);
        };
        let mut parts = image.repository.parts_of(&image.tagged.digest);
        let (digest, platform) =
            (digest.as_deref().unwrap_or_default(), platform.clone().unwrap_or_default());
        if parts.len() > 1 {
            if digest.is_empty() && platform.is_empty() {
                return Err(SearchQueryError::Unspecific);
            }
            parts.retain(|(found, of)| {
                if digest.is_empty() { platform.is(of) } else { found.to_string() == digest }
            });
        }
        let (manifest, platform) = parts
            .into_iter()
            .next()
            .ok_or_else(|| SearchQueryError::Image(format!("{repo}:{tag}")))?;
        Ok(Some(Self { repository: image.name.clone(), tag: tag.clone(), manifest, platform }))
    }

    /// The base image of this one in the same repository, as far as its layers show.
    fn base(&self, index: &SearchIndex) -> Option<Self> {
        let repository = index.repositories.get(&self.repository)?;
        let layers = |digest: &Digest| -> BTreeSet<Digest> {
            repository
                .manifests
                .get(digest)
                .into_iter()
                .flat_map(|found| &found.summary.layers)
                .map(|layer| layer.digest)
                .collect()
        };
        let own = layers(&self.manifest);
        let all = repository.tags.iter().flat_map(|(tag, tagged)| {
            repository.parts_of(&tagged.digest).into_iter().map(move |part| (tag, part))
        });
        let bases = all
            .filter(|(_, (digest, _))| *digest != self.manifest)
            .map(|(tag, part)| (layers(&part.0), tag, part));
        let (_, tag, (manifest, platform)) = bases
            .filter(|(layers, ..)| !layers.is_empty() && layers.is_subset(&own))
            .max_by_key(|(layers, ..)| layers.len())?;
        Some(Self { repository: self.repository.clone(), tag: tag.to_string(), manifest, platform })
    }
}

impl From<ComparedImage> for ImageIdentifier {
    fn from(side: ComparedImage) -> Self {
        Self {
            repo: side.repository.to_string(),
            tag: side.tag,
            digest: Some(side.manifest.to_string()),
            platform: Some(side.platform.into()),
        }
    }
}

/// Returns the vulnerabilities of `minuend` without those of `subtrahend`. If that names no
/// repository, it is the image on which `minuend` is built.
pub(super) async fn between(
    context: &Context<'_>,
    minuend: ImageInput,
    subtrahend: ImageInput,
    page: Option<PageInput>,
    conditions: VulnerabilityFilter,
) -> Result<VulnerabilitiesBetween> {
    let page = PageInput::read_found(page)?;
    let sides = GraphqlContext::find_scanned(context, move |index, reader| {
        let Some(minuend) = ComparedImage::find(index, reader, "minuend", &minuend)? else {
            return Ok(None);
        };
        if subtrahend.repo.is_empty() {
            let base = minuend.base(index).ok_or(SearchQueryError::Base)?;
            return Ok(Some((minuend, base)));
        }
        Ok(ComparedImage::find(index, reader, "subtrahend", &subtrahend)?
            .map(|subtrahend| (minuend, subtrahend)))
    });
    let Some((minuend, subtrahend)) = sides.await? else {
        return Ok(VulnerabilitiesBetween::default());
    };
    let mut left = report(context, &minuend.repository, &[minuend.manifest]).await?;
    let other = report(context, &subtrahend.repository, &[subtrahend.manifest]).await?;
    let known: BTreeSet<&str> =
        other.vulnerabilities.iter().map(|found| found.id.as_str()).collect();
    left.vulnerabilities
        .retain(|found| !known.contains(found.id.as_str()) && conditions.admit(found));
    let summary = Some(SeverityCounts::of(&left).into());
    let (list, page) = shown(left.vulnerabilities, page)?;
    Ok(VulnerabilitiesBetween {
        minuend: minuend.into(),
        subtrahend: subtrahend.into(),
        list,
        summary,
        page,
    })
}
