//! Repeats the attempts at a push or a deletion until one succeeds.

use std::sync::Arc;

use bytes::Bytes;
use zot_contract::{
    CallContext, ManifestCollisionPolicy, ManifestOrigin, ManifestPush, PushedManifest,
    RegistryError, Result,
};
use zot_macros::boxed;
use zot_oci::{Digest, Manifest, ManifestReference, RepositoryName};
use zot_ports::{
    BlobKey,
    metadata::{ConflictRetries, INLINE_BYTES_MAX},
};

use crate::{
    changes::{ChangeOrigin, TagPlanner},
    content::{ContentStore, removed_by_cleanup},
    engine::{blob_writer::BlobWriter, change_limit::ChangeLimit, referenced::ReferenceCheck},
    events::EventOutbox,
    image_layouts::ImageLayouts,
    immutable_tags::ImmutableTags,
    operations::OperationRecords,
    quota::{CacheSize, Quotas, RepositoryLimit},
    replication::ReplicationLog,
    tables::rows::{BytesLocation, ImageOrigin, ManifestRow},
};

/// How much longer than others a manifest stays that a client pushed without a tag, in
/// milliseconds: a day, because clients push the images of an index one after the other, and the
/// index last.
const INDEXED_LATER_MS: u64 = 24 * 60 * 60 * 1000;

/// Pushes and deletes the manifests and tags of a store.
#[derive(Debug, Clone)]
pub struct ManifestWriter {
    pub(crate) content: ContentStore,
    pub(crate) layouts: Arc<ImageLayouts>,
    pub(crate) quotas: Arc<Quotas>,
    pub(crate) cache_size: Arc<CacheSize>,
    pub(crate) events: Arc<EventOutbox>,
    pub(crate) replication: Arc<ReplicationLog>,
    pub(crate) immutable_tags: Arc<ImmutableTags>,
    pub(crate) operations: OperationRecords,
    pub(crate) change_limit: ChangeLimit,
    pub(crate) blob_writer: BlobWriter,
    pub(crate) reference_check: ReferenceCheck,
    pub(crate) repository_limit: Option<RepositoryLimit>,
    pub(crate) mandatory_annotations: Arc<[String]>,
}

impl ManifestWriter {
    /// Returns a planner for one attempt at a change of tags.
    pub fn tag_planner<'a>(
        &'a self,
        cx: &'a CallContext,
        repository: &'a RepositoryName,
        origin: ChangeOrigin<'a>,
    ) -> TagPlanner<'a> {
        TagPlanner::new(
            &self.immutable_tags,
            Some((&self.events, &self.replication)),
            cx,
            repository,
            origin,
        )
    }

    /// Signals a committed change to the projector, event delivery and replication.
    pub fn wake(&self) {
        self.layouts.wake();
        self.events.wake();
        self.replication.wake();
    }

    /// Pushes a manifest in the name of the call's subject, even if the client disconnects.
    pub(super) async fn put(
        self,
        cx: &CallContext,
        repository: &RepositoryName,
        push: ManifestPush,
    ) -> Result<PushedManifest> {
        let (cx, repository) = (cx.clone(), repository.clone());
        let limit = self.change_limit.clone();
        limit
            .run(async move {
                self.push_manifest(&cx, &repository, push, cx.subject.name().to_owned()).await
            })
            .await
    }

    /// Repeats a push until it is committed. `row` comes from [`Self::store_manifest`].
    pub(super) async fn commit_push(
        &self,
        planner: TagPlanner<'_>,
        manifest: &Manifest,
        push: &mut ManifestPush,
        row: &ManifestRow,
    ) -> Result<()> {
        let mut attempts = ConflictRetries::default();
        loop {
            let tried = self.try_push(planner.clone(), manifest, push, row).await;
            if self.operations.is_made(planner.cx, tried).await? {
                self.wake();
                return Ok(());
            }
            attempts.again().await?;
            self.expect_uncondemned(planner.repository, &push.digest, row).await?;
        }
    }

    /// Fails if cleanup has condemned the bytes of a manifest, so that no further attempt can succeed.
    pub(super) async fn expect_uncondemned(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        row: &ManifestRow,
    ) -> crate::Result<()> {
        match row.address(repository, digest) {
            Some(at) if self.content.is_condemned(at.as_str()).await? => Err(removed_by_cleanup()),
            _ => Ok(()),
        }
    }

    #[boxed]
    pub(super) async fn push_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        mut push: ManifestPush,
        pushed_by: String,
    ) -> Result<PushedManifest> {
        let manifest = push.parse()?;
        let found = Digest::of(push.digest.algorithm(), &push.bytes);
        if found != push.digest {
            return Err(RegistryError::DigestMismatch { expected: push.digest, found });
        }
        self.layouts.find_layout(repository).await?;
        self.layouts.compare_layout(repository).await;
        self.check_annotations(cx, repository, &manifest, &push).await?;
        // Before its bytes are stored. Copies and restores only count.
        if push.origin == ManifestOrigin::Client && push.original.is_none() && !cx.is_internal {
            self.quotas.admit_manifest(repository, &push.digest, push.bytes.len() as u64).await?;
        }
        let _name = self.content.storing(&push.digest).await;
        let row = self.store_manifest(cx, repository, &manifest, &push).await?;
        let row = ManifestRow { pushed_by, ..row };
        self.commit_push(
            self.tag_planner(cx, repository, ChangeOrigin::of_push(cx)),
            &manifest,
            &mut push,
            &row,
        )
        .await?;
        if cx.is_internal {
            self.cache_size.count_copied_image(&manifest);
        }
        let warning = (push.media_type.as_str() != row.media_type).then(|| {
            let kept = &push.media_type;
            format!("this manifest keeps the media type {kept} of its first push; to change that, delete it by digest and push it again")
        });
        Ok(PushedManifest { subject: manifest.subject.map(|subject| subject.digest), warning })
    }

    pub(super) async fn delete(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
        collisions: ManifestCollisionPolicy,
    ) -> Result<()> {
        let origin = ChangeOrigin::of_deletion(cx);
        let attempt = || async {
            match reference {
                ManifestReference::Tag(tag) => self.try_untag(cx, repository, origin, tag).await,
                ManifestReference::Digest(digest) => {
                    self.try_delete(cx, repository, origin, digest, collisions).await
                }
            }
        };
        self.operations.complete(cx, attempt).await?;
        self.wake();
        Ok(())
    }

    /// Stores the bytes of a manifest, in its row if they are few. Returns the row.
    pub(super) async fn store_manifest(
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
}
