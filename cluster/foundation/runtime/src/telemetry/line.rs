//! Formats a log line as JSON, in a buffer that each thread reuses.

use std::cell::Cell;
use std::fmt::{self, Display, Write as _};
use std::panic::Location;
use std::time::SystemTime;

use super::VALUE_BYTES_MAX;
use super::level::LogLevel;

/// The largest buffer that a thread keeps for its next line.
const BUFFER_BYTES_MAX: usize = 64 * 1024;

thread_local! {
    static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Calls `write` with this thread's buffer.
pub(super) fn with_buffer(write: impl FnOnce(&mut Vec<u8>)) {
    // The buffer is taken out meanwhile, because the `Debug` of a value may itself log or panic.
    let mut buffer = BUFFER.try_with(Cell::take).unwrap_or_default();
    write(&mut buffer);
    if buffer.capacity() <= BUFFER_BYTES_MAX {
        // It fails only while the thread ends, and then there is no next line.
        let _ = BUFFER.try_with(|cell| cell.set(buffer));
    }
}

/// An open JSON object that ends as one line.
pub(super) struct JsonLine<'b> {
    out: &'b mut Vec<u8>,
}

impl<'b> JsonLine<'b> {
    /// Opens the object with `time` and `level`.
    pub(super) fn begin(out: &'b mut Vec<u8>, level: LogLevel) -> Self {
        // The formatter cannot express a clock set before 1970.
        let now = SystemTime::now().max(SystemTime::UNIX_EPOCH);
        out.clear();
        let mut line = Self { out };
        line.raw("{\"time\":\"");
        line.formatted(format_args!("{}", humantime::format_rfc3339_nanos(now)));
        line.raw("\",\"level\":\"");
        line.raw(level.name());
        line.raw("\"");
        line
    }

    /// Adds a string.
    pub(super) fn text(&mut self, key: &str, value: &str) {
        self.key(key);
        self.string(value);
    }

    /// Adds the `Display` of a value as a string.
    pub(super) fn display(&mut self, key: &str, value: impl Display) {
        self.key(key);
        self.quoted(|text| {
            // A value that fails to format leaves what it wrote before.
            let _ = write!(text, "{value}");
        });
    }

    /// Adds a value whose `Display` is JSON: a number or a boolean.
    pub(super) fn json(&mut self, key: &str, value: impl Display) {
        self.key(key);
        self.formatted(format_args!("{value}"));
    }

    /// Writes a key. Its value must follow.
    pub(super) fn key(&mut self, key: &str) {
        self.raw(",\"");
        escape_into(self.out, key);
        self.raw("\":");
    }

    /// Writes a string as a value.
    pub(super) fn string(&mut self, value: &str) {
        // A str to a Text cannot fail to format.
        self.quoted(|text| text.write_str(value).unwrap_or_default());
    }

    /// Writes bytes as a string. Invalid UTF-8 becomes U+FFFD.
    pub(super) fn bytes(&mut self, value: &[u8]) {
        // A check of all bytes first is many times faster than a conversion in chunks.
        match std::str::from_utf8(value) {
            Ok(text) => self.string(text),
            Err(_) => self.string(&String::from_utf8_lossy(value)),
        }
    }

    /// Writes text that is already JSON.
    pub(super) fn raw(&mut self, json: &str) {
        self.out.extend_from_slice(json.as_bytes());
    }

    /// Writes an object's key in Go's canonical spelling of header names, `User-Agent`, as zot logs
    /// them.
    pub(super) fn header_name(&mut self, name: &str) {
        self.raw("\"");
        let start = self.out.len();
        escape_into(self.out, name);
        let mut after_dash = true;
        for byte in self.out.iter_mut().skip(start) {
            if after_dash {
                byte.make_ascii_uppercase();
            }
            after_dash = *byte == b'-';
        }
        self.raw("\":");
    }

