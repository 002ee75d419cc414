//! Retention: removes tags, and untagged manifests, that the policy of their repository does not
//! keep (`storage.retention`).
//!
//! A policy decides about all tags of a repository together, from the times at which they were
//! pushed and pulled. A tag is removed like a client removes it, so users can restore it until
//! [garbage collection](super::collect) removes its manifest.
//!
//! Collection also removes untagged manifests, as soon as they are old enough. Only if a policy has
//! rules for them, retention decides.
//!
//! A run that a mistake in the rules may have caused is [held](hold) for a while. A removal that
//! a known fault causes [waits for a confirmation](faulty_rules).
//!
//! # At the same time
//!
//! - *A client pushes the tag*: it is removed in the version that was read, so the removal
//!   conflicts and the tag stays.
//! - *A client pulls the tag*: its statistics are read again right before the removal. Another
//!   member of the cluster writes them within seconds, so a tag can go seconds after a pull. The
//!   client has the manifest by then, and the blobs stay for `gcDelay`.

mod attached;
mod decide;
mod faulty_rules;
pub(super) mod hold;
mod removal_extent;
mod remove;

use std::{collections::HashSet, fmt::Debug};

use futures::{StreamExt, stream};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName, Tag};
use zot_ports::metadata::{RowKey, RowRange};
use zot_runtime::telemetry::chain;
use zot_timing::printable_time;

use super::{
    AUDITED,
    garbage::{GarbageCollectionResult, UntaggedRules},
};
use crate::{
    GarbageCollector, Result,
    client_deletions::RETENTION,
    content::ImageTimes,
    tables::rows::{ImageArrival, RetentionRow},
};
use hold::{decides_untagged, keeps_untagged};
use remove::log_removed;

pub(super) use decide::tag_pulled_at;
pub use hold::rules_id;
pub use removal_extent::{RetentionHold, RulesInForce};

/// Repositories read at a time.
const PAGE: usize = 1000;

/// Repositories decided about at a time. The times of all their tags are in memory, some 200 bytes
/// for each tag.
const REPOSITORIES_AT_A_TIME: usize = 4;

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
    pub fn of(&self, image: &ImageTimes) -> Self {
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

/// The removed content.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct RetentionResult {
    /// Removed tags.
    pub tags: usize,
    /// Repositories whose run is held.
    pub held: usize,
    /// Removed manifests, with what only they needed.
    pub collected: GarbageCollectionResult,
}

/// The part of a repository that is decided about.
#[derive(Debug, Clone, Copy)]
struct RetentionScope {
    tags: bool,
    untagged: bool,
}

impl GarbageCollector {
    /// Decides about all tags of a repository, and its untagged manifests, and changes nothing.
    #[boxed]
    pub async fn plan_retention(
        &self,
        rules: &dyn RetentionRules,
        repository: &RepositoryName,
    ) -> Result<Vec<TagDecision>> {
        self.decide(rules, repository, RetentionScope { tags: true, untagged: true }).await
    }

    /// Removes from the repositories that this process `owns` what their policies do not keep. If a
    /// repository fails, the others are still examined. In a dry run, logs what it would remove.
    ///
    /// It does nothing without [`crate::Engine::with_collection`], and removes nothing until a
    /// [sweep](Self::sweep) has completed a store of an older release.
    #[boxed]
    pub async fn retain(
        &self,
        rules: &dyn RetentionRules,
        owns: &(dyn Fn(&RepositoryName) -> bool + Send + Sync),
    ) -> Result<RetentionResult> {
        let (mut retained, mut failed) = (RetentionResult::default(), None);
        if self.content.kept_for.is_none()
            || !(rules.is_dry_run() || self.layouts.is_indexed().await?)
        {
            return Ok(retained);
        }
        let (begun, has_kept_untagged) =
            (self.content.wall.unix_ms(), self.has_kept_untagged().await?);
        let mut keys = self.content.metadata.all_keys(RowRange::Repositories(None), PAGE);
        while let Some(page) = keys.next_page().await? {
            let names: Vec<RepositoryName> = page
                .into_iter()
                .filter_map(
                    |key| if let RowKey::Repository(name) = key { Some(name) } else { None },
                )
                .collect();
            let retaining = stream::iter(names).map(|name| async move {
                let done = if owns(&name) {
                    self.retain_repository(rules, &name, has_kept_untagged).await
                } else {
                    Ok(RetentionResult::default())
                };
                (name, done)
            });
            let mut retaining = std::pin::pin!(retaining.buffer_unordered(REPOSITORIES_AT_A_TIME));
            while let Some((repository, outcome)) = retaining.next().await {
                match outcome {
                    Ok(some) => {
                        retained.tags += some.tags;
                        retained.held += some.held;
                        retained.collected += some.collected;
                    }
                    Err(error) => {
                        tracing::warn!(%repository, error = %chain(&error), "could not apply the retention policy of a repository; next try with the next run");
                        failed = Some(error);
                    }
                }
            }
        }
        if retained.tags > 0 {
            let run = date(begun);
            tracing::info!(
                target: AUDITED, module = "retention", %run, tags = retained.tags,
                "removed tags: until their images are collected, `zot tags restore FILE --removed-since {run}` restores them"
            );
        }
        failed.map_or(Ok(retained), Err)
    }

