//! A stream that fails when its bytes arrive too slowly.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::Stream;
use tokio::time::Instant;

/// Fewer bytes arrived than required.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{bytes} bytes in {} s, at least {bytes_min} are expected", waited.as_secs_f64())]
pub struct SlowTransfer {
    /// The number of bytes that arrived.
    pub bytes: u64,
    /// The required number.
    pub bytes_min: u64,
    /// The time spent waiting for them.
    pub waited: Duration,
}

/// Passes on the bytes of a stream, and ends it with [`SlowTransfer`] if fewer than `bytes_min`
/// arrive within `window`. Each window is judged at its end, so the bytes may arrive at any time in
/// it.
///
/// Only the time in which the reader waits for bytes counts. A single wait counts for at most half
/// of the window, because this process itself may have been paused. Silence is noticed only when
/// the next bytes arrive: [`super::ProgressTimeout`] limits it.
pub struct MinimumPace<S> {
    stream: S,
    bytes_min: u64,
    window: Duration,
    /// The bytes of this window, and the time spent waiting for them.
    bytes: u64,
    waited: Duration,
    waiting_since: Option<Instant>,
    ended: bool,
}

impl<S> MinimumPace<S> {
    /// Requires `bytes_min` in each `window`.
    pub const fn new(stream: S, bytes_min: u64, window: Duration) -> Self {
        Self {
            stream,
            bytes_min,
            window,
            bytes: 0,
            waited: Duration::ZERO,
            waiting_since: None,
            ended: false,
        }
    }

    fn judge(&mut self, bytes: usize) -> Result<(), SlowTransfer> {
        self.bytes += bytes as u64;
        if self.waited < self.window {
            return Ok(());
        }
        let (bytes, waited) = (std::mem::take(&mut self.bytes), std::mem::take(&mut self.waited));
        if bytes < self.bytes_min {
            Err(SlowTransfer { bytes, bytes_min: self.bytes_min, waited })
        } else {
            Ok(())
        }
    }
}

impl<S, T, E> Stream for MinimumPace<S>
where
    S: Stream<Item = Result<T, E>> + Unpin,
    T: AsRef<[u8]>,
    E: From<SlowTransfer>,
{
    type Item = Result<T, E>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        if this.ended {
            return Poll::Ready(None);
        }
        let Poll::Ready(item) = Pin::new(&mut this.stream).poll_next(cx) else {
            this.waiting_since.get_or_insert_with(Instant::now);
            return Poll::Pending;
        };
        let waited = this.waiting_since.take().map_or(Duration::ZERO, |since| since.elapsed());
        this.waited += waited.min(this.window / 2);
        let Some(Ok(bytes)) = item else {
            this.ended = item.is_none();
            return Poll::Ready(item);
        };
        Poll::Ready(Some(match this.judge(bytes.as_ref().len()) {
            Ok(()) => Ok(bytes),
            Err(slow) => {
                this.ended = true;
                Err(slow.into())
            }
        }))
    }
}
