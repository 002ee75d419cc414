//! Removes tags and manifests that a policy does not keep, unless clients have used them since the
//! decision.

use futures::{StreamExt, stream};
use zot_contract::{CallContext, CallSubject};
use zot_oci::{Digest, RepositoryName, Tag};
use zot_ports::metadata::{CommitOutcome, Transaction};
use zot_timing::printable_time;

use super::TagDecision;
use crate::{
    GarbageCollector, Result,
    changes::{ChangeOrigin, TagError},
    cleanup::{
        AUDITED,
        garbage::{GarbageCandidate, GarbageCollectionResult, UntaggedRules},
    },
    tables::{ManifestTable, TagTable, rows::ManifestRow},
};

/// Tags removed before the statistics of this process are saved again, and removed at a time.
const TAGS_IN_A_ROW: usize = 250;
const TAGS_AT_A_TIME: usize = 16;

impl GarbageCollector {
    /// Removes tags. Returns how many. Their history names `removed_by` as the user.
    pub(in crate::cleanup) async fn remove_tags(
        &self,
        removed_by: &str,
        name: &RepositoryName,
        decisions: &[TagDecision],
    ) -> Result<usize> {
        let cx =
            &CallContext { subject: CallSubject::of_name(removed_by), ..CallContext::internal() };
        let mut removed = 0;
        for some in decisions.chunks(TAGS_IN_A_ROW) {
            self.pulls.save_pulls().await?;
            let removing = stream::iter(some.to_vec())
                .map(|decision| async move { self.remove_tag(cx, name, &decision).await });
            let outcomes: Vec<Result<bool>> =
                removing.buffer_unordered(TAGS_AT_A_TIME).collect().await;
            self.manifest_writer.wake();
            for outcome in outcomes {
                removed += usize::from(outcome?);
            }
        }
        Ok(removed)
    }

    /// Removes a tag, unless a client has pushed or pulled it since the decision, or it has become
    /// immutable.
    async fn remove_tag(
        &self,
        cx: &CallContext,
        name: &RepositoryName,
        decision: &TagDecision,
    ) -> Result<bool> {
        let Some(tag) = &decision.tag else { return Ok(false) };
        let Some(row) = self.content.metadata.read(TagTable::key(name, tag)).await? else {
            return Ok(false);
        };
        let is_pushed =
            row.target()? != decision.digest || row.pushed_unix_ms != decision.pushed_unix_ms;
        if is_pushed
            || self.replication.is_awaited(name, &tag.clone().into()).await?
            || self.pulls.last_pull(name, &[tag.clone().into(), decision.digest.into()]).await?
                != decision.pulled_unix_ms
        {
            return Ok(false);
        }
        let mut planner = self.manifest_writer.tag_planner(cx, name, ChangeOrigin::Cleanup);
        let removal = match planner.untag(tag, row).await {
            Ok(removal) => removal,
            Err(TagError::Immutable { .. }) => return Ok(false),
            Err(TagError::Store(error)) => return Err(error),
        };
        // If this fails, as on a full disk, a cached image stays until it expires or is evicted.
        self.untagged_copies
            .release_copy(name, &decision.digest, self.content.wall.unix_ms())
            .await
            .ok();
        let is_removed =
            planner.commit(Transaction::of(removal)).await? == CommitOutcome::Committed;
        if is_removed {
            let manifest = self.content.manifest_row(name, &decision.digest).await.ok().flatten();
            log_removed(decision, false, manifest.map(|manifest| manifest.media_type).as_deref());
        }
        Ok(is_removed)
    }

    /// Removes untagged manifests, unless a client has pulled or needed them since the decision.
    pub(super) async fn remove_untagged(
        &self,
        rules: UntaggedRules,
        name: &RepositoryName,
        mut decisions: Vec<TagDecision>,
    ) -> Result<GarbageCollectionResult> {
        if decisions.is_empty() {
            return Ok(GarbageCollectionResult::default());
        }
        self.pulls.save_pulls().await?;
        let pulls = self.pulls.pulls(name).await?;
        decisions.retain(|decision| {
            pulls.get(&decision.digest.into()).and_then(|pulls| pulls.last_use())
                == decision.pulled_unix_ms
        });
        for decision in &decisions {
            self.unpin(name, &decision.digest).await?;
            self.untagged_copies
                .release_copy(name, &decision.digest, self.content.wall.unix_ms())
                .await?;
        }
        let candidates = decisions.iter().map(|decision| GarbageCandidate {
            since: decision.pushed_unix_ms,
            digest: decision.digest,
        });
        // The policy has decided about these manifests, but not about those that they list.
        let [decided, referred] =
            [true, false].map(|are_removed| UntaggedRules { are_removed, ..rules });
        self.collect_repository(name, decided, referred, candidates.collect()).await
    }

    /// Lets garbage collection remove a manifest. After a conflict, the next run decides again.
    async fn unpin(&self, name: &RepositoryName, digest: &Digest) -> Result<()> {
        let found = self.content.metadata.read(ManifestTable::key(name, digest)).await?;
        let Some(row) = found.filter(|row| row.is_pinned) else { return Ok(()) };
        self.content
            .metadata
            .apply([row.replace(&ManifestRow { is_pinned: false, ..row.value.clone() })])
            .await
            .map(drop)
    }
}

/// Logs the removal of a tag, or of a manifest in a dry run, with zot's fields.
pub(super) fn log_removed(decision: &TagDecision, is_dry_run: bool, media_type: Option<&str>) {
    let TagDecision { repository, tag, digest, reason, pushed_unix_ms, pulled_unix_ms, .. } =
        decision;
    let time = |unix_ms: u64| humantime::format_rfc3339_millis(printable_time(unix_ms)).to_string();
    let (pushed, pulled) = (time(*pushed_unix_ms), pulled_unix_ms.map(time));
    let message = if tag.is_some() { "applied policy" } else { "applied untagged policy" };
    // The target has to be a constant.
    macro_rules! log {
        ($target:expr) => {
            tracing::info!(
                target: $target,
                module = "retention", "dry-run" = is_dry_run, %repository, mediaType = media_type, tag = tag.as_ref().map(Tag::as_str), %digest,
                lastPullTimestamp = pulled, pushTimestamp = pushed, decision = "delete", reason = reason.as_str(), "{message}"
            )
        };
    }
    if is_dry_run { log!(module_path!()) } else { log!(AUDITED) }
}
