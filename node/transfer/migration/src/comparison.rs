//! The final comparison: lists the source again, and resolves every tag and digest on both sides.

use futures::{StreamExt as _, stream};
use zot_graph::{FindingKind, MigrationReport};
use zot_oci::ManifestReference;
use zot_registry_client::{PeerError, SourceManifest};

use crate::repository::{IMAGES_AT_A_TIME, RepositoryMigration};

/// Compares one repository. Leaves out what the copy has reported.
pub(crate) async fn compare(repository: &RepositoryMigration<'_>, report: &mut MigrationReport) {
    let Some(reported) = &repository.reported else { return };
    let listed = repository.references(&mut MigrationReport::default()).await;
    let mut references = match listed {
        Ok(references) => references,
        Err(error) => return report.note(FindingKind::Failed, repository.name, error),
    };
    references.retain(|reference| !reported.contains(reference));
    let lookups = stream::iter(references).map(|reference| compare_image(repository, reference));
    let mut lookups = lookups.buffer_unordered(IMAGES_AT_A_TIME);
    while let Some((reference, is_equal)) = lookups.next().await {
        match (is_equal, &reference) {
            (Ok(true), ManifestReference::Tag(_)) => report.equal_tags += 1,
            (Ok(true), ManifestReference::Digest(_)) => report.equal_manifests += 1,
            (Ok(false), _) => {
                let detail = "it has changed since it was copied; run the command again";
                report.note(FindingKind::Different, repository.describe(&reference), detail);
            }
            (Err(error), _) => {
                report.note(FindingKind::Failed, repository.describe(&reference), error)
            }
        }
    }
}

async fn compare_image(
    repository: &RepositoryMigration<'_>,
    reference: ManifestReference,
) -> (ManifestReference, Result<bool, PeerError>) {
    let is_equal = is_equal(repository, &reference).await;
    (reference, is_equal)
}

async fn is_equal(
    repository: &RepositoryMigration<'_>,
    reference: &ManifestReference,
) -> Result<bool, PeerError> {
    let source = &repository.ends.source;
    let name = repository.name;
    let stated = match reference {
        ManifestReference::Digest(digest) => Some(*digest),
        ManifestReference::Tag(_) => source.digest(name, reference).await?,
    };
    let digest = match stated {
        Some(digest) => digest,
        None => match source.manifest(name, reference).await? {
            SourceManifest::Found(found) => found.info.digest,
            SourceManifest::Schema1 | SourceManifest::Absent => return Ok(false),
        },
    };
    repository.leads_to(reference, digest).await
}
