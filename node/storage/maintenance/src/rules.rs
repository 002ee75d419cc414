//! The rules of retention, and their decisions.

use std::{fmt::Debug, time::Duration};

use zot_oci::{Digest, RepositoryName, Tag};
use zot_storage::{ImageTimes, tables::rows::ImageArrival};

use crate::garbage::UntaggedRules;

/// The rules for what repositories keep: all that the engine knows of `storage.retention`.
///
/// By default they limit no tags, and [`Self::untagged`] decides about everything else.
pub trait RetentionRules: Debug + Send + Sync {
    /// Returns the rules for manifests of a repository that no tag points to and no index lists.
    fn untagged(&self, repository: &RepositoryName) -> UntaggedRules;

    /// Whether decisions are only logged.
    fn is_dry_run(&self) -> bool {
        false
    }

    /// Returns the fingerprint that shows whether the rules are new to a repository. Without it, no
    /// run is held.
    fn in_force(&self, _repository: &RepositoryName) -> Option<RulesInForce> {
        None
    }

    /// Identifies the rules whose faults may cause removals from a repository. A confirmation holds
    /// until it changes.
    fn faults_id(&self, _repository: &RepositoryName) -> u64 {
        0
    }

    /// Whether a fault may be the reason why [`Self::untagged`] removes manifests. Then
    /// [`Self::judge_untagged`] decides about them, and not garbage collection.
    fn doubts_untagged(&self, _repository: &RepositoryName) -> bool {
        false
    }

    /// Whether there are rules for the tags of a repository. If not, all of them stay.
    fn limits_tags(&self, _repository: &RepositoryName) -> bool {
        false
    }

    /// Whether there are rules that keep some untagged manifests. If not, [`Self::untagged`]
    /// decides about them.
    fn limits_untagged(&self, _repository: &RepositoryName) -> bool {
        false
    }

    /// Decides about all tags of a repository, in their order.
    fn judge_tags(
        &self,
        _repository: &RepositoryName,
        tags: &[ImageTimes],
        _known: &KnownTimes,
    ) -> Vec<RetentionDecision> {
        vec![RetentionDecision::kept("no policy limits the tags"); tags.len()]
    }

    /// Decides about all manifests of a repository that no tag points to and no index lists, in
    /// their order.
    fn judge_untagged(
        &self,
        repository: &RepositoryName,
        manifests: &[ImageTimes],
        _known: &KnownTimes,
    ) -> Vec<RetentionDecision> {
        let decision = if self.untagged(repository).are_removed {
            RetentionDecision::removed("deleteUntagged")
        } else {
            RetentionDecision::kept("`deleteUntagged` is off")
        };
        vec![decision; manifests.len()]
    }
}

/// The times that all [`ImageTimes`] are to be compared with, in milliseconds since the Unix epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KnownTimes {
    /// The current time.
    pub now_unix_ms: u64,
    /// The beginning of pull statistics. Earlier pulls are unknown.
    pub pulls_since_unix_ms: u64,
    /// When the metadata was rebuilt. Before that, a tag may have been pushed later than it says.
    pub tags_since_unix_ms: u64,
}

impl KnownTimes {
    /// Returns the times for one image. One that came from another registry knows its push time if
    /// that registry did, and none of the pulls before its arrival.
    pub fn for_image(&self, image: &ImageTimes) -> Self {
        let Some(ImageArrival { unix_ms, is_push_time_exact }) = image.arrival else {
            return *self;
        };
        Self {
            pulls_since_unix_ms: self.pulls_since_unix_ms.max(unix_ms),
            tags_since_unix_ms: if is_push_time_exact { 0 } else { unix_ms.saturating_add(1) },
            ..*self
        }
    }
}

/// A decision, and the rule that made it in zot's words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetentionDecision {
    /// Whether the image stays.
    pub keeps: bool,
    /// The reason.
    pub reason: String,
    /// Whether it may go only through a fault in the rules.
    pub needs_confirmation: bool,
}

impl RetentionDecision {
    /// The image stays.
    pub fn kept(reason: impl Into<String>) -> Self {
        Self { keeps: true, reason: reason.into(), needs_confirmation: false }
    }

    /// The image goes.
    pub fn removed(reason: impl Into<String>) -> Self {
        Self { keeps: false, reason: reason.into(), needs_confirmation: false }
    }
}

/// A decision about a tag, or about a manifest without tags.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TagDecision {
    /// The repository.
    pub repository: RepositoryName,
    /// The tag; nothing for a manifest without tags.
    pub tag: Option<Tag>,
    /// The manifest.
    pub digest: Digest,
    /// Whether it stays.
    pub keeps: bool,
    /// The reason, in zot's words.
    pub reason: String,
    /// When the tag was pushed, or the manifest if it has none, in milliseconds since the Unix
    /// epoch.
    pub pushed_unix_ms: u64,
    /// When it was pulled last; nothing if no pull was counted.
    pub pulled_unix_ms: Option<u64>,
    /// Whether it belongs to another image, as signatures do.
    pub is_attached: bool,
    /// Whether a fault in the rules may cause its removal, and nobody has confirmed that yet.
    pub needs_confirmation: bool,
}

/// The rules for a repository, as far as they show whether they are new to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RulesInForce {
    /// Identifies the rules. Equal rules have the same number in every process.
    pub id: u64,
    /// When this process began to apply them, in milliseconds since the Unix epoch.
    pub since_unix_ms: u64,
    /// How long a run is held.
    pub held_for: Duration,
    /// Their path in the configuration, for people.
    pub config_path: String,
}
