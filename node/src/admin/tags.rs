//! `zot tags`: tag history and restore.

use serde::{Deserialize, Serialize};
use zot_contract::{CallContext, CallSubject, PastTag, RequestId};
use zot_oci::{Digest, RepositoryName, Tag};
use zot_runtime::telemetry::AUDITED;
use zot_storage::{Engine, RETENTION, RestoredTags};

use super::{
    ControlProgress,
    execute::{BoxError, ControlExecutor},
    response::ControlResponseSender,
};

/// The user who restored a tag, in its history and in logs.
const COMMAND_LINE: &str = "zot tags restore";

/// An earlier value of a tag.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlierTag {
    /// The tag.
    pub tag: String,
    /// The manifest that it pointed to.
    pub digest: String,
    /// When it was pushed, in milliseconds since the Unix epoch.
    pub pushed_unix_ms: u64,
    /// The user who pushed it; empty if unknown.
    pub pushed_by: String,
    /// When it was replaced or deleted.
    pub replaced_unix_ms: u64,
    /// The user who replaced or deleted it; empty if unknown.
    pub replaced_by: String,
    /// Whether the tag was deleted, instead of pointed to another manifest.
    pub was_deleted: bool,
}

/// A tag that points to an earlier manifest again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredTag {
    /// The manifest.
    pub digest: String,
    /// The time until which retention leaves the repository alone, in milliseconds since the Unix
    /// epoch, if it had removed the tag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_until_unix_ms: Option<u64>,
}

/// The tags of a repository that are back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredTagCounts {
    /// The repository.
    pub repository: String,
    /// How many tags are back.
    pub tags: usize,
    /// How many exist again already, and stay as they are.
    pub present: usize,
    /// How many cannot come back, because garbage collection has removed their images.
    pub lost: usize,
    /// How many cannot come back, because a quota or a rule for annotations does not allow it.
    pub refused: usize,
    /// The time until which retention leaves the repository alone, in milliseconds since the Unix
    /// epoch. Absent if it had removed none of these tags.
    pub held_until_unix_ms: Option<u64>,
}

impl ControlExecutor {
    pub(super) async fn list_earlier_tags(
        &self,
        repository: &RepositoryName,
        tag: Option<Tag>,
        responses: &ControlResponseSender,
    ) -> Result<(), BoxError> {
        let engine = &self.node.store_of(repository).engine;
        let mut after = tag.clone().map(|tag| (tag, 0));
        loop {
            let page = engine.tag_history().past_tags(repository, after.take()).await?;
            after = page.last().map(|last| (last.tag.clone(), last.replaced_unix_ms));
            for past in page {
                if tag.as_ref().is_some_and(|tag| past.tag != *tag) {
                    return Ok(());
                }
                responses.item(&EarlierTag::from(past)).await?;
            }
            if after.is_none() {
                return Ok(());
            }
        }
    }

    pub(super) async fn restore_tag(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
        digest: Option<Digest>,
        responses: &ControlResponseSender,
    ) -> Result<(), BoxError> {
        let engine = &self.node.store_of(repository).engine;
        let last = last_value(engine, repository, tag).await?;
        let digest = match (digest, &last) {
            (Some(digest), _) => digest,
            (None, Some(last)) => last.digest,
            (None, None) => {
                return Err(format!(
                    "{repository}:{tag} has no earlier value that could be restored; if garbage collection has removed it, `zot restore` restores it from a backup"
                )
                .into());
            }
        };
        let by_retention =
            last.is_some_and(|last| last.was_deleted && last.replaced_by == RETENTION);
        let held_until_unix_ms = if by_retention {
            Some(engine.tag_history().note_restored(repository).await?)
        } else {
            None
        };
        engine.tag_history().restore_tag(&command_line(), repository, tag, &digest).await?;
        tracing::info!(target: AUDITED, %repository, %tag, %digest, "restored a tag");
        responses.item(&RestoredTag { digest: digest.to_string(), held_until_unix_ms }).await
    }

    /// Restores all deleted tags of a repository, or those that retention has removed since a time,
    /// from one repository or from all.
    pub(super) async fn restore_tags(
        &self,
        only: Option<RepositoryName>,
        removed_since_unix_ms: Option<u64>,
        responses: &ControlResponseSender,
    ) -> Result<(), BoxError> {
        for store in self.node.stores() {
            for name in self.repositories_in(store, only.as_ref()).await? {
                let on_progress = |done: usize, all: usize| {
                    responses.progress(ControlProgress {
                        doing: format!("restoring {name}"),
                        done: done as u64,
                        all: all as u64,
                    });
                };
                let restored = store
                    .engine
                    .tag_history()
                    .restore_tags(&command_line(), &name, removed_since_unix_ms, &on_progress)
                    .await?;
                let RestoredTags { tags, present, lost, refused, held_until_unix_ms } = restored;
                if only.is_none() && restored == RestoredTags::default() {
                    continue;
                }
                tracing::info!(target: AUDITED, repository = %name, tags, "restored tags");
                let repository = name.to_string();
                responses
                    .item(&RestoredTagCounts {
                        repository,
                        tags,
                        present,
                        lost,
                        refused,
                        held_until_unix_ms,
                    })
                    .await?;
            }
        }
        Ok(())
    }
}

/// The context of changes that the command line makes.
fn command_line() -> CallContext {
    CallContext::new(CallSubject::of_name(COMMAND_LINE), RequestId::new(COMMAND_LINE))
}

/// The value that a tag had before its current one, or before it was deleted.
async fn last_value(
    engine: &Engine,
    repository: &RepositoryName,
    tag: &Tag,
) -> zot_storage::Result<Option<PastTag>> {
    let mut after = (tag.clone(), 0);
    let mut last = None;
    loop {
        let page = engine.tag_history().past_tags(repository, Some(after)).await?;
        let Some(past) = page.into_iter().take_while(|past| past.tag == *tag).last() else {
            return Ok(last);
        };
        after = (past.tag.clone(), past.replaced_unix_ms);
        last = Some(past);
    }
}

impl From<PastTag> for EarlierTag {
    fn from(past: PastTag) -> Self {
        let PastTag {
            tag,
            digest,
            pushed_unix_ms,
            pushed_by,
            replaced_unix_ms,
            replaced_by,
            was_deleted,
        } = past;
        Self {
            tag: tag.to_string(),
            digest: digest.to_string(),
            pushed_unix_ms,
            pushed_by,
            replaced_unix_ms,
            replaced_by,
            was_deleted,
        }
    }
}
