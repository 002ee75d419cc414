//! Images and their manifests in responses. Their lists may be long, and many tags may share them,
//! so each is copied only when a query selects it.

use std::sync::Arc;

use async_graphql::{ComplexObject, Context, SimpleObject};
use zot_oci::{Descriptor, Digest, RepositoryName};
use zot_trust::ImageSignature;

use super::{
    ImageVulnerabilitySummary, LayerHistory, LayerSummary, List, Platform, Referrer,
    SignatureSummary, history, int, list,
};
use crate::{
    find::IndexedImage,
    index::RepositoryManifest,
    manifest_facts::{self, ImageTexts},
    scans::{ManifestFindings, SeverityCounts},
    schema::{
        GraphqlContext,
        budget::{QueryBudget, QueryStopped},
        time::Time,
    },
};

/// The usual size of the names, digests and media types of an image or a manifest.
const NAMES_BYTES: usize = 256;

/// An image with its tag.
#[derive(SimpleObject, Debug, Default)]
#[graphql(complex, rename_fields = "PascalCase")]
pub(in crate::schema) struct ImageSummary {
    #[graphql(skip)]
    tally: Option<SeverityCounts>,
    #[graphql(skip)]
    signatures: Option<Arc<[ImageSignature]>>,
    #[graphql(skip)]
    referring: Option<Arc<[Descriptor]>>,
    repo_name: Option<String>,
    tag: Option<String>,
    digest: Option<String>,
    media_type: Option<String>,
    manifests: List<ManifestSummary>,
    size: Option<String>,
    download_count: Option<i64>,
    last_pull_timestamp: Option<Time>,
    push_timestamp: Option<Time>,
    pushed_by: Option<String>,
    tagged_timestamp: Option<Time>,
    last_updated: Option<Time>,
    description: Option<String>,
    is_signed: Option<bool>,
    licenses: Option<String>,
    labels: Option<String>,
    title: Option<String>,
    source: Option<String>,
    documentation: Option<String>,
    vendor: Option<String>,
    authors: Option<String>,
    is_deletable: Option<bool>,
    artifact_type: Option<String>,
}

/// One manifest of an image: its only one, or the one for a platform.
#[derive(SimpleObject, Debug)]
#[graphql(complex, rename_fields = "PascalCase")]
struct ManifestSummary {
    #[graphql(skip)]
    repository: RepositoryName,
    #[graphql(skip)]
    manifest: RepositoryManifest,
    #[graphql(skip)]
    tally: Option<SeverityCounts>,
    digest: Option<String>,
    config_digest: Option<String>,
    last_updated: Option<Time>,
    size: Option<String>,
    is_signed: Option<bool>,
    platform: Option<Platform>,
    download_count: Option<i64>,
    artifact_type: Option<String>,
}

#[ComplexObject(rename_fields = "PascalCase")]
impl ImageSummary {
    /// The numbers of its known vulnerabilities, for all platforms together.
    async fn vulnerabilities(
        &self,
        context: &Context<'_>,
    ) -> async_graphql::Result<Option<ImageVulnerabilitySummary>> {
        numbers(context, self.tally)
    }

    async fn signature_info(&self) -> List<SignatureSummary> {
        list(self.signatures.as_ref()?.iter().map(SignatureSummary::from))
    }

    async fn referrers(&self) -> List<Referrer> {
        list(self.referring.as_ref()?.iter().map(Referrer::from))
    }
}

#[ComplexObject(rename_fields = "PascalCase")]
impl ManifestSummary {
    /// The numbers of its known vulnerabilities.
    async fn vulnerabilities(
        &self,
        context: &Context<'_>,
    ) -> async_graphql::Result<Option<ImageVulnerabilitySummary>> {
        numbers(context, self.tally)
    }

    async fn signature_info(&self) -> List<SignatureSummary> {
        list(self.manifest.signatures.iter().map(SignatureSummary::from))
    }

    async fn layers(&self) -> List<LayerSummary> {
        list(self.manifest.summary.layers.iter().map(LayerSummary::from))
    }

    async fn referrers(&self) -> List<Referrer> {
        list(self.manifest.referrers.iter().map(Referrer::from))
    }

    /// The steps that built the image. They are read from its config, because they are long and few
    /// people look at them.
    async fn history(&self, context: &Context<'_>) -> async_graphql::Result<List<LayerHistory>> {
        history::read(context, &self.repository, &self.manifest.summary.digest).await.map(list)
    }
}

/// The numbers of known vulnerabilities; nothing if this registry does not scan images. As with
/// zot, the severity is empty if there is no result. zui shows this as "Failed to scan".
fn numbers(
    context: &Context<'_>,
    tally: Option<SeverityCounts>,
) -> async_graphql::Result<Option<ImageVulnerabilitySummary>> {
    let are_scanned = context.data::<GraphqlContext>()?.search.are_scanned();
    let unknown = || ImageVulnerabilitySummary {
        max_severity: Some(String::new()),
        ..ImageVulnerabilitySummary::from(SeverityCounts::default())
    };
    Ok(tally.map(ImageVulnerabilitySummary::from).or_else(|| are_scanned.then(unknown)))
}

