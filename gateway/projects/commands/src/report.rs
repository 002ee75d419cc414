//! The results of commands, and their text for people.

use indicatif::DecimalBytes;
use serde_json::{Map, Value};
use zot_process::{escape, output, table::align};

/// The result of a command.
pub(crate) struct CommandReport {
    /// The output with `--json`: the response of the API, or the entries of all its result pages.
    pub(crate) json: Value,
    pub(crate) text: String,
    /// Whether the command exits with 0.
    pub(crate) is_good: bool,
}

impl CommandReport {
    pub(crate) fn new(json: Value, text: String) -> Self {
        Self { json, text, is_good: true }
    }

    /// A result whose text is one line.
    pub(crate) fn line(json: Value, line: &str) -> Self {
        Self::new(json, format!("{}\n", escape::line(line)))
    }

    /// A list whose text is a table with a row for each entry.
    pub(crate) fn table<const COLUMNS: usize>(
        list: Value,
        heading: [&str; COLUMNS],
        row: fn(&Value) -> [String; COLUMNS],
    ) -> Self {
        let mut rows = vec![heading.map(str::to_owned)];
        rows.extend(entries(&list).map(row));
        let mut text = String::new();
        align(&mut text, &rows);
        Self::new(list, text)
    }
}

/// Prints the warnings of a response, or of each entry of a list, to standard error.
pub(crate) fn print_warnings(response: &Value) {
    for warning in entries(&response["warnings"]) {
        output::print_stderr(format_args!("warning: {}", cell(warning)));
    }
    for entry in entries(response) {
        let name = cell(entry.get("login").unwrap_or(&entry["project"]["name"]));
        for warning in entries(&entry["warnings"]) {
            output::print_stderr(format_args!("warning: {name}: {}", cell(warning)));
        }
    }
}

pub(crate) fn entries(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// A value as the cell of a table. An absent or empty one is a dash.
pub(crate) fn cell(value: &Value) -> String {
    let text = match value {
        Value::Null => String::new(),
        Value::String(text) => escape::line(text),
        Value::Array(items) => items.iter().map(cell).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    };
    if text.is_empty() { "-".to_owned() } else { text }
}

/// A number of bytes, or `absent`.
pub(crate) fn size(bytes: &Value, absent: &str) -> String {
    bytes.as_u64().map_or_else(|| absent.to_owned(), |bytes| DecimalBytes(bytes).to_string())
}

/// An object with the keys that have a value. An empty list is none.
pub(crate) fn given<const KEYS: usize>(keys: [(&str, Value); KEYS]) -> Value {
    let is_given =
        |value: &Value| !value.is_null() && value.as_array().is_none_or(|it| !it.is_empty());
    let keys = keys.into_iter().filter(|(_, value)| is_given(value));
    keys.map(|(key, value)| (key.to_owned(), value)).collect::<Map<_, _>>().into()
}

/// Fails for a change that has no key.
pub(crate) fn require_change(keys: &Value) -> anyhow::Result<&Value> {
    let has_keys = keys.as_object().is_some_and(|keys| !keys.is_empty());
    anyhow::ensure!(has_keys, "nothing to change: `--help` lists the options");
    Ok(keys)
}
