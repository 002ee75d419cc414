//! Pushes changes to a registry of any kind. It has no stamps, so it follows this one.

use std::{path::Path, time::Duration};

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, future::BoxFuture, stream};
use serde_json::{Value, json};
use zot_config::extensions::ReplicationTarget;
use zot_contract::{BlobBody, Blobs as _, BoxError, CallContext, Manifests as _, StoredManifest};
use zot_oci::{Digest, Manifest, ManifestReference, RepositoryName, Tag, media_types};
use zot_storage::{ChangeCursor, Engine, KnownChange, StampedChange};
use zot_sync::{PeerError, TargetClient, is_absence, referrers_tag};

use super::{
    Replicator,
    content::NESTING_MAX,
    message::{FailedChange, REFERENCES_MAX},
    metrics,
    peer::{ImageSelection, ReplicationPeer, SelectionReason},
    sending::ChangeRecipient,
};
use crate::text_value::TextValue;

/// The most blobs of one manifest that are uploaded at a time, and of all.
const BLOBS_AT_A_TIME: usize = 3;
const UPLOADS_MAX: usize = 8;

/// A registry to which images are pushed.
#[derive(Debug)]
pub(super) struct PushTarget {
    pub(super) peer: ReplicationPeer,
    client: TargetClient,
    /// The prefix of the names there, with its slash.
    destination: String,
    uploads: tokio::sync::Semaphore,
}

/// The work on some changes of one repository.
#[derive(Clone, Copy)]
struct RepositoryPush<'a> {
    target: &'a PushTarget,
    engine: &'a Engine,
    here: &'a RepositoryName,
    there: &'a RepositoryName,
}

impl PushTarget {
    pub(super) fn new(
        config: &ReplicationTarget,
        credentials: Option<&Path>,
    ) -> Result<Self, BoxError> {
        let selection = ImageSelection::new(&config.repositories, &config.tags)?;
        let prefix =
            config.destination.as_ref().map(|prefix| format!("{}/", prefix.trim_matches('/')));
        Ok(Self {
            peer: ReplicationPeer::new(
                &config.name,
                "target",
                selection,
                &config.actions,
                config.compare_interval,
            ),
            client: TargetClient::new(config, credentials)?,
            destination: prefix.unwrap_or_default(),
            uploads: tokio::sync::Semaphore::new(UPLOADS_MAX),
        })
    }
}

#[async_trait::async_trait]
impl ChangeRecipient for PushTarget {
    fn peer(&self) -> &ReplicationPeer {
        &self.peer
    }

    fn offer_interval(&self) -> Option<Duration> {
        Some(self.peer.compare_interval)
    }

    async fn deliver(
        &self,
        replicator: &Replicator,
        repository: &RepositoryName,
        references: Option<&[ManifestReference]>,
        _: u64,
    ) -> Result<Vec<FailedChange>, PeerError> {
        let there =
            format!("{}{repository}", self.destination).parse().map_err(PeerError::failed)?;
        // The comparison and the queue would overwrite each other's tags with older images.
        let turn =
            replicator.turns.of(&Digest::sha256(format!("{}/{there}", self.peer.name).as_bytes()));
        let _turn = turn.lock().await;
        let engine = replicator.engine(repository);
        let push = RepositoryPush { target: self, engine, here: repository, there: &there };
        let mut failed = Vec::new();
        let pushed = push.run(references, &mut failed).await;
        match &pushed {
            Err(PeerError::Unreachable { reason, .. }) => self.peer.progress.unreachable(reason),
            _ => self.peer.progress.reached(),
        }
        pushed.map(|()| failed)
    }
}

impl<'a> RepositoryPush<'a> {
    async fn run(
        self,
        references: Option<&[ManifestReference]>,
        failed: &mut Vec<FailedChange>,
    ) -> Result<(), PeerError> {
        let content = &self.engine.content;
        if let Some(references) = references {
            let changes =
                content.last_changes(self.here, references).await.map_err(PeerError::failed)?;
            // The signatures of an image may be older than the tag that selects it.
            if !(self.push_changes(changes, failed).await?
                && self.target.peer.selection.is_partial())
            {
                return Ok(());
            }
        }
        let mut from = Some(ChangeCursor::default());
        while let Some(cursor) = from.take() {
            let changes;
            (changes, from) =
                content.all_changes(self.here, cursor).await.map_err(PeerError::failed)?;
            self.push_changes(changes, failed).await?;
        }
        Ok(())
    }

