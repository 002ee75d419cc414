//! Hands uploads from one process to another through saved sessions.
//!
//! If processes share the sessions, several may have the same upload in memory. The stored session
//! decides which one is current: a process replaces it before it acknowledges anything, under the
//! condition that no other process has replaced it. A process that loses drops its copy, and does
//! not touch anything that the winner may need. If the sessions cannot be reached, a process
//! continues with its copy in memory, without saving it.

use std::{sync::Arc, time::Duration};

use uuid::Uuid;
use zot_contract::{CallContext, CallSubject, OperationAttempt, RegistryError, Result, UploadId};
use zot_oci::RepositoryName;
use zot_ports::{metadata::CommitOutcome, sessions::SessionRecord};
use zot_runtime::telemetry::chain;

use super::{
    UploadManager,
    content::UploadContent,
    open::{KnownSession, OpenUpload},
};

/// How long a process has to turn an upload into a blob. After that, other processes may try too:
/// the same bytes become the same blob.
const FINISHING_MAX: Duration = Duration::from_secs(60);

/// When a client should retry meanwhile. Most uploads finish much sooner.
const FINISHING_RETRY_AFTER: Duration = Duration::from_secs(5);

/// The state of an upload in its saved session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum UploadState {
    Open,
    Finishing,
}

impl UploadManager {
    /// Whether another process has continued an upload that is open here. If so, drops it here.
    /// Fails if that is unknown.
    pub(super) async fn is_overtaken(&self, upload: &OpenUpload) -> crate::Result<bool> {
        let known = upload.known_session();
        let found = match self.sessions.load(upload.id).await {
            Ok(found) => found.map(|session| session.revision),
            Err(error) => {
                self.uploads.sessions_reached(Some(&error));
                // If the last save failed, no other process knows the upload's present state.
                return if known.is_behind() { Ok(false) } else { Err(error) };
            }
        };
        self.uploads.sessions_reached(None);
        // No other process has saved the upload since. If the store has lost the last save, it has
        // the revision before that.
        let is_own =
            found.is_some() && [known.revision, known.replaced, known.attempted].contains(&found);
        // If the store has lost all sessions, an upload with unsaved bytes is still current.
        if is_own || (found.is_none() && known.is_behind()) {
            return Ok(false);
        }
        // If a request is writing to it or has saved it since, this process is the one that
        // continued it.
        let Some(mut content) = upload.content() else { return Ok(false) };
        if upload.known_session() != known {
            return Ok(false);
        }
        content.take();
        self.uploads.remove(upload);
        Ok(true)
    }

    /// Resumes a saved upload, for an operation on it.
    pub(super) async fn resume(
        &self,
        id: UploadId,
        operation: Option<OperationAttempt>,
    ) -> Result<Option<Arc<OpenUpload>>> {
        let _once = self.uploads.resuming(id).await;
        if let Some(upload) = self.uploads.get(id) {
            return Ok(Some(upload));
        }
        let Some(saved) = self.sessions.load(id).await?.filter(|saved| !saved.ended) else {
            return Ok(None);
        };
        // Another process may be turning the upload into a blob. Wait for it, unless this is
        // another attempt at the same operation because that process did not respond. A wrong clock
        // neither protects an upload nor blocks it for long.
        let is_same = operation.is_some_and(|operation| {
            operation.again && saved.operation == operation.id.as_bytes()[..]
        });
        if !is_same
            && self.content.wall.unix_ms().abs_diff(saved.finishing_unix_ms)
                < FINISHING_MAX.as_millis() as u64
        {
            // The client may be retrying because it did not receive the result.
            return Err(RegistryError::Unavailable {
                what: "this upload",
                retry_after: FINISHING_RETRY_AFTER,
                source: format!(
                    "another process began to finish it within the last {FINISHING_MAX:?}"
                )
                .into(),
            });
        }
        let content = UploadContent::resume(id, &saved, self.content.blobs.as_ref()).await?;
        let (Some(content), Ok(repository)) = (content, saved.repository.parse()) else {
            tracing::warn!(upload = %id, "the bytes of a saved upload do not match its session; its client has to start over");
            self.forget(id, &saved).await?;
            return Ok(None);
        };
        self.add_upload(OpenUpload::new(
            id,
            &repository,
            CallSubject::of_name(&saved.subject),
            content,
            Some(saved.revision),
        ))
        .await
        .map(Some)
    }

