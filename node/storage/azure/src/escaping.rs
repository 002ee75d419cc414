//! Percent-encoding in the URLs and forms of Azure.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC};

/// The characters that are escaped in a query, and with the slash excepted, in a path.
pub(crate) const ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

pub(crate) const ESCAPED_IN_PATHS: &AsciiSet = &ESCAPED.remove(b'/');
