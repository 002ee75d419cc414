//! The steps that built an image, read from its config on demand.

use std::sync::Arc;

use async_graphql::Context;
use zot_contract::DescribedImage;
use zot_oci::{Digest, RepositoryName};

use super::{HistoryDescription, LayerHistory, LayerSummary};
use crate::{
    browse::{BuildStep, ManifestDetails},
    manifest_facts::ContentReference,
    schema::{GraphqlContext, execution::spawned, time::Time},
};

/// The bytes that a read counts as before its size is known. They limit the reads that wait.
const READ_BYTES: usize = 4 << 10;

/// Returns the steps that built a manifest. The reader was allowed to see it.
pub(super) async fn read(
    context: &Context<'_>,
    repository: &RepositoryName,
    manifest: &Digest,
) -> async_graphql::Result<Vec<LayerHistory>> {
    let GraphqlContext { search, budget, config_reads, .. } = context.data()?;
    budget.add_loaded(READ_BYTES)?;
    let (search, budget, reads) =
        (Arc::clone(search), Arc::clone(budget), Arc::clone(config_reads));
    let (repository, manifest) = (repository.clone(), *manifest);
    let described = spawned(async move {
        let _turn = reads.acquire().await?;
        budget.check()?;
        let described = search.describe_one(&repository, manifest).await?;
        budget.add_loaded(described.as_ref().map_or(0, DescribedImage::bytes))?;
        Ok(described)
    });
    let details = described.await?.map(|image| ManifestDetails::read(manifest, &image));
    Ok(details.into_iter().flat_map(|details| details.steps).map(shown).collect())
}

fn shown(step: BuildStep) -> LayerHistory {
    let description = HistoryDescription {
        created: Time::known(step.created_unix_ms),
        created_by: Some(step.command),
        author: Some(step.author),
        comment: Some(step.comment),
        empty_layer: Some(step.is_empty),
    };
    let layer = step.layer.map(|layer| {
        LayerSummary::from(&ContentReference { digest: layer.digest, size: layer.size })
    });
    LayerHistory { layer, history_description: Some(description) }
}