    /// The acknowledged offset of a client's saved upload, whichever process has it.
    pub(super) async fn saved_offset(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        id: UploadId,
    ) -> crate::Result<Option<u64>> {
        let saved = self.sessions.load(id).await?.filter(|saved| !saved.ended);
        let own = saved.filter(|saved| {
            saved.repository == repository.as_str()
                && CallSubject::of_name(&saved.subject) == cx.subject
        });
        Ok(own.map(|saved| saved.offset))
    }

    /// Saves an upload. Conflicts if another process has saved it since.
    pub(super) async fn save(
        &self,
        upload: &OpenUpload,
        record: SessionRecord,
        next: UploadState,
    ) -> crate::Result<CommitOutcome> {
        let record = SessionRecord {
            repository: upload.repository.to_string(),
            subject: upload.subject.name().to_owned(),
            finishing_unix_ms: if next == UploadState::Finishing {
                self.content.wall.unix_ms()
            } else {
                0
            },
            ..record
        };
        let saved = self.try_save(upload, record).await;
        match saved {
            Err(error) if self.sessions.shared() => {
                self.uploads.sessions_reached(Some(&error));
                Ok(CommitOutcome::Committed)
            }
            saved => saved,
        }
    }

    async fn try_save(
        &self,
        upload: &OpenUpload,
        record: SessionRecord,
    ) -> crate::Result<CommitOutcome> {
        let KnownSession { revision: previous, replaced, attempted } = upload.known_session();
        let outcome = self.save_after(upload, &record, previous).await?;
        if outcome == CommitOutcome::Committed || (attempted.is_none() && replaced.is_none()) {
            return Ok(outcome);
        }
        // An earlier save may have succeeded without a response, or the store may have lost the
        // last save, or all sessions.
        let found = match self.sessions.load(upload.id).await {
            Err(_) if attempted.is_none() => return Ok(CommitOutcome::Conflict),
            found => found?.map(|saved| saved.revision),
        };
        let is_current = match found {
            Some(_) => found == attempted || found == replaced,
            None => attempted.is_some(),
        };
        if is_current {
            self.save_after(upload, &record, found).await
        } else {
            Ok(CommitOutcome::Conflict)
        }
    }

    async fn save_after(
        &self,
        upload: &OpenUpload,
        record: &SessionRecord,
        previous: Option<u64>,
    ) -> crate::Result<CommitOutcome> {
        // Reuse the revision of a failed save: it may be stored already, and would otherwise look
        // like that of another process.
        let revision = upload
            .known_session()
            .attempted
            .filter(|attempted| Some(*attempted) != previous)
            .unwrap_or_else(random_revision);
        let record = SessionRecord { revision, ..record.clone() };
        let saved = self.sessions.save(upload.id, &record, previous).await;
        let known = upload.known_session();
        match &saved {
            Ok(CommitOutcome::Committed) => {
                upload.set_known_session(KnownSession {
                    revision: Some(revision),
                    replaced: previous,
                    attempted: None,
                });
            }
            Ok(CommitOutcome::Conflict) => {}
            Err(_) => upload.set_known_session(KnownSession {
                revision: previous,
                attempted: Some(revision),
                ..known
            }),
        }
        saved
    }

