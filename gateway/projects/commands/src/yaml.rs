//! Writes JSON values as YAML in block style, which gives small diffs in Git.

use serde_json::Value;

/// The keys that come first in a record, in this order. The others follow by name.
const LEADING_KEYS: [&str; 8] =
    ["name", "description", "user", "group", "role", "roles", "visibility", "members"];

/// Words that YAML 1.1 or 1.2 does not read as text.
const RESERVED: [&str; 12] =
    ["true", "false", "null", "yes", "no", "on", "off", "y", "n", "nan", "inf", "infinity"];

pub(crate) fn write(value: &Value) -> String {
    lines(value).join("\n") + "\n"
}

fn lines(value: &Value) -> Vec<String> {
    if let Some(line) = inline(value) {
        return vec![line];
    }
    let mut written = Vec::new();
    for item in value.as_array().into_iter().flatten() {
        let indent = |(index, line): (usize, String)| {
            format!("{} {line}", if index == 0 { '-' } else { ' ' })
        };
        written.extend(lines(item).into_iter().enumerate().map(indent));
    }
    let mut keys: Vec<(&String, &Value)> = value.as_object().into_iter().flatten().collect();
    keys.sort_by_key(|(key, _)| {
        (LEADING_KEYS.iter().position(|it| it == key).unwrap_or(LEADING_KEYS.len()), *key)
    });
    for (key, value) in keys {
        match inline(value) {
            Some(line) => written.push(format!("{}: {line}", text(key))),
            None => {
                written.push(format!("{}:", text(key)));
                written.extend(lines(value).into_iter().map(|line| format!("  {line}")));
            }
        }
    }
    written
}

/// The value on one line, unless it has records in it.
fn inline(value: &Value) -> Option<String> {
    match value {
        Value::String(string) => Some(text(string)),
        Value::Object(keys) => keys.is_empty().then(|| "{}".to_owned()),
        Value::Array(items) => {
            let items: Option<Vec<String>> = items.iter().map(inline).collect();
            Some(format!("[{}]", items?.join(", ")))
        }
        other => Some(other.to_string()),
    }
}

/// Quotes everything but simple words. JSON's strings are also YAML's.
fn text(text: &str) -> String {
    let is_plain = text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_./+".contains(c))
        && !RESERVED.contains(&text.to_ascii_lowercase().as_str());
    if is_plain { text.to_owned() } else { Value::from(text).to_string() }
}
