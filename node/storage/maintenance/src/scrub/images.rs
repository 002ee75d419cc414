//! Finds images by the content that they need.

use zot_oci::{Digest, RepositoryName};
use zot_ports::Result;

use super::{Affected, ImageHealth, ScrubbedImage, Scrubber};

impl Scrubber {
    /// The images of a repository that need a blob or manifest, by tag, or by digest if no tag
    /// leads to it.
    pub(super) async fn images_with(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Vec<String>> {
        let (needing, mut untagged) = self.content.manifests_with(name, digest).await?;
        let mut images = Vec::new();
        for (tag, manifest) in self.content.tags(name).await? {
            if needing.contains(&manifest) {
                images.push(tag.to_string());
                untagged.remove(&manifest);
            }
        }
        images.extend(untagged.iter().map(Digest::to_string));
        Ok(images)
    }

    /// All images with a tag, and affected ones without.
    pub(super) async fn scrubbed_images(&self, mut images: Affected) -> Result<Vec<ScrubbedImage>> {
        for name in self.content.repository_names().await? {
            for (tag, _) in self.content.tags(&name).await? {
                images.entry((name.clone(), tag.to_string())).or_insert(ImageHealth::Good);
            }
        }
        Ok(images
            .into_iter()
            .map(|((repository, tag), health)| ScrubbedImage { repository, tag, health })
            .collect())
    }
}
