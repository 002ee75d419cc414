//! Changes of files, and how often they are reported.

use std::cell::Cell;
use std::fs;

use super::*;

/// A file, its watch, and the number of reported changes.
struct WatchedFile {
    folder: tempfile::TempDir,
    watch: FileWatch,
    notified: Cell<usize>,
}

impl WatchedFile {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("file"), "one").unwrap();
        let watch = FileWatch::new(vec![folder.path().join("file")]);
        Self { folder, watch, notified: Cell::new(0) }
    }

    fn check(&self, seen: &FileSetFingerprint) -> FileSetFingerprint {
        self.watch.check(seen, || self.notified.set(self.notified.get() + 1))
    }

    fn tried(&self) -> FileSetFingerprint {
        self.watch.tried.lock().clone()
    }

    fn write(&self, text: &str) {
        fs::write(self.folder.path().join("file"), text).unwrap();
    }
}

#[test]
fn a_change_is_reported_once_after_it_settles() {
    let checked = WatchedFile::new();
    let seen = checked.check(&checked.tried());
    checked.write("three");
    assert!(!checked.watch.is_current());
    let seen = checked.check(&seen);
    assert_eq!(checked.notified.get(), 0, "it may be half written");
    let seen = checked.check(&seen);
    checked.check(&seen);
    assert_eq!(checked.notified.get(), 1);
    assert!(checked.watch.is_current());
}

#[test]
fn a_change_read_on_request_is_not_reported_again() {
    let checked = WatchedFile::new();
    checked.write("three");
    checked.watch.trying();
    let seen = checked.check(&checked.tried());
    checked.check(&seen);
    assert_eq!(checked.notified.get(), 0);
}

#[test]
fn a_file_that_disappears_and_one_that_comes_back_are_changes() {
    let checked = WatchedFile::new();
    fs::remove_file(checked.folder.path().join("file")).unwrap();
    let seen = checked.check(&checked.tried());
    let seen = checked.check(&seen);
    assert_eq!(checked.notified.get(), 1);
    checked.write("one");
    let seen = checked.check(&seen);
    checked.check(&seen);
    assert_eq!(checked.notified.get(), 2);
}
