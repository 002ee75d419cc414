//! A download that gives up its stream while others need its slot, and later continues at the same
//! byte.
//!
//! The HTTP library does not poll a response whose client reads nothing. So everything that others
//! may wait for is in a shared state, which a task clears.

use std::{
    ops::Range,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use zot_contract::{BlobPiece, BlobStream, KernelBytes, RegistryError, Result, SEGMENT_BYTES};
use zot_oci::ByteRange;
use zot_runtime::{fairness::FairPermit, tasks::spawn};
use zot_timing::jitter;

use super::{INTERRUPTED, frames::DownloadFrames, must_share, source::BlobSource};
use crate::zero_copy_queue::ZeroCopyQueue;

/// How long a download that sends nothing keeps its slot while others wait.
const STALLED_AFTER: Duration = Duration::from_secs(1);
/// How long any download keeps its slot while others wait.
const TURN_TIME_MAX: Duration = Duration::from_secs(5);
/// How long a download whose source sent nothing waits for a slow slot, before it tries without.
const SLOW_SLOT_WAIT_MAX: Duration = Duration::from_secs(20);
/// The pause between attempts during an outage.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The sizes of the range that a download reads in one turn while others wait. It adapts to what
/// the client takes within [`STALLED_AFTER`], so that few bytes are read in vain.
const TURN_BYTES_MIN: u64 = 256 << 10;
const TURN_BYTES_FIRST: u64 = 1 << 20;
const TURN_BYTES_MAX: u64 = 4 * SEGMENT_BYTES;

/// The frames of a range of a blob. There are exactly as many bytes, or an error ends them.
pub(crate) struct BlobDownload {
    state: Arc<Mutex<DownloadState>>,
    frames: DownloadFrames,
    /// Absent if the download is never paused.
    turns: Option<DownloadTurns>,
}

#[derive(Default)]
struct DownloadState {
    /// The bytes that are in no frame yet.
    missing: Range<u64>,
    /// The open stream, and the offset at which it ends.
    stream: Option<(BlobStream, u64)>,
    /// What was taken from the stream, and is in no frame yet.
    piece: Option<Result<BlobPiece>>,
    slot: Option<FairPermit>,
    /// Lets it keep `slot` until the first piece of the turn, however long that takes.
    slow_slot: Option<FairPermit>,
    /// Whether the last turn ended before the source had sent anything.
    is_source_slow: bool,
    /// Whether a task waits for a slot or opens the stream.
    is_opening: bool,
    /// When the last turn got its first piece.
    turn_began: Option<Instant>,
    /// The reader, if it waits for the stream.
    reader: Option<Waker>,
}

/// Gets and gives up the slots of one download.
struct DownloadTurns {
    source: Arc<BlobSource>,
    state: Arc<Mutex<DownloadState>>,
    turn_bytes: u64,
    task: Option<AbortOnDropHandle<()>>,
}

impl BlobDownload {
    /// Sends a stream of up to [`super::SMALL_BYTES_MAX`] bytes.
    pub(crate) fn small(stream: BlobStream, length: u64, outlet: Option<ZeroCopyQueue>) -> Self {
        let state = DownloadState::shared(0..length, Some(stream));
        Self { state, frames: DownloadFrames::new(outlet, None), turns: None }
    }

    /// Sends a whole blob of `size` bytes without a pause, so that it ends as its stream does.
    pub(super) fn unpaused(
        source: &BlobSource,
        (stream, size): (BlobStream, u64),
        slot: FairPermit,
        outlet: Option<ZeroCopyQueue>,
    ) -> Self {
        let state = DownloadState::shared(0..size, Some(stream));
        state.lock().slot = Some(slot);
        let buffers = Some((source.limits.buffers.clone(), source.flow));
        Self { state, frames: DownloadFrames::new(outlet, buffers), turns: None }
    }

    /// Sends `range` of a blob. `opened` has these bytes, if the caller has opened them already.
    pub(crate) fn new(
        source: Arc<BlobSource>,
        range: ByteRange,
        opened: Option<BlobStream>,
        outlet: Option<ZeroCopyQueue>,
    ) -> Self {
        let frames =
            DownloadFrames::new(outlet, Some((source.limits.buffers.clone(), source.flow)));
        let shared = DownloadState::shared(range.first()..range.last() + 1, opened);
        let state = Arc::clone(&shared);
        let mut turns = DownloadTurns { source, state, turn_bytes: TURN_BYTES_FIRST, task: None };
        let mut state = shared.lock();
        if state.stream.is_some() {
            // The first piece shows whether a slot is needed.
            if turns.may_read_local_files() {
                let _ = state.poll_piece(&mut Context::from_waker(Waker::noop()));
            }
            turns.take_slot_or_pause(&mut state);
        }
        drop(state);
        Self { state: shared, frames, turns: Some(turns) }
    }
}

impl Stream for BlobDownload {
    type Item = Result<Bytes>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { state, frames, turns } = self.get_mut();
        let mut state = state.lock();
        state.reader = None;
        ready!(frames.poll_ready(cx));
        if state.missing.is_empty() {
            return Poll::Ready(None);
        }
        let polled = match turns {
            Some(turns) => turns.source.flow.sync_scope(|| turns.poll_piece(&mut state, cx)),
            None => state.poll_piece(cx),
        };
        let Some(piece) = state.piece.take_if(|_| polled.is_ready()) else {
            state.reader = Some(cx.waker().clone());
            return Poll::Pending;
        };
        let (frame, rest) = frames.split(piece?).map_err(RegistryError::internal)?;
        state.piece = rest.map(Ok);
        state.missing.start += frame.len() as u64;
        if state.stream.as_ref().is_some_and(|(_, end)| *end == state.missing.start) {
            state.pause();
        }
        Poll::Ready(Some(Ok(frame)))
    }
}

