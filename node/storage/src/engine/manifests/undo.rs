//! Restores a tag from its history for a client. It is a push, so everything that holds against a
//! push holds against it: permissions, quotas and immutable tags.

use zot_contract::{CallContext, OriginalPush, Result, TagPush, TagRule};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName, Tag};
use zot_ports::metadata::TableRow;

use super::history::{TagHistory, TagRestore, was_removed_by_retention};
use crate::tables::{
    SchemaTable, TagHistoryTable,
    rows::{ImageOrigin, TagRow, is_push_time_exact},
};

/// The last entry in the history of a tag that has a manifest.
struct HistoryEntry {
    row: TableRow<TagHistoryTable>,
    /// Whether the history has no later entry.
    is_last: bool,
}

impl TagHistory {
    #[boxed]
    pub(super) async fn restore_from_history(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        mut tag: TagPush,
        digest: &Digest,
    ) -> Result<()> {
        let Some(past) = self.find_in_history(repository, &tag.tag, digest).await? else {
            // Another member may have made the change, and removed the entry.
            if self.manifest_writer.operations.was_made(cx).await? {
                return Ok(());
            }
            return Err(self.content.manifest_unknown(repository, &(*digest).into()).await?);
        };
        let is_undo = past.is_last
            && past.row.was_deleted
            && tag.rule != TagRule::Existing
            && self.content.tagged_digest(repository, &tag.tag).await?.is_none();
        if !is_undo {
            return self
                .restore(cx, repository, TagRestore::new(cx, *digest, vec![tag]))
                .await
                .map(drop);
        }
        tag.rule = TagRule::New;
        let mut undo = TagRestore::new(cx, *digest, vec![tag]);
        undo.pushed_by.clone_from(&past.row.tag.pushed_by);
        undo.original = Some(self.original_push(&past.row.tag).await?);
        undo.holds_retention = was_removed_by_retention(&past.row);
        // A copy from an upstream stays one, so that later copies may move it.
        let is_internal = past.row.tag.provenance() == ImageOrigin::Copied;
        self.restore(&CallContext { is_internal, ..cx.clone() }, repository, undo).await?;
        // The tag is back, whatever happens to this entry.
        if let Err(error) = self.content.metadata.apply([past.row.key.delete()]).await {
            tracing::warn!(%repository, %error, "an undone deletion stays in the tag history");
        }
        Ok(())
    }

    async fn find_in_history(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
        digest: &Digest,
    ) -> crate::Result<Option<HistoryEntry>> {
        let mut history = self.content.tag_history(repository, tag).await?;
        let position = history.iter().rposition(|past| past.tag.digest == digest.into());
        Ok(position.map(|position| HistoryEntry {
            is_last: position + 1 == history.len(),
            row: history.swap_remove(position),
        }))
    }

    async fn original_push(&self, tag: &TagRow) -> crate::Result<OriginalPush> {
        let since = self
            .content
            .metadata
            .value(SchemaTable::key())
            .await?
            .unwrap_or_default()
            .tags_since_unix_ms;
        Ok(OriginalPush {
            unix_ms: tag.pushed_unix_ms,
            is_exact: is_push_time_exact(tag.pushed_unix_ms, tag.arrival, since),
            is_pinned: false,
        })
    }
}
