//! Expires abandoned uploads.

use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use zot_contract::UploadId;
use zot_macros::boxed;
use zot_ports::{blobs::BlobStore, metadata::CommitOutcome, sessions::UploadSessionStore};
use zot_runtime::telemetry::chain;

use super::{UploadManager, left::LeftUpload};
use crate::Result;

/// Uploads ended at a time to make room: a remote store serves many requests as fast as one.
const ENDED_AT_A_TIME: usize = 32;

impl UploadManager {
    /// Drops uploads from the memory of this process if no client has written to them for `idle`.
    /// Returns how many ended.
    ///
    /// Call it in every process, several times within `idle`: it also renews the sessions of
    /// uploads that clients are writing to here, so that no other process ends them.
    #[boxed]
    pub async fn reap_open_uploads(&self, idle: Duration) -> Result<usize> {
        let mut reaped = 0;
        if self.sessions.shared() {
            let renewed = self.renew_busy().await;
            self.uploads.sessions_reached(renewed.as_ref().err());
        }
        for upload in self.uploads.idle(idle) {
            // A request may be writing to it, although nothing was acknowledged for long.
            let Some(mut content) = upload.content() else { continue };
            let Some(content) = content.take() else { continue };
            if self.sessions.shared() && upload.known_session().revision.is_some() {
                // Another process may have continued it, so its session decides when it ends.
                self.uploads.remove(&upload);
            } else if self.end(&upload, Some(content)).await? == CommitOutcome::Committed {
                reaped += 1;
            }
        }
        Ok(reaped)
    }

    /// Whether an upload is open in this process. The session of a new one is saved only after its
    /// first request, which may take long.
    pub fn has_open_upload(&self, id: UploadId) -> bool {
        self.uploads.get(id).is_some()
    }

    /// Ends saved uploads that no client has written to for `idle`, in any process, and removes
    /// their bytes. Returns how many ended. It is enough if one of the processes that share the
    /// stores calls it.
    #[boxed]
    pub async fn reap_saved_uploads(&self, idle: Duration) -> Result<usize> {
        let mut reaped = 0;
        for (id, saved) in self.sessions.list().await? {
            let expired =
                self.content.wall.now().duration_since(saved).is_ok_and(|age| age >= idle);
            // A process that takes long to write to an upload renews its session meanwhile.
            if expired
                && self.uploads.get(id).is_none()
                && let Some(saved) = self.sessions.load(id).await?
            {
                // A copy of a database has the sessions of the original's uploads.
                self.content.expect_sole_writer().await?;
                reaped += usize::from(self.forget(id, &saved).await?);
            }
        }
        Ok(reaped)
    }

    /// Saves the sessions of uploads that requests are writing to once more, unchanged, so that no
    /// process takes them for abandoned.
    pub(super) async fn renew_busy(&self) -> Result<()> {
        for upload in self.uploads.all().into_iter().filter(|upload| upload.content().is_none()) {
            let saved = self.sessions.load(upload.id).await?;
            if let Some(saved) =
                saved.filter(|saved| Some(saved.revision) == upload.known_session().revision)
            {
                // The revision stays, so the writer's next save succeeds. If this one conflicts,
                // the writer has just saved.
                self.sessions.save(upload.id, &saved, Some(saved.revision)).await?;
            }
        }
        Ok(())
    }

    /// Ends uploads that left the memory and exceed the limit, unless a client has continued them
    /// since. If one cannot be ended, the rest stay until they expire.
    pub(super) async fn give_up_uploads(&self, uploads: Vec<LeftUpload>) {
        let ending = stream::iter(uploads).map(async |LeftUpload { id, revision }| {
            let saved = self.sessions.load(id).await?;
            match saved.filter(|saved| saved.revision == revision && self.uploads.get(id).is_none())
            {
                Some(saved) => self.forget(id, &saved).await,
                None => Ok(false),
            }
        });
        let ended = ending
            .buffer_unordered(ENDED_AT_A_TIME)
            .try_fold(0, async |given_up: usize, ended| Ok(given_up + usize::from(ended)))
            .await;
        match ended {
            Ok(0) => {}
            Ok(given_up) => {
                tracing::warn!(given_up, "too many unfinished uploads: ended the oldest")
            }
            Err(error) => {
                tracing::warn!(error = %chain(&error), "could not end abandoned uploads; they stay until they expire")
            }
        }
    }
}

/// Removes staged bytes without a session: a killed process left them and had not acknowledged
/// them.
pub(crate) async fn remove_unsaved(
    blobs: &dyn BlobStore,
    sessions: &dyn UploadSessionStore,
) -> Result<()> {
    for upload in blobs.staged().await? {
        if sessions.load(upload).await?.is_none() {
            blobs.discard(upload, &[]).await?;
        }
    }
    Ok(())
}
