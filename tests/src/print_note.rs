//! Prints measurements, also from tests that pass.

use std::io::{self, Write as _};

/// Prints a line. A printing macro would not do: the test harness hides the output of tests that
/// pass.
pub fn print_note(text: &str) {
    writeln!(io::stderr().lock(), "{text}").ok();
}
