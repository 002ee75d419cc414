//! Lenient JSON: with comments and trailing commas.

/// Blanks out what JSON itself does not have: `//`, `#` and `/* */` comments, commas before a
/// closing bracket, and the special spaces that come along when text is copied from a web page.
/// Everything else keeps its line and column.
pub(super) fn plain(text: &str) -> Vec<u8> {
    let mut plain = Vec::with_capacity(text.len());
    let (mut last, mut comma) = (b'[', None);
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let (token, after) = rest.split_at(length(rest, first));
        rest = after;
        if is_blank(token, first) {
            plain.extend(token.bytes().map(|byte| if byte == b'\n' { byte } else { b' ' }));
            continue;
        }
        if let ('}' | ']', Some(place)) = (first, comma) {
            plain[place] = b' ';
        }
        // A comma that follows nothing is a mistake, and stays one.
        comma = (first == ',' && !matches!(last, b'[' | b'{' | b',')).then_some(plain.len());
        plain.extend_from_slice(token.as_bytes());
        last = token.bytes().next_back().unwrap_or_default();
    }
    plain
}

/// The length of the string, comment or character that `text` begins with.
fn length(text: &str, first: char) -> usize {
    let until = |end: &str| text.find(end).unwrap_or(text.len());
    match first {
        '"' => string_length(text),
        '#' => until("\n"),
        '/' if text.starts_with("//") => until("\n"),
        '/' if text.starts_with("/*") => text[2..].find("*/").map_or(text.len(), |end| end + 4),
        _ => first.len_utf8(),
    }
}

fn string_length(text: &str) -> usize {
    let mut escaped = false;
    for (place, byte) in text.bytes().enumerate().skip(1) {
        match byte {
            _ if escaped => escaped = false,
            b'\\' => escaped = true,
            b'"' => return place + 1,
            _ => {}
        }
    }
    text.len()
}

fn is_blank(token: &str, first: char) -> bool {
    first.is_whitespace() || first == '\u{feff}' || first == '#' || token.len() > 1 && first == '/'
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn read(text: &str) -> Option<serde_json::Value> {
        serde_json::from_slice(&plain(text)).ok()
    }

    #[test]
    fn comments_and_last_commas_are_left_out() {
        let text = "// one\n{ # two\n \"a\": [1, 2, /* , */ ], // \"b\": 3\n \"c\": \"http://x#y\\\"/*\",\n\u{a0}\"d\": {}, # }\n}\n";
        assert_eq!(
            read(text),
            Some(serde_json::json!({"a": [1, 2], "c": "http://x#y\"/*", "d": {}}))
        );
    }

    #[test]
    fn everything_else_keeps_its_place() {
        let text = "{\n  \"a\": 1, // ä\n  b }";
        assert_eq!(String::from_utf8(plain(text)).unwrap(), "{\n  \"a\": 1,      \n  b }");
    }

    #[test]
    fn what_is_no_last_comma_stays_a_mistake() {
        for text in
            ["[,]", "{,}", "[1,,]", "[1 2]", "{\"a\": 1,, }", "/", "1 / 2", "\"a", "[1,", "/* 1"]
        {
            assert_eq!(read(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn json_stays_as_it_is(text in "[\\[\\]{}:,\"\\\\/*#a1 \n]{0,40}") {
            if let Ok(value) = serde_json::from_str::<serde_json::Value>(&text) {
                prop_assert_eq!(read(&text), Some(value));
            }
            prop_assert_eq!(plain(&text).len(), text.len());
        }
    }
}
