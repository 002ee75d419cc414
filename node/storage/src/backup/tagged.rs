//! Finds the manifests of a backup that tagged images depend on. Damage to any other manifest is
//! usually damage to garbage, and fails neither a backup nor a restore.

use std::collections::{HashMap, HashSet};

use zot_oci::{Digest, Manifest};

use super::{
    BackupFiles, RepositoryRecord,
    record::{media_type, read_content},
};
use crate::{Error, Result, projection::REFERENCE_NAME};

/// Returns the tagged manifests of a repository, the manifests that they list, and the referrers of
/// all these, such as signatures.
pub(super) async fn reachable_from_tags(
    files: &dyn BackupFiles,
    record: &RepositoryRecord,
) -> Result<HashSet<Digest>> {
    let (mut edges, mut seen) = (HashMap::<Digest, Vec<Digest>>::new(), HashSet::new());
    for entry in record.manifests.iter().filter(|entry| seen.insert(entry.digest)) {
        let bytes = match read_content(files, &entry.digest).await {
            // The caller reports it as a damaged image.
            Err(Error::Damaged { .. } | Error::File { .. }) => continue,
            bytes => bytes?,
        };
        let parsed = media_type(entry).ok().map(|kind| Manifest::parse_served(&kind, &bytes));
        let Some(Ok(manifest)) = parsed else { continue };
        // The content of an artifact may be a manifest.
        let listed = manifest.children.iter().chain(&manifest.blobs).map(|listed| listed.digest);
        edges.entry(entry.digest).or_default().extend(listed);
        if let Some(subject) = &manifest.subject {
            edges.entry(subject.digest).or_default().push(entry.digest);
        }
    }
    let tagged =
        record.manifests.iter().filter(|entry| entry.annotations.contains_key(REFERENCE_NAME));
    let mut left: Vec<Digest> = tagged.map(|entry| entry.digest).collect();
    let mut reachable = HashSet::new();
    while let Some(digest) = left.pop() {
        if reachable.insert(digest) {
            left.extend(edges.remove(&digest).unwrap_or_default());
        }
    }
    Ok(reachable)
}
