//! Uploads. Each belongs to a repository and a user. One request at a time writes to it, and it can
//! continue after a restart or in another process.
//!
//! | file | does |
//! |---|---|
//! | `requests.rs` | serves the requests of clients |
//! | `open.rs` | holds the uploads in memory, up to a limit |
//! | `activity.rs` | tells garbage collection which repositories receive uploads |
//! | `left.rs` | tracks the uploads that were evicted from memory |
//! | `expiry.rs` | expires abandoned uploads |
//! | `handover.rs` | saves and resumes sessions, so that another process can continue |
//! | `body.rs` | reads the body of a request |
//! | `content/`, `hashing.rs` | store and hash the bytes |
//! | `quota.rs` | counts the bytes against quotas while the upload is open |

mod activity;
mod body;
mod content;
mod expiry;
mod handover;
mod hashing;
mod left;
mod open;
mod quota;
mod requests;

use std::{pin::pin, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream};
use zot_contract::{
    CallContext, LastUploadWrite, OperationAttempt, RegistryError, Result, UploadId, UploadStatus,
};
use zot_oci::{Digest, RepositoryName};
use zot_ports::{metadata::CommitOutcome, sessions::UploadSessionStore};
use zot_runtime::tasks::spawn;

use super::{blob_writer::BlobWriter, upload_bytes::UploadBytes};
use crate::{content::ContentStore, operations::OperationRecords, quota::Quotas};
use body::UploadBody;
use content::{TakeError, UploadCheckpoint, UploadContent};
use handover::UploadState;
use open::{AddedUpload, OpenUpload, UPLOADS_OPEN_MAX};
use quota::{QuotaReservation, is_over_quota};

pub use activity::UploadActivity;

pub(crate) use expiry::remove_unsaved;
pub(super) use handover::save_all;
pub(super) use open::OpenUploads;

/// When a client should retry if too many uploads are open.
const RETRY_AFTER: Duration = Duration::from_secs(30);

/// An upload that was found for a request.
struct FoundUpload {
    upload: Arc<OpenUpload>,
    /// The reason why it is unknown whether another process has continued the upload, if it is.
    doubt: Option<RegistryError>,
}

/// Replaces a wrong-offset error by `doubt`: if another process may have continued the upload, this
/// one does not know its offset.
fn doubted<T>(response: Result<T>, doubt: Option<RegistryError>) -> Result<T> {
    match (response, doubt) {
        (Err(RegistryError::UploadOffset { .. }), Some(doubt)) => Err(doubt),
        (response, _) => response,
    }
}

/// The offset at which a body begins. If it repeats an earlier attempt, that is where the earlier
/// one began.
fn begin(content: &UploadContent, body: &UploadBody, last: bool) -> u64 {
    // After 408 and 503, containerd and regctl send the whole blob again, and do not ask how much
    // of it was kept.
    let is_whole_again =
        last && content.announced_size > 0 && content.announced_size == body.appended();
    if is_whole_again {
        0
    } else {
        LastUploadWrite::from(content.written, body.operation, content.offset())
    }
}

/// The least size of an upload after a body was added.
fn size_after(content: Option<&UploadContent>, body: &UploadBody, last: bool) -> u64 {
    content.map_or(0, |content| begin(content, body, last)).saturating_add(body.bytes_min())
}

/// Runs work to its end even if the client disconnects, because content must not be left half
/// changed, and others have to hear of a change that was made. The body then ends with an error.
pub(super) async fn detached<T: Send + 'static>(
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    spawn(zot_traces::carry(work)).await.map_err(RegistryError::internal)?
}

/// The uploads of a store.
#[derive(Debug, Clone)]
pub struct UploadManager {
    pub(crate) content: ContentStore,
    pub(crate) quotas: Arc<Quotas>,
    pub(crate) operations: OperationRecords,
    pub(crate) blob_writer: BlobWriter,
    pub(crate) sessions: Arc<dyn UploadSessionStore>,
    pub(super) uploads: Arc<OpenUploads>,
}

impl UploadManager {
    /// Adds an upload. If others have to end to make room, waits for that: uploads are not opened
    /// faster than others end.
    pub(super) async fn add_upload(&self, upload: OpenUpload) -> Result<Arc<OpenUpload>> {
        let AddedUpload { upload, given_up } =
            self.uploads.add(upload).ok_or_else(|| RegistryError::Unavailable {
                what: "another upload",
                retry_after: RETRY_AFTER,
                source: format!("{UPLOADS_OPEN_MAX} uploads are open already").into(),
            })?;
        if !given_up.is_empty() {
            let manager = self.clone();
            detached(async move {
                manager.give_up_uploads(given_up).await;
                Ok(())
            })
            .await?;
        }
        Ok(upload)
    }

