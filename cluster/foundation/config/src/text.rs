//! Normalises hand-written files: every common encoding and line ending becomes UTF-8 with `\n`.

/// A line that is not UTF-8, in a file that does not say which other encoding it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not UTF-8 text: save the file as UTF-8")]
pub struct NotUtf8 {
    /// Counted from 1.
    pub line: usize,
}

/// How characters are stored.
enum TextEncoding {
    Utf8,
    Utf16(fn([u8; 2]) -> u16),
    Utf32(fn([u8; 4]) -> u32),
}

impl TextEncoding {
    /// Returns the encoding and the length of the byte order mark. Without a mark, zeros around the
    /// first two characters indicate UTF-16.
    fn of(bytes: &[u8]) -> (Self, usize) {
        match bytes {
            [0xff, 0xfe, 0, 0, ..] => (Self::Utf32(u32::from_le_bytes), 4),
            [0, 0, 0xfe, 0xff, ..] => (Self::Utf32(u32::from_be_bytes), 4),
            [0xff, 0xfe, ..] => (Self::Utf16(u16::from_le_bytes), 2),
            [0xfe, 0xff, ..] => (Self::Utf16(u16::from_be_bytes), 2),
            [first, 0, second, 0, ..] if *first != 0 && *second != 0 => {
                (Self::Utf16(u16::from_le_bytes), 0)
            }
            [0, first, 0, second, ..] if *first != 0 && *second != 0 => {
                (Self::Utf16(u16::from_be_bytes), 0)
            }
            [0xef, 0xbb, 0xbf, ..] => (Self::Utf8, 3),
            _ => (Self::Utf8, 0),
        }
    }
}

/// Converts a file to UTF-8 with `\n` at the end of its lines. Bytes of an unknown encoding stay as
/// they are, so that callers can refuse single lines.
#[must_use]
pub fn to_utf8(file: &[u8]) -> Vec<u8> {
    let (encoding, mark) = TextEncoding::of(file);
    let text = file.get(mark..).unwrap_or_default();
    match encoding {
        TextEncoding::Utf8 => with_newlines(text),
        TextEncoding::Utf16(unit) => {
            let units = text.as_chunks().0.iter().copied().map(unit);
            let text: String = char::decode_utf16(units)
                .map(|decoded| decoded.unwrap_or(char::REPLACEMENT_CHARACTER))
                .collect();
            with_newlines(text.as_bytes())
        }
        TextEncoding::Utf32(unit) => {
            let units = text.as_chunks().0.iter().copied().map(unit);
            let text: String = units
                .map(|unit| char::from_u32(unit).unwrap_or(char::REPLACEMENT_CHARACTER))
                .collect();
            with_newlines(text.as_bytes())
        }
    }
}

/// Decodes a whole file as [`to_utf8`] does.
///
/// # Errors
/// The file is not UTF-8, and has no byte order mark for another encoding.
pub fn decode(file: &[u8]) -> Result<String, NotUtf8> {
    String::from_utf8(to_utf8(file)).map_err(|error| {
        let valid = error.as_bytes().iter().take(error.utf8_error().valid_up_to());
        NotUtf8 { line: valid.filter(|byte| **byte == b'\n').count() + 1 }
    })
}

/// Ends lines in `\n` that end in `\r\n`, or in `\r` alone.
fn with_newlines(text: &[u8]) -> Vec<u8> {
    let mut lines = Vec::with_capacity(text.len());
    let mut after_return = false;
    for &byte in text {
        match byte {
            b'\r' => lines.push(b'\n'),
            b'\n' if after_return => {}
            _ => lines.push(byte),
        }
        after_return = byte == b'\r';
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "{\"naïve\":\n \"😀\"}\n";

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    fn utf32(text: &str, bytes: fn(u32) -> [u8; 4]) -> Vec<u8> {
        text.chars().flat_map(|character| bytes(character.into())).collect()
    }

    #[test]
    fn every_marked_encoding_is_read() {
        let marked = format!("\u{feff}{TEXT}");
        let (little, big) = (utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes));
        let (wide_little, wide_big) =
            (utf32(&marked, u32::to_le_bytes), utf32(&marked, u32::to_be_bytes));
        for file in [TEXT.as_bytes(), marked.as_bytes(), &little, &big, &wide_little, &wide_big] {
            assert_eq!(decode(file).as_deref(), Ok(TEXT), "{file:?}");
        }
    }

    #[test]
    fn utf_16_is_known_without_a_mark() {
        for file in [utf16(TEXT, u16::to_le_bytes), utf16(TEXT, u16::to_be_bytes)] {
            assert_eq!(decode(&file).as_deref(), Ok(TEXT));
        }
    }

    #[test]
    fn lines_may_end_in_any_way() {
        for file in ["a\nb\n\nc", "a\r\nb\r\n\r\nc", "a\rb\r\rc"] {
            assert_eq!(decode(file.as_bytes()).as_deref(), Ok("a\nb\n\nc"), "{file:?}");
        }
    }

    #[test]
    fn the_line_in_another_encoding_is_named() {
        let error = decode(b"a\r\nb\r\nna\xefve\r\n").unwrap_err();
        assert_eq!(error.to_string(), "line 3 is not UTF-8 text: save the file as UTF-8");
        assert_eq!(to_utf8(b"na\xefve\r\n"), b"na\xefve\n");
    }
}
