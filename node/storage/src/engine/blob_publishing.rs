//! Turns uploaded bytes into a blob of a repository: first the bytes, then the rows that refer to
//! them.

use zot_contract::CallContext;
use zot_oci::{Digest, RepositoryName};
use zot_ports::{
    BlobKey,
    metadata::{CommitOutcome, ConflictRetries, RowCondition, Transaction},
};
use zot_runtime::telemetry::chain;

use super::upload_bytes::UploadBytes;
use crate::{
    Error, Result,
    content::{removed_by_cleanup, uncondemned},
    engine::blob_writer::BlobWriter,
    operations::unended,
    tables::{
        BlobTable, DamagedBlobTable,
        rows::{BlobRow, BytesLocation, DamagedRow, LinkRow},
    },
};

/// How much longer than others a blob from an upstream waits for its manifest, in milliseconds: a
/// day, because the other blobs of a large image come one after the other.
const COPIED_LONGER_MS: u64 = 24 * 60 * 60 * 1000;

impl BlobWriter {
    /// Stores content with the given `digest` and links it into the repository. If another
    /// repository shares the same blob, `bytes` are not needed. If it fails after the bytes were
    /// stored, `bytes` remember where, for another attempt.
    pub(super) async fn publish_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        size: u64,
        bytes: &mut UploadBytes,
    ) -> Result<()> {
        let mut attempts = ConflictRetries::default();
        self.layouts.find_layout(repository).await?;
        let _name = self.content.storing(digest).await;
        loop {
            let (shared, replaced) = if self.content.dedupe {
                self.shared_blob(digest).await?
            } else {
                (None, RowCondition::Absent)
            };
            let known = shared.is_some();
            let blob = match shared {
                Some(blob) => blob,
                None => self.store_bytes(repository, digest, size, bytes).await?,
            };
            let mut transaction = Transaction::new();
            let (now, place) = (self.content.wall.unix_ms(), blob.place.clone());
            let touched_unix_ms = if cx.is_internal { now + COPIED_LONGER_MS } else { now };
            let link =
                LinkRow { size, location: blob.location, touched_unix_ms, place, damaged: false };
            let expected = self.quotas.expected_link(repository, digest).await?;
            self.add_link(&mut transaction, repository, digest, &link, expected);
            if self.content.dedupe && !known {
                transaction.push(BlobTable::key(digest).put_if(replaced, &blob));
                if replaced != RowCondition::Absent {
                    // Image layouts may still show the damaged file.
                    let damaged = DamagedRow { found_unix_ms: now, is_settled: false };
                    transaction.push(DamagedBlobTable::key(digest).put(&damaged));
                }
            }
            // Cleanup may have condemned these bytes while this process was paused.
            let placed = if known { None } else { link.address(repository, digest) };
            transaction.changes.extend(placed.iter().map(uncondemned));
            let ending = if known {
                self.operations.ending(cx).as_ref().map(unended)
            } else {
                self.operations.ending_if_again(cx)
            };
            transaction.changes.extend(ending);
            if self.content.metadata.commit(transaction).await? == CommitOutcome::Committed {
                self.quotas.count_added(repository, digest, &link, expected).await;
                if cx.is_internal && !known {
                    self.cache_size.note_copied_blob(digest, size);
                }
                if known && !self.content.stays(digest).await? {
                    // Garbage collection removed the blob, because no repository had it any more,
                    // or it was found damaged: store it again.
                    attempts.again().await?;
                    continue;
                }
                if known && self.operations.end_if_again(cx).await? == CommitOutcome::Conflict {
                    // Fails if the other attempt refused the change.
                    self.operations.was_made(cx).await?;
                }
                self.drop_superfluous(digest, bytes, &blob).await;
                bytes.finish();
                return Ok(());
            }
            // Another attempt has stored the blob. Cleanup will find the bytes of this one.
            if self.operations.was_made(cx).await? {
                bytes.finish();
                return Ok(());
            }
            if let Some(at) = placed
                && self.content.is_condemned(at.as_str()).await?
            {
                *bytes = UploadBytes::Lost;
                return Err(removed_by_cleanup());
            }
            // Another push stored the same blob at the same time: use that one.
            attempts.again().await?;
        }
    }

    /// Removes the stored bytes if the rows in `used` refer to other ones.
    async fn drop_superfluous(&self, digest: &Digest, bytes: &UploadBytes, used: &BlobRow) {
        let UploadBytes::Placed { row: placed, .. } = bytes else { return };
        let superfluous = !placed.place.is_empty() && placed.place != used.place;
        let Some(at) = placed.address(digest).filter(|_| superfluous) else { return };
        if let Err(error) = self.content.blobs.delete(&at).await {
            tracing::warn!(%digest, error = %chain(&error), "could not remove the second copy of a blob");
        }
    }

    /// The row of a shared blob, if its bytes are there. Otherwise, the condition under which a
    /// push writes the row.
    ///
    /// If the bytes are missing, have the wrong size, or were found damaged, the push stores the
    /// blob again and replaces the row. So pushing a damaged blob repairs it for all repositories.
    pub(super) async fn shared_blob(
        &self,
        digest: &Digest,
    ) -> Result<(Option<BlobRow>, RowCondition)> {
        let Some(blob) = self.content.metadata.read(BlobTable::key(digest)).await? else {
            return Ok((None, RowCondition::Absent));
        };
        let unchanged = RowCondition::Version(blob.version);
        let is_whole = match blob.address(digest) {
            _ if blob.damaged => false,
            Some(at) => self.content.blobs.size(&at).await? == Some(blob.size),
            None => true,
        };
        if is_whole {
            return Ok((Some(blob.value), unchanged));
        }
        tracing::warn!(%digest, "the stored bytes of a blob are missing or damaged; the next upload or restore of the blob replaces them");
        Ok((None, unchanged))
    }

    async fn store_bytes(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        size: u64,
        bytes: &mut UploadBytes,
    ) -> Result<BlobRow> {
        let (key, location) = if self.content.dedupe {
            (BlobKey::shared(digest), BytesLocation::Shared)
        } else {
            (BlobKey::own(repository, digest), BytesLocation::Own)
        };
        let mut row = BlobRow { size, location: location.into(), ..Default::default() };
        match bytes {
            UploadBytes::Inline(bytes) if self.content.dedupe => {
                return Ok(BlobRow {
                    location: BytesLocation::Inline.into(),
                    inline: bytes.clone().freeze(),
                    ..row
                });
            }
            UploadBytes::Inline(bytes) => {
                row.place = self.content.store_own(&key, bytes.clone().freeze()).await?
            }
            UploadBytes::Staged(staged) => row.place = staged.commit(&key).await?,
            // An earlier attempt or request has stored them.
            UploadBytes::Placed { key: placed, row, .. } if *placed == key => {
                return Ok(row.clone());
            }
            UploadBytes::Placed { .. } | UploadBytes::Lost => {
                *bytes = UploadBytes::Lost;
                return Err(Error::damaged(
                    format!("upload of blob {digest}"),
                    "its bytes have become a blob with another digest",
                ));
            }
        }
        let staged = match std::mem::replace(bytes, UploadBytes::Lost) {
            UploadBytes::Staged(staged) if !row.place.is_empty() => Some(staged),
            _ => None,
        };
        *bytes = UploadBytes::Placed { key, row: row.clone(), staged };
        Ok(row)
    }
}
