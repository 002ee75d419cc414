//! Converts log lines from JSON to text for people, so that the rest of the log knows one format
//! only.

use std::fmt::Write as _;
use std::io::{self, Write};

use serde_json::{Map, Value};

/// Fields that only machines need.
const FOR_PROGRAMS: [&str; 3] = ["caller", "component", "module"];

/// The field with the whole configuration, which is shown at level debug only.
const SETTINGS: &str = "params";

/// Accepts whole lines of JSON, and writes them as text.
pub(super) struct TextSink<W>(pub(super) W);

impl<W: Write> Write for TextSink<W> {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        let text: String = lines.split_inclusive(|byte| *byte == b'\n').map(readable).collect();
        self.0.write_all(text.as_bytes())?;
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

fn readable(line: &[u8]) -> String {
    let Ok(mut fields) = serde_json::from_slice::<Map<String, Value>>(line) else {
        return String::from_utf8_lossy(line).into_owned();
    };
    let mut take = |key: &str| fields.remove(key).map(|value| shown(&value)).unwrap_or_default();
    let (time, level, message) = (take("time"), take("level").to_uppercase(), take("message"));
    if level != "DEBUG" {
        fields.remove(SETTINGS);
    }
    // The time of day is enough: `2026-01-31T10:20:30.123456789Z`.
    let mut text = format!("{} {level:5} ", time.get(11..19).unwrap_or_default());
    if fields.contains_key("statusCode") {
        push_request(&mut text, &fields);
    } else {
        push_event(&mut text, &message, fields);
    }
    text.push('\n');
    text
}

/// Writes a request and its response: `GET /v2/ 200 0.213ms 127.0.0.1:41234 alice`.
fn push_request(text: &mut String, fields: &Map<String, Value>) {
    let parts = ["method", "path", "statusCode", "latency", "clientIP", "username"];
    let parts: Vec<String> = parts.iter().filter_map(|key| fields.get(*key)).map(shown).collect();
    text.push_str(&parts.join(" "));
}

/// Writes a message and its fields. If it is about a setting, that goes first.
fn push_event(text: &mut String, message: &str, mut fields: Map<String, Value>) {
    if let Some(setting) = fields.remove("key") {
        text.push_str(&format!("{}: ", shown(&setting)));
    }
    text.push_str(message);
    for (name, value) in fields.iter().filter(|(name, _)| !FOR_PROGRAMS.contains(&name.as_str())) {
        // Writing to a string cannot fail.
        write!(text, " {name}={}", shown(value)).ok();
    }
}

/// A value with escaped control characters, because clients choose paths and names.
fn shown(value: &Value) -> String {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '"' | '\'' | '\\' => shown.push(character),
            _ => shown.extend(character.escape_debug()),
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(lines: &str) -> String {
        let mut written = Vec::new();
        assert_eq!(TextSink(&mut written).write(lines.as_bytes()).unwrap(), lines.len());
        String::from_utf8(written).unwrap()
    }

    #[test]
    fn every_line_becomes_one_that_can_be_read() {
        let lines = concat!(
            r#"{"time":"2026-01-31T10:20:30.123456789Z","level":"info","message":"stopped","cut":0,"caller":"a.rs:1"}"#,
            "\n",
            r#"{"time":"2026-01-31T10:20:31.5Z","level":"warn","message":"has no effect","key":"storage.gc","caller":"a.rs:1"}"#,
            "\n",
        );
        assert_eq!(
            text(lines),
            "10:20:30 INFO  stopped cut=0\n10:20:31 WARN  storage.gc: has no effect\n"
        );
    }

    #[test]
    fn a_request_is_short() {
        let line = r#"{"time":"2026-01-31T10:20:30.1Z","level":"info","message":"HTTP API","module":"http","component":"session",
            "clientIP":"127.0.0.1:1","method":"GET","path":"/v2/","statusCode":200,"latency":"0.213ms","headers":{"Host":["a"]}}"#;
        assert_eq!(
            text(&line.replace('\n', "")),
            "10:20:30 INFO  GET /v2/ 200 0.213ms 127.0.0.1:1\n"
        );
    }

    #[test]
    fn nothing_that_a_client_sends_moves_the_cursor() {
        let line = r#"{"time":"2026-01-31T10:20:30.1Z","level":"warn","message":"it's \u001b[2J gone\nforged","path":"\u202e\u009b1m"}"#;
        assert_eq!(
            text(line),
            "10:20:30 WARN  it's \\u{1b}[2J gone\\nforged path=\\u{202e}\\u{9b}1m\n"
        );
    }
}
