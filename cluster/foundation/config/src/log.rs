//! `log`: level, format and files of the logs.

use std::path::PathBuf;

use serde_json::Value;

use crate::setting::schema::one_of;
use crate::setting::section::section;
use crate::setting::word::words;
use crate::setting::{ConfigValue, Setting};

section! {
    /// `log`: level, format and files of the logs.
    pub struct LogConfig {
        /// Lowest level that is logged.
        "level" => level: LogLevelConfig = LogLevelConfig::Debug;
        /// Log format; if absent, text on a terminal and JSON elsewhere.
        "format" => format: Option<LogFormatConfig> = None;
        /// Log file; standard output if absent.
        "output" => output: Option<PathBuf> = None;
        /// File for the audit log; if absent, there is none.
        "audit" => audit: Option<PathBuf> = None;
    }
}

impl LogConfig {
    /// The directories of the files that are named with one.
    pub fn directories(&self) -> impl Iterator<Item = PathBuf> {
        let files = [&self.output, &self.audit].into_iter().flatten();
        files
            .filter_map(|file| file.parent())
            .filter(|parent| !parent.as_os_str().is_empty())
            .map(PathBuf::from)
    }
}

words! {
    /// The format of log lines.
    pub enum LogFormatConfig {
        /// One JSON object a line, as zot writes it.
        "json" => Json,
        /// Text for people.
        "text" => Text,
    }
}

/// The lowest level that is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevelConfig {
    /// Everything; `trace` means the same.
    Debug,
    /// Normal events.
    Info,
    /// Events that may need attention.
    Warn,
    /// Failures; `fatal` and `panic` mean the same.
    Error,
}

impl LogLevelConfig {
    /// The name of this level in the file.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Debug => "debug",
            Self::Info => "info",
            Self::Warn => "warn",
            Self::Error => "error",
        }
    }
}

impl Setting for LogLevelConfig {
    fn read(found: &ConfigValue<'_>) -> Option<Self> {
        let word = String::read(found)?;
        match word.to_lowercase().as_str() {
            "debug" | "trace" => Some(Self::Debug),
            "info" => Some(Self::Info),
            "warn" | "warning" => Some(Self::Warn),
            "error" | "fatal" | "panic" => Some(Self::Error),
            _ => {
                found.refuse(format!(
                    "invalid log level '{word}', supported levels are: debug, trace, info, warn, warning, error, fatal, panic"
                ));
                None
            }
        }
    }

    fn show(&self) -> Value {
        Value::from(self.as_str())
    }

    fn schema() -> Value {
        one_of(&["debug", "trace", "info", "warn", "warning", "error", "fatal", "panic"])
    }
}