    /// Adds `caller` and a newline, and returns the line.
    pub(super) fn finish(mut self, file: &str, line: u32) -> &'b [u8] {
        self.raw(",\"caller\":\"");
        escape_into(self.out, short_path(file));
        self.formatted(format_args!(":{line}\"}}\n"));
        self.out
    }

    /// Like [`JsonLine::finish`], for a place in our own code.
    pub(super) fn finish_at(self, place: &Location<'_>) -> &'b [u8] {
        self.finish(place.file(), place.line())
    }

    pub(super) fn len(&self) -> usize {
        self.out.len()
    }

    fn formatted(&mut self, value: fmt::Arguments<'_>) {
        // Writing to memory does not fail.
        let _ = std::io::Write::write_fmt(self.out, value);
    }

    fn quoted(&mut self, write: impl FnOnce(&mut JsonString<'_>)) {
        self.raw("\"");
        let mut text = JsonString { out: self.out, left: VALUE_BYTES_MAX, cut: false };
        write(&mut text);
        if text.cut {
            self.raw("…");
        }
        self.raw("\"");
    }
}

/// The JSON of a value without its key, which a span keeps for its lines.
pub(super) fn json_string(value: impl Display) -> String {
    let mut out = Vec::new();
    JsonLine { out: &mut out }.quoted(|text| write!(text, "{value}").unwrap_or_default());
    String::from_utf8(out).unwrap_or_default()
}

/// The inside of a JSON string. It escapes text, and cuts it at the longest value.
struct JsonString<'b> {
    out: &'b mut Vec<u8>,
    left: usize,
    cut: bool,
}

impl fmt::Write for JsonString<'_> {
    fn write_str(&mut self, value: &str) -> fmt::Result {
        let kept = value.get(..value.floor_char_boundary(self.left)).unwrap_or_default();
        self.cut |= kept.len() < value.len();
        self.left = if self.cut { 0 } else { self.left - kept.len() };
        escape_into(self.out, kept);
        Ok(())
    }
}

/// Whether a byte needs an escape in JSON or may control a terminal. 0xC2 begins the C1 control
/// characters.
const fn is_special(byte: u8) -> bool {
    (byte < 0x20) | (byte == b'"') | (byte == b'\\') | (byte == 0x7f) | (byte == 0xc2)
}

/// Whether no byte is special. Without branches, it compiles to vector instructions; nearly every
/// value is plain.
fn is_plain(bytes: &[u8]) -> bool {
    !bytes.iter().fold(false, |found, &byte| found | is_special(byte))
}

fn escape_into(out: &mut Vec<u8>, value: &str) {
    let bytes = value.as_bytes();
    if is_plain(bytes) {
        return out.extend_from_slice(bytes);
    }
    let mut copied = 0;
    for (at, &byte) in bytes.iter().enumerate() {
        if !is_special(byte) {
            continue;
        }
        let (control, width) = match (byte, bytes.get(at + 1)) {
            (0xc2, Some(&next)) if next < 0xa0 => (next, 2),
            (0xc2, _) => continue,
            _ => (byte, 1),
        };
        out.extend_from_slice(&bytes[copied..at]);
        push_escape(out, control);
        copied = at + width;
    }
    out.extend_from_slice(&bytes[copied..]);
}

fn push_escape(out: &mut Vec<u8>, byte: u8) {
    const HEX: &[u8; 16] = b"0123456789abcdef";
    match byte {
        b'"' | b'\\' => out.extend_from_slice(&[b'\\', byte]),
        b'\n' => out.extend_from_slice(b"\\n"),
        b'\r' => out.extend_from_slice(b"\\r"),
        b'\t' => out.extend_from_slice(b"\\t"),
        _ => {
            let (high, low) = (HEX[usize::from(byte >> 4)], HEX[usize::from(byte & 15)]);
            out.extend_from_slice(&[b'\\', b'u', b'0', b'0', high, low]);
        }
    }
}

/// Removes the folders of the machine that built a dependency, and keeps `h2-0.4.5/src/codec.rs`.
fn short_path(file: &str) -> &str {
    if !file.starts_with('/') {
        return file;
    }
    let source = file.rfind("/src/").unwrap_or(0);
    let folder = file[..source].rfind('/').map_or(0, |slash| slash + 1);
    &file[folder..]
}