impl ImageSummary {
    /// Describes an image, with all of its manifests or only some.
    pub(in crate::schema) fn new(
        image: &IndexedImage<'_>,
        only: Option<&[Digest]>,
        budget: &QueryBudget,
    ) -> Result<Self, QueryStopped> {
        let IndexedImage { name, repository, tagged, .. } = image;
        let found = repository.manifests.get(&tagged.digest);
        let only = only.filter(|only| !only.contains(&tagged.digest));
        let manifests = repository
            .parts_of(&tagged.digest)
            .into_iter()
            .filter(|(digest, _)| only.is_none_or(|only| only.contains(digest)));
        // zot's command line refuses the whole list if one manifest has no config. An index has
        // none.
        let manifests = manifests.filter_map(|(digest, platform)| {
            let found =
                repository.manifests.get(&digest).filter(|found| !found.summary.is_index())?;
            // The registry reports the pulls of tagged manifests only.
            let pulls = if digest == tagged.digest { tagged.pulls } else { 0 };
            Some(ManifestSummary::new(name, &digest, found, platform, pulls))
        });
        let ImageTexts {
            description,
            licenses,
            vendor,
            documentation,
            source,
            title,
            authors,
            labels,
        } = repository.texts_of(&tagged.digest);
        let size = repository
            .images_of(&tagged.digest)
            .map(|found| found.summary.size())
            .fold(0, u64::saturating_add);
        let summary = Self {
            tally: repository.tally_of(&tagged.digest),
            repo_name: Some(name.to_string()),
            tag: Some(image.tag_name().to_owned()),
            digest: Some(tagged.digest.to_string()),
            media_type: Some(
                found.map_or_else(String::new, |found| found.summary.media_type.to_string()),
            ),
            manifests: list(manifests),
            size: Some(size.to_string()),
            download_count: int(tagged.pulls),
            // A time that is not known is the beginning of 1970 with zot.
            last_pull_timestamp: Some(Time(tagged.pulled_unix_ms)),
            push_timestamp: Time::known(tagged.pushed_unix_ms),
            pushed_by: Some(tagged.pushed_by.clone()),
            tagged_timestamp: Time::known(tagged.pushed_unix_ms),
            last_updated: Time::known(tagged.built_unix_ms),
            description: Some(description),
            is_signed: Some(!tagged.signatures.is_empty()),
            signatures: Some(Arc::clone(&tagged.signatures)),
            licenses: Some(licenses),
            labels: Some(labels),
            title: Some(title),
            source: Some(source),
            documentation: Some(documentation),
            vendor: Some(vendor),
            authors: Some(authors),
            referring: Some(found.map(|found| Arc::clone(&found.referrers)).unwrap_or_default()),
            is_deletable: Some(false),
            artifact_type: Some(
                found.map_or_else(String::new, |found| found.summary.artifact_type.to_string()),
            ),
        };
        budget.add_loaded(summary.memory_bytes())?;
        Ok(summary)
    }

    /// Estimates its memory. Only the texts that an image's author chooses differ much in size.
    fn memory_bytes(&self) -> usize {
        let texts = [
            &self.description,
            &self.licenses,
            &self.labels,
            &self.title,
            &self.source,
            &self.documentation,
            &self.vendor,
            &self.authors,
        ];
        let manifests = self.manifests.as_ref().map_or(0, Vec::len);
        let fixed = size_of::<Self>() + manifests * size_of::<ManifestSummary>();
        fixed
            + (1 + manifests) * NAMES_BYTES
            + texts.into_iter().flatten().map(String::len).sum::<usize>()
    }

    /// The same image, for a reader who may or may not delete it.
    pub(in crate::schema) fn deletable(self, is_deletable: bool) -> Self {
        Self { is_deletable: Some(is_deletable), ..self }
    }
}

impl ManifestSummary {
    fn new(
        name: &RepositoryName,
        digest: &Digest,
        found: &RepositoryManifest,
        platform: manifest_facts::IndexedPlatform,
        pulls: u64,
    ) -> Self {
        let RepositoryManifest { summary, signatures, .. } = found;
        Self {
            repository: name.clone(),
            manifest: found.clone(),
            tally: ManifestFindings::tally(summary.scan().as_deref().into_iter()),
            digest: Some(digest.to_string()),
            config_digest: Some(
                summary.config.map_or_else(String::new, |config| config.digest.to_string()),
            ),
            last_updated: Time::known(summary.built_unix_ms),
            size: Some(summary.size().to_string()),
            is_signed: Some(!signatures.is_empty()),
            platform: Some(platform.into()),
            download_count: int(pulls),
            artifact_type: Some(summary.artifact_type.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use zot_contract::{DescribedImage, TaggedImage};
    use zot_oci::media_types;

    use super::*;
    use crate::{
        index::IndexedRepository,
        manifest_facts::ManifestFacts,
        schema::{QueryLimits, QueryMemory},
    };

    #[test]
    fn the_only_manifest_of_an_image_has_its_pulls() {
        let digest = Digest::sha256(b"x");
        let described = DescribedImage {
            media_type: media_types::OCI_MANIFEST,
            manifest: "{}".into(),
            config: "{}".into(),
            referrers: Vec::new(),
            indexes: Vec::new(),
            index_deleted_unix_ms: 0,
        };
        let summary = Arc::new(ManifestFacts::read(digest, &described));
        let found =
            RepositoryManifest { summary, referrers: Arc::default(), signatures: Arc::default() };
        let tagged = TaggedImage { pulls: 3, ..TaggedImage::new("v1".parse().unwrap(), digest) };
        let repository = IndexedRepository::new(vec![tagged], HashMap::from([(digest, found)]));
        let (tag, tagged) = repository.tags.first_key_value().unwrap();
        let image = ImageSummary::new(
            &IndexedImage { name: &"app".parse().unwrap(), repository: &repository, tag, tagged },
            None,
            &QueryMemory::new(QueryLimits::default()).budget(),
        )
        .unwrap();
        let manifests: Vec<_> = image
            .manifests
            .into_iter()
            .flatten()
            .flatten()
            .map(|manifest| manifest.download_count)
            .collect();
        assert_eq!((image.download_count, manifests), (Some(3), vec![Some(3)]));
    }
}
