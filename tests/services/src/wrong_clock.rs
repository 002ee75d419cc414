//! Gives one process a wrong wall clock, with libfaketime.

use std::path::PathBuf;

use crate::needs;

/// The library's path below Debian's library directory.
const LIBRARY: &str = "faketime/libfaketimeMT.so.1";

/// Returns the environment variables for a clock that is off by `offset`, like `+1h`. Only the time
/// of day is wrong; durations stay correct.
pub fn variables(offset: &str) -> Vec<(&'static str, String)> {
    needs::tools();
    let library = library().unwrap_or_else(|| needs::missing("libfaketime is not installed"));
    vec![
        ("LD_PRELOAD", library.display().to_string()),
        ("FAKETIME", offset.to_owned()),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
        ("NO_FAKE_STAT", "1".to_owned()),
    ]
}

/// Returns the path of the library.
fn library() -> Option<PathBuf> {
    let triples = std::fs::read_dir("/usr/lib").ok()?;
    triples.filter_map(|entry| Some(entry.ok()?.path().join(LIBRARY))).find(|path| path.is_file())
}
