//! Reads a file into a tree of values, without interpreting them.

pub(crate) mod config_dir;
mod document;
pub(crate) mod format;
mod json;
pub(crate) mod tree;

use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use serde_json::Value;

pub use document::read_document;
pub use format::ConfigFormat;
use format::SyntaxError;

use crate::report::ConfigProblem;
use crate::text::{NotUtf8, decode};

/// The largest file read as a configuration, in bytes; thousands of access rules fit.
pub const CONFIG_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// A configuration file that cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("read file `{}`", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The system's error.
        #[source]
        source: io::Error,
    },
    /// The file has an unknown encoding.
    #[error("{}: {reason}", path.display())]
    Encoding {
        /// The file.
        path: PathBuf,
        /// The first line that is not text.
        reason: NotUtf8,
    },
    /// The file has a syntax error.
    #[error("{}{}: {message}", path.display(), LineAndColumn(*position))]
    Syntax {
        /// The file.
        path: PathBuf,
        /// Line and column counted from 1, where known.
        position: Option<(u64, u64)>,
        /// The parser's message.
        message: String,
    },
    /// The file has invalid settings.
    #[error("{}", ProblemList { path, problems })]
    Invalid {
        /// The file.
        path: PathBuf,
        /// At least one problem, in the order of the checks.
        problems: Vec<ConfigProblem>,
    },
}

impl ConfigError {
    /// The problems of a configuration that could be read; empty for the other errors.
    #[must_use]
    pub fn problems(&self) -> &[ConfigProblem] {
        match self {
            Self::Invalid { problems, .. } => problems,
            Self::Read { .. } | Self::Encoding { .. } | Self::Syntax { .. } => &[],
        }
    }
}

/// `:line:column`, or nothing.
struct LineAndColumn(Option<(u64, u64)>);

impl fmt::Display for LineAndColumn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.map_or(Ok(()), |(line, column)| write!(f, ":{line}:{column}"))
    }
}

/// A heading with the count, then one indented line for each problem.
struct ProblemList<'a> {
    path: &'a Path,
    problems: &'a [ConfigProblem],
}

impl fmt::Display for ProblemList<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plural = if self.problems.len() == 1 { "" } else { "s" };
        write!(f, "{}: {} problem{plural}", self.path.display(), self.problems.len())?;
        self.problems.iter().try_for_each(|problem| write!(f, "\n  {problem}"))
    }
}

/// Reads the text of a file of at most [`CONFIG_BYTES_MAX`] bytes.
///
/// # Errors
/// The file cannot be read, is too large, or has an unknown encoding.
pub fn read(path: &Path) -> Result<String, ConfigError> {
    let file =
        bounded(path).map_err(|source| ConfigError::Read { path: path.to_owned(), source })?;
    decode(&file).map_err(|reason| ConfigError::Encoding { path: path.to_owned(), reason })
}

fn bounded(path: &Path) -> io::Result<Vec<u8>> {
    let mut file = Vec::new();
    File::open(path)?.take(CONFIG_BYTES_MAX + 1).read_to_end(&mut file)?;
    if u64::try_from(file.len()).is_ok_and(|length| length <= CONFIG_BYTES_MAX) {
        return Ok(file);
    }
    Err(io::Error::new(
        io::ErrorKind::FileTooLarge,
        format!("larger than {CONFIG_BYTES_MAX} bytes"),
    ))
}

/// Parses text in the format that the extension of its file names, or tries every format if it
/// names none.
pub(crate) fn parse(path: &Path, text: &str) -> Result<Value, ConfigError> {
    let text = text.trim_start_matches('\u{feff}');
    let failed = |SyntaxError { position, message }| ConfigError::Syntax {
        path: path.to_owned(),
        position,
        message,
    };
    if text.trim().is_empty() {
        return Err(failed(SyntaxError {
            position: None,
            message: "the file is empty; start from one in the `examples` directory".to_owned(),
        }));
    }
    let parsed =
        ConfigFormat::of(path).map_or_else(|| format::parse_any(text), |format| format.parse(text));
    parsed.map_err(|error| failed(format::copied_along(text).unwrap_or(error)))
}

/// Removes comments from a JSON file and converts it to UTF-8, so that any parser reads it. A file
/// in an unknown encoding stays as it is, so that the parser refuses it.
#[must_use]
pub fn plain_json(file: &[u8]) -> Vec<u8> {
    decode(file).map_or_else(|_| file.to_vec(), |text| json::plain(&text))
}
