//! Deletes tags and manifests at a target, without touching the tags that differ there.

use std::collections::HashSet;

use bytes::Bytes;
use futures::{FutureExt as _, future, stream};
use serde_json::json;
use zot_contract::BlobBody;
use zot_graph::{GraphManifest, GraphOptions, GraphSource, walk_graph};
use zot_oci::{Descriptor, Digest, ManifestReference, Tag, media_types};
use zot_storage::StampedChange;
use zot_sync::{OutgoingBlob, PeerError, TargetState, is_absence};

use super::RepositoryPush;
use crate::metrics;

impl RepositoryPush<'_> {
    pub(super) async fn delete(&self, change: &StampedChange) -> Result<(), PeerError> {
        let (client, reference) = (&self.target.client, &change.reference);
        // A manifest may have come back with a tag or an index, which would go with it.
        if !self.target.peer.allows(change, None)
            || client.state(self.there, reference).await? == TargetState::Absent
            || self.digest_here(reference).await?.is_some()
            || self.is_maintained(reference).await?
        {
            return Ok(());
        }
        if let ManifestReference::Digest(digest) = reference {
            let in_use = self.in_use.get_or_init(|| self.manifests_of_own_tags()).await;
            if in_use.as_ref().map_err(Clone::clone)?.contains(digest) {
                let (site, repository) = (&self.target.peer.name, self.there);
                tracing::info!(site, %repository, %digest, "a deleted manifest stays at {site}, because a tag at {site} needs it");
                metrics::changed(site, "refused");
                return Ok(());
            }
            if let Some(subject) = &change.subject {
                self.list_referrer(subject, digest, None).await?;
            }
        }
        match (client.delete(self.there, reference).await?, reference) {
            (false, ManifestReference::Tag(tag)) => self.delete_by_placeholder(tag).await,
            _ => Ok(()),
        }
    }

    async fn digest_here(
        &self,
        reference: &ManifestReference,
    ) -> Result<Option<Digest>, PeerError> {
        let source = &self.source;
        match source.registry.stat_manifest(&source.cx, source.name, reference).await {
            Err(error) if is_absence(&error) => Ok(None),
            found => found.map(|info| Some(info.digest)).map_err(PeerError::failed),
        }
    }

    /// Returns the manifests that the target's own tags point to, and those that these list.
    /// Deleting one would remove the tag, or break its index. A tag whose update did not arrive counts
    /// as the target's own.
    async fn manifests_of_own_tags(&self) -> Result<HashSet<Digest>, PeerError> {
        let mut in_use = HashSet::new();
        for tag in self.target.client.tags(self.there).await? {
            let tag = ManifestReference::from(tag);
            let state = self.target.client.state(self.there, &tag).await?;
            let is_replicated = self.target.peer.selection.may_have(&tag)
                && self.digest_here(&tag).await?.map(TargetState::Present) == Some(state);
            if is_replicated || self.listed_subject(&tag).await?.is_some() {
                continue;
            }
            let roots = Vec::from_iter(self.manifest_there(&tag).await?);
            let graph = walk_graph(self, roots, GraphOptions::without_attachments()).await?;
            in_use.extend(graph.manifests.iter().map(|manifest| manifest.digest));
        }
        Ok(in_use)
    }

    /// Deletes a tag at a registry that deletes only manifests, with all their tags: points it to a
    /// placeholder manifest, and deletes that one.
    async fn delete_by_placeholder(&self, tag: &Tag) -> Result<(), PeerError> {
        let (client, config) = (&self.target.client, Bytes::from_static(b"{}"));
        let (digest, size) = (Digest::sha256(&config), config.len() as u64);
        let media_type = media_types::OCI_MANIFEST;
        let described = |media_type| json!({"mediaType": media_type, "digest": digest.to_string(), "size": size});
        let placeholder = json!({
            "schemaVersion": 2,
            "mediaType": media_type.as_str(),
            "config": described("application/vnd.oci.image.config.v1+json"),
            "layers": [described("application/vnd.oci.empty.v1+json")],
            "annotations": {"dev.zotregistry.deleted-tag": "true"},
        });
        let placeholder = Bytes::from(placeholder.to_string());
        let own = Digest::sha256(&placeholder);
        // A registry that deletes nothing refuses this too, before it has a placeholder to keep.
        client.delete(self.there, &own.into()).await?;
        if client.has_blob(self.there, &digest).await? != Some(true) {
            let body = || BlobBody::new(size, stream::iter([Ok(config.clone())]));
            let read = |_| future::ok(body()).boxed();
            client.put_blob(self.there, &OutgoingBlob { digest, size, read: &read }).await?;
        }
        // First without the tag, which must keep its image if the deletion fails after all.
        for tag in [None, Some(tag)] {
            client.put_manifest(self.there, (own, tag), media_type.as_str(), &placeholder).await?;
            client.delete(self.there, &own.into()).await?;
        }
        Ok(())
    }
}

/// The manifests at the target.
#[async_trait::async_trait]
impl GraphSource for RepositoryPush<'_> {
    type Error = PeerError;

    async fn manifest(&self, listed: &Descriptor) -> Result<Option<GraphManifest>, PeerError> {
        self.manifest_there(&listed.digest.into()).await
    }
}
