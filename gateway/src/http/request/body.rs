//! The body of a request: bounded, with an idle timeout, and never left half-read on a connection
//! that stays open.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use axum::{
    body::Body,
    http::{Version, header, request::Parts},
};
use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt as _};
use http_body::Body as _;
use tokio::{runtime::Handle, time::timeout};
use zot_contract::{BoxError, RegistryError, UploadChunk};
use zot_oci::ByteRange;
use zot_runtime::{
    fairness::{FairPermit, QueueFull, RequestFlow},
    progress::{MinimumPace, ProgressTimeout},
};

use crate::{
    http::{error::HttpRefusal, metrics},
    transfers::{SMALL_BYTES_MAX, TransferLimits, UploadPace},
};

/// The maximum number of bytes of an unwanted body that are read and dropped, so that the client
/// reads the response. This is twice the usual limit of a manifest, so that a client whose manifest
/// is a little too large gets its 413.
const UNWANTED_BYTES_MAX: u64 = 8 * 1024 * 1024;
/// The timeout of that.
const UNWANTED_TIME_MAX: Duration = Duration::from_secs(5);

/// The lowest average pace over the time limit on progress, in bytes per second. A slower
/// connection is cut. The slowest lines over which users push are ten times as fast.
const BYTES_PER_SECOND_MIN: f64 = 100.0;

/// The memory that an upload slot stands for, if a body is collected.
const SLOT_BYTES: u64 = 1024 * 1024;
/// The longest wait for an upload slot.
const SLOT_WAIT_MAX: Duration = Duration::from_secs(5 * 60);

/// The body of a request.
pub(crate) struct RequestBody {
    pieces: Timed,
    /// The number of bytes that are still to come, if a header says so.
    expected: Option<u64>,
    continued: ContinueState,
    /// Reads and drops the rest.
    linger: Option<Handle>,
    ended: bool,
    waited: BodyWaitTime,
    /// When the wait for the next piece began.
    waits_since: Option<Instant>,
    /// Its pace, if it has an upload slot.
    pace: Option<UploadPace>,
    /// Stands for its flow-control window, until it is admitted.
    window: Option<Box<FairPermit>>,
}

/// The time for which the client's body was waited for. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct BodyWaitTime(Option<Arc<AtomicU64>>);

impl BodyWaitTime {
    fn add(&self, time: Duration) {
        if let Some(micros) = &self.0 {
            micros
                .fetch_add(u64::try_from(time.as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
        }
    }

    pub(crate) fn total(&self) -> Duration {
        Duration::from_micros(self.0.as_ref().map_or(0, |micros| micros.load(Ordering::Relaxed)))
    }
}

/// A body without a time limit as a whole, but with one on its progress.
type Timed = ProgressTimeout<MinimumPace<BodyChunks>>;

/// The data of a body, without trailers.
struct BodyChunks(Body);

/// Whether a client with `Expect: 100-continue` has been told to send its body.
#[derive(Clone)]
pub(crate) struct ContinueState(Option<Arc<AtomicBool>>);

impl ContinueState {
    fn of(head: &Parts) -> Self {
        let asks = head.headers.get(header::EXPECT);
        let asks = asks.is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"100-continue"));
        Self(asks.then(Arc::default))
    }

    fn mark_sent(&self) {
        if let Some(sent) = &self.0 {
            sent.store(true, Ordering::Relaxed);
        }
    }

    /// Whether the client still waits. Then its body never comes, and the connection must be
    /// closed.
    pub(crate) fn is_awaited(&self) -> bool {
        self.0.as_ref().is_some_and(|sent| !sent.load(Ordering::Relaxed))
    }
}

impl RequestBody {
    /// The body that came with `head`. `progress` is the longest wait for its next bytes, and the
    /// time over which their pace is judged.
    pub(crate) fn new(head: &Parts, body: Body, progress: Duration) -> Self {
        let ended = body.is_end_stream();
        Self {
            expected: body.size_hint().exact(),
            pieces: timed(body, progress),
            continued: ContinueState::of(head),
            linger: (!ended).then(Handle::current),
            waited: BodyWaitTime((!ended).then(Arc::default)),
            waits_since: None,
            pace: None,
            window: None,
            ended,
        }
    }

    /// Counts the bytes that an HTTP/2 client can send ahead towards the current tenant, until the
    /// body is admitted.
    pub(crate) fn reserve_window(
        &mut self,
        limits: &TransferLimits,
        version: Version,
    ) -> Result<(), QueueFull> {
        let is_small = self.ended || self.expected.is_some_and(|it| it <= SMALL_BYTES_MAX as u64);
        if version == Version::HTTP_2 && !is_small {
            let window = limits.upload_windows.try_acquire_for(RequestFlow::current(), 1);
            self.window = Some(Box::new(window.ok_or(QueueFull { resource: "upload_windows" })?));
        }
        Ok(())
    }

    /// Waits for the upload slots that the body needs. A handler either streams it, or collects up
    /// to `collected_bytes_max` in memory.
    pub(crate) async fn admit(
        &mut self,
        limits: &TransferLimits,
        version: Version,
        collected_bytes_max: Option<u64>,
    ) -> Result<Option<FairPermit>, QueueFull> {
        // Until now, it counted towards the address instead of the verified tenant.
        self.window = None;
        let units = match collected_bytes_max.map(|most| self.expected.unwrap_or(most).min(most)) {
            _ if self.ended => return Ok(None),
            Some(bytes) if bytes <= SMALL_BYTES_MAX as u64 => return Ok(None),
            Some(bytes) => bytes.div_ceil(SLOT_BYTES) as usize,
            None => 1,
        };
        let (slots, flow) = (&limits.uploads, RequestFlow::current());
        self.pace = Some(UploadPace::new(slots.clone()));
        if let Some(slot) = slots.try_acquire_for(flow, units) {
            return Ok(Some(slot));
        }
        self.reserve_window(limits, version)?;
        let slot = timeout(SLOT_WAIT_MAX, slots.acquire_for(flow, units)).await;
        self.window = None;
        slot.unwrap_or(Err(QueueFull { resource: "uploads" })).map(Some)
    }

