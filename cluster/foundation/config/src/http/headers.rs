//! `http.headers`: headers that every response gets.

use std::collections::BTreeMap;

use crate::key_path::KeyPath;
use crate::report::ConfigReport;

/// With these, clients could not read the body of a response.
const FRAMING: [&str; 5] =
    ["connection", "content-encoding", "content-length", "transfer-encoding", "upgrade"];

/// The longest name of a header, in bytes.
const NAME_BYTES_MAX: usize = 256;

/// Refuses names and values that no response can have (RFC 9110 section 5).
pub(super) fn check(
    headers: &BTreeMap<String, Vec<String>>,
    path: &KeyPath,
    report: &ConfigReport,
) {
    let in_name = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    let in_value = |byte: u8| byte == b'\t' || (b' '..=b'~').contains(&byte);
    for (name, values) in headers {
        let message = if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(in_name) {
            "is not the name of a header"
        } else if FRAMING.iter().any(|framing| name.eq_ignore_ascii_case(framing)) {
            "depends on the response, so only the registry can set it: remove it"
        } else if !values.iter().all(|value| value.bytes().all(in_value)) {
            "must be ASCII without control characters"
        } else {
            continue;
        };
        report.problem(&path.entry(name), message);
    }
}
