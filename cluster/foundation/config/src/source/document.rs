//! Reads the files of commands such as `zot apply`.

use std::path::Path;

use serde_json::Value;

use super::{ConfigError, parse, read};

/// Reads a file in any format of the configuration, without interpreting its keys.
///
/// # Errors
/// The file cannot be read, has no content, is too large, or has a syntax error.
pub fn read_document(path: &Path) -> Result<Value, ConfigError> {
    parse_document(path, &read(path)?)
}

fn parse_document(path: &Path, text: &str) -> Result<Value, ConfigError> {
    // Templates and generators often end each YAML document with `---`.
    let (mut start, mut end) = (text.len(), text.len());
    for line in text.split_inclusive('\n').rev() {
        let content = line.split('#').next().unwrap_or_default();
        match content.trim_start_matches('\u{feff}').trim_end() {
            "---" => end = start - line.len(),
            "" => {}
            _ => return parse(path, &text[..end]),
        }
        start -= line.len();
    }
    let message = "the file is empty or has only comments: write keys such as `projects` into it";
    Err(ConfigError::Syntax { path: path.to_owned(), position: None, message: message.to_owned() })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parsed(text: &str) -> Result<Value, String> {
        parse_document(Path::new("a.yaml"), text).map_err(|error| error.to_string())
    }

    #[test]
    fn empty_documents_at_the_end_are_ignored() {
        for text in ["a: 1\n---", "---\r\na: 1\r\n---\r\n", "a: 1\n--- # end\n\n# b: 2\n---\n"] {
            assert_eq!(parsed(text), Ok(json!({"a": 1})), "{text:?}");
        }
        assert_eq!(parsed("a: |\n  # b\n  ---\n---\n"), Ok(json!({"a": "# b\n---\n"})));
        assert!(parsed("a: 1\n---\nb: 2\n---\n").is_err(), "a second document must not be lost");
    }

    #[test]
    fn a_file_without_content_is_refused() {
        for text in ["", "# projects: []\n", "\u{feff}---\n  # projects: []\n\n"] {
            assert!(parsed(text).unwrap_err().contains("only comments"), "{text:?}");
        }
    }
}
