//! The levels of zot's log, and the current level, which may change while the process runs.

use std::sync::atomic::{AtomicU8, Ordering};

use tracing::{Level, Metadata};
use tracing_subscriber::filter::LevelFilter;

/// The Raft library. It logs an error for each message to a node that is down.
const VERBOSE: &str = "openraft";

/// A level. zot's `trace` is `Debug`; its `fatal` and `panic` are `Error`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum LogLevel {
    /// Details from our own code.
    Debug,
    /// Normal events, including the line of each request.
    Info,
    /// Events that may need an operator's attention.
    Warn,
    /// Failures.
    Error,
}

impl LogLevel {
    /// Returns the name written as `level`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Debug => "debug",
            Self::Info => "info",
            Self::Warn => "warn",
            Self::Error => "error",
        }
    }

    pub(super) fn of(level: &Level) -> Self {
        match *level {
            Level::ERROR => Self::Error,
            Level::WARN => Self::Warn,
            Level::INFO => Self::Info,
            _ => Self::Debug,
        }
    }

    const fn filter(self) -> LevelFilter {
        match self {
            Self::Debug => LevelFilter::DEBUG,
            Self::Info => LevelFilter::INFO,
            Self::Warn => LevelFilter::WARN,
            Self::Error => LevelFilter::ERROR,
        }
    }
}

/// The current level, which all parts of the log share.
#[derive(Debug)]
pub(super) struct CurrentLevel(AtomicU8);

impl CurrentLevel {
    pub(super) const fn new(level: LogLevel) -> Self {
        Self(AtomicU8::new(level as u8))
    }

    pub(super) fn get(&self) -> LogLevel {
        match self.0.load(Ordering::Relaxed) {
            0 => LogLevel::Debug,
            1 => LogLevel::Info,
            2 => LogLevel::Warn,
            _ => LogLevel::Error,
        }
    }

    pub(super) fn set(&self, level: LogLevel) {
        self.0.store(level as u8, Ordering::Relaxed);
        tracing::callsite::rebuild_interest_cache();
    }

    /// Whether an event or a span is recorded.
    ///
    /// Other crates log warnings and errors only, because their debug lines may hold secrets.
    /// [`VERBOSE`] logs at level debug only: it repeats several times a second what our own lines
    /// say once. Our spans are recorded at every level, so that a warning names its task or
    /// request.
    pub(super) fn allows(&self, metadata: &Metadata<'_>) -> bool {
        let own = metadata.target().starts_with("zot");
        if metadata.target().starts_with(VERBOSE) && self.get() > LogLevel::Debug {
            return false;
        }
        if metadata.is_span() {
            return own && *metadata.level() <= Level::INFO;
        }
        let level = if own { self.get() } else { self.get().max(LogLevel::Warn) };
        *metadata.level() <= level.filter()
    }

    pub(super) fn most_verbose(&self) -> LevelFilter {
        self.get().filter().max(LevelFilter::INFO)
    }
}
