//! Pushes changes to a registry of any kind. It has no stamps, so it follows this one.
//!
//! This file decides which changes are made, and in which order. `zot-graph` copies the images.

mod deletion;
mod destination;
mod fallback_tag;
mod names;

use std::{path::Path, sync::Arc, time::Duration};

use tokio::sync::{Mutex, OnceCell};
use zot_config::extensions::{ReplicationAction, ReplicationTarget};
use zot_contract::BoxError;
use zot_graph::{GraphOptions, RegistryRepository, RootWrite};
use zot_macros::boxed;
use zot_oci::{Digest, ManifestReference, RepositoryName, natural_order};
use zot_registry_client::{PeerError, TargetClient, TargetState};
use zot_storage::{ChangeCursor, KnownChange, SiteChanges, StampedChange};

use self::{
    deletion::{IndexContents, ManifestsInUse},
    destination::TargetCopy,
    names::TargetNames,
};
use super::{
    Replicator,
    content::BlobTurns,
    message::{FailedChange, REFERENCES_MAX},
    metrics,
    peer::{ImageSelection, ReplicationPeer, SelectionReason},
    sending::ChangeRecipient,
};

/// A registry to which images are pushed.
#[derive(Debug)]
pub(super) struct PushTarget {
    pub(super) peer: ReplicationPeer,
    client: TargetClient,
    names: TargetNames,
    turns: BlobTurns,
    indexes: IndexContents,
}

/// The work on some changes of one repository.
struct RepositoryPush<'a> {
    target: &'a PushTarget,
    source: RegistryRepository<'a>,
    there: &'a RepositoryName,
    has_referrers_api: OnceCell<bool>,
    /// Held while a fallback tag is read and written back.
    fallback_writer: Mutex<()>,
    /// The manifests that the target's own tags need.
    in_use: OnceCell<Result<ManifestsInUse, PeerError>>,
}

impl PushTarget {
    pub(super) fn new(
        config: &ReplicationTarget,
        credentials: Option<&Path>,
    ) -> Result<Self, BoxError> {
        let selection = ImageSelection::new(&config.repositories, &config.tags)?;
        Ok(Self {
            peer: ReplicationPeer::new(
                &config.name,
                "target",
                selection,
                &config.actions,
                config.compare_interval,
            ),
            client: TargetClient::new(config, credentials)?,
            names: TargetNames::new(config),
            turns: BlobTurns::default(),
            indexes: IndexContents::default(),
        })
    }

    /// Returns the lock for a repository or a blob at the target.
    fn turn(&self, name: &str) -> Arc<Mutex<()>> {
        self.turns.mutex_for(&Digest::sha256(name.as_bytes()))
    }
}

#[boxed]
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
        let there = self.names.map(repository, &self.peer.selection)?;
        // The comparison and the queue would overwrite each other's tags with older images.
        let turn = self.turn(there.as_str());
        let _turn = turn.lock().await;
        let engine = replicator.engine(repository);
        let push = RepositoryPush {
            target: self,
            source: RegistryRepository::new(engine, repository),
            there: &there,
            has_referrers_api: OnceCell::new(),
            fallback_writer: Mutex::default(),
            in_use: OnceCell::new(),
        };
        let pushed = match references {
            Some(references) => push.push_queued(&engine.site_changes(), references).await,
            None => push.push_all(&engine.site_changes()).await,
        };
        match &pushed {
            Err(PeerError::Unreachable { reason, .. }) => self.peer.progress.unreachable(reason),
            _ => self.peer.progress.reached(),
        }
        pushed
    }
}

