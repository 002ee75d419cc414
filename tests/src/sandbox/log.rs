//! The output of a registry.

use std::{fmt, fs, path::Path};

use serde_json::Value;

/// The number of lines that a failed test shows.
const TAIL_LINES: usize = 40;

/// Errors that processes log while a store is unavailable. They come from background work, which is
/// retried.
pub const OUTAGE: [&str; 13] = [
    "could not update image layouts",
    "reap-uploads failed",
    "reap-open-uploads failed",
    "collect-garbage failed",
    "sweep-stores failed",
    "count-quotas failed",
    "scrub failed",
    "settle-damaged-blobs failed",
    "measure-stores failed",
    "limit-events failed",
    "copy-images failed",
    "trim-copies failed",
    "watch-new-images failed",
];

/// The reason of errors while DynamoDB has too much to do. Tests share one small emulator. Work in
/// the background gives way to clients then, and is done later.
const OVERLOADED: &str = "too many other calls to DynamoDB are waiting";

/// The printed lines.
#[derive(Debug, Clone)]
pub struct Log(String);

impl Log {
    /// Reads the complete lines. The last one may be half written, and lack the text that makes its
    /// error an accepted one.
    pub(crate) fn read(file: &Path) -> Self {
        let mut bytes = fs::read(file).unwrap_or_default();
        bytes.truncate(bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1));
        Self(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Returns the whole text.
    pub fn text(&self) -> &str {
        &self.0
    }

    /// Returns the text after its first `bytes`.
    pub(crate) fn after(&self, bytes: usize) -> Self {
        Self(self.0.get(bytes..).unwrap_or_default().to_owned())
    }

    /// Returns the lines that are JSON.
    pub fn lines(&self) -> impl Iterator<Item = Value> {
        self.0.lines().filter_map(|line| serde_json::from_str(line).ok())
    }

    /// Returns the lines whose message is `message`.
    pub fn with_message(&self, message: &str) -> Vec<Value> {
        self.lines().filter(|line| line["message"] == message).collect()
    }

    /// Returns lines of level error or worse that contain none of `tolerated`, and lines that
    /// report a panic.
    ///
    /// Errors of the Raft library do not count. They appear at level debug only, and our own code
    /// expects them and tries again. Neither does an overloaded DynamoDB.
    pub(crate) fn errors_without(&self, tolerated: &[String]) -> Vec<&str> {
        let is_expected = |line: &str| {
            [r#""caller":"openraft-"#, OVERLOADED].iter().any(|text| line.contains(text))
        };
        let is_error = |line: &str| line.contains(r#""level":"error""#) && !is_expected(line);
        let wrong = |line: &&str| is_error(line) || line.contains("panicked at");
        self.0
            .lines()
            .filter(wrong)
            .filter(|line| !tolerated.iter().any(|text| line.contains(text)))
            .collect()
    }

    /// Returns the last lines.
    pub(crate) fn tail(&self) -> String {
        let lines: Vec<&str> = self.0.lines().collect();
        lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
    }
}

impl fmt::Display for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
