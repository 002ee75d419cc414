//! Counts open uploads against quotas.
//!
//! A request reserves the size that it announces, or else its bytes as they arrive. If other uploads
//! are in the way, those that their clients have abandoned end: otherwise a job that was killed
//! would block its own retry until its upload expires.

use std::{collections::BTreeMap, time::Duration};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::time::{Instant, sleep};
use zot_contract::{RegistryError, Result, UploadId};
use zot_macros::boxed;
use zot_oci::Digest;
use zot_ports::sessions::SessionRecord;
use zot_runtime::telemetry::chain;

use super::{UploadManager, open::OpenUpload};
use crate::quota::{ABANDONED_AFTER, HeldBytes, QuotaScope, UploadAdmission};

/// The pause between two scans of the session store.
const SCAN_EVERY: Duration = Duration::from_secs(10);

/// A slow scan is followed by a pause of this many times its duration, up to [`SCAN_PAUSE_MAX`].
const SCAN_PAUSE_FACTOR: u32 = 20;

/// Scans also renew the sessions of running requests, so this is well below [`ABANDONED_AFTER`].
const SCAN_PAUSE_MAX: Duration = Duration::from_secs(2 * 60);

/// The pause while another upload becomes a blob, which decides whether there is room.
const UNDECIDED_PAUSE: Duration = Duration::from_millis(10);

/// Sessions that are loaded at a time.
const LOADED_AT_A_TIME: usize = 16;

/// The room that one request has for its upload. When it is dropped, the upload holds its
/// acknowledged bytes.
pub(super) struct QuotaReservation<'a> {
    manager: &'a UploadManager,
    upload: &'a OpenUpload,
    /// The digest of the blob, if this request finishes the upload.
    digest: Option<&'a Digest>,
    scopes: Vec<QuotaScope>,
    /// The size up to which the upload may grow.
    allowed: Option<u64>,
    /// Whether the upload was admitted only because the quota has its blob already.
    pub(super) is_duplicate: bool,
    /// Whether the body broke off after some bytes.
    pub(super) is_interrupted: bool,
}

impl<'a> QuotaReservation<'a> {
    pub(super) fn new(
        manager: &'a UploadManager,
        upload: &'a OpenUpload,
        digest: Option<&'a Digest>,
    ) -> Self {
        let scopes = manager.quotas.quota_scopes(&upload.repository);
        Self {
            manager,
            upload,
            digest,
            scopes,
            allowed: None,
            is_duplicate: false,
            is_interrupted: false,
        }
    }

    /// Fails if the upload does not fit with this size.
    pub(super) async fn grow_to(&mut self, size: u64) -> Result<()> {
        if self.scopes.is_empty() || self.allowed.is_some_and(|allowed| size <= allowed) {
            return Ok(());
        }
        let OpenUpload { id, repository, .. } = self.upload;
        let mut idle = None;
        loop {
            let admission = self.manager.quotas.admit_upload(*id, repository, self.digest, size);
            let mut shortage = match admission.await? {
                UploadAdmission::Held => {
                    self.allowed = Some(size);
                    return Ok(());
                }
                UploadAdmission::Duplicate { size } => {
                    (self.allowed, self.is_duplicate) = (Some(size), true);
                    return Ok(());
                }
                UploadAdmission::Undecided => {
                    sleep(UNDECIDED_PAUSE).await;
                    continue;
                }
                UploadAdmission::Refused(shortage) => shortage,
            };
            let idle = idle.get_or_insert_with(|| std::mem::take(&mut shortage.idle).into_iter());
            if !self.manager.reclaim_one(idle, *id).await {
                // The upload ends. Others that are short of room at this moment can go on.
                self.hold(0, None);
                return Err(shortage.refuse(repository, size));
            }
        }
    }

    /// Notes that the bytes become a blob next. They hold their room until the blob counts.
    pub(super) fn begin_publishing(&self) {
        if !self.scopes.is_empty()
            && let Some(mut ledger) = self.manager.quotas.open_upload_ledger()
        {
            ledger.begin_publishing(self.upload.id);
        }
    }

    fn hold(&self, bytes: u64, abandoned_at: Option<Instant>) {
        if !self.scopes.is_empty()
            && let Some(mut ledger) = self.manager.quotas.open_upload_ledger()
        {
            ledger.hold(
                self.upload.id,
                HeldBytes { scopes: self.scopes.clone(), bytes, abandoned_at },
            );
        }
    }
}

impl Drop for QuotaReservation<'_> {
    fn drop(&mut self) {
        if self.scopes.is_empty() {
            return;
        }
        let is_open = self.manager.uploads.get(self.upload.id).is_some();
        let grace_period = if self.is_interrupted { Duration::ZERO } else { ABANDONED_AFTER };
        self.hold(
            if is_open { self.upload.acknowledged() } else { 0 },
            Some(Instant::now() + grace_period),
        );
    }
}

