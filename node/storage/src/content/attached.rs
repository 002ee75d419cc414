//! Distinguishes images from artifacts that are attached to other images, such as signatures under
//! cosign's tags.

use zot_oci::{Digest, RepositoryName, Tag};

use super::{ContentStore, ImageTimes};
use crate::{
    Error, Result,
    tables::{ManifestTable, rows::ManifestRow},
};

/// Manifests read at a time. A row may have 16 KiB.
const MANIFESTS_AT_A_TIME: usize = 500;

impl ContentStore {
    /// Takes those out of some tags that belong to other images. Returns them with the digests of
    /// these.
    ///
    /// Only manifests whose tags name a digest are read.
    pub async fn take_attached(
        &self,
        name: &RepositoryName,
        tags: &mut Vec<ImageTimes>,
    ) -> Result<Vec<(ImageTimes, Digest)>> {
        let has_digest =
            |image: &ImageTimes| image.tag.as_ref().and_then(Tag::digest_in_name).is_some();
        let (named, mut images): (Vec<_>, Vec<_>) =
            std::mem::take(tags).into_iter().partition(has_digest);
        let mut attached = Vec::new();
        for some in named.chunks(MANIFESTS_AT_A_TIME) {
            let keys = some.iter().map(|image| ManifestTable::key(name, &image.digest));
            for (image, row) in some.iter().zip(self.metadata.read_many(keys).await?) {
                match self.attached_to(name, image, row.as_deref()).await? {
                    Some(subject) => attached.push((image.clone(), subject)),
                    None => images.push(image.clone()),
                }
            }
        }
        // In the order of the names, as they came.
        images.sort_by(|one, other| one.tag.cmp(&other.tag));
        *tags = images;
        Ok(attached)
    }

    async fn attached_to(
        &self,
        name: &RepositoryName,
        image: &ImageTimes,
        row: Option<&ManifestRow>,
    ) -> Result<Option<Digest>> {
        let (Some(row), Some(tag)) = (row, &image.tag) else { return Ok(None) };
        match self.parsed_manifest(name, &image.digest, row).await {
            Ok(manifest) => Ok(manifest.attached_to(&image.digest, tag)),
            // Like other images whose manifest is damaged.
            Err(Error::Damaged { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
