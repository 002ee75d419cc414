//! Finds the manifests of a backup that tagged images depend on. Damage to any other manifest is
//! usually damage to garbage, and fails neither a backup nor a restore.

use std::collections::HashSet;

use zot_graph::ManifestSet;
use zot_oci::Digest;
use zot_ports::{Error, Result, backups::BackupFiles};
use zot_storage::REFERENCE_NAME;

use super::{RepositoryRecord, record::read_manifest};

/// Returns the tagged manifests of a repository, the manifests that they list, and the referrers of
/// all these, such as signatures.
pub(super) async fn reachable_from_tags(
    files: &dyn BackupFiles,
    record: &RepositoryRecord,
) -> Result<HashSet<Digest>> {
    let mut manifests = Vec::new();
    let mut seen = HashSet::new();
    for entry in record.manifests.iter().filter(|entry| seen.insert(entry.digest)) {
        match read_manifest(files, entry).await {
            // The caller reports it as a damaged image.
            Err(Error::Damaged { .. } | Error::File { .. }) => {}
            manifest => manifests.push(manifest?),
        }
    }
    let tagged =
        record.manifests.iter().filter(|entry| entry.annotations.contains_key(REFERENCE_NAME));
    let tagged = tagged.map(|entry| entry.digest).collect();
    Ok(ManifestSet::from_iter(manifests).reachable(tagged).await?)
}
