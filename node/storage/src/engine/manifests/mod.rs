//! Manifests: read by digest or tag, and pushed or deleted together with all rows that refer to
//! them.

mod annotations;
mod delete;
mod history;

mod lost_tags;
mod media_type;
mod push;
mod received;

mod restore;

mod undo;
mod writer;

use zot_contract::{
    CallContext, ManifestCollisionPolicy, ManifestInfo, ManifestPush, Manifests, PushedManifest,
    Result, StoredManifest, TagPush,
};
use zot_macros::boxed;
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};
use zot_ports::metadata::ConflictRetries;

use super::Engine;
use crate::tables::{
    TagTable,
    rows::{ManifestRow, TagRow},
};

pub use self::{
    history::{RESTORED_FOR, TagHistory},
    lost_tags::RestoredTags,
    received::{ReceivedChange, ReceivedOutcome, SiteChanges},
    writer::ManifestWriter,
};

#[boxed]
impl Manifests for Engine {
    async fn stat_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<ManifestInfo> {
        if let Some(cached) = self.cached(cx, repository) {
            return cached.stat_manifest(cx, repository, reference).await;
        }
        let (digest, row) = self.find_manifest(repository, reference).await?;
        if row.damaged {
            // So that the client pushes it again.
            return Err(self.content.manifest_unknown(repository, reference).await?);
        }
        if cx.is_use && row.subject.is_none() {
            self.pulls.note_use(repository, &digest);
        }
        self.renew_requested(repository, reference, &row).await?;
        Ok(row.info(digest)?)
    }

    async fn get_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<StoredManifest> {
        if let Some(cached) = self.cached(cx, repository) {
            return cached.get_manifest(cx, repository, reference).await;
        }
        let (digest, row) = self.find_manifest(repository, reference).await?;
        let bytes = self.content.manifest_bytes(repository, &digest, &row).await?;
        let stored = StoredManifest { info: row.info(digest)?, bytes };
        if !cx.is_internal && row.subject.is_none() {
            let pulls = u64::from(cx.shared_with) + 1;
            self.pulls.count_pulls(&cx.subject, repository, reference, &stored, pulls);
        } else if cx.is_use && row.subject.is_none() {
            self.pulls.note_use(repository, &digest);
        }
        self.renew_requested(repository, reference, &row).await?;
        Ok(stored)
    }

    async fn put_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        push: ManifestPush,
    ) -> Result<PushedManifest> {
        self.manifest_writer().put(cx, repository, push).await
    }

    async fn restore_past_tag(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        tag: &TagPush,
        digest: &Digest,
    ) -> Result<()> {
        let history = self.tag_history();
        let (cx, repository) = (cx.clone(), repository.clone());
        let (tag, digest) = (tag.clone(), *digest);
        self.change_limit
            .run(async move { history.restore_from_history(&cx, &repository, tag, &digest).await })
            .await
    }

    async fn delete_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
        collisions: ManifestCollisionPolicy,
    ) -> Result<()> {
        self.layouts.compare_layout(repository).await;
        // If this fails, as on a full disk, a cached image stays until it expires or is evicted.
        self.untagged_copies().release_deleted_copy(repository, reference).await.ok();
        let writer = self.manifest_writer();
        let (cx, repository, reference) = (cx.clone(), repository.clone(), reference.clone());
        self.change_limit
            .run(async move { writer.delete(&cx, &repository, &reference, collisions).await })
            .await
    }
}

impl Engine {
    /// Renews a manifest that a client requests by its digest, if it could be removed soon: it may
    /// have no tag, and the client may rely on it instead of pushing it again.
    async fn renew_requested(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
        row: &ManifestRow,
    ) -> crate::Result<()> {
        if let ManifestReference::Digest(digest) = reference
            && !self.content.is_fresh(row.touched_unix_ms.max(row.pushed_unix_ms))
        {
            self.content.renewed_manifest(repository, digest).await?;
        }
        Ok(())
    }

    async fn find_manifest(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<(Digest, ManifestRow)> {
        self.layouts
            .in_rows_or_layout(repository, || self.look_up_manifest(repository, reference))
            .await
    }

    async fn look_up_manifest(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<(Digest, ManifestRow)> {
        let found = match reference {
            ManifestReference::Digest(digest) => {
                self.content.manifest_row(repository, digest).await?.map(|row| (*digest, row))
            }
            ManifestReference::Tag(tag) => self.tagged(repository, tag).await?,
        };
        match found {
            Some(found) => Ok(found),
            None => Err(self.content.manifest_unknown(repository, reference).await?),
        }
    }

    /// Returns the manifest that a tag points to, with the provenance and push time of the tag.
    async fn tagged(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
    ) -> crate::Result<Option<(Digest, ManifestRow)>> {
        let (mut attempts, mut seen) = (ConflictRetries::default(), None);
        loop {
            let Some(row) = self.content.metadata.read(TagTable::key(repository, tag)).await?
            else {
                return Ok(None);
            };
            let TagRow { provenance, pushed_unix_ms, .. } = row.value;
            let digest = row.target()?;
            if let Some(manifest) = self.content.manifest_row(repository, &digest).await? {
                return Ok(Some((digest, ManifestRow { provenance, pushed_unix_ms, ..manifest })));
            }
            // A client may have moved the tag after it was read, and then deleted this manifest.
            if seen.replace(row.version) == Some(row.version) {
                return Ok(None);
            }
            attempts.again().await?;
        }
    }
}
