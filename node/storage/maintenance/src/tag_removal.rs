//! Removes tags for retention and cache eviction, unless clients have used them since the decision.

use std::{collections::HashMap, sync::Arc};

use futures::{StreamExt, stream};
use zot_contract::{CallContext, CallSubject};
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};
use zot_ports::{
    Result,
    metadata::{CommitOutcome, Transaction},
};
use zot_runtime::telemetry::AUDITED;
use zot_storage::{
    ContentStore, Engine, ManifestWriter, PullLog, PullStatistics, ReplicationLog, UntaggedCopies,
    changes::{ChangeOrigin, TagError},
    tables::TagTable,
};

use crate::rules::TagDecision;

/// Tags removed before the statistics of this process are saved again, and removed at a time.
const TAGS_IN_A_ROW: usize = 250;
const TAGS_AT_A_TIME: usize = 16;

/// Removes tags as a client does, so that users can restore them.
#[derive(Debug, Clone)]
pub(crate) struct TagRemover {
    content: ContentStore,
    pulls: Arc<PullLog>,
    replication: Arc<ReplicationLog>,
    manifest_writer: ManifestWriter,
    untagged_copies: UntaggedCopies,
}

impl TagRemover {
    /// Works on the store of an engine that has all its options.
    pub(crate) fn new(engine: &Engine) -> Self {
        Self {
            content: engine.content.clone(),
            pulls: engine.pulls.clone(),
            replication: engine.replication.clone(),
            manifest_writer: engine.manifest_writer(),
            untagged_copies: engine.untagged_copies(),
        }
    }

    /// Removes tags. Returns how many. Their history names `removed_by` as the user.
    pub(crate) async fn remove_tags(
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
}

/// Returns when a tag was pulled last. Docker reads a tag with HEAD, and then gets its manifest by
/// digest.
pub(crate) fn tag_pulled_at(
    pulls: &HashMap<ManifestReference, PullStatistics>,
    tag: &Tag,
    digest: Digest,
) -> Option<u64> {
    [pulls.get(&tag.clone().into()), pulls.get(&digest.into())]
        .into_iter()
        .flatten()
        .filter_map(PullStatistics::last_use)
        .max()
}

/// Logs the removal of a tag, or of a manifest in a dry run, with zot's fields.
pub(crate) fn log_removed(decision: &TagDecision, is_dry_run: bool, media_type: Option<&str>) {
    let TagDecision { repository, tag, digest, reason, pushed_unix_ms, pulled_unix_ms, .. } =
        decision;
    let time = |unix_ms: u64| zot_timing::rfc3339_millis(unix_ms).to_string();
    let pushed = time(*pushed_unix_ms);
    let pulled = pulled_unix_ms.map(time);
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
