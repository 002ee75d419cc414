//! The tags of one upstream whose new images are in `cooldown`, and those that it has deleted.

use zot_contract::RegistryError;
use zot_macros::boxed;
use zot_oci::{ManifestReference, RepositoryName};

use super::{Owns, RegistryCopier};
use crate::{
    images::held_back::{AcceptedImage, HeldTag},
    upstream::UpstreamRepository,
};

impl RegistryCopier {
    /// Whether new images of some repositories wait.
    pub fn has_cooldown(&self) -> bool {
        self.upstream.cooldowns.are_any()
    }

    /// Whether new images of this repository wait.
    pub(crate) fn has_cooldown_for(&self, repository: &RepositoryName) -> bool {
        let source = self.upstream.source(repository, &self.cache_chain);
        source.is_some_and(|source| source.cooldown(repository).is_some())
    }

    /// Looks up tags whose new images wait, so that their time counts also while no client wants
    /// them. Returns how many there are.
    ///
    /// # Errors
    /// The record of a tag could not be read or written. The other tags were looked up.
    #[boxed]
    pub async fn watch_held_tags(&self, owns: Owns<'_>) -> Result<usize, RegistryError> {
        let source_of = |name: &RepositoryName| self.owned_source(owns, name);
        let (waiting, failure) = self.images.watch_held_tags(&source_of).await?;
        failure.map_or(Ok(waiting), Err)
    }

    /// Lists the tags whose new images wait, among the repositories that this process `owns`.
    #[boxed]
    pub async fn held_tags(&self, owns: Owns<'_>) -> Result<Vec<HeldTag>, RegistryError> {
        self.images.held_tags(&|name: &RepositoryName| self.owned_source(owns, name)).await
    }

    /// Lists up to `most` cached tags that clients got although the registry no longer has them.
    #[boxed]
    pub async fn deleted_upstream(&self, owns: Owns<'_>, most: usize) -> Vec<String> {
        let is_wanted = |name: &RepositoryName| owns(name) && self.serves(name);
        let tags = self.images.deleted_upstream(&is_wanted, most).await;
        tags.iter().map(|(repository, tag)| format!("{repository}:{tag}")).collect()
    }

    /// Lets an image in that waits, under all its tags. Returns nothing if the registry does not
    /// have the repository.
    #[boxed]
    pub(crate) async fn accept(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Option<Result<AcceptedImage, RegistryError>> {
        let source = self.upstream.source(repository, &self.cache_chain)?;
        Some(self.images.accept(&source, repository, reference).await)
    }

    fn owned_source(&self, owns: Owns<'_>, name: &RepositoryName) -> Option<UpstreamRepository> {
        self.upstream.source(name, &self.cache_chain).filter(|_| owns(name))
    }
}
