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

mod decide;
mod faulty_rules;
mod hold;
mod removal_extent;
mod remove;

use std::{collections::HashSet, fmt::Debug, sync::Arc};

use futures::{StreamExt, stream};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName, Tag};
use zot_ports::Result;
use zot_runtime::telemetry::{AUDITED, chain};
use zot_storage::{
    ContentStore, Cooldowns, Engine, ImageLayouts, ImmutableTags, PullLog, RETENTION,
    UntaggedCopies,
    tables::{RepositoryTable, rows::RetentionRow},
};

use super::garbage::GarbageCollectionResult;
use crate::{
    GarbageCollector,
    rules::{RetentionRules, TagDecision},
    tag_removal::{TagRemover, log_removed},
    usage::approved_tags,
};
use hold::{decides_untagged, keeps_untagged};

pub use hold::rules_id;
pub use removal_extent::RetentionHold;

/// Repositories read at a time.
const PAGE: usize = 1000;

/// Repositories decided about at a time. The times of all their tags are in memory, some 200 bytes
/// for each tag.
const REPOSITORIES_AT_A_TIME: usize = 4;

/// The removed content.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct RetentionResult {
    /// Removed tags.
    pub tags: usize,
    /// Repositories whose run is held.
    pub held: usize,
    /// Repositories that the caller has left out, because another process has other rules for them.
    pub disputed: usize,
    /// Removals that wait for reports of images in use. The caller has it from [`Retention::end_run`].
    pub waiting: usize,
    /// Removed manifests, with what only they needed.
    pub collected: GarbageCollectionResult,
}

/// The part of a repository that is decided about.
#[derive(Debug, Clone, Copy)]
struct RetentionScope {
    tags: bool,
    untagged: bool,
}

/// Applies retention policies.
#[derive(Debug, Clone)]
pub struct Retention {
    /// Removes the manifests that a policy does not keep.
    pub collector: GarbageCollector,
    content: ContentStore,
    pulls: Arc<PullLog>,
    layouts: Arc<ImageLayouts>,
    immutable_tags: Arc<ImmutableTags>,
    cooldowns: Cooldowns,
    untagged_copies: UntaggedCopies,
    tags: TagRemover,
}

impl Retention {
    /// Works on the store of an engine that has all its options.
    pub fn new(engine: &Engine) -> Self {
        Self {
            collector: GarbageCollector::new(engine),
            content: engine.content.clone(),
            pulls: engine.pulls.clone(),
            layouts: engine.layouts.clone(),
            immutable_tags: engine.immutable_tags.clone(),
            cooldowns: engine.cooldowns(),
            untagged_copies: engine.untagged_copies(),
            tags: TagRemover::new(engine),
        }
    }

    /// Returns the handle for one run of [`Self::retain`] and of its collector.
    pub async fn begin_run(&self) -> Result<Self> {
        let mut run = self.clone();
        if let Some(usage) = &mut run.collector.usage {
            *usage = usage.begin_run().await?;
        }
        Ok(run)
    }

    /// Ends a run that did not fail. Returns how many removals wait for reports of images in use.
    pub async fn end_run(
        &self,
        owns: &(dyn Fn(&RepositoryName) -> bool + Send + Sync),
    ) -> Result<usize> {
        let Some(usage) = &self.collector.usage else { return Ok(0) };
        usage.end_run(owns).await
    }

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
    /// It does nothing without [`zot_storage::Engine::with_collection`], and removes nothing until a
    /// [sweep](crate::Sweeper::sweep) has completed a store of an older release.
    #[boxed]
    pub async fn retain(
        &self,
        rules: &dyn RetentionRules,
        owns: &(dyn Fn(&RepositoryName) -> bool + Send + Sync),
    ) -> Result<RetentionResult> {
        let mut retained = RetentionResult::default();
        let mut failed = None;
        if self.content.kept_for.is_none()
            || !(rules.is_dry_run() || self.layouts.is_indexed().await?)
        {
            return Ok(retained);
        }
        let begun = self.content.wall.unix_ms();
        let has_kept_untagged = self.collector.has_kept_untagged().await?;
        let mut pages = self.content.metadata.ids(RepositoryTable::after(None), PAGE);
        while let names = pages.page().await?
            && !names.is_empty()
        {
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
            let run = zot_timing::rfc3339(begun);
            tracing::info!(
                target: AUDITED, module = "retention", %run, tags = retained.tags,
                "removed tags: until their images are collected, `zot tags restore CONFIG --removed-since {run}` restores them"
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
            self.retention_row(name).await?.0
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
        let tags = approved_tags(self.collector.usage.as_deref(), name, tags).await?;
        let mut retained = RetentionResult {
            tags: self.tags.remove_tags(RETENTION, name, &tags).await?,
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
