//! Deletes what Distribution has deleted between two passes.

use zot_contract::{CallContext, ManifestCollisionPolicy, Manifests as _, RegistryError};
use zot_graph::MigrationReport;
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};
use zot_ports::{Error, Result};
use zot_storage::Engine;

use super::{listing::TreeRepository, notes::AdoptedContent};

/// Deletes the adopted tags and manifests that the tree no longer has, as a client would, so that
/// they can be restored. Returns whether `adopted` has changed.
pub(super) async fn follow_deletions(
    engine: &Engine,
    name: &RepositoryName,
    found: &TreeRepository,
    adopted: &mut AdoptedContent,
    report: &mut MigrationReport,
) -> Result<bool> {
    let entries = adopted.tags.len() + adopted.manifests.len();
    let tags: Vec<Tag> =
        adopted.tags.keys().filter(|it| !found.tags.contains_key(*it)).cloned().collect();
    for tag in tags {
        let digest = adopted.tags.remove(&tag).map(|known| known.digest);
        if engine.content.tagged_digest(name, &tag).await? == digest {
            report.deleted += u64::from(delete(engine, name, tag.into()).await?);
        }
    }
    let mut manifests: Vec<Digest> =
        adopted.manifests.keys().filter(|it| !found.manifests.contains_key(*it)).copied().collect();
    // An index has to go before the manifests that it lists.
    loop {
        let mut listed = Vec::new();
        for digest in &manifests {
            let row = engine.content.manifest_row(name, digest).await?;
            if row.is_none_or(|row| row.arrival.is_none()) {
                adopted.manifests.remove(digest);
            } else if delete(engine, name, (*digest).into()).await? {
                adopted.manifests.remove(digest);
                report.deleted += 1;
            } else {
                listed.push(*digest);
            }
        }
        if listed.len() == manifests.len() {
            return Ok(adopted.tags.len() + adopted.manifests.len() < entries);
        }
        manifests = listed;
    }
}

/// Returns `false` if the content is gone, other content needs it, or it is immutable.
async fn delete(
    engine: &Engine,
    name: &RepositoryName,
    reference: ManifestReference,
) -> Result<bool> {
    let cx = CallContext::internal();
    match engine.delete_manifest(&cx, name, &reference, ManifestCollisionPolicy::Refused).await {
        Ok(()) => Ok(true),
        Err(
            RegistryError::NameUnknown { .. }
            | RegistryError::ManifestUnknown { .. }
            | RegistryError::ManifestReferenced { .. }
            | RegistryError::TagImmutable { .. }
            | RegistryError::ManifestTagged { .. },
        ) => Ok(false),
        Err(error) => Err(Error::remote(format!("delete {reference} from {name}"), error)),
    }
}
