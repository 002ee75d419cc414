//! Escapes characters that control a terminal. Clients choose much of what commands print, such as
//! the names of packages and platforms.

use std::fmt::Write as _;

/// Whether a character is a C0 or C1 control character, DEL, a line or paragraph separator, or a
/// bidirectional control.
fn is_control(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
        )
}

/// Escapes a value that has to stay on one line, such as a cell of a table: ESC becomes `\u{1b}`
/// and a newline `\n`, as in text logs.
#[must_use]
pub fn line(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if is_control(character) {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// Escapes everything but newlines.
pub(crate) fn lines(text: &str) -> String {
    text.split('\n').map(line).collect::<Vec<_>>().join("\n")
}

/// Escapes what JSON allows unescaped in strings. The JSON keeps its meaning.
pub(crate) fn json(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for character in json.chars() {
        // Strings have no characters below the space, so these are white space between values.
        if character > ' ' && is_control(character) {
            // Writing to a string cannot fail.
            write!(escaped, "\\u{:04x}", u32::from(character)).ok();
        } else {
            escaped.push(character);
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTILE: &str = "\x1b[2J\r\x7f\u{9b}\u{202e}\u{2066}\nzoë 日本";

    #[test]
    fn control_characters_become_text() {
        assert_eq!(line(HOSTILE), r"\u{1b}[2J\r\u{7f}\u{9b}\u{202e}\u{2066}\nzoë 日本");
        assert_eq!(lines("a\x07\n\nb\n"), "a\\u{7}\n\nb\n");
        assert_eq!(line(&line(HOSTILE)), line(HOSTILE), "cells are escaped twice");
    }

    #[test]
    fn json_keeps_its_meaning() {
        let value = serde_json::json!([{ HOSTILE: HOSTILE }]);
        let escaped = json(&format!("{value:#}"));
        assert!(!escaped.chars().any(|character| character != '\n' && is_control(character)));
        assert_eq!(serde_json::from_str::<serde_json::Value>(&escaped).unwrap(), value);
    }
}
