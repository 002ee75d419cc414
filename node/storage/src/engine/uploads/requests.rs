//! The upload requests of clients.

use zot_contract::{
    CallContext, RegistryError, Result, UploadChunk, UploadId, UploadStatus, Uploads,
};
use zot_macros::boxed;
use zot_oci::{Digest, DigestAlgorithm, RepositoryName};
use zot_ports::metadata::CommitOutcome;

use super::{
    FoundUpload, body::UploadBody, content::UploadContent, detached, doubted,
    handover::UploadState, open::OpenUpload,
};
use crate::engine::Engine;

#[boxed]
impl Uploads for Engine {
    async fn open_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        algorithm: DigestAlgorithm,
    ) -> Result<UploadId> {
        let manager = self.upload_manager();
        let id = UploadId::random();
        let upload = manager
            .add_upload(OpenUpload::new(
                id,
                repository,
                cx.subject.clone(),
                UploadContent::new(algorithm, self.content.blobs.staging()),
                None,
            ))
            .await?;
        if manager.sessions.shared()
            && let Some(content) = upload.content().as_deref().and_then(Option::as_ref)
        {
            manager.save(&upload, content.record(), UploadState::Open).await?;
        }
        Ok(id)
    }

    async fn upload_status(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
    ) -> Result<UploadStatus> {
        let manager = self.upload_manager();
        let found = manager.upload(cx, repository, upload).await;
        // An upload that cannot continue at the moment still has its acknowledged offset.
        if matches!(found, Err(RegistryError::Unavailable { .. }))
            && let Some(offset) = manager.saved_offset(cx, repository, upload).await?
        {
            return Ok(UploadStatus { offset });
        }
        let FoundUpload { upload, doubt } = found?;
        doubt.map_or(Ok(UploadStatus { offset: upload.acknowledged() }), Err)
    }

    async fn append_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
        chunk: UploadChunk,
    ) -> Result<UploadStatus> {
        let manager = self.upload_manager();
        let FoundUpload { upload, doubt } = manager.upload(cx, repository, upload).await?;
        let _running =
            (!cx.is_internal).then(|| self.activity.begin(repository, &self.content.wall));

        let (body, _wanted) = UploadBody::new(cx.operation, chunk);
        detached(async move { doubted(manager.append(&upload, body).await, doubt) }).await
    }

    async fn finish_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
        chunk: UploadChunk,
        digest: &Digest,
    ) -> Result<()> {
        let manager = self.upload_manager();
        let FoundUpload { upload, doubt } = match manager.upload(cx, repository, upload).await {
            Ok(found) => found,
            Err(error) => return manager.operations.refuse(cx, error).await,
        };
        let _running =
            (!cx.is_internal).then(|| self.activity.begin(repository, &self.content.wall));
        let (cx, digest) = (cx.clone(), *digest);
        let (body, _wanted) = UploadBody::new(cx.operation, chunk);
        detached(async move {
            match doubted(manager.finish(&cx, &upload, body, &digest).await, doubt) {
                Ok(()) => Ok(()),
                Err(error) => manager.operations.refuse(&cx, error).await,
            }
        })
        .await
    }

    async fn cancel_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
    ) -> Result<()> {
        let manager = self.upload_manager();
        let FoundUpload { upload, .. } = manager.upload(cx, repository, upload).await?;
        let mut guard = upload.content().ok_or(RegistryError::UploadBusy { upload: upload.id })?;
        let content = guard.take().ok_or(RegistryError::UploadUnknown { upload: upload.id })?;
        match manager.end(&upload, Some(content)).await? {
            CommitOutcome::Committed => Ok(()),
            CommitOutcome::Conflict => Err(manager.lost(upload.id).await),
        }
    }
}
