//! Manifests: read by digest or tag, and pushed or deleted together with all rows that refer to
//! them.

mod annotations;
mod delete;
mod history;
mod immutable;
mod lost_tags;
mod media_type;
mod push;
mod received;
mod referrer;
mod restore;
mod rows;
mod undo;

use bytes::Bytes;
use zot_contract::{
    CallContext, ManifestCollisionPolicy, ManifestInfo, ManifestPush, Manifests, PushedManifest,
    RegistryError, Result, StoredManifest, TagPush,
};
use zot_macros::boxed;
use zot_oci::{Digest, Manifest, ManifestReference, RepositoryName, Tag};

use super::{Engine, uploads::detached};
use crate::{
    BlobKey,
    attempts::ConflictRetries,
    content::too_late,
    metadata::{
        INLINE_BYTES_MAX, RowKey,
        rows::{BytesLocation, ImageOrigin, ManifestRow, TagRow},
    },
};
pub(super) use immutable::undeletable;
pub use lost_tags::RestoredTags;
pub use received::{ReceivedChange, ReceivedOutcome};
pub(crate) use rows::PushRows;

/// How much longer than others a manifest stays that a client pushed without a tag, in
/// milliseconds: a day, because clients push the images of an index one after the other, and the
/// index last.
const INDEXED_LATER_MS: u64 = 24 * 60 * 60 * 1000;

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
            return Err(self.manifest_unknown(repository, reference).await?);
        }
        if cx.is_use && row.subject.is_none() {
            self.note_use(repository, &digest);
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
            self.count_pulls(&cx.subject, repository, reference, &stored, pulls);
        } else if cx.is_use && row.subject.is_none() {
            self.note_use(repository, &digest);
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
        let (engine, cx, repository) = (self.clone(), cx.clone(), repository.clone());
        let pusher = cx.subject.name().to_owned();
        detached(async move { engine.push_manifest(&cx, &repository, push, pusher).await }).await
    }

    async fn restore_past_tag(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        tag: &TagPush,
        digest: &Digest,
    ) -> Result<()> {
        let (engine, cx, repository) = (self.clone(), cx.clone(), repository.clone());
        let (tag, digest) = (tag.clone(), *digest);
        detached(async move { engine.restore_from_history(&cx, &repository, tag, &digest).await })
            .await
    }

    async fn delete_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
        collisions: ManifestCollisionPolicy,
    ) -> Result<()> {
        let (engine, cx, repository, reference) =
            (self.clone(), cx.clone(), repository.clone(), reference.clone());
        detached(async move { engine.delete_by(&cx, &repository, &reference, collisions).await })
            .await
    }
}