impl RepositoryPush<'_> {
    async fn push_queued(
        &self,
        site: &SiteChanges,
        references: &[ManifestReference],
    ) -> Result<Vec<FailedChange>, PeerError> {
        // New tags must not overtake those that wait for the first comparison, which reports its
        // own failures.
        if self.target.peer.progress.awaits_first_comparison(self.source.name) {
            self.push_all(site).await?;
        }
        let changes = site.last_changes(self.source.name, references).await;
        self.push_changes(changes.map_err(PeerError::failed)?, true).await
    }

    async fn push_all(&self, site: &SiteChanges) -> Result<Vec<FailedChange>, PeerError> {
        let (mut all, mut from) = (Vec::new(), Some(ChangeCursor::default()));
        while let Some(cursor) = from.take() {
            let changes;
            (changes, from) =
                site.all_changes(self.source.name, cursor).await.map_err(PeerError::failed)?;
            all.extend(changes);
        }
        // Tags from an image layout have no push times.
        all.sort_by(|one, other| match (&one.change.reference, &other.change.reference) {
            (ManifestReference::Tag(one), ManifestReference::Tag(other)) => {
                natural_order(one.as_str(), other.as_str())
            }
            (one, other) => is_digest(one).cmp(&is_digest(other)),
        });
        self.push_changes(all, false).await
    }

    /// Pushes tags, then other manifests, and then deletes in the same order. Each group goes oldest
    /// first, because retention policies at the target go by the time of arrival.
    async fn push_changes(
        &self,
        mut changes: Vec<KnownChange>,
        is_queued: bool,
    ) -> Result<Vec<FailedChange>, PeerError> {
        changes.retain(|known| known.change.digest.is_none() || known.stored_as.is_some());
        changes.sort_by_key(|KnownChange { change, .. }| {
            (change.digest.is_none(), is_digest(&change.reference), change.made_unix_ms)
        });
        let mut failed = Vec::new();
        for KnownChange { change, .. } in changes {
            let result = match change.digest {
                _ if !self.target.peer.selection.may_have(&change.reference) => Ok(()),
                Some(digest) => self.push_image(&change, digest, is_queued).await,
                None => self.delete(&change).await,
            };
            match result {
                Ok(()) => {}
                Err(error @ PeerError::Unreachable { .. }) => return Err(error),
                Err(error @ PeerError::Denied(_)) if change.digest.is_some() => return Err(error),
                Err(error) => {
                    metrics::changed(&self.target.peer.name, "failed");
                    if failed.len() < REFERENCES_MAX {
                        let reference = change.reference;
                        failed.push(FailedChange { reference, reason: error.to_string() });
                    }
                }
            }
        }
        Ok(failed)
    }

    /// Pushes a tag or a manifest, if it is selected and the target lacks it.
    async fn push_image(
        &self,
        change: &StampedChange,
        digest: Digest,
        is_queued: bool,
    ) -> Result<(), PeerError> {
        let client = &self.target.client;
        let reference = &change.reference;
        // Without a filter, attachments are changes of their own. With one, they may be older than
        // the tag that selects their image.
        let follows_attachments = self.target.peer.selection.is_partial();
        let is_selected = match SelectionReason::of(change) {
            _ if !follows_attachments => true,
            SelectionReason::Tag => true,
            SelectionReason::AttachedTo(image) => {
                let image = ManifestReference::from(image);
                match client.state(self.there, &image).await? {
                    TargetState::Present(_) | TargetState::Barred => true,
                    TargetState::Absent => false,
                    TargetState::Unknown => return Err(unknown_state(&image)),
                }
            }
            SelectionReason::None => false,
        };
        if !is_selected {
            return Ok(());
        }
        let state = client.state(self.there, reference).await?;
        let is_there = state == TargetState::Present(digest);
        // An earlier attempt may have failed at the fallback tag, or at an attachment. A repeated
        // push may have brought optional blobs.
        let may_be_unfinished = change.subject.is_some() || is_queued;
        let is_needed =
            if is_there { may_be_unfinished } else { self.allows(reference, state).await? };
        if !is_needed {
            return Ok(());
        }
        // A later change may have removed it.
        let Some(mut root) = self.source.resolve(&digest.into()).await? else { return Ok(()) };
        if let ManifestReference::Tag(tag) = reference {
            if self.is_maintained(reference).await? && fallback_tag::is_list(&root) {
                return Ok(());
            }
            root = root.tagged(tag.clone());
        }
        let write = if is_there { RootWrite::ByCaller } else { RootWrite::BeforeAttachments };
        let options = GraphOptions { follows_attachments, root: write, ..GraphOptions::default() };
        TargetCopy::run(self, &root, options).await
    }

    /// Whether `actions` allow to write a tag or a manifest that has this state at the target.
    async fn allows(
        &self,
        reference: &ManifestReference,
        state: TargetState,
    ) -> Result<bool, PeerError> {
        let peer = &self.target.peer;
        let [creates, updates] = [ReplicationAction::Create, ReplicationAction::Update]
            .map(|action| peer.actions.contains(&action));
        let exists = match (state, reference) {
            (TargetState::Barred | TargetState::Unknown, ManifestReference::Tag(tag))
                if creates != updates =>
            {
                self.target.client.tags(self.there).await?.contains(tag)
            }
            _ => matches!(state, TargetState::Present(_)),
        };
        let is_allowed = if exists { updates } else { creates };
        if !is_allowed {
            metrics::changed(&peer.name, "refused");
        }
        Ok(is_allowed)
    }
}

/// The error for a decision that depends on a state that the target does not reveal.
fn unknown_state(reference: &ManifestReference) -> PeerError {
    PeerError::failed(format!(
        "the target refuses to say whether it has {reference}; check its policies, and the account's permission to pull"
    ))
}

fn is_digest(reference: &ManifestReference) -> bool {
    matches!(reference, ManifestReference::Digest(_))
}
