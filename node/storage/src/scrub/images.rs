//! Finds images by the content that they need.

use std::collections::HashSet;

use zot_oci::{Digest, RepositoryName};

use super::{Affected, ImageHealth, ScrubbedImage};
use crate::{
    ContentStore, Result,
    metadata::{RowKey, RowRange, rows::TagRow},
};

/// Rows read at a time.
const PAGE: usize = 1000;

impl ContentStore {
    /// The images of a repository that need a blob or manifest, by tag, or by digest if no tag
    /// leads to it.
    pub(super) async fn images_with(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Vec<String>> {
        let (needing, mut untagged) = self.manifests_with(name, digest).await?;
        let mut images = Vec::new();
        for (tag, manifest) in self.tags(name).await? {
            if needing.contains(&manifest) {
                images.push(tag);
                untagged.remove(&manifest);
            }
        }
        images.extend(untagged.iter().map(Digest::to_string));
        Ok(images)
    }

    /// The manifests that need a blob or manifest, and those of them that no other one lists. A
    /// manifest needs itself.
    pub(crate) async fn manifests_with(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<(HashSet<Digest>, HashSet<Digest>)> {
        let (mut needing, mut roots, mut left) = (HashSet::new(), HashSet::new(), vec![*digest]);
        if self.manifest_row(name, digest).await?.is_some() {
            needing.insert(*digest);
        }
        while let Some(target) = left.pop() {
            let mut is_listed = false;
            let mut keys =
                self.metadata.all_keys(RowRange::References(name.clone(), target, None), PAGE);
            while let Some(key) = keys.next().await? {
                let RowKey::Reference(_, _, manifest) = key else { continue };
                // References of deleted manifests stay for a while.
                if self.manifest_row(name, &manifest).await?.is_some() {
                    is_listed = true;
                    if needing.insert(manifest) {
                        left.push(manifest);
                    }
                }
            }
            if !is_listed && needing.contains(&target) {
                roots.insert(target);
            }
        }
        Ok((needing, roots))
    }

    /// All tags of a repository with their manifests.
    async fn tags(&self, name: &RepositoryName) -> Result<Vec<(String, Digest)>> {
        let mut found = Vec::new();
        let mut rows = self.metadata.scan_all(RowRange::Tags(name.clone(), None), PAGE);
        while let Some((key, row)) = rows.next().await? {
            let RowKey::Tag(_, tag) = &key else { continue };
            found.push((tag.to_string(), Digest::try_from(&row.read::<TagRow>(&key)?.digest)?));
        }
        Ok(found)
    }

    /// All images with a tag, and affected ones without.
    pub(super) async fn scrubbed_images(&self, mut images: Affected) -> Result<Vec<ScrubbedImage>> {
        let mut keys = self.metadata.all_keys(RowRange::Repositories(None), PAGE);
        while let Some(key) = keys.next().await? {
            let RowKey::Repository(name) = key else { continue };
            for (tag, _) in self.tags(&name).await? {
                images.entry((name.clone(), tag)).or_insert(ImageHealth::Good);
            }
        }
        Ok(images
            .into_iter()
            .map(|((repository, tag), health)| ScrubbedImage { repository, tag, health })
            .collect())
    }
}
