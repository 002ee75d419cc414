//! Records the changes that clients make through this gateway, so that its queries include them.

use std::sync::Arc;

use zot_contract::{
    CallContext, ManifestCollisionPolicy, ManifestPush, PushedManifest, Registry, RegistryCall,
    RegistryGate, Result, TagPush,
};
use zot_oci::{Digest, ManifestReference, RepositoryName};

use crate::ImageSearch;

/// The searched registry, as clients use it.
#[derive(Debug)]
struct ObservedRegistry(Arc<ImageSearch>);

impl ImageSearch {
    /// Returns the searched registry. Queries include every change of tags and manifests that has
    /// succeeded through it.
    pub fn observed_registry(self: &Arc<Self>) -> Arc<dyn Registry> {
        Arc::new(ObservedRegistry(Arc::clone(self)))
    }
}

impl RegistryGate for ObservedRegistry {
    fn admit(&self, _: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry> {
        Ok(&*self.0.source.registry)
    }

    async fn put_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        push: ManifestPush,
    ) -> Result<PushedManifest> {
        let digest = push.digest;
        let pushed = self.0.source.registry.put_manifest(cx, repository, push).await?;
        self.0.acknowledged.record(repository, pushed.subject.into_iter().chain([digest]));
        Ok(pushed)
    }

    async fn delete_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
        collisions: ManifestCollisionPolicy,
    ) -> Result<()> {
        self.0.source.registry.delete_manifest(cx, repository, reference, collisions).await?;
        let digest = match reference {
            ManifestReference::Digest(digest) => Some(*digest),
            ManifestReference::Tag(_) => None,
        };
        self.0.acknowledged.record(repository, digest);
        Ok(())
    }

    async fn restore_past_tag(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        tag: &TagPush,
        digest: &Digest,
    ) -> Result<()> {
        self.0.source.registry.restore_past_tag(cx, repository, tag, digest).await?;
        self.0.acknowledged.record(repository, Some(*digest));
        Ok(())
    }
}
