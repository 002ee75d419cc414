//! Writes lines to standard output or to the end of a file. It counts lines that it cannot write,
//! and does not retry them.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use super::LogError;
use super::text::TextSink;

/// The format of lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// One JSON object per line, for machines.
    Json,
    /// Text, for people.
    Text,
}

/// The number of retries for a full pipe before its lines count as lost, and the pause between
/// them.
const RETRIES_MAX: u32 = 100;
const RETRY_MILLIS: u64 = 10;

/// An output for lines.
pub(super) type Sink = Box<dyn Write + Send>;

/// Opens a file, or standard output without one.
pub(super) fn open(output: Option<&Path>, format: LogFormat) -> Result<Sink, LogError> {
    let file = match output {
        Some(path) => append_to(path),
        None => standard_output(),
    }?;
    Ok(match format {
        LogFormat::Json => Box::new(file),
        LogFormat::Text => Box::new(TextSink(file)),
    })
}

fn append_to(path: &Path) -> Result<File, LogError> {
    OpenOptions::new()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(path)
        .map_err(|source| LogError::Open { path: PathBuf::from(path), source })
}

/// Opens standard output without the buffer and the lock that the rest of the process shares.
fn standard_output() -> Result<File, LogError> {
    let descriptor = io::stdout().as_fd().try_clone_to_owned().map_err(LogError::Stdout)?;
    Ok(File::from(descriptor))
}

/// A sink with the state that survives a failed write.
pub(super) struct LogDestination {
    sink: Sink,
    /// The last write ended inside a line.
    torn: bool,
    failing: bool,
}

impl LogDestination {
    pub(super) fn new(sink: Sink) -> Self {
        Self { sink, torn: false, failing: false }
    }

    pub(super) fn replace(&mut self, sink: Sink) {
        *self = Self::new(sink);
    }

    /// Writes whole lines and returns how many of them were lost.
    pub(super) fn write(&mut self, lines: &[u8]) -> u64 {
        let (written, failure) = self.write_out(lines);
        self.torn = match written.checked_sub(1) {
            Some(last) => lines.get(last) != Some(&b'\n'),
            None => self.torn,
        };
        match failure {
            None => self.failing = false,
            Some(error) => self.report(&error),
        }
        count_lines(lines.get(written..).unwrap_or_default())
    }

    fn write_out(&mut self, lines: &[u8]) -> (usize, Option<io::Error>) {
        if self.torn {
            match write_counting(&mut self.sink, b"\n") {
                (_, None) => self.torn = false,
                (_, failure) => return (0, failure),
            }
        }
        write_counting(&mut self.sink, lines)
    }

    /// Logs one line for each outage. It arrives if another log has the outage, and is lost if this
    /// one has.
    fn report(&mut self, error: &io::Error) {
        if !self.failing {
            self.failing = true;
            tracing::error!(%error, "could not write to a log, dropping its lines until that works again");
        }
    }
}

fn write_counting(sink: &mut Sink, bytes: &[u8]) -> (usize, Option<io::Error>) {
    let (mut written, mut refusals) = (0, 0);
    while let Some(rest) = bytes.get(written..).filter(|rest| !rest.is_empty()) {
        match sink.write(rest) {
            Ok(0) => return (written, Some(ErrorKind::WriteZero.into())),
            Ok(count) => (written, refusals) = (written + count, 0),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            // The pipe is full, and another process made it non-blocking.
            Err(error) if error.kind() == ErrorKind::WouldBlock && refusals < RETRIES_MAX => {
                refusals += 1;
                thread::sleep(Duration::from_millis(RETRY_MILLIS));
            }
            Err(error) => return (written, Some(error)),
        }
    }
    (written, None)
}

fn count_lines(bytes: &[u8]) -> u64 {
    bytes.iter().filter(|&&byte| byte == b'\n').fold(0, |count, _| count + 1)
}
