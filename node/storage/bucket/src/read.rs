//! Reads objects as streams, and resumes them after interruptions.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt, stream};
use zot_oci::ByteRange;
use zot_ports::{
    Error, Result,
    blobs::{PIECE_BYTES, Pieces},
};
use zot_timing::ExponentialBackoff;

use crate::{BoxError, ObjectResponse, store::BucketStore};

/// The most interruptions in a row without progress. Each new request is retried too.
const BREAKS_MAX: u32 = 4;

/// The number of bytes that count as progress.
const PROGRESS_BYTES: u64 = 64 << 10;

/// The pauses before resumptions. They grow with each interruption without progress.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_millis(50), Duration::from_millis(400));

/// When a client should try again after too many interruptions.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// An object that is being read.
struct ObjectReader {
    store: Arc<BucketStore>,
    key: String,
    found: ObjectResponse,
    /// Received bytes that are too many for one piece.
    received: Bytes,
    next: u64,
    last: u64,
    breaks: u32,
    /// The offset at which the current body began, to measure progress.
    began: u64,
}

/// Starts to read a range of an object. Returns the object's size and the bytes. Returns `None` if
/// the object does not exist or the range lies outside it.
pub(crate) async fn open(
    store: &Arc<BucketStore>,
    key: String,
    range: ByteRange,
) -> Result<Option<(u64, Pieces)>> {
    let Some(found) = store.bucket.get(&key, Some(range)).await? else { return Ok(None) };
    Ok(Some((found.size, pieces(store, key, found, range.first(), range.last()))))
}

/// The bytes of an object from `first` to `last`, whose beginning was `found`.
fn pieces(
    store: &Arc<BucketStore>,
    key: String,
    found: ObjectResponse,
    first: u64,
    last: u64,
) -> Pieces {
    let reading = ObjectReader {
        store: store.clone(),
        key,
        found,
        received: Bytes::new(),
        next: first,
        last,
        breaks: 0,
        began: first,
    };
    let pieces = stream::try_unfold(reading, |mut reading| async {
        let piece = reading.piece().await?;
        Ok(piece.map(|piece| (piece, reading)))
    });
    pieces.boxed()
}

/// Like [`open`], but shortens the range to the object's end. Returns `None` only if the object
/// does not exist.
pub(crate) async fn open_within(
    store: &Arc<BucketStore>,
    key: String,
    range: ByteRange,
) -> Result<Option<(u64, Pieces)>> {
    match store.bucket.get(&key, Some(range)).await? {
        Some(found) => {
            let last = range.last().min(found.size.saturating_sub(1));
            Ok(Some((found.size, pieces(store, key, found, range.first(), last))))
        }
        // Services give the same response for an absent object and for an empty one.
        None => {
            // An object that has bytes in the range was created after the first request.
            let size = store.bucket.size(&key).await?.filter(|size| *size <= range.first());
            Ok(size.map(|size| (size, stream::empty().boxed())))
        }
    }
}

impl ObjectReader {
    /// Returns the next piece.
    async fn piece(&mut self) -> Result<Option<Bytes>> {
        while self.received.is_empty() {
            if self.next > self.last {
                return Ok(None);
            }
            let Err(broken) = self.receive().await else { continue };
            self.begin_again(broken).await?;
        }
        let length = self.received.len().min(PIECE_BYTES);
        Ok(Some(self.received.split_to(length)))
    }

    /// Receives the next bytes.
    async fn receive(&mut self) -> std::result::Result<(), BoxError> {
        let frame = std::future::poll_fn(|cx| self.found.body.as_mut().poll_frame(cx)).await;
        let frame = frame.ok_or("the body ended early")??;
        let mut bytes = frame.into_data().unwrap_or_default();
        bytes.truncate(usize::try_from(self.last - self.next + 1).unwrap_or(usize::MAX));
        self.next += bytes.len() as u64;
        self.received = bytes;
        Ok(())
    }

    /// Requests the rest of an interrupted body.
    async fn begin_again(&mut self, broken: BoxError) -> Result<()> {
        let got_on = self.next - self.began >= PROGRESS_BYTES;
        self.breaks = if got_on { 1 } else { self.breaks + 1 };
        if self.breaks > BREAKS_MAX {
            return Err(Error::unavailable("blob store", RETRY_AFTER, broken));
        }
        tracing::debug!(
            key = self.key,
            at = self.next,
            error = &*broken as &dyn std::error::Error,
            "reading an object was interrupted: requesting the rest"
        );
        tokio::time::sleep(BACKOFF.pause(self.breaks - 1)).await;
        let rest = ByteRange::new(self.next, self.last);
        match self.store.bucket.get(&self.key, rest).await? {
            Some(found) if found.size == self.found.size => {
                (self.found, self.began) = (found, self.next);
                Ok(())
            }
            _ => {
                Err(Error::damaged(format!("object {}", self.key), "it changed while it was read"))
            }
        }
    }
}
