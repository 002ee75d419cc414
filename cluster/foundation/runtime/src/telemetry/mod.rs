//! Structured logs in zot's format, one JSON object per line. A dedicated thread writes them, so
//! that no request waits for the log. On a terminal, that thread converts them to text.

mod access;
mod audit;
mod chain;
mod destination;
mod fields;
mod layer;
mod level;
mod line;
mod log;
mod panics;
mod secrets;
mod text;
mod writer;

use std::path::PathBuf;

pub use access::{AccessLine, AccessLog, RequestLatency};
pub use audit::{AUDITED, AUDITED_ONLY, AuditLine, AuditLog};
pub use chain::chain;
pub use destination::LogFormat;
pub use level::LogLevel;
pub use log::{LogGuard, LogHandle, LogOptions, init, subscriber};
pub use panics::log_panics;
pub(crate) use panics::panic_text;
pub use secrets::masked_target;

/// The longest value in a log line, in bytes before escaping. Longer values are cut and end in `…`.
pub const VALUE_BYTES_MAX: usize = 4 * 1024;

/// A log that cannot be started or opened again.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The file cannot be opened or created.
    #[error("open log file `{}`", path.display())]
    Open {
        /// The file.
        path: PathBuf,
        /// The system's error.
        #[source]
        source: std::io::Error,
    },
    /// The process has no usable standard output.
    #[error("write the log to standard output")]
    Stdout(#[source] std::io::Error),
    /// The thread that writes the lines cannot be started.
    #[error("start the log's writer thread")]
    Thread(#[source] std::io::Error),
    /// [`init`] was called before in this process.
    #[error("install the log: one is already installed")]
    Installed,
}

#[cfg(test)]
pub(crate) mod tests;
