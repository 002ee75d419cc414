//! `zot tags`: tag history and restore.

use futures::TryStreamExt as _;
use zot_admin::{AdminProgress, AdminResponses, RestoredTag, RestoredTagCounts};
use zot_contract::{BoxError, CallContext, CallSubject, RequestId};
use zot_oci::{Digest, RepositoryName, Tag};
use zot_runtime::telemetry::AUDITED;
use zot_storage::RestoredTags;

use super::execute::NodeAdministration;

/// The user who restored a tag without a login, in its history and in logs.
const COMMAND_LINE: &str = "zot tags restore";

impl NodeAdministration {
    pub(super) async fn list_earlier_tags(
        &self,
        repository: &RepositoryName,
        tag: Option<Tag>,
        responses: &AdminResponses,
    ) -> Result<(), BoxError> {
        let history = self.node.store_of(repository).engine.tag_history();
        let mut pages = history.pages(repository, tag.as_ref());
        while let Some(page) = pages.try_next().await? {
            for past in page {
                responses.item(&past).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn restore_tag(
        &self,
        user: Option<&str>,
        repository: &RepositoryName,
        tag: &Tag,
        digest: Option<Digest>,
        responses: &AdminResponses,
    ) -> Result<(), BoxError> {
        let history = self.node.store_of(repository).engine.tag_history();
        let restored = history.restore_earlier(&context(user), repository, tag, digest).await?;
        let (digest, held_until_unix_ms) = restored.ok_or_else(|| {
            format!(
                "{repository}:{tag} has no earlier value that could be restored; if garbage collection has removed it, `zot restore` restores it from a backup"
            )
        })?;
        tracing::info!(target: AUDITED, %repository, %tag, %digest, user, "restored a tag");
        responses.item(&RestoredTag { digest: digest.to_string(), held_until_unix_ms }).await
    }

    /// Restores all deleted tags of a repository, or those that retention has removed since a time,
    /// from one repository or from all.
    pub(super) async fn restore_tags(
        &self,
        user: Option<&str>,
        only: Option<RepositoryName>,
        removed_since_unix_ms: Option<u64>,
        responses: &AdminResponses,
    ) -> Result<(), BoxError> {
        if only.is_none() && removed_since_unix_ms.is_none() {
            return Err(
                "name the tags to restore: with `repository`, `removed_since_unix_ms` or both"
                    .into(),
            );
        }
        for store in self.node.stores() {
            for name in self.repositories_in(store, only.as_ref()).await? {
                let on_progress = |done: usize, all: usize| {
                    responses.progress(AdminProgress {
                        doing: format!("restoring {name}"),
                        done: done as u64,
                        all: all as u64,
                    });
                };
                let restored = store
                    .engine
                    .tag_history()
                    .restore_tags(&context(user), &name, removed_since_unix_ms, &on_progress)
                    .await?;
                let RestoredTags { tags, present, lost, refused, held_until_unix_ms } = restored;
                if only.is_none() && restored == RestoredTags::default() {
                    continue;
                }
                tracing::info!(target: AUDITED, repository = %name, tags, user, "restored tags");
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

/// The context of the changes of a user, or of a command without a login.
fn context(user: Option<&str>) -> CallContext {
    let subject = CallSubject::of_name(user.unwrap_or(COMMAND_LINE));
    CallContext::new(subject, RequestId::new(COMMAND_LINE))
}
