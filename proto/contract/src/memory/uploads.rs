//! Uploads in memory. The lock is released while a body arrives; a flag in the upload keeps a
//! second writer out.

use bytes::{Buf as _, Bytes, BytesMut};
use futures::StreamExt as _;
use zot_macros::boxed;
use zot_oci::{Digest, DigestAlgorithm, RepositoryName};

use super::{MemoryRegistry, RegistryState};
use crate::{
    CallContext, CallSubject, LastUploadWrite, RegistryError, Result, UploadChunk, UploadId,
    UploadStatus, Uploads,
};

/// An unfinished upload.
pub(super) struct MemoryUpload {
    repository: RepositoryName,
    subject: CallSubject,
    bytes: BytesMut,
    /// Whether a request is writing to the upload.
    busy: bool,
    written: Option<LastUploadWrite>,
}

#[boxed]
impl Uploads for MemoryRegistry {
    /// Ignores the algorithm: all bytes are in memory at the end and are hashed then.
    async fn open_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        _: DigestAlgorithm,
    ) -> Result<UploadId> {
        let id = UploadId::random();
        let upload = MemoryUpload {
            repository: repository.clone(),
            subject: cx.subject.clone(),
            bytes: BytesMut::new(),
            busy: false,
            written: None,
        };
        self.state.lock().uploads.insert(id, upload);
        Ok(id)
    }

    async fn upload_status(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
    ) -> Result<UploadStatus> {
        let mut state = self.state.lock();
        Ok(state.upload(upload, cx, repository)?.status())
    }

    async fn append_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
        chunk: UploadChunk,
    ) -> Result<UploadStatus> {
        self.write(cx, repository, upload, chunk).await?;
        self.upload_status(cx, repository, upload).await
    }

    async fn finish_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
        chunk: UploadChunk,
        digest: &Digest,
    ) -> Result<()> {
        let bytes = self.write(cx, repository, upload, chunk).await?.take()?;
        let found = Digest::of(digest.algorithm(), &bytes);
        if found != *digest {
            return Err(RegistryError::DigestMismatch { expected: *digest, found });
        }
        let mut state = self.state.lock();
        state.repositories.entry(repository.clone()).or_default().blobs.insert(*digest, bytes);
        Ok(())
    }

    async fn cancel_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
    ) -> Result<()> {
        let mut state = self.state.lock();
        state.upload(upload, cx, repository)?;
        state.uploads.remove(&upload);
        Ok(())
    }
}

impl MemoryRegistry {
    /// Appends a chunk to the upload and returns its writer.
    async fn write(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
        mut chunk: UploadChunk,
    ) -> Result<MemoryUploadGuard<'_>> {
        let (writer, mut written) = self.writer(cx, repository, upload, chunk.at)?;
        while let Some(piece) = chunk.stream.next().await {
            let mut piece = piece.map_err(RegistryError::BodyBroken)?;
            let there = written.min(piece.len());
            written -= there;
            piece.advance(there);
            writer.push(&piece)?;
        }
        Ok(writer)
    }

    /// Returns the right to write, and how many bytes of the chunk are already there from an
    /// earlier attempt.
    fn writer(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        id: UploadId,
        at: Option<u64>,
    ) -> Result<(MemoryUploadGuard<'_>, usize)> {
        let mut state = self.state.lock();
        let upload = state.upload(id, cx, repository)?;
        if upload.busy {
            return Err(RegistryError::UploadBusy { upload: id });
        }
        let expected = upload.status().offset;
        let from = LastUploadWrite::from(upload.written, cx.operation, expected);
        if let Some(found) = at.filter(|at| *at != from) {
            return Err(RegistryError::UploadOffset { upload: id, expected, found });
        }
        upload.busy = true;
        upload.written =
            cx.operation.map(|operation| LastUploadWrite { operation: operation.id, from });
        Ok((MemoryUploadGuard { registry: self, id }, (expected - from) as usize))
    }
}

impl RegistryState {
    /// Returns the upload if it belongs to this repository and subject.
    fn upload(
        &mut self,
        id: UploadId,
        cx: &CallContext,
        repository: &RepositoryName,
    ) -> Result<&mut MemoryUpload> {
        let found = self.uploads.get_mut(&id);
        let own =
            found.filter(|upload| upload.repository == *repository && upload.subject == cx.subject);
        own.ok_or(RegistryError::UploadUnknown { upload: id })
    }
}

impl MemoryUpload {
    fn status(&self) -> UploadStatus {
        UploadStatus { offset: self.bytes.len() as u64 }
    }
}

/// The right of one request to write to an upload. Dropping it lets the next request in, also if
/// the request is cancelled.
struct MemoryUploadGuard<'a> {
    registry: &'a MemoryRegistry,
    id: UploadId,
}

impl MemoryUploadGuard<'_> {
    fn push(&self, bytes: &[u8]) -> Result<()> {
        let mut state = self.registry.state.lock();
        // The upload may have been cancelled meanwhile.
        let upload = state
            .uploads
            .get_mut(&self.id)
            .ok_or(RegistryError::UploadUnknown { upload: self.id })?;
        upload.bytes.extend_from_slice(bytes);
        Ok(())
    }

    /// Ends the upload and returns its bytes.
    fn take(self) -> Result<Bytes> {
        let ended = self.registry.state.lock().uploads.remove(&self.id);
        let upload = ended.ok_or(RegistryError::UploadUnknown { upload: self.id })?;
        Ok(upload.bytes.freeze())
    }
}

impl Drop for MemoryUploadGuard<'_> {
    fn drop(&mut self) {
        if let Some(upload) = self.registry.state.lock().uploads.get_mut(&self.id) {
            upload.busy = false;
        }
    }
}
