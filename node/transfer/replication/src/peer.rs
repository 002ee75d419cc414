//! The part that sites and targets have in common: a name, a selection of images, and a queue.

use std::{collections::BTreeSet, time::Duration};

use regex::RegexSet;
use tokio::sync::Notify;
use zot_config::{RepositoryPatternList, extensions::ReplicationAction};
use zot_contract::BoxError;
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};
use zot_storage::StampedChange;

use super::progress::PeerProgress;

/// Another site, or a target.
#[derive(Debug)]
pub(super) struct ReplicationPeer {
    pub(super) name: String,
    /// `both`, `send`, `receive` or `target`.
    pub(super) direction: &'static str,
    /// The identifier of its queue.
    pub(super) queue: u64,
    pub(super) selection: ImageSelection,
    /// The changes that a site may make here, or that are made at a target.
    pub(super) actions: Vec<ReplicationAction>,
    pub(super) compare_interval: Duration,
    /// Reports that its queue lacks changes.
    pub(super) has_lost_track: Notify,
    pub(super) progress: PeerProgress,
}

/// The repositories and tags that are replicated.
#[derive(Debug)]
pub(super) struct ImageSelection {
    repositories: RepositoryPatternList,
    /// All tags are selected if it is empty.
    tags: RegexSet,
}

impl ReplicationPeer {
    pub(super) fn new(
        name: &str,
        direction: &'static str,
        selection: ImageSelection,
        actions: &[ReplicationAction],
        compare_interval: Duration,
    ) -> Self {
        Self {
            name: name.to_owned(),
            direction,
            queue: queue_of(name),
            selection,
            actions: actions.to_vec(),
            compare_interval,
            has_lost_track: Notify::new(),
            progress: PeerProgress::new(name),
        }
    }

    /// Whether `actions` allow a change of a tag or a manifest that leads to `current` now.
    pub(super) fn allows(&self, change: &StampedChange, current: Option<Digest>) -> bool {
        let action = match (change.digest, current) {
            (None, _) => ReplicationAction::Delete,
            (Some(_), None) => ReplicationAction::Create,
            (Some(new), Some(current)) if new == current => return true,
            (Some(_), Some(_)) => ReplicationAction::Update,
        };
        self.actions.contains(&action)
    }
}

impl ImageSelection {
    pub(super) fn new(repositories: &[String], tags: &[String]) -> Result<Self, BoxError> {
        Ok(Self {
            repositories: RepositoryPatternList::new(repositories)?,
            tags: RegexSet::new(tags)?,
        })
    }

    pub(super) fn has(&self, repository: &RepositoryName) -> bool {
        self.repositories.matches(repository.as_str())
    }

    /// Returns a warning if there are repositories, and none of them is selected.
    pub(super) fn mismatch(&self, all: &BTreeSet<RepositoryName>) -> Option<String> {
        let example = all.first().filter(|_| !all.iter().any(|name| self.has(name)))?;
        Some(format!(
            "`repositories` matches none of {} repositories, such as `{example}`: nothing is replicated; check its patterns",
            all.len()
        ))
    }

    /// Whether some tags are left out. Manifests without a tag then go only with a selected image.
    pub(super) fn is_partial(&self) -> bool {
        !self.tags.is_empty()
    }

    /// Whether a tag is selected, or may belong to a selected image. Every digest may.
    pub(super) fn may_have(&self, reference: &ManifestReference) -> bool {
        let ManifestReference::Tag(tag) = reference else { return true };
        !self.is_partial() || self.tags.is_match(tag.as_str()) || subject_in(tag).is_some()
    }
}

/// The reason for which a push is replicated if only some tags are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SelectionReason {
    /// Its tag is selected.
    Tag,
    /// It is attached to this image, if that is replicated.
    AttachedTo(Digest),
    /// There is none. An index that lists it takes it along.
    None,
}

impl SelectionReason {
    pub(super) fn of(change: &StampedChange) -> Self {
        match &change.reference {
            ManifestReference::Tag(tag) => subject_in(tag).map_or(Self::Tag, Self::AttachedTo),
            ManifestReference::Digest(_) => change.subject.map_or(Self::None, Self::AttachedTo),
        }
    }
}

/// Returns the image that a tag like `sha256-….sig` of cosign belongs to.
fn subject_in(tag: &Tag) -> Option<Digest> {
    let value = tag.as_str().strip_prefix("sha256-")?;
    format!("sha256:{}", value.split('.').next()?).parse().ok()
}

/// Returns the identifier of the queue for a site or a target. It stays when the address changes.
pub(super) fn queue_of(name: &str) -> u64 {
    let digest = Digest::sha256(format!("replication to {name}").as_bytes());
    digest.value().first_chunk().map_or(0, |first| u64::from_be_bytes(*first))
}