    /// Makes changes in their order. Returns whether an image was pushed.
    async fn push_changes(
        self,
        changes: Vec<KnownChange>,
        failed: &mut Vec<FailedChange>,
    ) -> Result<bool, PeerError> {
        let mut has_pushed = false;
        for KnownChange { change, stored_as } in changes {
            if change.digest.is_some() && stored_as.is_none() {
                continue;
            }
            match self.push_change(&change).await {
                Ok(is_pushed) => has_pushed |= is_pushed,
                Err(error @ (PeerError::Unreachable { .. } | PeerError::Denied(_)))
                    if change.digest.is_some() =>
                {
                    return Err(error);
                }
                Err(error @ PeerError::Unreachable { .. }) => return Err(error),
                Err(error) => {
                    metrics::changed(&self.target.peer.name, "failed");
                    if failed.len() < REFERENCES_MAX {
                        let reference = TextValue(change.reference);
                        failed.push(FailedChange { reference, reason: error.to_string() });
                    }
                }
            }
        }
        Ok(has_pushed)
    }

    /// Makes one change, unless the target has it. Returns whether an image was pushed.
    async fn push_change(self, change: &StampedChange) -> Result<bool, PeerError> {
        let (peer, client, reference) = (&self.target.peer, &self.target.client, &change.reference);
        if !peer.selection.may_have(reference)
            || change.digest.is_none() && !peer.allows(change, None)
        {
            return Ok(false);
        }
        let is_selected = match SelectionReason::of(change) {
            _ if !peer.selection.is_partial() || change.digest.is_none() => true,
            SelectionReason::Tag => true,
            SelectionReason::AttachedTo(image) => {
                client.digest(self.there, &image.into()).await?.is_some()
            }
            SelectionReason::None => false,
        };
        if !is_selected {
            return Ok(false);
        }
        let current = client.digest(self.there, reference).await?;
        if current == change.digest {
            return Ok(false);
        }
        if !peer.allows(change, current) {
            metrics::changed(&peer.name, "refused");
            return Ok(false);
        }
        match change.digest {
            Some(digest) => {
                self.push_image(reference.clone(), digest, NESTING_MAX).await.map(|()| true)
            }
            None => self.delete(change).await.map(|()| false),
        }
    }

