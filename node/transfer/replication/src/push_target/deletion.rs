//! Deletes tags and manifests at a target, without touching the tags that differ there.

use std::{collections::HashSet, num::NonZeroUsize};

use bytes::Bytes;
use futures::{FutureExt as _, future, stream};
use lru::LruCache;
use parking_lot::Mutex;
use serde_json::json;
use zot_contract::BlobBody;
use zot_graph::{GraphManifest, GraphOptions, GraphSource, OmissionReason, walk_graph};
use zot_macros::boxed;
use zot_oci::{Descriptor, Digest, ManifestKind, ManifestReference, MediaType, Tag, media_types};
use zot_registry_client::{OutgoingBlob, PeerError, TargetState, is_absence};
use zot_storage::StampedChange;

use super::{RepositoryPush, unknown_state};
use crate::metrics;

/// The most indexes of a target whose contents are remembered.
const INDEXES_MAX: NonZeroUsize = NonZeroUsize::new(16_384).unwrap();

/// The manifests below indexes at a target, which never change. A download may count as a pull.
#[derive(Debug)]
pub(super) struct IndexContents(Mutex<LruCache<Digest, Vec<Digest>>>);

impl Default for IndexContents {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(INDEXES_MAX)))
    }
}

/// The manifests that the target's own tags need.
#[derive(Default)]
pub(super) struct ManifestsInUse {
    digests: HashSet<Digest>,
    /// A tag whose image the target bars. It may point to any barred manifest.
    barred: Option<ManifestReference>,
}

impl RepositoryPush<'_> {
    pub(super) async fn delete(&self, change: &StampedChange) -> Result<(), PeerError> {
        let client = &self.target.client;
        let reference = &change.reference;
        if !self.target.peer.allows(change, None) {
            return Ok(());
        }
        let state = client.state(self.there, reference).await?;
        // A manifest may have come back with a tag or an index, which would go with it.
        if state == TargetState::Absent
            || self.digest_here(reference).await?.is_some()
            || self.is_maintained(reference).await?
        {
            return Ok(());
        }
        if let ManifestReference::Digest(digest) = reference {
            let in_use = self.in_use.get_or_init(|| self.manifests_of_own_tags()).await;
            let in_use = in_use.as_ref().map_err(Clone::clone)?;
            if let Some(tag) = &in_use.barred
                && state != TargetState::Present(*digest)
            {
                return Err(PeerError::failed(format!(
                    "the target bars this manifest and the tag {tag}, which may point to it; delete the manifest there"
                )));
            }
            if in_use.digests.contains(digest) {
                let site = &self.target.peer.name;
                let repository = self.there;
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
    async fn manifests_of_own_tags(&self) -> Result<ManifestsInUse, PeerError> {
        let mut in_use = ManifestsInUse::default();
        for tag in self.target.client.tags(self.there).await? {
            let tag = ManifestReference::from(tag);
            let (state, kind) = self.target.client.state_and_kind(self.there, &tag).await?;
            let digest = match state {
                TargetState::Present(digest) => digest,
                TargetState::Absent => continue,
                TargetState::Barred => {
                    in_use.barred = Some(tag);
                    continue;
                }
                TargetState::Unknown => return Err(unknown_state(&tag)),
            };
            let is_replicated = self.target.peer.selection.may_have(&tag)
                && self.digest_here(&tag).await? == Some(digest);
            if is_replicated || self.listed_subject(&tag).await?.is_some() {
                continue;
            }
            in_use.digests.insert(digest);
            if kind != Some(ManifestKind::Image) {
                in_use.digests.extend(self.index_contents(digest).await?);
            }
        }
        Ok(in_use)
    }

    /// Returns the manifests of an index at the target. Downloads only indexes.
    async fn index_contents(&self, index: Digest) -> Result<Vec<Digest>, PeerError> {
        let known = self.target.indexes.0.lock().get(&index).cloned();
        if let Some(known) = known {
            return Ok(known);
        }
        let Some(root) = self.manifest_there(&index.into()).await? else { return Ok(Vec::new()) };
        let options =
            GraphOptions { children: Some(&nested_indexes), ..GraphOptions::without_attachments() };
        let graph = walk_graph(self, vec![root], options).await?;
        let mut digests: Vec<Digest> = graph.manifests.iter().map(|it| it.digest).collect();
        digests.extend(graph.omitted.iter().map(|it| it.digest));
        if graph.omitted.iter().all(|it| it.reason == OmissionReason::Filtered) {
            self.target.indexes.0.lock().put(index, digests.clone());
        }
        Ok(digests)
    }

    /// Deletes a tag at a registry that deletes only manifests, with all their tags: points it to a
    /// placeholder manifest, and deletes that one.
    async fn delete_by_placeholder(&self, tag: &Tag) -> Result<(), PeerError> {
        let client = &self.target.client;
        let config = Bytes::from_static(b"{}");
        let digest = Digest::sha256(&config);
        let size = config.len() as u64;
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

fn nested_indexes(index: &GraphManifest) -> Vec<Descriptor> {
    let mut nested = index.needs.children.clone();
    nested.retain(|child| {
        let media_type = child.media_type.parse::<MediaType>();
        media_type.is_ok_and(|it| ManifestKind::of(&it) == Some(ManifestKind::Index))
    });
    nested
}

/// The manifests at the target.
#[boxed]
impl GraphSource for RepositoryPush<'_> {
    type Error = PeerError;

    async fn manifest(&self, listed: &Descriptor) -> Result<Option<GraphManifest>, PeerError> {
        self.manifest_there(&listed.digest.into()).await
    }
}
