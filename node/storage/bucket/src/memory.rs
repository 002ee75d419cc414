//! Limits the memory of all uploads together: a budget for bytes on their way, and room for some
//! that are already in the bucket.

use std::{collections::VecDeque, time::Duration};

use parking_lot::Mutex;
use zot_ports::{Error, Result};
use zot_runtime::fairness::{FairLimits, FairPermit, FairSemaphore, RequestFlow};

use crate::buffer::UploadBuffer;

/// The unit in which memory is counted, in bytes.
const UNIT_BYTES: u64 = 4 << 10;
/// When to try again if too many uploads wait.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// Memory that all uploads share.
///
/// An upload never waits for memory while it holds bytes that only its client can release. If the
/// budget is used up, the upload first sends its bytes to the bucket. Uploads that fill a part
/// slowly do so too while others wait.
#[derive(Debug, Clone)]
pub(crate) struct UploadMemoryBudget {
    memory: FairSemaphore,
    units: usize,
}

/// A share of the budget. Dropping it returns the memory.
#[derive(Debug, Default)]
pub(crate) struct UploadMemoryShare {
    permits: Vec<FairPermit>,
    bytes: u64,
}

impl UploadMemoryShare {
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    fn add(&mut self, permit: FairPermit) {
        self.bytes += permit.units() as u64 * UNIT_BYTES;
        self.permits.push(permit);
    }
}

impl UploadMemoryBudget {
    pub(crate) fn new(bytes: u64) -> Self {
        let units = usize::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(usize::MAX).max(1);
        Self { memory: FairSemaphore::new("upload_memory", FairLimits::new(units)), units }
    }

    /// Converts bytes to units. A request for more than the whole budget gets the whole budget.
    fn units(&self, bytes: u64) -> usize {
        bytes.div_ceil(UNIT_BYTES).min(self.units as u64) as usize
    }

    /// Grows a share to at least `bytes`, if enough memory is free. Returns whether it did.
    pub(crate) fn try_grow(&self, share: &mut UploadMemoryShare, bytes: u64) -> bool {
        let more = self.units(bytes.saturating_sub(share.bytes()));
        if more > 0 {
            let Some(permit) = self.memory.try_acquire_for(RequestFlow::current(), more) else {
                return false;
            };
            share.add(permit);
        }
        true
    }

    /// Returns whether an upload waits for memory.
    pub(crate) fn is_wanted(&self) -> bool {
        self.memory.waiting() > 0
    }

    /// Waits for a share of `bytes`. Tenants are served in turn.
    pub(crate) async fn take(&self, bytes: u64) -> Result<UploadMemoryShare> {
        let permit = self.memory.acquire_for(RequestFlow::current(), self.units(bytes)).await;
        let mut share = UploadMemoryShare::default();
        share.add(permit.map_err(|full| Error::unavailable("capacity", RETRY_AFTER, full))?);
        Ok(share)
    }

    /// Returns the free memory in bytes.
    #[cfg(test)]
    pub(crate) fn left(&self) -> u64 {
        (self.units - self.memory.used()) as u64 * UNIT_BYTES
    }
}

/// The most recently flushed bytes, which may be needed again. They are in the bucket too.
#[derive(Debug)]
pub(crate) struct FlushedBytesCache {
    bytes_max: u64,
    state: Mutex<FlushedBytesState>,
}

#[derive(Debug, Default)]
struct FlushedBytesState {
    next: u64,
    bytes: u64,
    buffers: VecDeque<(FlushedBytesKey, UploadBuffer)>,
}

/// Identifies kept bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FlushedBytesKey(u64);

impl FlushedBytesCache {
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self { bytes_max, state: Mutex::default() }
    }

    /// Keeps a buffer until newer ones need its room.
    pub(crate) fn keep(&self, buffer: UploadBuffer) -> FlushedBytesKey {
        let mut state = self.state.lock();
        let ticket = FlushedBytesKey(state.next);
        state.next += 1;
        state.bytes += buffer.len();
        state.buffers.push_back((ticket, buffer));
        while state.bytes > self.bytes_max
            && let Some((_, oldest)) = state.buffers.pop_front()
        {
            state.bytes -= oldest.len();
        }
        ticket
    }

    /// Removes and returns a buffer, if it is still kept.
    pub(crate) fn take(&self, ticket: FlushedBytesKey) -> Option<UploadBuffer> {
        let mut state = self.state.lock();
        let index = state.buffers.iter().position(|(found, _)| *found == ticket)?;
        let (_, buffer) = state.buffers.remove(index)?;
        state.bytes -= buffer.len();
        Some(buffer)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[tokio::test]
    async fn shares_grow_while_there_is_something_left() {
        let (budget, mut share) =
            (UploadMemoryBudget::new(10 * UNIT_BYTES), UploadMemoryShare::default());
        assert!(budget.try_grow(&mut share, 1) && budget.try_grow(&mut share, 6 * UNIT_BYTES));
        assert_eq!((share.bytes(), budget.left()), (6 * UNIT_BYTES, 4 * UNIT_BYTES));
        assert!(!budget.try_grow(&mut UploadMemoryShare::default(), 5 * UNIT_BYTES));
        drop(share);
        assert_eq!(budget.take(100 * UNIT_BYTES).await.unwrap().bytes(), 10 * UNIT_BYTES);
        assert_eq!(budget.left(), 10 * UNIT_BYTES);
    }

    fn buffer(bytes: &'static [u8]) -> UploadBuffer {
        let mut buffer = UploadBuffer::default();
        buffer.push(Bytes::from_static(bytes));
        buffer
    }

    #[test]
    fn the_latest_bytes_are_kept() {
        let kept = FlushedBytesCache::new(6);
        let [first, second, third] = [b"aaa", b"bbb", b"ccc"].map(|bytes| kept.keep(buffer(bytes)));
        assert!(kept.take(first).is_none());
        assert_eq!(kept.take(second).unwrap().len(), 3);
        assert!(kept.take(second).is_none());
        let large = kept.keep(buffer(b"ddddddd"));
        assert!(kept.take(third).is_none() && kept.take(large).is_none());
    }
}
