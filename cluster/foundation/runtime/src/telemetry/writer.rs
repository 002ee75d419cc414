//! The queue between callers that log and the thread that writes. It is limited in bytes. When it
//! is full, lines are dropped and counted, so that no caller waits.

use std::mem;
use std::panic::Location;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use super::LogError;
use super::destination::{LogDestination, Sink};
use super::level::LogLevel;
use super::line::JsonLine;

/// The largest queue for a slow disk or terminal, in bytes: some ten thousand lines of requests.
pub(super) const PENDING_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The largest buffer that is kept after a burst.
const SPARE_BYTES_MAX: usize = 256 * 1024;
/// The longest wait for the last lines when a log is closed. A pipe without a reader must not keep
/// the process from ending.
const CLOSE_SECONDS_MAX: u64 = 2;

/// The options of a writer.
pub(super) struct WriterOptions {
    /// The name of its thread.
    pub(super) thread: &'static str,
    /// The name of its lines in the message about dropped ones.
    pub(super) noun: &'static str,
    pub(super) pending_bytes_max: usize,
    /// How long the thread gathers lines after each batch. Waking it for every line would cost more
    /// than the line.
    pub(super) linger: Duration,
}

/// Queues lines.
#[derive(Clone)]
pub(super) struct LogWriter(Arc<LogQueue>);

/// Closes its writer when dropped, after a limited wait for the last lines.
pub(super) struct WriterGuard(LogWriter);

struct LogQueue {
    options: WriterOptions,
    state: Mutex<WriterState>,
    /// Wakes the thread: there are lines, or the log is closing.
    wake: Condvar,
    /// Wakes callers of `flush`: all queued lines are written.
    settled: Condvar,
}

#[derive(Default)]
struct WriterState {
    pending: Vec<u8>,
    dropped: u64,
    /// Whether the thread waits for `wake`.
    idle: bool,
    writing: bool,
    closing: bool,
    replacement: Option<Sink>,
}

impl WriterState {
    fn is_settled(&self) -> bool {
        self.pending.is_empty() && self.dropped == 0 && !self.writing
    }
}

impl LogWriter {
    /// Starts the thread, which runs until the guard is dropped.
    pub(super) fn start(
        sink: Sink,
        options: WriterOptions,
    ) -> Result<(Self, WriterGuard), LogError> {
        let (state, wake, settled) = Default::default();
        let thread = options.thread;
        let writer = Self(Arc::new(LogQueue { options, state, wake, settled }));
        let queue = Arc::clone(&writer.0);
        thread::Builder::new()
            .name(thread.to_owned())
            .spawn(move || queue.run(LogDestination::new(sink)))
            .map_err(LogError::Thread)?;
        Ok((writer.clone(), WriterGuard(writer)))
    }

    /// Queues one line with its newline, or counts it as dropped. It never waits for the
    /// destination.
    pub(super) fn push(&self, line: &[u8]) {
        let mut state = self.0.state.lock();
        let limit = self.0.options.pending_bytes_max;
        let before = state.pending.len();
        if state.closing || before + line.len() > limit {
            state.dropped += 1;
            return;
        }
        state.pending.extend_from_slice(line);
        let half_full = before < limit / 2 && state.pending.len() >= limit / 2;
        if mem::take(&mut state.idle) || half_full {
            drop(state);
            self.0.wake.notify_one();
        }
    }

    /// Writes to another sink from the next batch on.
    pub(super) fn replace(&self, sink: Sink) {
        self.0.state.lock().replacement = Some(sink);
    }

    /// Waits until all queued lines are written, for at most `limit`. Returns whether they are.
    pub(super) fn flush(&self, limit: Duration) -> bool {
        let deadline = Instant::now() + limit;
        let mut state = self.0.state.lock();
        while !state.is_settled() {
            self.0.wake.notify_one();
            if self.0.settled.wait_until(&mut state, deadline).timed_out() {
                return state.is_settled();
            }
        }
        true
    }
}

impl Drop for WriterGuard {
    fn drop(&mut self) {
        self.0.flush(Duration::from_secs(CLOSE_SECONDS_MAX));
        self.0.0.state.lock().closing = true;
        self.0.0.wake.notify_one();
    }
}

impl LogQueue {
    fn run(&self, mut destination: LogDestination) {
        let mut batch = Vec::new();
        let mut lost = 0;
        while let Some(dropped) = self.next_batch(&mut batch, &mut destination) {
            lost += dropped + destination.write(&batch);
            if lost > 0 {
                self.report_lost(&mut lost, &mut destination);
            }
            batch.clear();
            batch.shrink_to(SPARE_BYTES_MAX);
        }
    }

    /// Waits for lines, and returns how many were dropped meanwhile. Returns `None` when the log is
    /// closed.
    fn next_batch(&self, batch: &mut Vec<u8>, destination: &mut LogDestination) -> Option<u64> {
        let mut state = self.state.lock();
        if mem::take(&mut state.writing) {
            self.settled.notify_all();
            if !self.options.linger.is_zero() && !state.closing {
                self.wake.wait_for(&mut state, self.options.linger);
            }
        }
        while state.pending.is_empty() && state.dropped == 0 {
            self.settled.notify_all();
            if state.closing {
                return None;
            }
            state.idle = true;
            self.wake.wait(&mut state);
            state.idle = false;
        }
        if let Some(sink) = state.replacement.take() {
            destination.replace(sink);
        }
        mem::swap(&mut state.pending, batch);
        state.writing = true;
        Some(mem::take(&mut state.dropped))
    }

    /// Writes how many lines are missing, once the destination accepts lines again.
    fn report_lost(&self, lost: &mut u64, destination: &mut LogDestination) {
        let mut buffer = Vec::new();
        let mut line = JsonLine::begin(&mut buffer, LogLevel::Warn);
        line.display("message", format_args!("{lost} {} dropped", self.options.noun));
        line.json("dropped", *lost);
        if destination.write(line.finish_at(Location::caller())) == 0 {
            *lost = 0;
        }
    }
}