impl DownloadState {
    fn shared(missing: Range<u64>, stream: Option<BlobStream>) -> Arc<Mutex<Self>> {
        let stream = stream.map(|stream| (stream, missing.end));
        Arc::new(Mutex::new(Self { missing, stream, ..Self::default() }))
    }

    /// Fills `piece` from the stream. Without a stream, it is pending.
    fn poll_piece(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while self.piece.is_none() {
            let Some((stream, end)) = &mut self.stream else { return Poll::Pending };
            let expected = *end - self.missing.start;
            let wrong = |text: String| Some(Err(RegistryError::internal(text)));
            self.piece = match ready!(stream.poll_next_unpin(cx)) {
                None => wrong(format!("blob ended {expected} bytes before its recorded size")),
                Some(Ok(piece)) if piece.length() > expected => {
                    let surplus = piece.length() - expected;
                    wrong(format!("blob is {surplus} bytes longer than its recorded size"))
                }
                Some(Ok(piece)) if piece.length() == 0 => None,
                next => next,
            };
        }
        Poll::Ready(())
    }

    /// Releases everything but an error.
    fn pause(&mut self) {
        (self.stream, self.slot, self.slow_slot) = (None, None, None);
        self.piece.take_if(|piece| piece.is_ok());
        self.wake_reader();
    }

