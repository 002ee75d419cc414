//! A repository at a target as the destination of a copy.

use futures::FutureExt as _;
use parking_lot::Mutex;
use zot_graph::{
    DestinationState, GraphDestination, GraphManifest, GraphOptions, RegistryRepository, copy_graph,
};
use zot_macros::boxed;
use zot_oci::{Descriptor, Digest, Manifest};
use zot_registry_client::{OutgoingBlob, PeerError, TargetState, is_absence};

use super::RepositoryPush;

/// The copy of one image to a target.
pub(super) struct TargetCopy<'a> {
    push: &'a RepositoryPush<'a>,
    root: &'a GraphManifest,
    /// The first refusal of a fallback tag or of one of cosign's. The rest is copied all the same.
    refusal: Mutex<Option<PeerError>>,
}

impl<'a> TargetCopy<'a> {
    pub(super) async fn run(
        push: &'a RepositoryPush<'a>,
        root: &'a GraphManifest,
        options: GraphOptions<'_>,
    ) -> Result<(), PeerError> {
        let copy = Self { push, root, refusal: Mutex::default() };
        let report = copy_graph(&push.source, &copy, root, options).await?;
        report.log_omitted(push.source.name, &push.target.peer.name);
        copy.refusal.into_inner().map_or(Ok(()), Err)
    }

    fn defer_refusal(&self, result: Result<(), PeerError>) -> Result<(), PeerError> {
        let Err(error @ PeerError::Failed { .. }) = result else { return result };
        self.refusal.lock().get_or_insert(error);
        Ok(())
    }

    /// Makes sure that clients find a referrer that the target has.
    async fn list(&self, manifest: &GraphManifest) -> Result<(), PeerError> {
        let GraphManifest { digest, media_type, bytes, needs, .. } = manifest;
        let Some(subject) = &needs.subject else { return Ok(()) };
        let parsed = Manifest::parse_served(media_type, bytes).map_err(PeerError::failed)?;
        let entry = parsed.referrer_entry(*digest, media_type.as_str(), bytes.len() as u64);
        self.defer_refusal(self.push.list_referrer(subject, digest, Some(entry)).await)
    }
}

#[boxed]
impl<'s> GraphDestination<RegistryRepository<'s>> for TargetCopy<'_> {
    type Error = PeerError;

    async fn manifest_state(&self, digest: &Digest) -> Result<DestinationState, PeerError> {
        let push = self.push;
        let reference = (*digest).into();
        match push.target.client.state(push.there, &reference).await? {
            TargetState::Absent => Ok(DestinationState::Absent),
            TargetState::Barred | TargetState::Unknown => Ok(DestinationState::Unknown),
            TargetState::Present(_) => {
                // An earlier copy may have failed between a referrer and its entry in the list.
                if let Some(manifest) = push.source.resolve(&reference).await? {
                    self.list(&manifest).await?;
                }
                Ok(DestinationState::Present)
            }
        }
    }

    async fn blob_state(&self, digest: &Digest) -> Result<DestinationState, PeerError> {
        let has_blob = self.push.target.client.has_blob(self.push.there, digest).await?;
        Ok(has_blob.map_or(DestinationState::Unknown, Into::into))
    }

    async fn copy_blob(
        &self,
        source: &RegistryRepository<'s>,
        blob: &Descriptor,
    ) -> Result<bool, PeerError> {
        let (RegistryRepository { registry, name, cx }, digest) = (source, &blob.digest);
        let size = match registry.stat_blob(cx, name, digest).await {
            Err(error) if is_absence(&error) => return Ok(false),
            found => found?.size,
        };
        // One repository uploads a shared blob, and the others mount it.
        let turn = self.push.target.turn(&digest.to_string());
        let _turn = turn.lock().await;
        let read =
            move |range| registry.read_blob(cx, name, digest, range).map(|read| Ok(read?)).boxed();
        let blob = OutgoingBlob { digest: *digest, size, read: &read };
        self.push.target.client.put_blob(self.push.there, &blob).await.map(|()| true)
    }

    async fn put_manifest(&self, manifest: &GraphManifest) -> Result<(), PeerError> {
        let (push, GraphManifest { digest, media_type, bytes, tags, .. }) = (self.push, manifest);
        let client = &push.target.client;
        let put = |tag| client.put_manifest(push.there, (*digest, tag), media_type.as_str(), bytes);
        match tags.first() {
            // One of cosign's tags. The state of the root's tag is checked before the copy.
            Some(tag) if *tags != self.root.tags => {
                let reference = tag.clone().into();
                let state = client.state(push.there, &reference).await?;
                if state == TargetState::Present(*digest) || !push.allows(&reference, state).await?
                {
                    return Ok(());
                }
                self.defer_refusal(put(Some(tag)).await)
            }
            tag => {
                put(tag).await?;
                self.list(manifest).await
            }
        }
    }

    fn ends_copy(&self, error: &PeerError) -> bool {
        matches!(error, PeerError::Unreachable { .. } | PeerError::Denied(_))
    }
}