    async fn retain_repository(
        &self,
        rules: &dyn RetentionRules,
        name: &RepositoryName,
        has_kept_untagged: bool,
    ) -> Result<RetentionResult> {
        let in_force = rules.in_force(name).filter(|_| !rules.is_dry_run());
        let known = if has_kept_untagged && in_force.is_some() {
            self.content.retention_row(name).await?.0
        } else {
            RetentionRow::default()
        };
        let tags = rules.limits_tags(name) || rules.untagged(name).removes_referrers;
        let reach = RetentionScope { tags, untagged: decides_untagged(rules, name, &known) };
        if in_force.is_some() && keeps_untagged(rules, name) && !known.keeps_untagged {
            self.note_kept_untagged(name).await?;
        }
        if !reach.tags && !reach.untagged {
            return Ok(RetentionResult::default());
        }
        let mut decisions = self.decide(rules, name, reach).await?;
        let has_faults = in_force.is_some() && self.report_faults(rules, name, &decisions).await?;
        if let Some(in_force) = in_force
            && self.hold_back(rules, &in_force, name, &decisions).await?.is_some()
        {
            return Ok(RetentionResult { held: 1, ..RetentionResult::default() });
        }
        decisions.retain(|decision| !has_faults || !decision.needs_confirmation);
        let (kept, removed): (Vec<_>, Vec<_>) =
            decisions.into_iter().partition(|decision| decision.keeps);
        let is_dry_run = rules.is_dry_run();
        for TagDecision { tag, digest, reason, .. } in kept {
            tracing::debug!(module = "retention", repository = %name, tag = tag.as_ref().map(Tag::as_str), %digest, decision = "keep", reason, "applied policy");
        }
        if is_dry_run {
            removed.iter().for_each(|decision| log_removed(decision, true, None));
            return Ok(RetentionResult::default());
        }
        let (tags, mut untagged): (Vec<_>, Vec<_>) =
            removed.into_iter().partition(|decision| decision.tag.is_some());
        let mut retained = RetentionResult {
            tags: self.remove_tags(RETENTION, name, &tags).await?,
            held: usize::from(has_faults),
            ..RetentionResult::default()
        };
        // Clients may still be pulling an image that has just lost its tag, so the next run decides
        // about it.
        let just_untagged: HashSet<Digest> = tags.iter().map(|decision| decision.digest).collect();
        while !untagged.is_empty() {
            let collected = self.remove_untagged(rules.untagged(name), name, untagged).await?;
            retained.collected += collected;
            if collected.manifests == 0 {
                break;
            }
            // The policy decides about the images of removed indexes as about all others.
            untagged =
                self.decide(rules, name, RetentionScope { tags: false, untagged: true }).await?;
            untagged.retain(|it| {
                !it.keeps && !it.needs_confirmation && !just_untagged.contains(&it.digest)
            });
        }
        Ok(retained)
    }
}

/// Writes a time as a date, to the second.
fn date(unix_ms: u64) -> humantime::Rfc3339Timestamp {
    humantime::format_rfc3339_seconds(printable_time(unix_ms))
}
