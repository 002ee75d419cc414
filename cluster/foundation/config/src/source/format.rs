//! The configuration file formats, and the positions of syntax errors.

use std::path::Path;

use serde_json::Value;
use serde_saphyr::DuplicateKeyPolicy;

use super::json::plain;
use super::tree::{self, ResolveDuplicate};

/// The format of a configuration file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigFormat {
    /// JSON; comments and a comma after the last entry are accepted.
    Json,
    /// YAML 1.2, one document.
    Yaml,
    /// TOML 1.0.
    Toml,
}

/// A syntax error.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SyntaxError {
    /// Counted from 1, where known.
    pub(super) position: Option<(u64, u64)>,
    pub(super) message: String,
}

impl ConfigFormat {
    /// The format that the extension of a file names, if it is a known one.
    #[must_use]
    pub fn of(path: &Path) -> Option<Self> {
        match path.extension()?.to_str()?.to_ascii_lowercase().as_str() {
            "json" => Some(Self::Json),
            "yaml" | "yml" => Some(Self::Yaml),
            "toml" => Some(Self::Toml),
            _ => None,
        }
    }

    /// The value of a text, or nothing if it has a syntax error.
    pub(crate) fn value_of(self, text: &str) -> Option<Value> {
        self.parse(text).ok()
    }

    pub(super) fn parse(self, text: &str) -> Result<Value, SyntaxError> {
        match self {
            Self::Json => json(text),
            Self::Yaml => yaml(text, None),
            Self::Toml => toml(text),
        }
    }
}

/// Tries every format. If none fits, returns the error of the most likely one.
pub(super) fn parse_any(text: &str) -> Result<Value, SyntaxError> {
    let json = match json(text) {
        Ok(value) => return Ok(value),
        Err(error) => error,
    };
    toml(text)
        .or_else(|_| yaml(text, None))
        .map_err(|yaml| if text.trim_start().starts_with('{') { json } else { yaml })
}

fn json(text: &str) -> Result<Value, SyntaxError> {
    let text = plain(text);
    let mut deserializer = serde_json::Deserializer::from_slice(&text);
    let read = tree::read(&mut deserializer);
    read.and_then(|value| deserializer.end().map(|()| value)).map_err(|error| {
        let message = error.to_string();
        let place = format!(" at line {} column {}", error.line(), error.column());
        SyntaxError {
            position: Some((widen(error.line()), widen(error.column()))),
            message: message.strip_suffix(&place).unwrap_or(&message).to_owned(),
        }
    })
}

/// The value of YAML with duplicate keys, or nothing if it has another error or `resolve` refuses.
pub(crate) fn yaml_with_duplicates(text: &str, resolve: ResolveDuplicate<'_>) -> Option<Value> {
    yaml(text.trim_start_matches('\u{feff}'), Some(resolve)).ok()
}

fn yaml(text: &str, resolve: Option<ResolveDuplicate<'_>>) -> Result<Value, SyntaxError> {
    if let Some(error) = strange_indentation(text) {
        return Err(error);
    }
    let duplicates =
        if resolve.is_some() { DuplicateKeyPolicy::PassThrough } else { DuplicateKeyPolicy::Error };
    // Only `true` and `false` are booleans: a user or a password may be called `no`.
    let options = serde_saphyr::options! { strict_booleans: true, duplicate_keys: duplicates };
    serde_saphyr::with_deserializer_from_str_with_options(text, options, |deserializer| {
        tree::read_resolving(deserializer, resolve)
    })
    .map_err(|error| {
        let position = error.location().map(|at| (at.line(), at.column()));
        let place = position
            .map(|(line, column)| format!(" at line {line}, column {column}"))
            .unwrap_or_default();
        let message =
            error.without_snippet().render_with_formatter(&serde_saphyr::UserMessageFormatter);
        SyntaxError {
            position,
            message: message.strip_suffix(&place).unwrap_or(&message).to_owned(),
        }
    })
}

fn toml(text: &str) -> Result<Value, SyntaxError> {
    let read = toml::Deserializer::parse(text).and_then(tree::read);
    read.map_err(|error| SyntaxError {
        position: error.span().map(|span| position(text, span.start)),
        message: error.message().to_owned(),
    })
}

/// The blanks of web pages and word processors: no-break spaces, and those of a certain width or
/// none.
const STRANGE_BLANKS: [char; 6] =
    ['\u{a0}', '\u{2007}', '\u{202f}', '\u{200b}', '\u{3000}', '\u{feff}'];

/// Finds characters that often come along when text is copied from a web page or a chat, and that
/// no format accepts.
pub(super) fn copied_along(text: &str) -> Option<SyntaxError> {
    find_in_lines(text, |line| match line.find(['“', '”', '„', '‘', '’']) {
        _ if line.trim_start().starts_with("```") => Some((0, "this line is Markdown: remove it")),
        Some(place) => {
            Some((place, "this is a typographic quotation mark: replace it with a plain one"))
        }
        None => strange_blank(line, |before| {
            before.is_empty() || before.ends_with([':', '-', ',', '[', '{'])
        }),
    })
}

/// Finds a line that begins with blanks which do not count as indentation. YAML takes them for a
/// part of the key.
fn strange_indentation(text: &str) -> Option<SyntaxError> {
    find_in_lines(text, |line| strange_blank(line, str::is_empty))
}

/// Finds a strange blank after a text that `separates` it from others.
fn strange_blank(line: &str, separates: impl Fn(&str) -> bool) -> Option<(usize, &'static str)> {
    let place = line.find(STRANGE_BLANKS).filter(|place| separates(line[..*place].trim()))?;
    Some((
        place,
        "this is a no-break space or other unsupported whitespace: replace it with a plain space",
    ))
}

/// Returns the first finding of `find`, which returns its byte offset in a line and a message.
fn find_in_lines(
    text: &str,
    find: impl Fn(&str) -> Option<(usize, &'static str)>,
) -> Option<SyntaxError> {
    text.lines().enumerate().find_map(|(index, line)| {
        let (place, message) = find(line)?;
        let column = line[..place].chars().count() + 1;
        Some(SyntaxError {
            position: Some((widen(index + 1), widen(column))),
            message: message.to_owned(),
        })
    })
}

/// Line and column, counted from 1, of a byte of the text.
fn position(text: &str, offset: usize) -> (u64, u64) {
    let before = text.get(..offset).unwrap_or(text);
    let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
    (widen(before.matches('\n').count() + 1), widen(before[line_start..].chars().count() + 1))
}

fn widen(number: usize) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}