    /// A handle that later reports whether the body was read.
    pub(crate) fn continued(&self) -> ContinueState {
        self.continued.clone()
    }

    /// The time for which the body is waited for, as it grows.
    pub(crate) fn waited(&self) -> BodyWaitTime {
        self.waited.clone()
    }

    /// The number of bytes that were announced.
    pub(crate) fn announced(&self) -> Option<u64> {
        self.expected
    }

    /// The body as a chunk for the end of an upload.
    pub(crate) fn into_chunk(self) -> UploadChunk {
        UploadChunk { at: None, length: self.expected, stream: self.boxed() }
    }

    /// The body as the chunk that covers `range`; a body of another length breaks off.
    pub(crate) fn into_chunk_of(mut self, range: ByteRange) -> UploadChunk {
        self.expected = Some(range.length());
        self.into_chunk().at(range.first())
    }

    /// The whole body, or [`HttpRefusal::body_too_large`] as soon as it is known to have more
    /// than `bytes_max` bytes.
    pub(crate) async fn collect(mut self, bytes_max: u64) -> Result<Bytes, HttpRefusal> {
        if self.expected.is_some_and(|expected| expected > bytes_max) {
            return Err(HttpRefusal::body_too_large(bytes_max));
        }
        let announced = self.expected.and_then(|expected| usize::try_from(expected).ok());
        let Some(first) = self.next().await.transpose().map_err(RegistryError::BodyBroken)? else {
            return Ok(Bytes::new());
        };
        if announced == Some(first.len()) {
            return Ok(first);
        }
        let mut whole = BytesMut::with_capacity(announced.unwrap_or(2 * first.len()));
        let mut next = Some(first);
        while let Some(piece) = next {
            whole.extend_from_slice(&piece);
            if whole.len() as u64 > bytes_max {
                return Err(HttpRefusal::body_too_large(bytes_max));
            }
            next = self.next().await.transpose().map_err(RegistryError::BodyBroken)?;
        }
        Ok(whole.freeze())
    }

    fn counted(&mut self, bytes: Bytes) -> Result<Bytes, BoxError> {
        if let Some(expected) = &mut self.expected {
            *expected = expected
                .checked_sub(bytes.len() as u64)
                .ok_or("the body is longer than its headers declare")?;
        }
        Ok(bytes)
    }

    fn end(&mut self) -> Option<Result<Bytes, BoxError>> {
        self.ended = true;
        let missing = self.expected.take().filter(|missing| *missing > 0)?;
        Some(Err(format!("the body ended {missing} bytes before its declared length").into()))
    }
}

impl Stream for RequestBody {
    type Item = Result<Bytes, BoxError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.ended {
            return Poll::Ready(None);
        }
        self.continued.mark_sent();
        let Poll::Ready(next) = self.pieces.poll_next_unpin(cx) else {
            self.waits_since.get_or_insert_with(Instant::now);
            let Some(pace) = &mut self.pace else { return Poll::Pending };
            let slow = ready!(pace.poll_too_slow(cx));
            self.ended = true;
            return Poll::Ready(Some(Err(slow.into())));
        };
        if let Some(since) = self.waits_since.take() {
            self.waited.add(since.elapsed());
        }
        Poll::Ready(match next {
            Some(Ok(bytes)) => {
                metrics::received(bytes.len());
                if let Some(pace) = &mut self.pace {
                    pace.received(bytes.len());
                }
                Some(self.counted(bytes))
            }
            Some(Err(error)) => {
                self.ended = true;
                Some(Err(error))
            }
            None => self.end(),
        })
    }
}

impl Stream for BodyChunks {
    type Item = Result<Bytes, BoxError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            match ready!(Pin::new(&mut self.0).poll_frame(cx)) {
                Some(Ok(frame)) => {
                    if let Ok(bytes) = frame.into_data() {
                        return Poll::Ready(Some(Ok(bytes)));
                    }
                }
                Some(Err(error)) => return Poll::Ready(Some(Err(error.into_inner()))),
                None => return Poll::Ready(None),
            }
        }
    }
}

/// A client that writes a body reads the response only when it is done. Closing at once would reset
/// the connection (or the stream, to which not every client reacts well) and destroy a response
/// that is already on its way, so the rest of the body is read first, within bounds.
impl Drop for RequestBody {
    fn drop(&mut self) {
        if self.ended || self.expected == Some(0) || self.continued.is_awaited() {
            return;
        }
        if let Some(runtime) = self.linger.take() {
            let nothing = timed(Body::empty(), UNWANTED_TIME_MAX);
            let rest = std::mem::replace(&mut self.pieces, nothing);
            runtime.spawn(timeout(UNWANTED_TIME_MAX, read_and_drop(rest)));
        }
    }
}

fn timed(body: Body, progress: Duration) -> Timed {
    let bytes_min = (BYTES_PER_SECOND_MIN * progress.as_secs_f64()) as u64;
    ProgressTimeout::new(MinimumPace::new(BodyChunks(body), bytes_min, progress), progress)
}

async fn read_and_drop(mut rest: Timed) {
    let mut read = 0;
    while let Some(Ok(bytes)) = rest.next().await {
        read += bytes.len() as u64;
        if read > UNWANTED_BYTES_MAX {
            return;
        }
    }
}