    fn wake_reader(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

impl DownloadTurns {
    /// In a cluster, a stream that is in a file may have the next segment open at another node.
    fn may_read_local_files(&self) -> bool {
        self.source.claims.is_none()
    }

    fn poll_piece(&mut self, state: &mut DownloadState, cx: &mut Context<'_>) -> Poll<()> {
        if state.poll_piece(cx).is_ready() {
            self.take_slot_or_pause(state);
        }
        if state.piece.is_some() {
            state.slow_slot = None;
            state.turn_began.get_or_insert_with(Instant::now);
            return Poll::Ready(());
        }
        if state.stream.is_none() && !state.is_opening {
            self.resume(state);
        }
        Poll::Pending
    }

    /// A stream needs a slot, unless it reads a file from the page cache.
    fn take_slot_or_pause(&mut self, state: &mut DownloadState) {
        let is_file = matches!(state.piece, Some(Ok(BlobPiece::Held(KernelBytes::File(_)))));
        if is_file && self.may_read_local_files() {
            state.slot = None;
        } else if state.slot.is_none() && state.stream.is_some() {
            state.slot = self.source.limits.downloads.try_acquire_for(self.source.flow, 1);
            if state.slot.is_none() {
                return state.pause();
            }
            self.run(watch_turn(Arc::clone(&self.source), Arc::clone(&self.state)));
        }
    }

    /// Starts to wait for the next turn.
    fn resume(&mut self, state: &mut DownloadState) {
        self.turn_bytes = match state.turn_began.take().map(|began| began.elapsed()) {
            Some(took) if took < STALLED_AFTER / 2 => (self.turn_bytes * 2).min(TURN_BYTES_MAX),
            Some(took) if took > STALLED_AFTER => (self.turn_bytes / 2).max(TURN_BYTES_MIN),
            _ => self.turn_bytes,
        };
        state.is_opening = true;
        let (source, shared) = (Arc::clone(&self.source), Arc::clone(&self.state));
        let (missing, turn_bytes) = (state.missing.clone(), self.turn_bytes);
        self.run(async move {
            let mut first_failure = None;
            let opened = loop {
                match open_turn(&source, &shared, missing.clone(), turn_bytes).await {
                    Err(RegistryError::Unavailable { .. } | RegistryError::Moved { .. })
                        if first_failure.get_or_insert_with(Instant::now).elapsed()
                            < source.outage_wait =>
                    {
                        shared.lock().pause();
                        sleep(jitter(RETRY_PAUSE)).await;
                    }
                    opened => break opened,
                }
            };
            {
                let mut state = shared.lock();
                match opened {
                    Ok(stream) => state.stream = Some(stream),
                    Err(error) => {
                        state.piece = Some(Err(error));
                        state.pause();
                    }
                }
                state.is_opening = false;
                state.wake_reader();
            }
            watch_turn(source, shared).await;
        });
    }

    fn run(&mut self, turn: impl Future<Output = ()> + Send + 'static) {
        self.task.replace(AbortOnDropHandle::new(spawn(turn)));
    }
}

/// Waits for a slot, which it leaves in `state`. Returns a stream of the next bytes, and the offset
/// of their end.
async fn open_turn(
    source: &Arc<BlobSource>,
    state: &Arc<Mutex<DownloadState>>,
    missing: Range<u64>,
    turn_bytes: u64,
) -> Result<(BlobStream, u64)> {
    let slots = &source.limits.downloads;
    loop {
        if std::mem::take(&mut state.lock().is_source_slow) {
            let slow_slot = source.limits.slow_downloads.acquire_for(source.flow, 1);
            let slow_slot = timeout(jitter(SLOW_SLOT_WAIT_MAX), slow_slot).await;
            state.lock().slow_slot = slow_slot.ok().and_then(|granted| granted.ok());
        }
        let slot = slots.acquire_for(source.flow, 1).await.map_err(RegistryError::overloaded)?;
        state.lock().slot = Some(slot);
        let is_alone = !must_share(slots, source.flow);
        let end = if is_alone { missing.end } else { missing.end.min(missing.start + turn_bytes) };
        let range = ByteRange::new(missing.start, end - 1);
        let range =
            range.ok_or_else(|| RegistryError::internal("a complete download was resumed"))?;
        tokio::select! {
            biased;
            opened = source.open(range) => return Ok((opened?, end)),
            () = watch_turn(Arc::clone(source), Arc::clone(state)) => {}
        }
    }
}

/// Pauses the download if others wait, and it stalls or has had its turn.
async fn watch_turn(source: Arc<BlobSource>, state: Arc<Mutex<DownloadState>>) {
    let (began, mut previous) = (Instant::now(), state.lock().missing.start);
    // Otherwise downloads that began together would be replaced in bursts.
    let mut pause = jitter(STALLED_AFTER);
    loop {
        sleep(std::mem::replace(&mut pause, STALLED_AFTER)).await;
        let mut state = state.lock();
        if state.slot.is_none() {
            return;
        }
        let offset = state.missing.start;
        let is_over = offset == previous || began.elapsed() >= TURN_TIME_MAX;
        if is_over && must_share(&source.limits.downloads, source.flow) {
            // Some must go on waiting, or a slow store would never deliver anything.
            let awaits_source =
                state.is_opening || state.turn_began.is_none() && state.reader.is_some();
            if awaits_source && state.slow_slot.is_none() {
                state.slow_slot = source.limits.slow_downloads.try_acquire_for(source.flow, 1);
            }
            if !awaits_source || state.slow_slot.is_none() {
                INTERRUPTED.add(["download"], 1);
                state.is_source_slow = awaits_source;
                return state.pause();
            }
        }
        // A reader that does not come back waits for its client.
        state.wake_reader();
        previous = offset;
    }
}