    /// Ends an upload and removes its remaining bytes. Conflicts if another process has continued
    /// it.
    pub(crate) async fn end(
        &self,
        upload: &OpenUpload,
        left: Option<UploadContent>,
    ) -> crate::Result<CommitOutcome> {
        self.uploads.remove(upload);
        let ended = if self.sessions.shared() {
            self.end_shared(upload, left).await
        } else {
            self.end_own(upload, left).await
        };
        self.release_quota(upload.id);
        ended
    }

    async fn end_own(
        &self,
        upload: &OpenUpload,
        left: Option<UploadContent>,
    ) -> crate::Result<CommitOutcome> {
        if upload.known_session().revision.is_some() {
            self.sessions.remove(upload.id).await?;
        }
        if let Some(content) = left {
            content.discard().await?;
        }
        Ok(CommitOutcome::Committed)
    }

    async fn end_shared(
        &self,
        upload: &OpenUpload,
        left: Option<UploadContent>,
    ) -> crate::Result<CommitOutcome> {
        let Some(content) = left else {
            // The blob is stored, so other processes that still have the upload have nothing to
            // add.
            let removed = self.sessions.remove(upload.id).await;
            self.uploads.sessions_reached(removed.as_ref().err());
            return Ok(CommitOutcome::Committed);
        };
        let (stage_state, repository) = (content.stage_state(), upload.repository.to_string());
        let session = SessionRecord { ended: true, stage_state, repository, ..Default::default() };
        match self.try_save(upload, session).await {
            Ok(CommitOutcome::Conflict) => Ok(CommitOutcome::Conflict),
            Ok(CommitOutcome::Committed) => {
                if let Err(error) = self.drop_ended(upload.id, content.discard()).await {
                    // Its session says that it has ended, so this is tried again when the session
                    // expires.
                    tracing::warn!(upload = %upload.id, error = %chain(&error), "could not remove the bytes of an ended upload; next try when its session expires");
                }
                Ok(CommitOutcome::Committed)
            }
            Err(error) => {
                // Another process may have continued it, so its bytes stay until they expire.
                self.uploads.sessions_reached(Some(&error));
                Ok(CommitOutcome::Committed)
            }
        }
    }

    /// Ends a saved upload and removes its bytes, unless a process has continued it since it was
    /// `saved`. Returns whether it did.
    pub(crate) async fn forget(&self, id: UploadId, saved: &SessionRecord) -> crate::Result<bool> {
        let ended = SessionRecord { ended: true, revision: random_revision(), ..saved.clone() };
        if self.sessions.save(id, &ended, Some(saved.revision)).await? == CommitOutcome::Conflict {
            return Ok(false);
        }
        self.release_quota(id);
        let discard = async {
            // A process may have turned these bytes into a blob without ending the session, and may
            // still be about to commit rows for it. Condemned places prevent that.
            for place in self.content.blobs.discard(id, &saved.stage_state).await? {
                self.content.condemn(place).await?;
            }
            Ok(())
        };
        self.drop_ended(id, discard).await?;
        Ok(true)
    }

    async fn drop_ended(
        &self,
        id: UploadId,
        discard: impl Future<Output = crate::Result<()>>,
    ) -> crate::Result<()> {
        discard.await?;
        self.sessions.remove(id).await
    }
}

/// A random number. It has too many values to repeat during an upload, and few enough to be exact
/// in every number format.
fn random_revision() -> u64 {
    Uuid::new_v4().as_u64_pair().0 >> 16
}

/// Saves every upload that has unsaved bytes, so that the next process can continue it. If one
/// fails, the others are still saved; returns the last failure.
pub(in crate::engine) async fn save_all(manager: &UploadManager) -> crate::Result<()> {
    let mut saved = Ok(());
    for upload in manager.uploads.all() {
        let Some(content) = upload.content() else { continue };
        if let Some(content) = content.as_ref().filter(|_| upload.known_session().is_behind()) {
            saved = manager.save(&upload, content.record(), UploadState::Open).await.and(saved);
        }
    }
    saved
}
