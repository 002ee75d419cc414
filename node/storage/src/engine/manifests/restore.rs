//! Pushes manifests of a backup again, with the times and users of their first push.

use zot_contract::{CallContext, ManifestPush, OriginalPush, RegistryError, Result, TagRule};
use zot_oci::{Digest, RepositoryName, Tag};

use crate::{
    attempts::ConflictRetries,
    backup::PushOrigin,
    content::too_late,
    engine::Engine,
    metadata::rows::{ImageOrigin, ManifestRow},
    replication::ChangeSource,
};

impl Engine {
    /// Stores a manifest, with a tag if there is one. Everything that it needs has to be in the
    /// repository. Returns whether it could: a tag that exists stays as it is, unless the tag
    /// `may_move` and is not immutable.
    pub(crate) async fn push_restored(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        restored: ManifestPush,
        origin: &PushOrigin,
        tag: Option<(&Tag, bool)>,
    ) -> Result<bool> {
        let digest = restored.digest;
        let rule = |may_move| if may_move { TagRule::Any } else { TagRule::New };
        let tags = tag.map(|(tag, may_move)| zot_contract::TagPush {
            tag: tag.clone(),
            rule: rule(may_move),
        });
        let PushOrigin { unix_ms, is_exact, is_pinned, .. } = *origin;
        let original = Some(OriginalPush { unix_ms, is_exact, is_pinned });
        let mut push = ManifestPush { tags: tags.into_iter().collect(), original, ..restored };
        let manifest = push.parse()?;
        self.content.compare_layout(repository).await;
        let _name = self.content.storing(&digest).await;
        let row = self.place_manifest(cx, repository, &manifest, &push).await?;
        let row = ManifestRow {
            pushed_by: origin.user.clone(),
            provenance: if origin.is_copied { ImageOrigin::Copied } else { ImageOrigin::Pushed }
                .into(),
            ..row
        };
        let (mut attempts, mut restoring) = (ConflictRetries::default(), self.clone());
        restoring.content.source = ChangeSource::Backup;
        loop {
            let tried = restoring.try_push(cx, repository, &manifest, &mut push, &row).await;
            if matches!(
                tried,
                Err(RegistryError::TagExists { .. } | RegistryError::TagImmutable { .. })
            ) {
                return Ok(false);
            }
            if self.is_made(cx, &mut attempts, tried).await? {
                break;
            }
            if let Some(at) = row.address(repository, &digest)
                && self.content.is_condemned(at.as_str()).await?
            {
                return Err(too_late().into());
            }
        }
        self.content.wake();
        Ok(true)
    }

    /// Whether a repository has a blob on which a manifest can rely.
    pub(crate) async fn has_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> crate::Result<bool> {
        Ok(self.renewed_link(repository, digest).await?.is_some())
    }
}
