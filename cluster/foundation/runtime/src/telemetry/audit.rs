//! The audit log: a file of its own with one line for every change and every denial, whatever the
//! log's level.

use std::fmt::Display;
use std::panic::Location;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::LogError;
use super::destination;
use super::destination::LogFormat;
use super::level::LogLevel;
use super::line::{JsonLine, with_buffer};
use super::secrets::masked_target;
use super::writer::{LogWriter, PENDING_BYTES_MAX, WriterGuard, WriterOptions};

/// The target of events that the audit log gets too, if there is one: removals that no client asked
/// for.
pub const AUDITED: &str = "zot_audited";
/// The target of events that only the audit log gets, because there are many.
pub const AUDITED_ONLY: &str = "zot_audited_only";

/// A change, or a denied request.
#[derive(Clone, Copy)]
pub struct AuditLine<'a> {
    /// The address of the client with its port, as in zot's logs.
    pub client_ip: &'a dyn Display,
    /// The user; `None` is written as `anonymous`.
    pub subject: Option<&'a str>,
    /// The request's method.
    pub action: &'a str,
    /// Path and query; secret parameters are masked here.
    pub object: &'a str,
    /// The status of the response.
    pub status: u16,
    /// The ID of the request, if it has one.
    pub request_id: Option<&'a str>,
}

/// Writes audit lines. Clones are cheap, and dropping the last one writes the remaining lines.
#[derive(Clone)]
pub struct AuditLog(Arc<AuditFile>);

struct AuditFile {
    path: PathBuf,
    writer: LogWriter,
    _guard: WriterGuard,
}

impl AuditLog {
    /// Opens the file for appending, or creates it with mode 0600.
    ///
    /// # Errors
    /// The file cannot be opened or the writer cannot be started.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self, LogError> {
        let path = path.into();
        let options = WriterOptions {
            thread: "audit-writer",
            noun: "audit lines",
            pending_bytes_max: PENDING_BYTES_MAX,
            // Every line is written at once, so that a crash loses none that waits for others.
            linger: Duration::ZERO,
        };
        let (writer, guard) =
            LogWriter::start(destination::open(Some(&path), LogFormat::Json)?, options)?;
        Ok(Self(Arc::new(AuditFile { path, writer, _guard: guard })))
    }

    /// Writes one line.
    #[track_caller]
    pub fn record(&self, entry: &AuditLine<'_>) {
        let caller = Location::caller();
        with_buffer(|buffer| {
            let mut line = JsonLine::begin(buffer, LogLevel::Info);
            line.raw(",\"message\":\"HTTP API Audit\",\"component\":\"session\"");
            line.display("clientIP", entry.client_ip);
            line.text("subject", entry.subject.unwrap_or("anonymous"));
            line.text("action", entry.action);
            line.text("object", &masked_target(entry.object));
            line.json("status", entry.status);
            if let Some(request_id) = entry.request_id {
                line.text("requestId", request_id);
            }
            self.0.writer.push(line.finish_at(caller));
        });
    }

    /// Opens the file by its name again, after a log rotation has renamed it.
    ///
    /// # Errors
    /// The file cannot be opened. The log continues in the old file.
    pub fn reopen(&self) -> Result<(), LogError> {
        self.0.writer.replace(destination::open(Some(&self.0.path), LogFormat::Json)?);
        Ok(())
    }

    /// Blocks until all lines so far are written, for at most `limit`. Returns whether they are.
    pub fn flush(&self, limit: Duration) -> bool {
        self.0.writer.flush(limit)
    }

    pub(super) fn writer(&self) -> LogWriter {
        self.0.writer.clone()
    }

    /// Returns the log file.
    pub fn path(&self) -> &Path {
        &self.0.path
    }
}
