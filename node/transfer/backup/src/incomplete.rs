//! Finds the images of a new backup that need lost or absent content.

use std::collections::{HashMap, HashSet};

use zot_oci::{Descriptor, Digest, Manifest};
use zot_ports::{Result, backups::BackupFiles};

use super::{
    record::{BackedUpRepository, IncompleteImage, media_type, read_content, read_repository},
    shown::image_name,
    tagged::reachable_from_tags,
};

/// The most tagged images that a backup names as incomplete, and the most untagged ones.
const INCOMPLETE_MAX: usize = 1000;

/// Returns the incomplete images of `repositories`, the tagged ones first. `lost` has the content
/// that the registry could not read, with the reasons.
pub(super) async fn find_incomplete(
    files: &dyn BackupFiles,
    repositories: Vec<&BackedUpRepository>,
    lost: &HashMap<Digest, String>,
) -> Result<Vec<IncompleteImage>> {
    let (mut tagged, mut untagged) = (Vec::new(), Vec::new());
    for repository in repositories {
        let record = read_repository(files, repository).await?;
        let held: HashSet<Digest> = record.contents().map(|content| content.digest).collect();
        let reachable = reachable_from_tags(files, &record).await?;
        for entry in &record.manifests {
            let lacks = first_lacking(files, entry, &held, lost).await?;
            let is_untagged = !reachable.contains(&entry.digest);
            let incomplete = if is_untagged { &mut untagged } else { &mut tagged };
            if let Some((lacks, reason)) = lacks
                && incomplete.len() < INCOMPLETE_MAX
            {
                incomplete.push(IncompleteImage {
                    image: image_name(&repository.name, entry),
                    lacks: lacks.to_string(),
                    reason,
                    untagged: is_untagged,
                });
            }
        }
    }
    Ok([tagged, untagged].concat())
}

/// Returns the first content of a manifest that the backup lacks, with the reason.
async fn first_lacking(
    files: &dyn BackupFiles,
    entry: &Descriptor,
    held: &HashSet<Digest>,
    lost: &HashMap<Digest, String>,
) -> Result<Option<(Digest, String)>> {
    if let Some(flaw) = lost.get(&entry.digest) {
        return Ok(Some((entry.digest, flaw.clone())));
    }
    let bytes = read_content(files, &entry.digest).await?;
    let Ok(manifest) = Manifest::parse_served(&media_type(entry)?, &bytes) else {
        return Ok(None);
    };
    Ok(manifest.blobs.iter().find_map(|blob| match lost.get(&blob.digest) {
        Some(flaw) => Some((blob.digest, flaw.clone())),
        None if held.contains(&blob.digest) => None,
        None => Some((blob.digest, "the repository does not have it".to_owned())),
    }))
}
