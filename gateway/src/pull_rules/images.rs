//! Which manifests are images, and which images an index lists.

use zot_contract::{DESCRIBED_MAX, DescribedImage, Result};
use zot_oci::{Digest, Manifest, ManifestKind, MediaType};

use super::{RuledRepository, WantedImage};

/// The types of configs and layers that docker takes for those of an image, whatever follows after
/// a dot (moby, `supportedMediaTypes`). It unpacks all such layers.
const UNPACKED_BY_DOCKER: [&str; 6] = [
    "application/vnd.oci.image",
    "application/vnd.docker",
    "application/octet-stream",
    "application/json",
    "text/html",
    "",
];

/// Whether a manifest has layers that a client can unpack. One that cannot be read counts as an
/// image. An index does not: the client pulls one of its images next.
pub(super) fn is_image(media_type: &MediaType, manifest: &[u8]) -> bool {
    if ManifestKind::of(media_type) == Some(ManifestKind::Index) {
        return false;
    }
    let Ok(parsed) = Manifest::parse_served(media_type, manifest) else {
        return true;
    };
    let configs = usize::from(parsed.has_config);
    let is_for_docker =
        parsed.blobs.iter().take(configs).all(|config| is_unpacked_by_docker(&config.media_type));
    let mut layers = parsed.blobs.iter().skip(configs).chain(&parsed.non_distributable);
    layers.any(|layer| {
        layer.media_type.contains(".tar")
            || is_for_docker && is_unpacked_by_docker(&layer.media_type)
    })
}

fn is_unpacked_by_docker(media_type: &str) -> bool {
    let media_type = media_type.to_lowercase();
    let mut rests =
        UNPACKED_BY_DOCKER.into_iter().filter_map(|known| media_type.strip_prefix(known));
    rests.any(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// A stored image, with its description.
#[derive(Debug)]
pub(crate) struct StoredImage {
    pub(crate) digest: Digest,
    pub(crate) described: DescribedImage,
}

impl StoredImage {
    /// Whether it is no image, but something that belongs to one.
    pub(crate) fn is_attached(&self) -> bool {
        !is_image(&self.described.media_type, &self.described.manifest)
    }

    pub(crate) fn wanted(&self) -> WantedImage<'_> {
        let DescribedImage { media_type, manifest, .. } = &self.described;
        WantedImage { digest: self.digest, media_type, manifest, listed_by: None }
    }
}

impl RuledRepository<'_> {
    /// Returns the stored images behind a digest: the image itself, or those that the index lists
    /// and the repository has.
    pub(crate) async fn images(&self, digest: Digest) -> Result<Vec<StoredImage>> {
        self.images_of_small_index(digest, usize::MAX).await
    }

    /// Like [`Self::images`], but returns none of an index with more than `entries_max` entries.
    pub(super) async fn images_of_small_index(
        &self,
        digest: Digest,
        entries_max: usize,
    ) -> Result<Vec<StoredImage>> {
        let found = self.describe(&[digest]).await?;
        let is_index = |image: &StoredImage| {
            ManifestKind::of(&image.described.media_type) == Some(ManifestKind::Index)
        };
        let mut images = match found.first().filter(|image| is_index(image)) {
            Some(StoredImage { described, .. }) => {
                let index = Manifest::parse_served(&described.media_type, &described.manifest);
                let listed = index.map(|index| index.children).unwrap_or_default();
                if listed.len() > entries_max {
                    return Ok(Vec::new());
                }
                let listed: Vec<Digest> = listed.iter().map(|child| child.digest).collect();
                self.describe(&listed).await?
            }
            None => found,
        };
        images.retain(|image| !image.is_attached());
        Ok(images)
    }

    /// Returns a manifest, if the repository has it.
    pub(crate) async fn stored(&self, digest: Digest) -> Result<Option<StoredImage>> {
        Ok(self.describe(&[digest]).await?.pop())
    }

    async fn describe(&self, digests: &[Digest]) -> Result<Vec<StoredImage>> {
        let (mut images, mut left) = (Vec::with_capacity(digests.len()), digests);
        while !left.is_empty() {
            let some = left.get(..DESCRIBED_MAX).unwrap_or(left);
            let found = self.registry.describe_images(self.cx, self.name, some).await?;
            left = left.get(found.len().max(1)..).unwrap_or_default();
            let found = some.iter().copied().zip(found);
            images.extend(found.filter_map(|(digest, described)| {
                Some(StoredImage { digest, described: described? })
            }));
        }
        Ok(images)
    }
}