    /// Pushes a manifest after everything that it needs.
    fn push_image(
        self,
        reference: ManifestReference,
        digest: Digest,
        depth: usize,
    ) -> BoxFuture<'a, Result<(), PeerError>> {
        Box::pin(async move {
            let (cx, client) = (CallContext::internal(), &self.target.client);
            let StoredManifest { info, bytes } =
                match self.engine.get_manifest(&cx, self.here, &digest.into()).await {
                    // An index may list images that are not here, and a later change may have removed one.
                    Err(error) if is_absence(&error) => return Ok(()),
                    found => found.map_err(PeerError::failed)?,
                };
            let manifest =
                Manifest::parse_served(&info.media_type, &bytes).map_err(PeerError::failed)?;
            let blobs: Vec<_> =
                manifest.blobs.iter().map(|blob| self.push_blob(blob.digest).boxed()).collect();
            stream::iter(blobs).buffer_unordered(BLOBS_AT_A_TIME).try_collect::<()>().await?;
            for child in &manifest.children {
                let too_deep =
                    || PeerError::Failed(format!("index nesting exceeds {NESTING_MAX} levels"));
                if client.digest(self.there, &child.digest.into()).await?.is_none() {
                    self.push_image(
                        child.digest.into(),
                        child.digest,
                        depth.checked_sub(1).ok_or_else(too_deep)?,
                    )
                    .await?;
                }
            }
            let is_listed = client
                .put_manifest(self.there, &reference, info.media_type.as_str(), &bytes)
                .await?;
            let Some(subject) = manifest.subject.as_ref().filter(|_| !is_listed) else {
                return Ok(());
            };
            let artifact_type = manifest
                .artifact_type
                .as_ref()
                .or(manifest.config().map(|config| &config.media_type));
            let mut entry = json!({"mediaType": info.media_type.as_str(), "digest": digest.to_string(), "size": info.size});
            if let Some(artifact_type) = artifact_type {
                entry["artifactType"] = json!(artifact_type);
            }
            if !manifest.annotations.is_empty() {
                entry["annotations"] = json!(manifest.annotations);
            }
            self.list_referrer(&subject.digest, &digest, Some(entry)).await
        })
    }

    async fn push_blob(self, digest: Digest) -> Result<(), PeerError> {
        let client = &self.target.client;
        if client.has_blob(self.there, &digest).await? {
            return Ok(());
        }
        let _place = self.target.uploads.acquire().await.map_err(PeerError::failed)?;
        let blob = self.engine.read_blob(&CallContext::internal(), self.here, &digest, None).await;
        client.put_blob(self.there, &digest, blob.map_err(PeerError::failed)?).await
    }

    /// Adds a referrer to the index that clients read at a registry without a list of referrers, or
    /// takes it out (distribution-spec, "Referrers Tag Schema").
    async fn list_referrer(
        self,
        subject: &Digest,
        referrer: &Digest,
        entry: Option<Value>,
    ) -> Result<(), PeerError> {
        let (client, Some(tag)) = (&self.target.client, referrers_tag(subject)) else {
            return Ok(());
        };
        let index = client.manifest(self.there, &tag).await?;
        let index: Option<Value> = index
            .map(|bytes| serde_json::from_slice(&bytes))
            .transpose()
            .map_err(PeerError::failed)?;
        let before =
            index.and_then(|index| index["manifests"].as_array().cloned()).unwrap_or_default();
        let mut entries = before.clone();
        entries.retain(|entry| entry["digest"] != referrer.to_string().as_str());
        entries.extend(entry);
        if entries == before {
            return Ok(());
        }
        let media_type = media_types::OCI_INDEX;
        let index =
            json!({"schemaVersion": 2, "mediaType": media_type.as_str(), "manifests": entries});
        client
            .put_manifest(self.there, &tag.into(), media_type.as_str(), &index.to_string().into())
            .await
            .map(drop)
    }

    async fn delete(self, change: &StampedChange) -> Result<(), PeerError> {
        let client = &self.target.client;
        if let ManifestReference::Digest(digest) = &change.reference {
            // It came back with a tag or an index, which would go with it.
            if self
                .engine
                .stat_manifest(&CallContext::internal(), self.here, &change.reference)
                .await
                .is_ok()
            {
                return Ok(());
            }
            if let Some(subject) = &change.subject {
                self.list_referrer(subject, digest, None).await?;
            }
        }
        match (client.delete(self.there, &change.reference).await?, &change.reference) {
            (false, ManifestReference::Tag(tag)) => self.delete_by_placeholder(tag).await,
            _ => Ok(()),
        }
    }

    /// Deletes a tag at a registry that deletes only manifests, with all their tags: points it to a
    /// manifest of its own, and deletes that one.
    async fn delete_by_placeholder(self, tag: &Tag) -> Result<(), PeerError> {
        let (client, config) = (&self.target.client, Bytes::from_static(b"{}"));
        let config_digest = Digest::sha256(&config);
        let media_type = media_types::OCI_MANIFEST;
        let described = |media_type| json!({"mediaType": media_type, "digest": config_digest.to_string(), "size": config.len()});
        let placeholder = Bytes::from(
            json!({
                "schemaVersion": 2,
                "mediaType": media_type.as_str(),
                "config": described("application/vnd.oci.image.config.v1+json"),
                "layers": [described("application/vnd.oci.empty.v1+json")],
                "annotations": {"dev.zotregistry.deleted-tag": tag.as_str()},
            })
            .to_string(),
        );
        let by_digest = ManifestReference::from(Digest::sha256(&placeholder));
        if !client.has_blob(self.there, &config_digest).await? {
            let blob = BlobBody::new(config.len() as u64, stream::iter([Ok(config.clone())]));
            client.put_blob(self.there, &config_digest, blob).await?;
        }
        // First without the tag: if the registry deletes nothing, the tag must keep its image.
        for reference in [by_digest.clone(), tag.clone().into()] {
            client.put_manifest(self.there, &reference, media_type.as_str(), &placeholder).await?;
            client.delete(self.there, &by_digest).await?;
        }
        Ok(())
    }
}