impl UploadManager {
    /// Notes that an upload holds nothing any more.
    pub(super) fn release_quota(&self, id: UploadId) {
        if let Some(mut ledger) = self.quotas.open_upload_ledger() {
            ledger.release(id);
        }
    }

    /// Frees the room of the next of these uploads that has no claim to it. Returns whether there
    /// was one.
    async fn reclaim_one(
        &self,
        idle: &mut impl Iterator<Item = UploadId>,
        besides: UploadId,
    ) -> bool {
        for id in idle {
            if id == besides {
                continue;
            }
            match self.reclaim(id).await {
                Ok(false) => {}
                Ok(true) => return true,
                Err(error) => {
                    tracing::warn!(upload = %id, error = %chain(&error), "cannot end an abandoned upload to make room in its quota");
                    return false;
                }
            }
        }
        false
    }

    /// Ends an upload if it is abandoned, and releases it if another process has ended it.
    async fn reclaim(&self, id: UploadId) -> crate::Result<bool> {
        let is_abandoned = self.quotas.open_upload_ledger().is_some_and(|it| it.is_abandoned(id));
        if let Some(upload) = self.uploads.get(id) {
            if !is_abandoned {
                return Ok(false);
            }
            let Some(content) = upload.content().and_then(|mut it| it.take()) else {
                return Ok(false);
            };
            self.end(&upload, Some(content)).await?;
        } else {
            let Some(saved) = self.sessions.load(id).await?.filter(holds_bytes) else {
                self.release_quota(id);
                return Ok(true);
            };
            if !is_abandoned || self.uploads.get(id).is_some() {
                return Ok(false);
            }
            // A copy of a database has the sessions of the original's uploads.
            self.content.expect_sole_writer().await?;
            if !self.forget(id, &saved).await? {
                return Ok(false);
            }
        }
        tracing::info!(upload = %id, "ended an abandoned upload to make room in its quota");
        Ok(true)
    }

    /// Counts the uploads of other processes, and those from before a restart, against quotas,
    /// until the future is dropped.
    #[boxed]
    pub async fn keep_counting_open_uploads(&self) {
        loop {
            let begun = Instant::now();
            if let Err(error) = self.count_open_uploads().await {
                tracing::debug!(error = %chain(&error), "cannot count open uploads against quotas; keeping the last count");
            }
            sleep((begun.elapsed() * SCAN_PAUSE_FACTOR).clamp(SCAN_EVERY, SCAN_PAUSE_MAX)).await;
        }
    }

    /// Counts all saved uploads against quotas, once. Calls must not overlap.
    #[boxed]
    pub async fn count_open_uploads(&self) -> crate::Result<()> {
        let ledger = || self.quotas.open_upload_ledger();
        if ledger().map(|mut ledger| ledger.begin_scan()).is_none() {
            return Ok(());
        }
        let found = self.saved_uploads().await;
        let unsaved = self.uploads.all().into_iter().filter(|it| it.known_session().is_behind());
        let Some(mut ledger) = ledger() else { return Ok(()) };
        let found = found.inspect_err(|_| ledger.cancel_scan())?;
        ledger.end_scan(found, unsaved.map(|upload| upload.id));
        Ok(())
    }

    async fn saved_uploads(&self) -> crate::Result<BTreeMap<UploadId, HeldBytes>> {
        if self.sessions.shared() {
            // Otherwise, other processes would take an upload with a long request for abandoned.
            self.renew_busy().await?;
        }
        let held = stream::iter(self.sessions.list().await?).map(|(id, saved_at)| async move {
            let saved = self.sessions.load(id).await?.filter(holds_bytes);
            let idle = self.content.wall.now().duration_since(saved_at).unwrap_or_default();
            let abandoned_at = Some(Instant::now() + ABANDONED_AFTER.saturating_sub(idle));
            Ok::<_, crate::Error>(saved.and_then(|saved| {
                let scopes = self.quotas.quota_scopes(&saved.repository.parse().ok()?);
                let held = HeldBytes { scopes, bytes: saved.offset, abandoned_at };
                (!held.scopes.is_empty()).then_some((id, held))
            }))
        });
        let held: Vec<_> = held.buffer_unordered(LOADED_AT_A_TIME).try_collect().await?;
        Ok(held.into_iter().flatten().collect())
    }
}

/// Whether the bytes of a session count as an open upload. Those of a finishing one are about to
/// count as a blob.
fn holds_bytes(saved: &SessionRecord) -> bool {
    !saved.ended && saved.finishing_unix_ms == 0
}

/// Whether an upload was refused for lack of room.
pub(super) fn is_over_quota<T>(result: &Result<T>) -> bool {
    matches!(result, Err(RegistryError::QuotaExceeded { .. }))
}
