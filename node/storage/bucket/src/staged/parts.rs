//! Sends the full parts of an upload, several at a time.

use std::sync::Arc;

use tokio::task::JoinSet;
use zot_ports::{Error, Result};

use crate::{
    MultipartUpload, ResendableBody,
    memory::UploadMemoryShare,
    parts::{PARTS_MAX, part_bytes, parts_bytes},
    store::BucketStore,
};

/// The parts of an upload, those that were sent and those that are being sent.
#[derive(Debug)]
pub(super) struct UploadParts {
    first_bytes: u64,
    /// The ETag of each part; `None` while it is being sent.
    etags: Vec<Option<String>>,
    flight: JoinSet<(usize, u64, Result<String>)>,
    flight_bytes: u64,
}

impl UploadParts {
    /// Continues after parts that were sent. The first of them have `first_bytes`.
    pub(super) fn new(first_bytes: u64, etags: Vec<String>) -> Self {
        let etags = etags.into_iter().map(Some).collect();
        Self { first_bytes, etags, flight: JoinSet::new(), flight_bytes: 0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.etags.is_empty()
    }

    /// Returns the total size of the parts.
    pub(super) fn bytes(&self) -> u64 {
        parts_bytes(self.first_bytes, self.etags.len())
    }

    /// Returns the size of the next part.
    pub(super) fn next_bytes(&self) -> u64 {
        part_bytes(self.first_bytes, self.etags.len())
    }

    /// Returns the ETags of the parts in order, up to the first that has not arrived.
    pub(super) fn etags(&self) -> Vec<String> {
        self.etags.iter().map_while(Clone::clone).collect()
    }

    /// Sends the next part in the background. Waits while too many are being sent.
    pub(super) async fn send(
        &mut self,
        store: &Arc<BucketStore>,
        to: MultipartUpload,
        body: ResendableBody,
        share: UploadMemoryShare,
    ) -> Result<()> {
        let (index, length, limits) = (self.etags.len(), body.len(), store.limits);
        if index >= PARTS_MAX {
            return Err(Error::remote(
                format!("upload part {} of {}", index + 1, to.key),
                format!("there are {PARTS_MAX} at most"),
            ));
        }
        while self.flight.len() >= limits.flight_parts_max
            || (self.flight_bytes + length > limits.flight_bytes_max && !self.flight.is_empty())
        {
            self.settle_one().await?;
        }
        self.etags.push(None);
        self.flight_bytes += length;
        let store = store.clone();
        self.flight.spawn(zot_traces::carry(async move {
            let sent = store.bucket.upload_part(&to, index, body).await;
            drop(share);
            (index, length, sent)
        }));
        Ok(())
    }

    async fn settle_one(&mut self) -> Result<()> {
        let Some(joined) = self.flight.join_next().await else { return Ok(()) };
        let (index, length, sent) = joined.map_err(|error| Error::Interrupted(error.into()))?;
        self.flight_bytes -= length;
        let etag = sent?;
        if let Some(part) = self.etags.get_mut(index) {
            *part = Some(etag);
        }
        Ok(())
    }

    /// Waits until all parts have arrived.
    pub(super) async fn settle(&mut self) -> Result<()> {
        while !self.flight.is_empty() {
            self.settle_one().await?;
        }
        Ok(())
    }
}