impl Engine {
    #[boxed]
    async fn push_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        push: ManifestPush,
        pushed_by: String,
    ) -> Result<PushedManifest> {
        let manifest = push.parse()?;
        let found = Digest::of(push.digest.algorithm(), &push.bytes);
        if found != push.digest {
            return Err(RegistryError::DigestMismatch { expected: push.digest, found });
        }
        self.check_annotations(cx, repository, &manifest, &push).await?;
        self.content.find_layout(repository).await?;
        self.content.compare_layout(repository).await;
        let _name = self.content.storing(&push.digest).await;
        let row = self.place_manifest(cx, repository, &manifest, &push).await?;
        let row = ManifestRow { pushed_by, ..row };
        let (mut attempts, mut push) = (ConflictRetries::default(), push);
        loop {
            let tried = self.try_push(cx, repository, &manifest, &mut push, &row).await;
            if self.is_made(cx, &mut attempts, tried).await? {
                break;
            }
            if let Some(at) = row.address(repository, &push.digest)
                && self.content.is_condemned(at.as_str()).await?
            {
                return Err(too_late().into());
            }
        }
        if cx.is_internal {
            self.content.count_copied_image(&manifest);
        }
        self.content.wake();
        let warning = (push.media_type.as_str() != row.media_type).then(|| {
            let kept = &push.media_type;
            format!("this manifest keeps the media type {kept} of its first push; to change that, delete it by digest and push it again")
        });
        Ok(PushedManifest { subject: manifest.subject.map(|subject| subject.digest), warning })
    }

    async fn delete_by(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
        collisions: ManifestCollisionPolicy,
    ) -> Result<()> {
        self.content.compare_layout(repository).await;
        // If this fails, as on a full disk, a cached image stays until it expires or is evicted.
        self.content.release_deleted_copy(repository, reference).await.ok();
        let mut attempts = ConflictRetries::default();
        loop {
            let tried = match reference {
                ManifestReference::Tag(tag) => self.try_untag(cx, repository, tag).await,
                ManifestReference::Digest(digest) => {
                    self.try_delete(cx, repository, digest, collisions).await
                }
            };
            if self.is_made(cx, &mut attempts, tried).await? {
                break;
            }
        }
        self.content.wake();
        Ok(())
    }

    /// Stores the bytes of a manifest, in its row if they are few. Returns the row.
    async fn place_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        manifest: &Manifest,
        push: &ManifestPush,
    ) -> crate::Result<ManifestRow> {
        let (location, inline, place) = if push.bytes.len() <= INLINE_BYTES_MAX {
            (BytesLocation::Inline, push.bytes.clone(), String::new())
        } else {
            let place = self
                .content
                .store_own(&BlobKey::own(repository, &push.digest), push.bytes.clone())
                .await?;
            (BytesLocation::Own, Bytes::new(), place)
        };
        let now = self.content.wall.unix_ms();
        // Copies of upstream images come all at once.
        let waits_for_index = push.tags.is_empty() && manifest.subject.is_none() && !cx.is_internal;
        let row = ManifestRow {
            media_type: push.media_type.to_string(),
            size: push.bytes.len() as u64,
            pushed_unix_ms: now,
            pushed_by: cx.subject.name().to_owned(),
            subject: manifest.subject.as_ref().map(|subject| (&subject.digest).into()),
            location: location.into(),
            inline,
            place,
            touched_unix_ms: if waits_for_index { now + INDEXED_LATER_MS } else { 0 },
            damaged: false,
            provenance: if cx.is_internal { ImageOrigin::Copied } else { ImageOrigin::Pushed }
                .into(),
            arrival: None,
            is_pinned: false,
        };
        Ok(match push.original {
            Some(original) => row.backdated(original),
            None => row,
        })
    }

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
            self.renewed_manifest(repository, digest).await?;
        }
        Ok(())
    }

    async fn find_manifest(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<(Digest, ManifestRow)> {
        self.content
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
                self.content.manifest_row(repository, digest).await?.map(|(row, _)| (*digest, row))
            }
            ManifestReference::Tag(tag) => self.tagged(repository, tag).await?,
        };
        match found {
            Some(found) => Ok(found),
            None => Err(self.manifest_unknown(repository, reference).await?),
        }
    }

    /// Returns the manifest that a tag points to, with the provenance and push time of the tag.
    async fn tagged(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
    ) -> crate::Result<Option<(Digest, ManifestRow)>> {
        let key = RowKey::Tag(repository.clone(), tag.clone());
        let (mut attempts, mut seen) = (ConflictRetries::default(), None);
        loop {
            let Some(row) = self.content.metadata.get(&key).await? else {
                return Ok(None);
            };
            let TagRow { digest, provenance, pushed_unix_ms, .. } = row.read(&key)?;
            let digest = Digest::try_from(&digest)?;
            if let Some((manifest, _)) = self.content.manifest_row(repository, &digest).await? {
                return Ok(Some((digest, ManifestRow { provenance, pushed_unix_ms, ..manifest })));
            }
            // A client may have moved the tag after it was read, and then deleted this manifest.
            if seen.replace(row.version) == Some(row.version) {
                return Ok(None);
            }
            attempts.again().await?;
        }
    }

    /// The error for a missing manifest: the repository may be missing too.
    pub(super) async fn manifest_unknown(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> crate::Result<RegistryError> {
        let repository = repository.clone();
        Ok(if self.repository_exists(&repository).await? {
            RegistryError::ManifestUnknown { repository, reference: reference.clone() }
        } else {
            RegistryError::NameUnknown { repository }
        })
    }
}
