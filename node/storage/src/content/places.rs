//! Keeps pushes away from the places of bytes that cleanup removes: see [`crate::cleanup::places`].

use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use zot_contract::UploadId;
use zot_macros::boxed;

use super::ContentStore;
use crate::{
    BlobAddress, BlobKey, Error, Result,
    metadata::{
        CommitOutcome, RowChange, RowCondition, RowKey, RowWrite, Transaction, rows::CondemnedRow,
    },
};

/// When a client should push again after its bytes were removed.
const PUSH_AGAIN_AFTER: Duration = Duration::from_secs(1);

impl ContentStore {
    /// Fails if a second writer may be using the bucket: see [`crate::writers`].
    #[boxed]
    pub async fn expect_sole_writer(&self) -> Result<()> {
        match &self.writer_guard {
            Some(guard) => guard.expect_sole_writer().await,
            None => Ok(()),
        }
    }

    /// Deletes bytes that no row needs any more. If a second writer prevents that, a later
    /// [cleanup](crate::cleanup::places) finds them.
    pub(crate) async fn delete_bytes(&self, at: &BlobAddress) -> Result<()> {
        self.expect_sole_writer().await?;
        self.blobs.delete(at).await
    }

    /// Condemns a place. If an earlier call noted it as removed and failed to remove the bytes,
    /// removes them. Returns whether it did.
    pub(crate) async fn condemn(&self, place: String) -> Result<bool> {
        let row = CondemnedRow { since_unix_ms: self.wall.unix_ms(), removed: false };
        let key = RowKey::Condemned(place.clone());
        let mut transaction = Transaction::new();
        transaction.put(key.clone(), RowCondition::Absent, row.encode_to_vec());
        if self.metadata.commit(transaction).await? == CommitOutcome::Committed {
            return Ok(false);
        }
        let condemned =
            self.metadata.get(&key).await?.map(|row| row.read::<CondemnedRow>(&key)).transpose()?;
        let again = condemned.is_some_and(|row| row.removed);
        if again {
            self.delete_bytes(&BlobAddress::unknown_at(place)).await?;
        }
        Ok(again)
    }

    /// Whether a place is condemned, so that no new row may refer to it.
    pub(crate) async fn is_condemned(&self, place: &str) -> Result<bool> {
        Ok(self.metadata.get(&RowKey::Condemned(place.to_owned())).await?.is_some())
    }

    /// Stores bytes that one repository has to itself. Returns their place, as
    /// [`crate::blobs::StagedBytes::commit`] does.
    pub(crate) async fn store_own(&self, key: &BlobKey, bytes: Bytes) -> Result<String> {
        if !self.is_condemned(key.as_str()).await? {
            return self.blobs.put(key, bytes).await.map(|()| String::new());
        }
        let mut staged = self.blobs.stage(UploadId::random()).await?;
        staged.write(vec![bytes]).await?;
        staged.commit(key).await
    }
}

/// The condition under which a push commits rows that refer to these bytes: cleanup has not
/// condemned them.
pub(crate) fn uncondemned(at: &BlobAddress) -> RowChange {
    RowChange {
        key: RowKey::Condemned(at.as_str().to_owned()),
        expect: RowCondition::Absent,
        write: RowWrite::Delete,
    }
}

/// The error for a push whose bytes were condemned before it committed their rows.
pub(crate) fn too_late() -> Error {
    Error::unavailable(
        "pushed content",
        PUSH_AGAIN_AFTER,
        "the push paused for so long that cleanup removed its bytes; push again",
    )
}
