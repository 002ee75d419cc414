//! Keeps pushes away from bytes that cleanup removes. Cleanup *condemns* their location first, and a
//! push commits its rows only if that has not happened.

use std::time::Duration;

use bytes::Bytes;
use zot_contract::UploadId;
use zot_macros::boxed;
use zot_ports::{BlobAddress, BlobKey, metadata::RowChange};

use super::ContentStore;
use crate::{
    Error, Result,
    tables::{CondemnedTable, rows::CondemnedRow},
};

/// When a client should push again after its bytes were removed.
const PUSH_AGAIN_AFTER: Duration = Duration::from_secs(1);

impl ContentStore {
    /// Fails if a second writer may be using the bucket.
    #[boxed]
    pub async fn expect_sole_writer(&self) -> Result<()> {
        match &self.writer_guard {
            Some(guard) => guard.confirm().await,
            None => Ok(()),
        }
    }

    /// Deletes bytes that no row needs any more. If a second writer prevents that, a later
    /// cleanup finds them.
    pub async fn delete_bytes(&self, at: &BlobAddress) -> Result<()> {
        self.expect_sole_writer().await?;
        self.blobs.delete(at).await
    }

    /// Condemns a place. If an earlier call noted it as removed and failed to remove the bytes,
    /// removes them. Returns whether it did.
    pub async fn condemn(&self, place: String) -> Result<bool> {
        let row = CondemnedRow { since_unix_ms: self.wall.unix_ms(), removed: false };
        let key = CondemnedTable::key(&place);
        if self.metadata.apply([key.clone().create(&row)]).await? {
            return Ok(false);
        }
        let again = self.metadata.value(key).await?.is_some_and(|row| row.removed);
        if again {
            self.delete_bytes(&BlobAddress::unknown_at(place)).await?;
        }
        Ok(again)
    }

    /// Whether a place is condemned, so that no new row may refer to it.
    pub async fn is_condemned(&self, place: &str) -> Result<bool> {
        self.metadata.exists(CondemnedTable::key(place)).await
    }

    /// Stores bytes that one repository has to itself. Returns their place, as
    /// [`zot_ports::blobs::StagedBytes::commit`] does.
    pub async fn store_own(&self, key: &BlobKey, bytes: Bytes) -> Result<String> {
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
pub fn uncondemned(at: &BlobAddress) -> RowChange {
    CondemnedTable::key(at.as_str()).expect_absent()
}

/// The error for a push whose bytes were condemned before it committed their rows.
pub fn removed_by_cleanup() -> Error {
    Error::unavailable(
        "pushed content",
        PUSH_AGAIN_AFTER,
        "the push paused for so long that cleanup removed its bytes; push again",
    )
}
