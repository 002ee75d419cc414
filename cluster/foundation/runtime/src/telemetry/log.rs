//! The log of a process: started once, adjusted through a handle, and flushed when its guard is
//! dropped.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tracing::Subscriber;
use tracing_subscriber::Registry;
use tracing_subscriber::layer::SubscriberExt;

use super::LogError;
use super::access::AccessLog;
use super::audit::AuditLog;
use super::destination;
use super::destination::LogFormat;
use super::layer::JsonLayer;
use super::level::{CurrentLevel, LogLevel};
use super::writer::{LogWriter, PENDING_BYTES_MAX, WriterGuard, WriterOptions};

/// How long the writer gathers lines while a process is busy, in milliseconds. A crash loses the
/// lines of that time.
const LINGER_MILLIS: u64 = 10;

/// The options of a log.
#[derive(Clone, Debug)]
pub struct LogOptions {
    /// The lowest level that is logged.
    pub level: LogLevel,
    /// The file to which lines are appended, created with mode 0600. `None` is standard output.
    pub output: Option<PathBuf>,
    /// The format of the lines.
    pub format: LogFormat,
}

/// Changes a running log; cheap to clone.
#[derive(Clone)]
pub struct LogHandle {
    level: Arc<CurrentLevel>,
    writer: LogWriter,
    audit: Arc<OnceLock<LogWriter>>,
    output: Option<PathBuf>,
    format: LogFormat,
}

/// Keeps the log running. Dropping it writes the remaining lines, for at most two seconds.
#[must_use = "the log ends when its guard is dropped"]
pub struct LogGuard {
    handle: LogHandle,
    _writer: WriterGuard,
}

/// Starts the log of the process.
///
/// # Errors
/// The output cannot be opened, the writer cannot be started, or a log is installed already.
pub fn init(options: &LogOptions) -> Result<LogGuard, LogError> {
    let (subscriber, guard) = subscriber(options)?;
    tracing::subscriber::set_global_default(subscriber).map_err(|_| LogError::Installed)?;
    Ok(guard)
}

/// Starts a log for `tracing::subscriber::with_default`, not for the whole process.
///
/// # Errors
/// The output cannot be opened or the writer cannot be started.
pub fn subscriber(
    options: &LogOptions,
) -> Result<(impl Subscriber + Send + Sync + use<>, LogGuard), LogError> {
    let sink = destination::open(options.output.as_deref(), options.format)?;
    let (writer, guard) = LogWriter::start(
        sink,
        WriterOptions {
            thread: "log-writer",
            noun: "log lines",
            pending_bytes_max: PENDING_BYTES_MAX,
            linger: Duration::from_millis(LINGER_MILLIS),
        },
    )?;
    let level = Arc::new(CurrentLevel::new(options.level));
    let audit = Arc::default();
    let layer = JsonLayer::new(writer.clone(), Arc::clone(&level), Arc::clone(&audit));
    let handle =
        LogHandle { level, writer, audit, output: options.output.clone(), format: options.format };
    Ok((Registry::default().with(layer), LogGuard { handle, _writer: guard }))
}

impl LogGuard {
    /// Returns whether the log is text on standard output, which people read as it is written.
    pub fn is_read_by_people(&self) -> bool {
        self.handle.is_read_by_people()
    }

    /// Returns a handle. It may outlive the guard, but then its lines are dropped.
    pub fn handle(&self) -> LogHandle {
        self.handle.clone()
    }
}

impl LogHandle {
    /// Returns the current level.
    pub fn level(&self) -> LogLevel {
        self.level.get()
    }

    /// Changes the level of the whole log, including the lines of requests.
    pub fn set_level(&self, level: LogLevel) {
        self.level.set(level);
    }

    /// Writes the events with the target [`AUDITED`](super::AUDITED) or
    /// [`AUDITED_ONLY`](super::AUDITED_ONLY) to the audit log too, whatever the level is. A second
    /// call changes nothing.
    pub fn audit_to(&self, audit: &AuditLog) {
        if self.audit.set(audit.writer()).is_ok() {
            tracing::callsite::rebuild_interest_cache();
        }
    }

    /// Returns the log file; `None` is standard output.
    pub fn output(&self) -> Option<&Path> {
        self.output.as_deref()
    }

    /// Returns whether the log is text on standard output, which people read as it is written.
    pub fn is_read_by_people(&self) -> bool {
        self.format == LogFormat::Text && self.output.is_none()
    }

    /// Returns the log of requests, which has the same output.
    pub fn access_log(&self) -> AccessLog {
        AccessLog::new(self.writer.clone(), Arc::clone(&self.level))
    }

    /// Opens the log file by its name again, after a log rotation has renamed it. Standard output
    /// stays as it is.
    ///
    /// # Errors
    /// The file cannot be opened. The log continues in the old file.
    pub fn reopen(&self) -> Result<(), LogError> {
        if let Some(path) = self.output() {
            self.writer.replace(destination::open(Some(path), self.format)?);
        }
        Ok(())
    }

    /// Blocks until all lines so far are written, for at most `limit`. Returns whether they are.
    pub fn flush(&self, limit: Duration) -> bool {
        self.writer.flush(limit)
    }
}
