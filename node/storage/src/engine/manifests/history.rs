//! Tag history and deleted manifests: what users can restore until garbage collection removes the
//! content.

use std::collections::HashSet;

use zot_contract::{
    CallContext, ManifestOrigin, ManifestPush, Manifests, PAST_TAGS_MAX, PastTag, RegistryError,
    Result, TagPush,
};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName, Tag};

use super::{PushRows, rows::FoundRows};
use crate::{
    engine::Engine,
    metadata::{
        RowKey, RowRange,
        rows::{ManifestRow, PastTagRow, TagRow},
    },
};

impl Engine {
    /// Returns the earlier values of all tags of a repository, or of those after `after`: the
    /// oldest of each tag first, at most 1000.
    #[boxed]
    pub async fn past_tags(
        &self,
        repository: &RepositoryName,
        after: Option<(Tag, u64)>,
    ) -> crate::Result<Vec<PastTag>> {
        let rows = self
            .content
            .metadata
            .scan(&RowRange::PastTags(repository.clone(), after), PAST_TAGS_MAX)
            .await?;
        let mut found = Vec::with_capacity(rows.len());
        for (key, row) in rows {
            let PastTagRow {
                tag: TagRow { digest, pushed_unix_ms, pushed_by, .. },
                replaced_by,
                was_deleted,
            } = row.read(&key)?;
            let RowKey::PastTag(_, tag, replaced_unix_ms) = key else { continue };
            let digest = Digest::try_from(&digest)?;
            found.push(PastTag {
                tag,
                digest,
                pushed_unix_ms,
                pushed_by,
                replaced_unix_ms,
                replaced_by,
                was_deleted,
            });
        }
        Ok(found)
    }

    /// Points a tag to a manifest that the repository has, or had until a client deleted it. The
    /// deleted images of an index come back with it.
    ///
    /// # Errors
    /// Fails if garbage collection has removed the manifest or one of its blobs.
    #[boxed]
    pub async fn restore_tag(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        tag: &Tag,
        digest: &Digest,
    ) -> Result<()> {
        self.restore_manifest(cx, repository, digest, vec![tag.clone().into()]).await
    }

    /// Does the same with several tags at once.
    pub(crate) async fn restore_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        tags: Vec<TagPush>,
    ) -> Result<()> {
        for push in self.restoring_pushes(repository, digest, tags).await? {
            self.put_manifest(cx, repository, push).await?;
        }
        Ok(())
    }

    /// Returns the pushes that restore a manifest with its deleted images. Its own is the last.
    #[boxed]
    pub(super) async fn restoring_pushes(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        tags: Vec<TagPush>,
    ) -> Result<Vec<ManifestPush>> {
        let row = match self.content.manifest_row(repository, digest).await? {
            Some((row, _)) => row,
            None => self.content.deleted_manifest(repository, digest).await?.ok_or_else(|| {
                RegistryError::ManifestUnknown {
                    repository: repository.clone(),
                    reference: (*digest).into(),
                }
            })?,
        };
        let mut pushes = vec![self.push_again(repository, digest, &row, tags).await?];
        let (mut looked_at, mut seen) = (0, HashSet::new());
        while let Some(push) = pushes.get(looked_at) {
            let children = push.parse()?.children;
            looked_at += 1;
            for child in children {
                // Nested indexes may list a manifest many times.
                if seen.insert(child.digest)
                    && self.content.manifest_row(repository, &child.digest).await?.is_none()
                    && let Some(row) =
                        self.content.deleted_manifest(repository, &child.digest).await?
                {
                    pushes
                        .push(self.push_again(repository, &child.digest, &row, Vec::new()).await?);
                }
            }
        }
        // An index comes after its images, so that its tag never leads to one that is missing.
        pushes.reverse();
        Ok(pushes)
    }

    /// Returns the push that stores a manifest of the repository again.
    async fn push_again(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        row: &ManifestRow,
        tags: Vec<TagPush>,
    ) -> crate::Result<ManifestPush> {
        let bytes = self.content.manifest_bytes(repository, digest, row).await?;
        Ok(ManifestPush {
            digest: *digest,
            tags,
            media_type: row.info(*digest)?.media_type,
            bytes,
            origin: ManifestOrigin::Registry,
            original: None,
        })
    }

    /// Adds rows that remember the values that the push replaces.
    pub(super) fn remember_tags(
        &self,
        cx: &CallContext,
        rows: &mut PushRows,
        repository: &RepositoryName,
        push: &ManifestPush,
        found: &FoundRows,
    ) -> crate::Result<()> {
        let mut replaced = HashSet::from([push.digest]);
        for tag in push.tags.iter().map(|pushed| &pushed.tag) {
            let key = RowKey::Tag(repository.clone(), tag.clone());
            let Some(row) = found.get(&key) else { continue };
            let row: TagRow = row.read(&key)?;
            let digest = Digest::try_from(&row.digest)?;
            if digest != push.digest {
                rows.remember(tag, [self.content.past_tag(cx, repository, tag, row, false)]);
                rows.remember(
                    tag,
                    self.content.candidate(repository, &digest).filter(|_| replaced.insert(digest)),
                );
            }
        }
        if push.tags.is_empty() {
            rows.own.extend(self.content.candidate(repository, &push.digest));
        }
        Ok(())
    }
}