    /// Finds an upload that is open here, or that this or another process has saved.
    async fn upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        id: UploadId,
    ) -> Result<FoundUpload> {
        let mut doubt = None;
        let upload = match self.uploads.get(id) {
            Some(upload) if self.sessions.shared() => match self.is_overtaken(&upload).await {
                Ok(true) => self.resumed(id, cx.operation).await?,
                Ok(false) => Some(upload),
                Err(error) => {
                    doubt = Some(error.into());
                    Some(upload)
                }
            },
            Some(upload) => Some(upload),
            None => self.resumed(id, cx.operation).await?,
        };
        let upload = upload
            .filter(|upload| upload.belongs_to(cx, repository))
            .ok_or(RegistryError::UploadUnknown { upload: id })?;
        Ok(FoundUpload { upload, doubt })
    }

    /// Resumes a saved upload, even if the client gives up meanwhile: all of its bytes may have to
    /// be read again. Its next request waits for that.
    async fn resumed(
        &self,
        id: UploadId,
        operation: Option<OperationAttempt>,
    ) -> Result<Option<Arc<OpenUpload>>> {
        let manager = self.clone();
        detached(async move { manager.resume(id, operation).await }).await
    }

    async fn append(&self, upload: &OpenUpload, mut body: UploadBody) -> Result<UploadStatus> {
        let mut guard = upload.content().ok_or(RegistryError::UploadBusy { upload: upload.id })?;
        let mut room = QuotaReservation::new(self, upload, None);
        let size = size_after(guard.as_ref(), &body, false);
        self.admit_upload(upload, &mut guard, &mut room, size).await?;
        let content = guard.as_mut().ok_or(RegistryError::UploadUnknown { upload: upload.id })?;
        let checkpoint = content.checkpoint();
        let taken = self.take_in(upload, content, &mut body, &mut room, false).await;
        let offset = content.offset();
        if is_over_quota(&taken) {
            self.end_over_quota(upload, &mut guard).await;
            body.drain().await;
        } else {
            let kept = self.keep(upload, &mut guard, checkpoint).await;
            self.drop_damaged(upload, &mut guard).await;
            kept?;
        }
        taken.map(|()| UploadStatus { offset })
    }

    /// Ends an upload that will not fit into the quota of its repository.
    async fn admit_upload(
        &self,
        upload: &OpenUpload,
        content: &mut Option<UploadContent>,
        room: &mut QuotaReservation<'_>,
        size: u64,
    ) -> Result<()> {
        let admitted = room.grow_to(size).await;
        if is_over_quota(&admitted) {
            self.end_over_quota(upload, content).await;
        }
        admitted
    }

    async fn end_over_quota(&self, upload: &OpenUpload, content: &mut Option<UploadContent>) {
        // If this fails, the upload expires.
        self.end(upload, content.take()).await.ok();
    }

    /// Saves and acknowledges the bytes that arrived, even if the client disconnected. If they
    /// cannot be saved, removes them: the client will send them again.
    async fn keep(
        &self,
        upload: &OpenUpload,
        guard: &mut Option<UploadContent>,
        before: UploadCheckpoint,
    ) -> Result<()> {
        let Some(content) = guard else { return Ok(()) };
        if content.offset() > upload.acknowledged() {
            match self.save(upload, content.record(), UploadState::Open).await {
                Ok(CommitOutcome::Committed) => {}
                Ok(CommitOutcome::Conflict) => return Err(self.let_go(upload, guard).await),
                Err(error) => {
                    content.go_back(before).await;
                    return Err(error.into());
                }
            }
        }
        upload.acknowledge(content.offset());
        Ok(())
    }

    /// Drops an upload that another process has continued. Its bytes belong to that process.
    /// Returns the error for the client.
    async fn let_go(
        &self,
        upload: &OpenUpload,
        content: &mut Option<UploadContent>,
    ) -> RegistryError {
        content.take();
        self.uploads.remove(upload);
        self.lost(upload.id).await
    }

    /// The error for an upload that this process no longer has. If another process has continued
    /// it, it is busy. If there is no session, it has ended, or the sessions were lost and the
    /// client starts over. If the sessions cannot be read, the error says that instead of
    /// "unknown".
    async fn lost(&self, id: UploadId) -> RegistryError {
        match self.sessions.load(id).await {
            Ok(Some(saved)) if !saved.ended => RegistryError::UploadBusy { upload: id },
            Ok(_) => RegistryError::UploadUnknown { upload: id },
            Err(error) => error.into(),
        }
    }

    /// Drops damaged content. The next request resumes the upload from its saved state, if there is
    /// one.
    async fn drop_damaged(&self, upload: &OpenUpload, content: &mut Option<UploadContent>) {
        let Some(content) = content.take_if(|content| content.is_damaged()) else { return };
        self.uploads.remove(upload);
        if upload.known_session().revision.is_none() {
            // If this fails too, the next start removes the bytes.
            content.discard().await.ok();
        } else if self.sessions.shared() && content.stage_state().is_empty() {
            // No other process can resume it from the saved state either. If this fails, the next
            // request tries again.
            self.end(upload, Some(content)).await.ok();
        }
    }

    /// Adds the body to the content. If it repeats an earlier attempt, skips the bytes that are
    /// there already.
    async fn take_in(
        &self,
        upload: &OpenUpload,
        content: &mut UploadContent,
        body: &mut UploadBody,
        room: &mut QuotaReservation<'_>,
        last: bool,
    ) -> Result<()> {
        let expected = content.offset();
        let from = begin(content, body, last);
        if let Some(found) = body.at.filter(|at| *at != from) {
            return Err(RegistryError::UploadOffset { upload: upload.id, expected, found });
        }
        content.written =
            body.operation.map(|operation| LastUploadWrite { operation: operation.id, from });
        let announced_size = if last && from == 0 { body.appended() } else { 0 };
        body.skip_stored(expected - from);
        let mut refused = None;
        let taken = {
            let state = (body, &mut *room, &mut refused, expected);
            let admitted = stream::unfold(state, |(body, room, refused, size)| async move {
                let mut piece = body.next().await?;
                let size = size + piece.as_ref().map_or(0, |piece| piece.len() as u64);
                if let Err(error) = room.grow_to(size).await {
                    (*refused, piece) = (Some(error), Err("the upload may not grow".into()));
                }
                Some((piece, (body, room, refused, size)))
            });
            content.take_in(upload.id, self.content.blobs.as_ref(), pin!(admitted), last).await
        };
        room.is_interrupted = taken.is_err() && content.offset() > expected;
        // A chunk without bytes only asks whether there is room.
        if last || content.offset() > expected {
            content.announced_size = announced_size;
        }
        taken.map_err(|error| match error {
            TakeError::Body(error) => refused.unwrap_or(RegistryError::BodyBroken(error)),
            TakeError::Store(error) => refused.unwrap_or_else(|| error.into()),
        })
    }

    async fn finish(
        &self,
        cx: &CallContext,
        upload: &OpenUpload,
        mut body: UploadBody,
        digest: &Digest,
    ) -> Result<()> {
        let mut guard = upload.content().ok_or(RegistryError::UploadBusy { upload: upload.id })?;
        let mut room = QuotaReservation::new(self, upload, Some(digest));
        let size = size_after(guard.as_ref(), &body, true);
        self.admit_upload(upload, &mut guard, &mut room, size).await?;
        let content = guard.as_mut().ok_or(RegistryError::UploadUnknown { upload: upload.id })?;
        content.use_algorithm(digest.algorithm()).await?;
        let checkpoint = content.checkpoint();
        let taken = self.take_in(upload, content, &mut body, &mut room, true).await;
        // A blob that the quota has already costs nothing, but a part of it would.
        if is_over_quota(&taken) || (room.is_duplicate && room.is_interrupted) {
            self.end_over_quota(upload, &mut guard).await;
            if is_over_quota(&taken) {
                body.drain().await;
            }
            return taken;
        }
        if let Err(error) = taken {
            let kept = self.keep(upload, &mut guard, checkpoint).await;
            self.drop_damaged(upload, &mut guard).await;
            return Err(kept.err().unwrap_or(error));
        }
        // Saves the state before the last chunk: that chunk is not acknowledged yet, so a process
        // that resumes the upload will receive it again.
        if self.sessions.shared()
            && self.save(upload, content.record_at(&checkpoint), UploadState::Finishing).await?
                == CommitOutcome::Conflict
        {
            return Err(self.let_go(upload, &mut guard).await);
        }
        let found = content.digest();
        let published = if found == *digest {
            room.begin_publishing();
            // Mounts, and pushes through other processes, may have taken the room meanwhile.
            match self.quotas.admit_blob(&upload.repository, Some(digest), content.offset()).await {
                Ok(()) => {
                    let (size, bytes) = (content.offset(), &mut content.bytes);
                    self.blob_writer
                        .publish_blob(cx, &upload.repository, digest, size, bytes)
                        .await
                        .map_err(RegistryError::from)
                }
                refused => refused,
            }
        } else {
            Err(RegistryError::DigestMismatch { expected: *digest, found })
        };
        let is_final = matches!(
            published,
            Ok(())
                | Err(RegistryError::DigestMismatch { .. } | RegistryError::QuotaExceeded { .. })
        );
        if !is_final {
            content.go_back(checkpoint).await;
            if !content.is_damaged() {
                return self.go_on(upload, &mut guard).await.and(published);
            }
        }
        let left_over = published.is_err() || matches!(content.bytes, UploadBytes::Staged(_));
        let ended = self.end(upload, guard.take().filter(|_| left_over)).await;
        // The blob is stored, so it does not matter to the client if another process has continued
        // the upload.
        published.and(ended.map(drop).map_err(RegistryError::from))
    }

    /// Keeps an upload that could not become a blob as it was before, so that the client can retry
    /// here or elsewhere.
    async fn go_on(&self, upload: &OpenUpload, guard: &mut Option<UploadContent>) -> Result<()> {
        let Some(content) = guard else { return Ok(()) };
        if self.sessions.shared()
            && self.save(upload, content.record(), UploadState::Open).await?
                == CommitOutcome::Conflict
        {
            return Err(self.let_go(upload, guard).await);
        }
        upload.acknowledge(content.offset());
        Ok(())
    }
}
